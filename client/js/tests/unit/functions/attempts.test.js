// A function in an attempt of a worker, with a journal in memory behind the client.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { MemoryJournal } from '../../../src/functions/testing/memory-journal.js';
import { ask, OrcError, TaskError, withFlow } from '../../../src/orchestrator/index.js';
import { Attempt } from '../../../src/worker/attempt.js';
import { Outlet } from '../../../src/worker/outlet.js';
import { linesOf } from '../../support/functions.js';
import { BOUNDED, eventually } from '../../support/waiting.js';

const one = () => 1;
const refusal = (code, status) => new OrcError(code, 'why', { status });
const many = (flow, count) => flow.map('many', Array(count), (branch) => branch.step('one', one));

/** `intercept(request, send)` stands for the network. */
function start(t, body, { intercept = (_, send) => send(), timeout = 600_000, handler } = {}) {
  const journal = new MemoryJournal({ now: Date.now(), calls: [] });
  const [outlet, requests, caught] = [new Outlet(() => {}), [], []];
  const { promise: result, resolve } = Promise.withResolvers();
  outlet.link = {
    backlog: 0,
    send: (line) => /^{"type":"(fail|complete)/.test(line) && resolve(JSON.parse(line)),
  };
  const client = {
    async request(_method, _path, { body, signal }) {
      const request = JSON.parse(body);
      requests.push(request);
      return intercept(request, () => journal.sync(request, signal));
    },
  };
  const order = { taskId: 'task', runId: 'run', token: 1, deadline: Date.now() + timeout };
  const attempt = new Attempt(outlet, order, 60_000);
  t.after(() => attempt.forget());
  const note = (error) => caught.push(error);
  const guarded = (_task, context) => withFlow(context, (_, flow) => body(flow).catch(note)).catch(note);
  attempt.run(handler ?? guarded, order, client);
  return { attempt, journal, outlet, requests, caught, result };
}

describe('a function in an attempt', BOUNDED, () => {
  it('a step costs one request, and a function without steps none', async (t) => {
    for (const count of [0, 3]) {
      const { result, requests } = start(t, async (flow) => {
        for (let step = 0; step < count; step++) await flow.step('one', one);
      });
      assert.deepEqual([(await result).type, requests.length], ['complete', count]);
    }
  });

  it('parks with the last number that it has read', async (t) => {
    const { result, caught } = start(t, (flow) => flow.step('one', one).then(() => flow.signal('go')));
    const { error, wait, seen } = await result;
    assert.deepEqual([error.code, wait, seen, caught], ['TASK_PARKED', 'journal', 2, []]);
  });

  it('repeats a write unchanged until it has an answer', async (t) => {
    const lost = new OrcError('UNREACHABLE', 'why', { retryable: true });
    const intercept = (_, send) => send().then((page) => (requests.length < 3 ? Promise.reject(lost) : page));
    const { result, requests, journal } = start(t, (flow) => flow.step('one', one), { intercept });
    assert.deepEqual([(await result).output, journal.length], [1, 1]);
    assert.deepEqual(requests, Array(3).fill(requests[0]));
  });

  for (const [code, status, retryable] of [
    ['STALE_ATTEMPT', 409, true],
    ['FORBIDDEN', 403, true],
    ['JOURNAL_FULL', 409, false],
    ['JOURNAL_LOST', 409, false],
  ]) {
    it(`${code} ends it unseen, and names the step`, async (t) => {
      const intercept = () => Promise.reject(refusal(code, status));
      const { result, requests, caught } = start(t, (flow) => flow.step('mail', one), { intercept });
      assert.deepEqual((await result).error, { code, message: 'mail#0 was not recorded: why', retryable });
      assert.deepEqual([requests.length, caught], [1, []]);
    });
  }

  it('each write gives it its whole time again', async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const pass = (time) => (flow) => flow.step('pass', () => t.mock.timers.tick(time));
    const run = (times) =>
      start(t, (flow) => flow.map('x', times, (b, time) => pass(time)(b), { concurrency: 1 }));
    assert.equal((await run([400_000, 400_000, 400_000]).result).type, 'complete');
    assert.equal((await run([400_000, 700_000]).result).error.code, 'TASK_TIMEOUT');
  });

  it('a cancel waits for the running step, and records nothing of it', async (t) => {
    let hasEnded = false;
    const work = async (signal) => {
      queueMicrotask(() => attempt.cancel('stop'));
      await once(signal, 'abort').then(() => sleep(20));
      hasEnded = true;
      return 'half';
    };
    const { attempt, result, requests, caught } = start(t, (flow) =>
      flow.step('a', () => work(flow.abortSignal)),
    );
    assert.deepEqual([(await result).error.code, hasEnded, requests, caught], ['CANCELLED', true, [], []]);
  });

  it('with a long journal, it awaits a signal without parking', async (t) => {
    const { result, requests, journal } = start(t, (flow) => many(flow, 150).then(() => flow.signal('go')));
    assert.equal((await eventually(() => requests.find(({ wait }) => wait))).wait, 151);
    journal.signal('go', 7);
    assert.deepEqual((await result).output, { data: 7 });
  });

  it('a drain or a distant timer parks it at once', async (t) => {
    const waiting = start(t, (flow) => many(flow, 150).then(() => flow.signal('go')));
    await eventually(() => waiting.requests.some(({ wait }) => wait));
    waiting.outlet.drain.abort();
    const sleeping = start(t, (flow) => many(flow, 150).then(() => flow.sleep('nap', '1h')));
    for (const { result } of [waiting, sleeping]) assert.equal((await result).seen, 151);
    assert.ok(!sleeping.requests.some(({ wait }) => wait));
  });

  it('a busy service is not recorded, and does not interrupt the effects of another branch', async (t) => {
    const busy = () => sleep(20).then(() => Promise.reject(new TaskError('BUSY', 'later', { wait: 'time' })));
    const { result, journal } = start(t, (flow) =>
      flow.all('both', [
        (branch) =>
          branch.step('pay', () => sleep(100), { effects: true }).then(() => branch.step('next', one)),
        (branch) => branch.step('busy', busy, { retry: 1 }),
      ]),
    );
    assert.equal((await result).wait, 'time');
    assert.deepEqual(linesOf(journal), ['both#0/0/pay#0 started', 'both#0/0/pay#0 completed']);
  });

  it('a drain parks it before its next step with effects', async (t) => {
    const { result, outlet, journal } = start(t, async (flow) => {
      await flow.step('pay', () => outlet.drain.abort(), { effects: true });
      await flow.step('pay', one, { effects: true });
    });
    const { wait, seen } = await result;
    assert.deepEqual([wait, seen, linesOf(journal)], ['journal', 0, ['pay#0 started', 'pay#0 completed']]);
  });

  it('a pause of its run parks it before its next step', async (t) => {
    const intercept = async (_, send) => ({ ...(await send()), paused: true });
    const twice = async (flow) => [await flow.step('a', one), await flow.step('b', one)];
    const slow = (flow) => flow.step('slow', () => new Promise((resolve) => setTimeout(resolve, 100)));
    const { result, journal } = start(t, (flow) => flow.all('both', [twice, slow]), { intercept });
    const { wait, seen } = await result;
    const recorded = ['both#0/0/a#0 completed', 'both#0/1/slow#0 completed'];
    assert.deepEqual([wait, seen, linesOf(journal)], ['journal', 0, recorded]);
  });

  it('a step cannot park it for a question', async (t) => {
    const body = (flow) => flow.step('tool', () => ask(flow.context, { prompt: 'May I?' }), { retry: 1 });
    const { result, caught } = start(t, body);
    await result;
    assert.match(caught[0].message, /use `flow\.ask`/);
  });

  it('a handler gets one flow', async (t) => {
    const handler = (_task, context) => withFlow(context, one).then(() => withFlow(context, one));
    assert.match((await start(t, undefined, { handler }).result).error.message, /only once/);
  });
});
