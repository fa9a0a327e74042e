// What the engine assumes of a function, and what happens if that is false.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Client,
  checkFunctions,
  defineFunction,
  fetchValue,
  storeValue,
  Worker,
  withFlow,
} from '../../../src/orchestrator/index.js';
import { linesOf, testOf } from '../../support/functions.js';
import { BOUNDED } from '../../support/waiting.js';

const one = () => 1;
const tool = (flow, key, work = one) => flow.step('tool', work, { key });

describe('a function that is not deterministic fails its first test', BOUNDED, () => {
  // `isFirst` is true only in the first execution.
  for (const [name, body, message] of [
    ['other arguments', (flow, isFirst) => flow.step('mail', one, [isFirst]), /^mail#0 .* other arguments/],
    ['another input of a call', (flow, isFirst) => flow.call('fix', { isFirst }), /^fix#0 /],
    ['another question', (flow, isFirst) => flow.ask({ prompt: `${isFirst}?` }), /^ask#0 /],
    ['another kind', (flow, isFirst) => (isFirst ? flow.step('x', one) : flow.sleep('x', 1)), /^x#0 /],
    [
      'another order',
      async (flow, isFirst) => {
        for (const name of isFirst ? 'ab' : 'ba') await flow.step(name, one);
      },
      /called b#0 in place of a#0/,
    ],
    ['other keys', (flow, isFirst) => tool(flow, `${isFirst}`), /called tool\[false\]/],
    [
      'a missing step',
      async (flow, isFirst) => void (isFirst && (await flow.step('x', one))),
      /not call x#0/,
    ],
    ['a further step', async (flow, isFirst) => void (isFirst || (await flow.step('x', one))), /called x#0/],
    ['another result', (flow, isFirst) => flow.step('x', one).then(() => isFirst), /x#0.*true.*false/],
    [
      'a step that changes a variable of the function',
      async (flow) => {
        let total = 0;
        await flow.step('count', () => ++total);
        return total;
      },
      /count#0.*returned 1.*returned 0/,
    ],
    [
      'the order in which overlapping calls end',
      async (flow) => {
        const order = [];
        const run = (key, work) => tool(flow, key, work).then(() => order.push(key));
        await Promise.all([run('slow', () => sleep(30)), run('quick')]);
        return order;
      },
      /after tool\[quick\]/,
    ],
    [
      'a step inside a step',
      (flow) => tool(flow, 'outer', () => tool(flow, 'inner')),
      /did not call tool\[inner\]/,
    ],
    [
      'a step before a restart',
      async (flow, isFirst) => {
        await tool(flow, `${isFirst}`);
        await flow.restart({});
      },
      /called tool\[false\]/,
    ],
  ]) {
    it(name, async () => {
      let executions = 0;
      const test = testOf((_, flow) => body(flow, executions++ === 0), { calls: { fix: {} } });
      await assert.rejects(test.run(), { code: 'NOT_DETERMINISTIC', message });
    });
  }
});

describe('a mistake that depends on timing ends the task, and cannot be caught', BOUNDED, () => {
  for (const [name, body, message] of [
    [
      'overlapping calls',
      (f) => Promise.allSettled([f.step('a', one), f.step('b', one)]),
      /^b#0 .* a#0 was open/,
    ],
    ['only one has a key', (f) => Promise.allSettled([f.step('a', one), tool(f, 'k')]), /^tool\[k\] began/],
    ['a key is used twice', (flow) => tool(flow, 'k').then(() => tool(flow, 'k')), /^tool\[k\] was used/],
    [
      'a branch uses the outer flow',
      (flow) => flow.all('x', [() => flow.step('a', one)]),
      /^a#0 .* x#0 was open/,
    ],
    ['a step uses the flow', (flow) => flow.step('a', () => flow.sleep('b', 1)), /^b#0 .* a#0 was open/],
    ['a call is not awaited', async (flow) => void flow.step('a', one), /before a#0 had ended/],
    [
      '`Promise.race` replaces `flow.race`',
      (flow) => Promise.race([tool(flow, 'k'), flow.signal('go', { key: 'k' })]),
      /before go\[k\] had ended.*flow\.race/,
    ],
    [
      'a flow outlives its branch',
      (flow) => flow.all('x', [(branch) => [branch]]).then(([[branch]]) => branch.step('a', one)),
      /^x#0\/0\/a#0 .* has ended/,
    ],
  ]) {
    it(name, async () => {
      const test = testOf((_, flow) => body(flow).catch(() => 'caught'));
      await assert.rejects(test.result(), { code: 'FLOW_MISUSED', message, retryable: false });
    });
  }

  it('an error waits for the overlapping calls', async () => {
    const slow = (flow) => tool(flow, 'slow', () => sleep(10)).then(() => tool(flow, 'next'));
    const test = testOf((_, flow) => Promise.all([slow(flow), Promise.reject(new Error('early'))]));
    await assert.rejects(test.result(), { message: 'early' });
    assert.deepEqual(linesOf(test), ['tool[slow] completed', 'tool[next] completed']);
  });
});

describe('an invalid argument or result throws, and names its step', BOUNDED, () => {
  const large = 'x'.repeat(2 << 20);
  const circular = {};
  circular.self = circular;
  for (const [call, message, code = 'FLOW_MISUSED'] of [
    [
      (flow) => flow.step('a', one, [{ send: one }]),
      /arguments of a .*\/0\/send is a function/,
      'INVALID_PAYLOAD',
    ],
    [(flow) => flow.step('a', one, [circular]), /arguments of a .*circular/, 'INVALID_PAYLOAD'],
    [(flow) => flow.step('a', () => 1n), /result of a#0 .*bigint/, 'INVALID_OUTPUT'],
    [(flow) => flow.step('a', () => large), /result of a#0 has 2097154 bytes.*reference/, 'RESULT_TOO_LARGE'],
    [(flow) => flow.step('a', Promise.resolve()), /step a needs a function/],
    [(flow) => flow.step('a', one, { user: 'ada' }), /step a .* outside a list/],
    [(flow) => flow.step('a', one, 'ada'), /step a .* outside a list/],
    [(flow) => flow.step('a', one, { retry: 0 }), /step a has 0 attempts/],
    [(flow) => flow.step('a', one, { key: 7 }), /key of a is a number/],
    [(flow) => flow.step('é'.repeat(256), one), /more than 512 bytes/],
    [(flow) => flow.step(undefined, one), /name of the step/],
    [(flow) => flow.sleep('a', 'soon'), /sleep\("a".* is "soon"/],
    [(flow) => flow.sleep('30d'), /sleep\("30d".* is undefined/],
    [(flow) => flow.signal('a', { timeout: Number.NaN }), /signal a is NaN/],
    [(flow) => flow.signal('a', '30d'), /options of a must be an object with key, timeout/],
    [(flow) => flow.map('a', [1], one, { limit: 1 }), /a has no option `limit`: use key, concurrency/],
    [(flow) => flow.all('a', [one], { concurrency: 1 }), /a has no option `concurrency`/],
    [(flow) => flow.race('a', [one], { timeout: 1 }), /a has no option `timeout`: use key$/],
    [(flow) => flow.call('b', {}, { timeout: 1 }), /b has no option `timeout`/],
    [(flow) => flow.step('a', one, { retry: { attempts: 1 } }), /`retry` of a has no option `attempts`/],
    [(flow) => flow.call('a', [1]), /call a must be an object/],
    [(flow) => flow.call('a', { large }), /input of the call a/, 'RESULT_TOO_LARGE'],
    [(flow) => flow.ask('Yes?'), /needs a prompt/],
    [(flow) => flow.spend(-1), /`spend` is -1/],
    [(flow) => flow.all('a', [Promise.resolve()]), /branches of a must be functions/],
    [(flow) => flow.race('a', []), /race a needs/],
    [(flow) => flow.map('a', 3, one), /a needs a list/],
    [(flow) => flow.map('a', [1], one, { concurrency: 0 }), /`concurrency` of a/],
    [(flow) => flow.all('a', [(branch) => branch.restart({})]), /a#0\/0\/ cannot restart/],
  ]) {
    it(String(message), () =>
      testOf((_, flow) => assert.rejects(call(flow), { code, message, retryable: false })).result(),
    );
  }

  it('definitions and handlers are checked', async () => {
    assert.throws(() => defineFunction('a'), { code: 'USAGE' });
    assert.throws(() => defineFunction('a', one, { budget: 1 }), /`budget`: put it into `workflow`/);
    assert.throws(() => new Worker(new Client()).function('a', one, { calls: {} }), /`defineFunction`/);
    await assert.rejects(withFlow({}, one), { code: 'USAGE' });
  });
});

describe('only a crash interrupts a step with effects', BOUNDED, () => {
  it('a divergence in one branch does not interrupt the effects of another', async () => {
    const version = (amount) => (_, flow) =>
      flow.all('both', [
        (branch) => branch.signal('go').then(() => branch.step('pay', () => sleep(100), { effects: true })),
        async (branch) => {
          if (amount > 1) await branch.step('added', () => sleep(30));
          await branch.step('quote', one, [amount]);
        },
      ]);
    const test = testOf(version(1));
    await test.run();
    test.deploy(defineFunction('test', version(2)));
    test.signal('go');
    await test.run();
    assert.deepEqual([test.status, linesOf(test).at(-1)], ['paused', 'both#0/0/pay#0 completed']);
  });
});

describe('a retry does not repeat effects whose result was not recorded', BOUNDED, () => {
  for (const [code, result] of [
    ['INVALID_OUTPUT', new Response('paid')],
    ['RESULT_TOO_LARGE', 'x'.repeat(300_000)],
  ]) {
    it(code, async (t) => {
      const pay = t.mock.fn(() => result);
      const body = (_, flow) => flow.step('pay', pay, { effects: true });
      const test = testOf(body);
      await assert.rejects(test.result(), { code });
      test.retry();
      await assert.rejects(test.result(), { code, message: /pay#0, because it has had its effects/ });
      test.deploy(defineFunction('test', (input, flow) => body(input, flow).catch(() => 'paid')));
      test.retry();
      assert.deepEqual([await test.result(), pay.mock.callCount()], ['paid', 1]);
    });
  }
});

describe('a function may change the values that it gets', BOUNDED, () => {
  it('a retry that scouts does not change the input or a result twice', async () => {
    let count = 0;
    const pay = () => assert.ok(count++);
    const body = async ({ log }, flow) => {
      log.push('begun');
      const numbers = await flow.step('list', () => [1]);
      numbers.push(2);
      const options = { concurrency: 1 };
      await flow.map('each', [0, 1, 2], (branch) => branch.step('pay', pay, { effects: true }), options);
      return [log, numbers];
    };
    const test = testOf(body, {}, { input: { log: [] } });
    await assert.rejects(test.result(), { code: 'HANDLER_ERROR' });
    test.retry();
    assert.deepEqual(await test.result(), [['begun'], [1, 2]]);
  });
});

describe('a function has a cluster', BOUNDED, () => {
  it('the kit stores large values without one', async () => {
    const test = testOf(async (_, flow) => {
      const reference = await flow.step('store', () => storeValue(flow.context, 'x'.repeat(300_000)));
      await flow.sleep('nap', '1d');
      return flow.step('count', async (given) => (await fetchValue(flow.context, given)).length, [reference]);
    });
    assert.equal(await test.result(), 300_000);
  });
});

describe('the check before a deployment', BOUNDED, () => {
  const durable = defineFunction('test', async (_, flow) => {
    for (const pin of ['***', '***']) await flow.step('unlock', one, [pin]);
  });

  /** Each entry is a page of its own. */
  async function check(entries) {
    const reads = [];
    const client = {
      tasks: { list: () => [{ id: 'task', runId: 'run' }], get: async () => ({ payload: {} }) },
      async request(_method, _path, { query: { after = 0 } = {} }) {
        reads.push(after);
        return { entries: [entries[after]], length: entries.length };
      },
    };
    return { ...(await checkFunctions(client, [durable])), reads };
  }
  async function recorded() {
    const test = testOf(durable.body);
    await test.result();
    return test.entries;
  }

  it('reads each page of a journal once', async () => {
    assert.deepEqual(await check(await recorded()), { checked: 1, problems: [], reads: [0, 1] });
  });

  it('accepts the hidden digests of a run with masked values', async () => {
    const { problems } = await check((await recorded()).map((entry) => ({ ...entry, digest: '***' })));
    assert.deepEqual(problems, []);
  });
});
