import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { Client, OrchestratorFactory, SystemOrchestrator } from '../../src/orchestrator/index.js';
import { BOUNDED, eventually, run, temporaryFolder } from '../support/waiting.js';

const LIBRARY = "import { SystemOrchestrator } from './src/orchestrator/index.js';";
const runProgram = (code, options) =>
  run(process.execPath, ['--input-type=module', '-e', LIBRARY + code], options);
const isGone = (url) =>
  new Client({ url, timeout: 50 }).status().then(
    () => false,
    (error) => error.executed === false && !error.status,
  );

describe('an orchestrator without an address', { ...BOUNDED, concurrency: 2 }, () => {
  it('starts a cluster with its settings, and stops it', async (t) => {
    const warnings = [];
    const orchestrator = OrchestratorFactory.production({
      enablePersistence: false,
      onWarning: (text) => warnings.push(text),
    });
    t.after(() => orchestrator.shutdown());
    await orchestrator.initialize();
    assert.equal((await orchestrator.client.request('GET', '/cluster/config')).maxConcurrentTasks, 200);
    assert.deepEqual(warnings, []);
    assert.equal(orchestrator.getStatus().components.stateManager.persistenceEnabled, false);
    const [{ httpAddr }] = orchestrator.getStatus().cluster.nodes;
    await orchestrator.shutdown();
    assert.equal(await isGone(httpAddr), true);
  });

  it('state survives a restart if there is a storagePath', async (t) => {
    const state = { storagePath: temporaryFolder(t) };
    for (const expected of [null, 'kept']) {
      const orchestrator = new SystemOrchestrator({ state });
      await orchestrator.initialize();
      const found = orchestrator.stateManager.getState('key');
      await orchestrator.stateManager.setState('key', 'kept').finally(() => orchestrator.shutdown());
      assert.equal(found, expected);
    }
  });

  it('a setting that is removed from the program returns to its default', async (t) => {
    const storagePath = temporaryFolder(t);
    const settingsWith = async (config) => {
      const orchestrator = new SystemOrchestrator({ ...config, state: { ...config.state, storagePath } });
      await orchestrator.initialize();
      return orchestrator.client.request('GET', '/cluster/config').finally(() => orchestrator.shutdown());
    };
    const defaults = await settingsWith({});
    const changed = await settingsWith({
      enableErrorRecovery: false,
      maxConcurrentTasks: 1,
      retryDelay: 10,
      tasks: { enablePriorityScheduling: false },
      state: { enableVersioning: false },
    });
    assert.deepEqual(await settingsWith({}), defaults);
    assert.deepEqual(
      [changed.maxConcurrentTasks, changed.workflow.retryDelay, changed.state.maxVersions],
      [1, 10, 1],
    );
  });

  it('leaves no cluster behind when its process is killed', async () => {
    const program = runProgram(`
      const orchestrator = new SystemOrchestrator();
      await orchestrator.initialize();
      console.log(orchestrator.getStatus().cluster.nodes[0].httpAddr);`);
    const [address] = await once(program.child.stdout, 'data');
    assert.equal(await isGone(address), false);
    program.child.kill('SIGKILL');
    await assert.rejects(program, { signal: 'SIGKILL' });
    await eventually(() => isGone(address));
  });

  it('says what to do if the program is missing', async () => {
    const env = { ...process.env, ORC_BIN: '/missing/orc' };
    await assert.rejects(runProgram('await new SystemOrchestrator().initialize();', { env }), {
      stderr: /`\/missing\/orc dev .*` did not start: .*not found\n.*hint: pass `url` or set ORC_ADDR/,
    });
  });
});
