// The conformance suite of all libraries covers failover, streams, heartbeats and signals.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ask, Client, TaskError, Worker } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { relay } from '../support/servers.js';
import { BOUNDED, eventually, holding, take } from '../support/waiting.js';

describe('on a real node', BOUNDED, () => {
  const cluster = useCluster(1, '--no-worker', '--set', 'cluster.components.redeliveryDelay=0');

  async function execute(action, fields) {
    const { tasks } = cluster.client;
    return tasks.wait(await tasks.schedule({ name: action, action, retry: { limit: 1 }, ...fields }));
  }

  async function logOf(id) {
    const { items } = await cluster.client.request('GET', `/tasks/${id}/logs`, { query: { limit: 5000 } });
    return items.map(({ text }) => text);
  }

  describe('a client', () => {
    it('stores a workflow, starts it by name, and signals it', async () => {
      const { workflows, runs } = cluster.client;
      await workflows.apply('name: gate\nsteps: [{ id: go, wait: { signal: go } }]');
      assert.deepEqual(
        (await take(workflows.list())).map(({ name }) => name),
        ['gate'],
      );
      assert.equal((await workflows.get('gate')).version, 1);
      const id = await runs.start('gate', { labels: { team: 'a' }, idempotencyKey: 'gate' });
      assert.equal(await runs.start('gate', { labels: { team: 'a' }, idempotencyKey: 'gate' }), id);
      await assert.rejects(runs.wait(id, { timeout: 20 }), { code: 'DEADLINE_EXCEEDED' });
      await runs.signal(id, 'go', 'text');
      assert.equal((await runs.wait(id)).outputs, 'text');
      await workflows.delete('gate');
      await assert.rejects(workflows.get('gate'), { code: 'NOT_FOUND', status: 404 });
    });

    it('answers the question of a handler, and approves a subject by its digest', async (t) => {
      const { approvals, runs, workflows } = cluster.client;
      const worker = cluster.worker(t);
      worker.task('choose', async (_, context) => (await ask(context, { prompt: 'Which region?' })).comment);
      await worker.start();
      const steps = [
        { id: 'choose', action: 'choose', retry: 1 },
        { approval: { prompt: 'Go?', subject: 7 } },
      ];
      await workflows.apply({ name: 'asks', steps });
      t.after(() => workflows.delete('asks'));
      const run = await runs.start('asks');
      const next = () => eventually(async () => (await take(approvals.list({ workflow: 'asks' })))[0]);
      await approvals.approve((await next()).id, { comment: 'north' });
      const { id, digest } = await approvals.get((await next()).id);
      await assert.rejects(approvals.reject(id, { digest: '0' }), { code: 'DIGEST_MISMATCH' });
      await approvals.approve(id, { digest });
      const [chosen, approved] = (await runs.wait(run)).steps;
      assert.deepEqual([chosen.output, chosen.attempts, approved.output.subject], ['north', 1, 7]);
    });

    it('starts the run of a key with a signal, and sends the next signal to it', async () => {
      const { runs } = cluster.client;
      const workflow = {
        name: 'collects',
        steps: ['a', 'b'].map((id) => ({ id, wait: { signal: 'item' } })),
      };
      const send = (item, idempotencyKey) =>
        runs.signalOrStart(workflow, 'item', item, { dedupe: 'k', idempotencyKey });
      const id = await send(1, 'first');
      await assert.rejects(runs.release(id), /nothing to release/);
      assert.deepEqual([await send(1, 'first'), await send(2)], [id, id]);
      assert.deepEqual(
        (await runs.wait(id)).steps.map(({ output }) => output),
        [1, 2],
      );
    });

    it('retries an old run in place of a newer one only by force', async () => {
      const { runs } = cluster.client;
      const steps = [{ id: 'go', wait: { signal: 'go' } }];
      const workflow = { name: 'newest', concurrency: { onConflict: 'cancelRunning' }, steps };
      const older = await runs.start(workflow);
      const newer = await runs.start(workflow);
      await assert.rejects(runs.retry(older), { code: 'CONCURRENCY_CONFLICT' });
      await runs.cancel(await runs.retry(older, { force: true }));
      assert.equal((await runs.get(newer)).status, 'cancelled');
    });

    it('compares and sets keys, and a watch starts when it is opened', async () => {
      const { state } = cluster.client;
      const watch = await state.watch('a.*');
      await state.set('a.b/c', 1, { ifAbsent: true });
      await assert.rejects(state.set('a.b/c', 2, { ifAbsent: true }), { code: 'STATE_VERSION_CONFLICT' });
      await assert.rejects(state.delete('a.b/c', { ifVersion: 2 }), { code: 'STATE_VERSION_CONFLICT' });
      await state.delete('a.b/c', { ifVersion: 1 });
      assert.deepEqual(
        (await take(watch, 2)).map(({ newValue }) => newValue),
        [1, undefined],
      );
      assert.equal(await state.get('a.b/c'), undefined);
    });

    it('posts events, and calls other routes', async () => {
      const { events, state } = cluster.client;
      const stream = await events.stream({ types: ['build.*'] });
      await events.post('build.done', { n: 1 });
      assert.deepEqual((await take(stream, 1))[0].data, { data: { n: 1 } });
      await state.set('exported', 1);
      assert.match(await cluster.client.request('GET', '/state/export'), /^{"key":"exported"/);
      assert.ok((await cluster.client.request('GET', '/cluster/backup')) instanceof Uint8Array);
    });
  });

  describe('a worker', () => {
    it('carries payloads of each size of frame, and many tasks at once', async (t) => {
      await cluster
        .worker(t)
        .task('same', ({ payload }) => payload)
        .start();
      const payloads = [1, 200, 60_000, 60_000, 60_000].map((count) => '🙂'.repeat(count));
      const ids = await cluster.client.tasks.scheduleAll(
        payloads.map((payload) => ({ name: 'Same', action: 'same', payload })),
      );
      const ended = await Promise.all(ids.map((id) => cluster.client.tasks.wait(id)));
      assert.ok(ended.every(({ output }, index) => output === payloads[index]));
    });

    it('reports failures with their codes', async (t) => {
      const worker = cluster.worker(t);
      await worker.start();
      for (const [action, handler, code, attempts] of [
        ['throws', () => JSON.parse('{'), 'HANDLER_ERROR', 2],
        ['odd', () => Promise.reject(Object.create(null)), 'HANDLER_ERROR', 2],
        ['final', () => Promise.reject(new TaskError('NO', '\ud800', { retryable: false })), 'NO', 1],
        ['soon', () => Promise.reject(new TaskError('SOON', 'later', { retryAfter: 0.5 })), 'SOON', 2],
        ['bigint', () => 1n, 'INVALID_OUTPUT', 1],
        ['huge', () => 'é'.repeat(140_000), 'INVALID_OUTPUT', 1],
      ]) {
        worker.task(action, handler);
        const task = await execute(action, { retry: { limit: 2, delay: action === 'soon' ? '1h' : 0 } });
        assert.deepEqual([action, task.error.code, task.attempts], [action, code, attempts]);
        if (action === 'throws') assert.match((await logOf(task.id))[0], /^SyntaxError/);
      }
    });

    it('sends the log before the result', async (t) => {
      const lines = Array.from({ length: 3000 }, (_, number) => `line ${number}`);
      await cluster
        .worker(t)
        .task('talk', (_task, { log }) => log(`${lines.join('\n')}\n\udc00\n`))
        .start();
      assert.deepEqual(await logOf((await execute('talk')).id), [...lines, '\ufffd']);
    });

    it('aborts a cancelled attempt, and abandons a handler that ignores this', async (t) => {
      let signal;
      const stubborn = (_task, context) => new Promise(() => ({ signal } = context));
      await cluster.worker(t, { cancelGrace: 10 }).task('stubborn', stubborn).start();
      const id = await cluster.client.tasks.schedule({ name: 'Stubborn', action: 'stubborn' });
      await eventually(() => signal);
      await cluster.client.tasks.cancel(id, { reason: 'enough' });
      assert.equal((await cluster.client.tasks.wait(id)).status, 'cancelled');
      assert.deepEqual([signal.reason.code, signal.reason.message], ['CANCELLED', 'enough']);
    });

    it('sends the heartbeats of a handler that blocks the event loop', async (t) => {
      const heartbeatTimeout = 2000;
      const compute = (_task, { heartbeat }) => {
        const end = performance.now() + 1.5 * heartbeatTimeout;
        const cell = new Int32Array(new SharedArrayBuffer(4));
        for (; performance.now() < end; Atomics.wait(cell, 0, 0, 10)) heartbeat();
      };
      await cluster.worker(t).task('compute', compute).start();
      assert.equal((await execute('compute', { heartbeatTimeout })).status, 'completed');
    });

    it('keeps an attempt when its connection breaks, and sends the result later', async (t) => {
      const way = await relay(t, cluster.url[0]);
      const hold = holding();
      const worker = cluster.worker(t, {}, new Client({ url: way.url })).task('hold', hold.handler);
      await worker.start();
      const task = execute('hold');
      await eventually(() => hold.started.length > 0);
      way.cut();
      hold.release('late');
      const { output, lost } = await task;
      assert.deepEqual([output, lost, hold.started.length], ['late', 0, 1]);
      await worker.stop();
    });

    it('finishes its attempts and messages before it stops, unless that takes too long', async (t) => {
      const [task, message, endless] = [holding(), holding(), holding()];
      const patient = cluster.worker(t).task('drained', task.handler);
      const component = cluster.worker(t, { slots: 0 }).onMessage('slow', message.handler);
      const impatient = cluster.worker(t, { drainTimeout: 10 }).task('endless', endless.handler);
      await Promise.all([patient.start(), component.start(), impatient.start()]);
      const [ended, reply] = [execute('drained'), cluster.client.components.send(component.id, 'slow')];
      await cluster.client.tasks.schedule({ name: 'Endless', action: 'endless' });
      await eventually(() => [task, message, endless].every(({ started }) => started.length > 0));

      const stopped = Promise.all([patient.stop(), component.stop()]);
      await assert.rejects(impatient.stop(), { code: 'DRAIN_TIMEOUT' });
      assert.deepEqual(endless.reasons, ['CANCELLED']);
      task.release('done');
      assert.equal((await ended).output, 'done');
      message.release('reply');
      assert.equal(await reply, 'reply');
      await stopped;
      await assert.rejects(cluster.client.components.get(patient.id), { code: 'NOT_FOUND' });
    });

    it('handles durable messages in order, also after a failure', async (t) => {
      const seen = [];
      const handler = ({ payload }) => assert.notEqual(seen.push(payload), 2);
      const worker = cluster.worker(t, { slots: 0 }).onMessage('mail', handler);
      await worker.start();
      for (const payload of [1, 2, 3])
        await cluster.client.components.sendDurable(worker.id, 'mail', payload);
      await eventually(() => seen.at(-1) === 3);
      assert.deepEqual(seen, [1, 2, 2, 3]);
    });

    it('a backlog of durable messages does not hold up a drain', async (t) => {
      const { components } = cluster.client;
      const hold = holding();
      const worker = cluster.worker(t, { id: 'backlog', slots: 0 }).onMessage('mail', hold.handler);
      await worker.start();
      await Promise.all(Array.from({ length: 70 }, () => components.sendDurable(worker.id, 'mail')));
      await eventually(() => hold.started.length > 0);
      const stopped = worker.stop();
      await eventually(async () => (await components.get(worker.id)).status === 'draining');
      hold.release();
      await stopped;
      assert.ok(hold.started.length <= 64);
    });

    it('new messages do not hold up a drain', async (t) => {
      const { components } = cluster.client;
      const hold = holding();
      const worker = cluster.worker(t, { slots: 0 }).onMessage('slow', hold.handler);
      await worker.start();
      const reply = components.send(worker.id, 'slow');
      await eventually(() => hold.started.length > 0);
      const stopped = worker.stop();
      await assert.rejects(components.send(worker.id, 'ping'), { code: 'BUSY' });
      hold.release('reply');
      assert.equal(await reply, 'reply');
      await stopped;
    });

    it('an idle worker does not fail a short drain', async (t) => {
      const worker = cluster.worker(t, { drainTimeout: 0 });
      await worker.start();
      await assert.doesNotReject(worker.stop());
    });

    it('listeners on the signal of a durable message do not pile up', async (t) => {
      const signals = [];
      const worker = cluster
        .worker(t, { slots: 0 })
        .onMessage('mail', (_, { signal }) => signals.push(signal));
      await worker.start();
      for (const payload of [1, 2]) await cluster.client.components.sendDurable(worker.id, 'mail', payload);
      await eventually(() => signals.length === 2);
      assert.notEqual(signals[0], signals[1]);
    });

    it('an invalid registration is not reported as an unreachable node', async (t) => {
      for (const [options, message] of [
        [{ slots: 1_000_000 }, /at most \d+ slots/],
        [{ version: 2 }, /version/],
        [{ labels: { gpu: true } }, /labels/],
      ]) {
        await assert.rejects(cluster.worker(t, options).start(), { code: 'VALIDATION_FAILED', message });
      }
    });

    it('an action with too long a name does not stop the other actions', async (t) => {
      const worker = cluster.worker(t).task('short', () => 'done');
      await worker.start();
      assert.throws(() => worker.task('é'.repeat(129), () => {}), { code: 'USAGE' });
      assert.equal((await execute('short')).output, 'done');
    });

    it('gives up if it is refused or replaced', async (t) => {
      await assert.rejects(new Worker(cluster.client, { id: 'Not Valid' }).start(), {
        name: 'OrcError',
        retryable: false,
      });
      const first = new Worker(cluster.client, { id: 'twin' });
      const replaced = assert.rejects(first.run(), { code: 'SUPERSEDED' });
      await first.connected();
      await cluster.worker(t, { id: 'twin' }).start();
      await replaced;
    });
  });
});
