// Each member of `Flow` against a real node. Access is on, and the workers have only the role `worker`.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { before, describe, it } from 'node:test';
import {
  checkFunctions,
  defineFunction,
  FunctionTest,
  fetchValue,
  storeValue,
  TaskError,
  withFlow,
} from '../../../src/orchestrator/index.js';
import { findProgram } from '../../../src/platform/program.js';
import { useCluster } from '../../support/cluster.js';
import { CART_HISTORY, cart, linesOf, newsletter } from '../../support/functions.js';
import { BOUNDED, eventually, run, take } from '../../support/waiting.js';

const one = () => 1;
const codeOf = ({ code }) => code;
const expression = (text) => `\${{ ${text} }}`;

describe('functions on a node', BOUNDED, () => {
  const cluster = useCluster(1, '--access', 'on', '--no-worker');
  let orc;
  let limited;
  let options;
  before(async () => {
    ({ admin: orc, limited, options } = await cluster.clients('worker'));
  });

  async function serve(t, durable, workerOptions) {
    const worker = cluster.worker(t, workerOptions, limited).function(durable);
    await worker.start();
    return worker;
  }
  const start = (durable, inputs) => orc.runs.start(durable.definition, { inputs });
  async function outputsOf(id) {
    const { status, error, outputs } = await orc.runs.wait(id, { timeout: 120_000 });
    assert.equal(status, 'completed', JSON.stringify(error));
    return outputs;
  }
  async function journalOf(runId) {
    const [task] = await take(orc.tasks.list({ runId }), 1);
    return orc.request('GET', `/tasks/${task.id}/journal`);
  }
  const reaches = (id, line) => eventually(async () => linesOf(await journalOf(id)).includes(line));
  const cli = (...args) => {
    const env = {
      ORC_CONTEXT: 'none',
      ORC_ADDR: options.url,
      ORC_CA: options.ca,
      ORC_TOKEN_FILE: options.tokenFile,
    };
    return run(findProgram(), args, { env });
  };

  it('a monthly mail goes out until its stop, and holds no slot meanwhile', async (t) => {
    const sent = [];
    const durable = newsletter((user, number) => void sent.push(`${user} ${number}`));
    await serve(t, durable, { slots: 1 });
    const slow = await start(durable, { user: 'ada' });
    await reaches(slow, 'stop#0 waiting');
    const quick = await start(durable, { user: 'bob', every: 50 });
    await eventually(() => sent.includes('bob 3'));
    for (const id of [slow, quick]) await orc.runs.signal(id, 'stop');
    assert.deepEqual(await outputsOf(slow), { mails: 1 });
    const { mails } = await outputsOf(quick);
    assert.deepEqual(sent, ['ada 1', ...Array.from({ length: mails }, (_, index) => `bob ${index + 1}`)]);
  });

  it('a fan-out makes 1,000 calls', async (t) => {
    const body = async ({ count }, flow) => {
      const numbers = Array(count).keys();
      const squares = await flow.map('squares', numbers, (branch, number) =>
        branch.call('square', { number }),
      );
      return { sum: squares.reduce((sum, { square }) => sum + square, 0) };
    };
    const durable = defineFunction('fan', body, {
      calls: { square: { action: 'square', with: expression('call') } },
    });
    const square = t.mock.fn(({ payload }) => ({ square: payload.number ** 2 }));
    (await serve(t, durable)).task('square', square);
    assert.deepEqual(await outputsOf(await start(durable, { count: 1000 })), { sum: 332_833_500 });
    assert.equal(square.mock.callCount(), 1000);
  });

  it('an entity handles early and late signals of two kinds in their order', async (t) => {
    const send = (signal) => {
      const [name, data = null] = signal.split(' ');
      return orc.runs.signalOrStart(cart.definition, name, data, { dedupe: 'cart-7' });
    };
    for (const signal of CART_HISTORY) await send(signal);
    await serve(t, cart);
    for (const signal of CART_HISTORY) await send(signal);
    const history = [...CART_HISTORY, ...CART_HISTORY];
    assert.deepEqual(await outputsOf(await send('close')), { items: ['d', 'c', 'd'], history });
  });

  it('a changed function is found by the check, pauses its run, and goes on after a fix', async (t) => {
    const charge = t.mock.fn(one);
    const version = (cents, after = one) =>
      defineFunction('changed', async (_, flow) => {
        after(await flow.step('charge', charge, [cents]));
        await flow.signal('shipped');
        return { mailed: await flow.step('mail', one) };
      });
    let worker = await serve(t, version(500));
    const runId = await start(version(500));
    await reaches(runId, 'shipped#0 waiting');
    await worker.stop();

    const viewer = (await cluster.clients('viewer')).limited;
    const check = async (durable) => {
      const { checked, problems } = await checkFunctions(viewer, [durable], { timeout: 2000 });
      return [checked, ...problems.map(({ runId, code, key }) => [runId, code, key])];
    };
    assert.deepEqual(await check(version(500)), [1]);
    assert.deepEqual(await check(version(600)), [1, [runId, 'JOURNAL_DIVERGED', 'charge#0']]);
    assert.deepEqual(await check(version(500, (result) => result.no.field)), [
      1,
      [runId, 'HANDLER_ERROR', undefined],
    ]);
    const hanging = defineFunction('changed', () => new Promise(() => {}));
    assert.deepEqual(await check(hanging), [1, [runId, 'DEADLINE_EXCEEDED', undefined]]);

    worker = await serve(t, version(600));
    await orc.runs.signal(runId, 'shipped');
    await eventually(async () => (await orc.runs.get(runId)).status === 'paused');
    assert.match((await cli('runs', 'get', runId)).stdout, /charge#0 was recorded with other arguments/);
    await worker.stop();
    await serve(t, version(500));
    await orc.runs.resume(runId);
    assert.deepEqual([await outputsOf(runId), charge.mock.callCount()], [{ mailed: 1 }, 1]);
  });

  it('a secret as an argument passes the check, and may be rotated', async (t) => {
    const notify = defineFunction('notify', async ({ token }, flow) => {
      const length = await flow.step('send', (header) => header.length, [`Bearer ${token.trim()}`]);
      await flow.signal('go');
      return { length };
    });
    const rotate = (value) => orc.request('PUT', '/secrets/NOTIFY_TOKEN', { body: { value } });
    await rotate('first-"välue"');
    await serve(t, notify);
    const steps = [{ id: 'main', action: 'notify', with: { token: expression('secrets.NOTIFY_TOKEN') } }];
    const runId = await orc.runs.start({ name: 'notify', secrets: ['NOTIFY_TOKEN'], steps });
    await reaches(runId, 'go#0 waiting');
    assert.deepEqual(await checkFunctions(orc, [notify]), { checked: 1, problems: [] });
    await rotate('the-second-value');
    await orc.runs.signal(runId, 'go');
    await outputsOf(runId);
    assert.deepEqual((await orc.runs.get(runId)).steps[0].output, { length: 20 });
  });

  it('ordinary text that equals a secret does not diverge', async (t) => {
    const version = (count) =>
      defineFunction('stages', async (_, flow) => {
        for (const target of ['production-eu', 'staging-area'])
          await flow.step('deploy', one, [{ count, target }]);
        await flow.signal('go');
      });
    const rotate = (value) => orc.request('PUT', '/secrets/STAGE', { body: { value } });
    await rotate('production');
    await serve(t, version(1));
    const steps = [{ id: 'main', action: 'stages', with: { stage: expression('secrets.STAGE') } }];
    const runId = await orc.runs.start({ name: 'stages', secrets: ['STAGE'], steps });
    await reaches(runId, 'go#0 waiting');
    assert.deepEqual((await checkFunctions(orc, [version(1)])).problems, []);
    assert.equal((await checkFunctions(orc, [version(2)])).problems[0].key, 'deploy#0');
    await rotate('staging-area');
    await orc.runs.signal(runId, 'go');
    await outputsOf(runId);
  });

  it('a second retry of a run does not repeat the effects of the first', async (t) => {
    const broken = new Set(['check', 'mail']);
    const work = (name) => {
      if (broken.has(name)) throw new TaskError('DOWN', name, { retryable: false });
    };
    const charge = t.mock.fn(one);
    const order = defineFunction('retried-twice', async (_, flow) => {
      await flow.step('check', work, ['check']);
      await flow.step('charge', charge, { effects: true });
      await flow.step('mail', work, ['mail']);
    });
    await serve(t, order);
    const ended = async (id) => (await orc.runs.wait(id, { timeout: 120_000 })).id;
    const retry = async (id) => ended((await orc.request('POST', `/runs/${id}/retry`, { body: {} })).runId);
    const first = await ended(await start(order));
    const harmless = await retry(first);
    broken.delete('check');
    const charged = await retry(first);
    broken.delete('mail');
    for (const id of [first, harmless])
      await assert.rejects(retry(id), { code: 'INVALID_TRANSITION', message: new RegExp(charged) });
    await orc.request('DELETE', `/runs/${first}`);
    await assert.rejects(retry(harmless), { code: 'INVALID_TRANSITION', message: new RegExp(charged) });
    await outputsOf(await retry(charged));
    assert.equal(charge.mock.callCount(), 1);
  });

  it('a retry does not repeat the effects of a workflow in a call or an item, or of a changed one', async (t) => {
    const ship = t.mock.fn(() => ({}));
    await cluster.worker(t, {}, limited).task('ship', ship).start();
    const steps = [
      { id: 'ship', action: 'ship', effects: true },
      { id: 'smoke', stop: { as: 'failed' } },
    ];
    await orc.workflows.apply({ name: 'shipping', steps });
    const calls = { shipping: { workflow: 'shipping' } };
    const release = defineFunction('shipped-once', (_, flow) => flow.call('shipping'), { calls });
    await serve(t, release);
    const each = { name: 'each', steps: [{ ...calls.shipping, foreach: { items: '[1]' } }] };
    for (const definition of [release.definition, each]) {
      const runId = await orc.runs.start(definition);
      assert.equal((await orc.runs.wait(runId, { timeout: 120_000 })).status, 'failed');
      const retry = orc.request('POST', `/runs/${runId}/retry`, { body: {} });
      await assert.rejects(retry, { message: /would repeat step `ship`/ });
    }
    assert.equal(ship.mock.callCount(), 2);

    const runId = await orc.runs.start({ name: 'caller', steps: [calls.shipping] });
    await orc.runs.wait(runId, { timeout: 120_000 });
    await orc.workflows.apply({ name: 'shipping', steps: steps.slice(0, 1) });
    const retry = await orc.request('POST', `/runs/${runId}/retry`, { body: {} });
    const { error } = await orc.runs.wait(retry.runId, { timeout: 120_000 });
    assert.match(error.message, /would repeat the effects of its step `ship`/);
    assert.equal(ship.mock.callCount(), 3);
  });

  it('`orc runs retry` repeats only the failed step', async (t) => {
    const ran = [];
    const work = (name) => {
      if (ran.push(name) === 2) throw new TaskError('NO_STOCK', 'sold out', { retryable: false });
    };
    const durable = defineFunction('retried', async (_, flow) => {
      for (const name of ['charge', 'ship', 'mail']) await flow.step(name, work, [name], { effects: true });
    });
    await serve(t, durable);
    const { id, steps } = await orc.runs.wait(await start(durable));
    assert.deepEqual([steps[0].error.code, steps[0].attempts], ['NO_STOCK', 1]);
    const { stdout } = await cli('runs', 'retry', id);
    await outputsOf(stdout.match(/run_\w+/g).find((other) => other !== id));
    assert.deepEqual(ran, ['charge', 'ship', 'ship', 'mail']);
  });

  it('a stored value outlives a wait and a retry', async (t) => {
    let isBroken = true;
    const durable = defineFunction('stored', async (_, flow) => {
      const reference = await flow.step('load', () => storeValue(flow.context, 'x'.repeat(300_000)));
      await flow.sleep('nap', 100);
      const count = async (from) => {
        const { length } = await fetchValue(flow.context, from);
        return isBroken ? assert.fail(`after ${length}`) : { length };
      };
      return flow.step('count', count, [reference], { retry: 1 });
    });
    await serve(t, durable);
    const { id, steps } = await orc.runs.wait(await start(durable));
    assert.equal(steps[0].error.message, 'after 300000');
    isBroken = false;
    assert.deepEqual(await outputsOf(await orc.runs.retry(id)), { length: 300_000 });
  });

  it('a cancel stops the call of a function, which then cleans up', async (t) => {
    const done = [];
    const note = (what) => void done.push(what);
    const body = async (_, flow) => {
      await flow.step('book', note, ['book']);
      try {
        await flow.call('travel');
      } finally {
        await flow.sleep('settle', 20);
        await flow.step('refund', note, ['refund']);
      }
    };
    const durable = defineFunction('trip', body, {
      calls: { travel: { action: 'travel' } },
      cancelGrace: '2m',
    });
    (await serve(t, durable)).task('travel', (_task, { signal }) => {
      note('travel');
      return once(signal, 'abort').then(() => note('stopped'));
    });
    const id = await start(durable);
    await eventually(() => done.includes('travel'));
    await orc.runs.cancel(id);
    assert.equal((await orc.runs.wait(id)).status, 'cancelled');
    assert.deepEqual(done, ['book', 'travel', 'stopped', 'refund']);
  });

  for (const [next, call] of Object.entries({
    step: (flow) => flow.step('next', assert.fail),
    wait: (flow) => flow.signal('next'),
  })) {
    it(`a cancel during a step lets it end, and the next ${next} throws`, async (t) => {
      let taskId;
      const body = async (_, flow) => {
        taskId = flow.task.id;
        await flow.step('book', one);
        await flow.step('slow', () => orc.runs.cancel(flow.task.runId));
        await call(flow).finally(() => flow.step('refund', one));
      };
      const durable = defineFunction(`cancelled-${next}`, body, { cancelGrace: '2m' });
      await serve(t, durable);
      const { status } = await orc.runs.wait(await start(durable), { timeout: 60_000 });
      const journal = await orc.request('GET', `/tasks/${taskId}/journal`);
      const lines = linesOf(journal).filter((line) => !line.endsWith('waiting'));
      assert.deepEqual(
        [status, ...lines.slice(1)],
        ['cancelled', 'slow#0 completed', 'next#0 cancelled', 'refund#0 completed'],
      );
    });
  }

  it('a timer wins against a running step and a question', async (t) => {
    const durable = defineFunction('raced', async (_, flow) => {
      const { winner } = await flow.race('first', {
        work: (branch) => branch.step('hang', () => once(branch.abortSignal, 'abort')),
        person: (branch) => branch.ask({ prompt: 'Lost?' }),
        timer: (branch) => branch.sleep('limit', 100),
      });
      const late = await flow.ask({ prompt: 'Late?', timeout: 50 });
      const { approved, timedOut, comment } = await flow.ask({ prompt: 'Which?' });
      return { winner, late, answer: [approved, timedOut, comment] };
    });
    await serve(t, durable);
    const id = await start(durable);
    await reaches(id, 'ask#1 waiting');
    const approvals = await take(orc.approvals.list());
    assert.deepEqual(
      approvals.map(({ request }) => request.prompt),
      ['Which?'],
    );
    await orc.approvals.approve(approvals[0].id, { comment: 'this' });
    const late = { approved: false, timedOut: true };
    assert.deepEqual(await outputsOf(id), { winner: 'timer', late, answer: [true, false, 'this'] });
  });

  it('`spend` charges the budget of the run once', async (t) => {
    const body = async (_, flow) => {
      await flow.map('models', [0.1, 0.2], (branch, usd) => branch.spend(usd));
      await flow.sleep('nap', 100);
      await flow.spend(0.8);
    };
    const durable = defineFunction('spender', body, { workflow: { budget: { run: 1 } } });
    await serve(t, durable);
    const { costUsd, steps } = await orc.runs.wait(await start(durable));
    assert.deepEqual([costUsd, steps[0].error?.code], [1.1, 'BUDGET_EXCEEDED']);
  });

  it('a deployment interrupts no step with effects', async (t) => {
    const [paid, all] = [[], [...Array(30).keys()]];
    let pause = 300;
    const pay = (number) => new Promise((resolve) => setTimeout(resolve, pause, paid.push(number)));
    const payroll = defineFunction('payroll', async (_, flow) => {
      for (const number of all) await flow.step('pay', pay, [number], { effects: true });
    });
    const old = await serve(t, payroll, { drainTimeout: 5000 });
    const id = await start(payroll, {});
    await eventually(() => paid.length > 0);
    await old.stop();
    pause = 0;
    await serve(t, payroll);
    await outputsOf(id);
    assert.deepEqual(paid, all);
  });

  it('each step restarts the time limit', async (t) => {
    const pause = () => new Promise((resolve) => setTimeout(resolve, 500));
    const body = async (_, flow) => {
      for (let step = 0; step < 7; step++) await flow.step('pause', pause);
    };
    const durable = defineFunction('long', body, { timeout: '3s', retry: 1 });
    await serve(t, durable);
    await outputsOf(await start(durable));
  });

  it('the handler of a task without a run keeps its steps through its attempts', async (t) => {
    const work = t.mock.fn(one);
    const handler = (_task, context) =>
      withFlow(context, async (payload, flow) => {
        const sum = payload + (await flow.step('work', work));
        if (context.attempt === 1) throw new TaskError('FIRST', 'not yet', { retryAfter: 0 });
        return [sum, await flow.sleep('nap', 1).catch(() => 'no run')];
      });
    await cluster.worker(t, {}, limited).task('alone', handler).start();
    const { output } = await orc.tasks.wait(
      await orc.tasks.schedule({ name: 'Alone', action: 'alone', payload: 2 }),
    );
    assert.deepEqual([output, work.mock.callCount()], [[3, 'no run'], 1]);
  });

  it('the cluster and the test kit refuse the same calls', async (t) => {
    const body = async (_, flow) => ({
      asks: await flow.map('asks', Array(33), (branch, _, index) =>
        branch.ask({ prompt: `${index}?`, timeout: 2000 }).then(({ timedOut }) => timedOut, codeOf),
      ),
      signal: await flow.signal('not a name!', { timeout: 1 }).then(() => 'timeout', codeOf),
      sleep: await flow.race('long', [
        (branch) => branch.sleep('ages', '400d').catch(codeOf),
        (branch) => branch.sleep('short', 500),
      ]),
    });
    const durable = defineFunction('refused', body);
    await serve(t, durable);
    assert.deepEqual(await outputsOf(await start(durable)), await new FunctionTest(durable).result());
  });
});
