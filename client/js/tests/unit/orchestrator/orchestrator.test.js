import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SystemOrchestrator, TaskPriority } from '../../../src/orchestrator/index.js';
import { compilePattern } from '../../../src/orchestrator/key-pattern.js';
import { StateCache } from '../../../src/orchestrator/state-cache.js';
import { fakeNode, problem } from '../../support/servers.js';
import { eventually, record } from '../../support/waiting.js';

describe('an orchestrator that is not running', () => {
  it('can be constructed without arguments', () => {
    const { initialized, healthy, uptime } = new SystemOrchestrator().getStatus();
    assert.deepEqual([initialized, healthy, uptime], [false, false, 0]);
    assert.deepEqual({ ...TaskPriority }, { LOW: 1, NORMAL: 2, HIGH: 3, CRITICAL: 4, URGENT: 5 });
  });

  it('says that it must be initialized', async () => {
    const orchestrator = new SystemOrchestrator();
    await assert.rejects(orchestrator.scheduleTask({ name: 'a' }), { code: 'NOT_INITIALIZED' });
    assert.throws(() => orchestrator.stateManager.getState('a'), { code: 'NOT_INITIALIZED' });
    await orchestrator.shutdown();
    await assert.rejects(orchestrator.initialize(), { code: 'USAGE' });
  });

  it('can try to initialize again after a refusal', async (t) => {
    const { url } = await fakeNode(t, problem(401, 'UNAUTHENTICATED'), problem(403, 'FORBIDDEN'));
    const orchestrator = new SystemOrchestrator({ url });
    await assert.rejects(orchestrator.initialize(), { code: 'UNAUTHENTICATED' });
    await assert.rejects(orchestrator.initialize(), { code: 'FORBIDDEN' });
  });

  it('refuses what it cannot honour', async () => {
    const orchestrator = new SystemOrchestrator();
    await assert.rejects(orchestrator.scheduleTask({}, { autoStart: false }), { code: 'USAGE' });
    await assert.rejects(orchestrator.createWorkflow({}, { autoStart: false }), { code: 'USAGE' });
    assert.throws(() => orchestrator.registerTask('a', {}), { code: 'USAGE' });
    orchestrator.registerTask('a', () => {});
    assert.throws(() => orchestrator.registerTask('a', () => {}), { message: 'a already has a handler' });
  });
});

describe('events', () => {
  it('once and off remove a listener, and the events of a part reach the orchestrator', () => {
    const orchestrator = new SystemOrchestrator();
    const calls = [];
    const listener = (payload) => calls.push(`on ${payload}`);
    orchestrator.on('taskQueued', listener).once('taskQueued', (payload) => calls.push(`once ${payload}`));
    orchestrator.taskScheduler.emit('taskQueued', 1);
    orchestrator.emit('taskQueued', 2);
    assert.equal(orchestrator.off('taskQueued', listener).emit('taskQueued', 3), false);
    assert.deepEqual(calls, ['on 1', 'once 1', 'on 2']);
  });

  it('a failing listener causes a warning and disturbs no other', async () => {
    const warnings = [];
    const orchestrator = new SystemOrchestrator({ onWarning: (text) => warnings.push(text) });
    orchestrator.on('error', () => assert.fail('at once')).on('error', async () => assert.fail('later'));
    const seen = record(orchestrator, 'error');
    orchestrator.emit('error', 'payload');
    assert.deepEqual(seen, ['payload']);
    await eventually(() => warnings.length === 2);
    assert.match(warnings.join(), /a listener of error failed: .*at once.*later/s);
  });
});

describe('patterns of keys', () => {
  const keys = ['app', 'app.version', 'app.db.url', 'apple.pie', 'job-1.state'];
  for (const [pattern, matches] of Object.entries({
    app: ['app'],
    'app.*': ['app.version'],
    'app.**': ['app', 'app.version', 'app.db.url'],
    '**.url': ['app.db.url'],
    'job-*.state': ['job-1.state'],
    'app+.*': [],
  })) {
    it(pattern, () => assert.deepEqual(keys.filter(compilePattern(pattern)), matches));
  }

  it('malformed patterns are refused', () => {
    for (const pattern of ['', 'a..b', 'a**', /a/])
      assert.throws(() => compilePattern(pattern), { code: 'USAGE' });
  });
});

describe('the cache of state', () => {
  it('ignores what it holds, but takes a key whose versions start again', () => {
    const cache = new StateCache('');
    const apply = (rev, version, newValue) =>
      Boolean(cache.apply({ rev, data: { key: 'k', version, newValue } }, 9));
    const applied = [
      apply(5, 7, 'a'),
      apply(5, 8, 'b'),
      apply(5, 8, 'b'),
      apply(4, 6),
      apply(6, 9),
      apply(7, 1, null),
    ];
    assert.deepEqual(applied, [true, true, false, false, true, true]);
    assert.deepEqual(
      cache.versions('k').map(({ value }) => value),
      [null],
    );
  });
});
