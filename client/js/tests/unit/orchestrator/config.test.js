import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { inspect } from 'node:util';
import { clusterSettings, overruledSettings, unneededSettings } from '../../../src/orchestrator/config.js';
import {
  OrchestratorFactory,
  OrchestratorUtils,
  SystemOrchestrator,
} from '../../../src/orchestrator/index.js';
import { toTaskRequest } from '../../../src/orchestrator/task-scheduler.js';
import { toWorkflowFile } from '../../../src/orchestrator/workflow-manager.js';

const asSent = (value) => JSON.parse(JSON.stringify(value));

describe('settings', () => {
  for (const [config, errors, warnings] of [
    [{ retryDelay: 0, url: 'a:1', workflow: { retryDelay: 0 }, retryAttempts: undefined }, '', ''],
    [{ maxConcurrentTasks: 0 }, 'maxConcurrentTasks must be a whole number of at least 1, not 0', ''],
    [{ state: { maxVersions: '3' } }, "state.maxVersions must be a whole number of at least 1, not '3'", ''],
    [
      { state: { storageType: 'tape' } },
      "state.storageType must be memory, file or database, not 'tape'",
      '',
    ],
    [{ enableMonitoring: 1 }, 'enableMonitoring must be a boolean, not 1', ''],
    [{ tasks: 5 }, 'tasks must be an object', ''],
    [{ tasks: { timeOut: 5 } }, '', 'tasks.timeOut is not a setting, and has no effect'],
    [{ healthCheckInterval: 999 }, '', 'a healthCheckInterval below 1000 ms burdens the nodes'],
  ]) {
    it(`validates ${JSON.stringify(config)}`, () => {
      const result = OrchestratorUtils.validateConfig(config);
      assert.deepEqual([result.valid, `${result.errors}`, `${result.warnings}`], [!errors, errors, warnings]);
    });
  }

  it('the constructor refuses invalid values and warns of unknown names', () => {
    assert.throws(() => new SystemOrchestrator({ retryAttempts: -1 }), {
      code: 'USAGE',
      message: /retryAttempts/,
    });
    const warnings = [];
    new SystemOrchestrator({ maxWorkflows: 1, onWarning: (text) => warnings.push(text) });
    assert.deepEqual(warnings, ['maxWorkflows is not a setting, and has no effect']);
  });

  it('a preset keeps the rest of a group that the caller changes', () => {
    const { config } = OrchestratorFactory.testing({ maxConcurrentTasks: 3, state: { maxVersions: 2 } });
    assert.deepEqual([config.maxConcurrentTasks, config.maxConcurrentWorkflows], [3, 5]);
    assert.deepEqual([config.state.maxVersions, config.state.enableVersioning], [2, false]);
  });

  it('printing an orchestrator does not show its token', () => {
    assert.doesNotMatch(
      inspect(new SystemOrchestrator({ token: 'orct_secret' }), { depth: 9 }),
      /orct_secret/,
    );
  });

  it('only given settings that a cluster has are sent to it', () => {
    const config = { token: 't', retryDelay: 5, state: { enablePersistence: false, maxVersions: 2 } };
    assert.deepEqual(clusterSettings(config), { retryDelay: 5, state: { maxVersions: 2 } });
    assert.deepEqual(clusterSettings({}), {});
  });

  it('each documented setting reaches the cluster, or says once why it needs no effect', () => {
    const others = {};
    for (const [file, variable] of [
      ['basic', 'config'],
      ['advanced', 'advancedConfig'],
    ]) {
      const listing = readFileSync(
        new URL(`../../listings/${file}-configuration.js`, import.meta.url),
        'utf8',
      );
      const single = Object.entries(new Function(`${listing}\nreturn ${variable}`)()).flatMap(
        ([name, value]) =>
          typeof value === 'object'
            ? Object.entries(value).map(([inner, one]) => [`${name}.${inner}`, { [name]: { [inner]: one } }])
            : [[name, { [name]: value }]],
      );
      for (const [name, config] of single) {
        const reasons = unneededSettings(config, false);
        if (Object.keys(clusterSettings(config)).length === 0) others[name] = reasons.length;
        else assert.deepEqual([clusterSettings(config), reasons], [config, []]);
      }
    }
    assert.deepEqual(others, {
      'tasks.schedulingInterval': 1,
      'state.enablePersistence': 0, // It chooses the folder of the orchestrator's own cluster.
      'state.persistenceInterval': 1,
      'state.storageType': 1,
    });
    assert.match(
      `${unneededSettings({ enablePersistence: false }, true)}`,
      /^state.enablePersistence, because/,
    );
    assert.equal(OrchestratorFactory.production().config.state.storageType, 'database');
  });

  it('a switch for retries is overruled only if the cluster has it off', () => {
    const overruled = (own, cluster) =>
      overruledSettings({ enableErrorRecovery: own }, { enableErrorRecovery: cluster });
    assert.deepEqual(overruled(true, false), ['enableErrorRecovery is false, not true']);
    assert.deepEqual(overruled(false, true), []);
  });

  it("a task's own values win over its options, and these over the settings", () => {
    const given = { retryAttempts: 9, retryDelay: 9, tasks: { taskTimeout: 9, retryDelay: 8 } };
    const request = (task, options) => asSent(toTaskRequest(task, options, given));
    assert.deepEqual(request({ type: 'a' }, {}), { action: 'a', timeout: 9, retry: { limit: 9, delay: 8 } });
    assert.deepEqual(
      request({ retry: { delay: 1 } }, { maxRetries: 0, retryDelay: 2, timeout: 2, priority: 4 }),
      {
        timeout: 2,
        priority: 4,
        retry: { limit: 1, delay: 1 },
      },
    );
  });

  it('a definition gets the settings that it does not have itself', () => {
    const given = { enableErrorRecovery: false, workflow: { stepTimeout: 5, workflowTimeout: 6 } };
    const steps = [{ type: 'parallel', dependencies: [], steps: [{ type: 'delay', dependencies: ['a'] }] }];
    assert.deepEqual(asSent(toWorkflowFile({ name: 'w', timeout: 7, steps }, given)), {
      name: 'w',
      timeout: 7,
      defaults: { timeout: 5, retry: { limit: 1 } },
      steps: [{ type: 'parallel', steps: [{ type: 'delay', delay: 1000, needs: ['a'] }] }],
    });
  });

  it('a retry policy that is a number is not dropped', () => {
    assert.throws(() => toTaskRequest({ retry: 3 }, {}, {}), { code: 'USAGE' });
  });

  it('a single dependency of a step is not split into letters', () => {
    const { steps } = toWorkflowFile({ steps: [{ needs: 'one', dependencies: 'two' }] }, {});
    assert.deepEqual(steps, [{ needs: ['one', 'two'] }]);
  });
});
