// Changed code repeats no effect and loses no signal, and unchanged code never diverges.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { DOUBTS } from '../../../src/functions/branch.js';
import { detachedContext, dryRun } from '../../../src/functions/dry-run.js';
import { execute } from '../../../src/functions/execution.js';
import { MemoryJournal } from '../../../src/functions/testing/memory-journal.js';
import { defineFunction, FunctionTest, TaskError } from '../../../src/orchestrator/index.js';
import { testOf } from '../../support/functions.js';
import { BOUNDED } from '../../support/waiting.js';

Object.assign(DOUBTS, { interval: 2, looksMax: 10 });

const nothing = () => {};
const broken = () => Promise.reject(new TaskError('BROKEN', 'as planned', { retryable: false }));

/**
 * A word is a call: `pay!` has effects, `go?` is a signal, `nap~` a sleep, `child>` a call, and `pay!a` has a key.
 * `check*` fails, and is caught. `flaky` fails the first time. A list is a sequence, and an object is a fork with a
 * program for each branch.
 */
function version(program, done = [], fork = undefined) {
  function call(flow, word) {
    const [, name, mark, key] = word.match(/^(\w+)(\W)?(\w+)?$/);
    if (word === 'restart') return flow.restart({});
    if (word === 'flaky')
      return flow.step(name, () => (done.push(word) > done.indexOf(word) + 1 ? null : broken()));
    if (mark === '?') return flow.signal(name, { key });
    if (mark === '~') return flow.sleep(name, '1h');
    if (mark === '*') return flow.step(name, broken, { key }).catch(nothing);
    if (mark === '>') return flow.call(name);
    return flow.step(name, () => void done.push(word), { effects: mark === '!', key });
  }
  async function run(flow, part) {
    if (typeof part === 'string') for (const word of part.match(/\S+/g) ?? []) await call(flow, word);
    else if (Array.isArray(part)) for (const each of part) await run(flow, each);
    else {
      const [[name, parts]] = Object.entries(part);
      const bodies = parts.map((each) => (branch) => run(branch, each));
      if (name === 'gather') await Promise.all(bodies.map((body) => body(flow)));
      else if (name.startsWith('race')) await flow.race('race', bodies, { key: name.split(':')[1] });
      else await flow.map(fork ?? name, parts, run, { concurrency: name === 'queue' ? 1 : undefined });
    }
  }
  return defineFunction('tested', (_, flow) => run(flow, program), { calls: { child: {} } });
}

async function started(program, done) {
  const test = new FunctionTest(version(program, done), { calls: { child: nothing } });
  await test.run();
  return test;
}

/** The outcome of the check before a deployment. */
function checked({ entries }, { body }) {
  return dryRun(body, { task: {}, sync: async () => ({ entries, length: entries.length }) });
}

/** Executes a function without the checks of the kit. */
function attempt(journal, body, spend = undefined) {
  const context = detachedContext({ signal: new AbortController().signal });
  const sync = (request, signal) => journal.sync(request, signal);
  const draining = AbortSignal.abort();
  return execute({ task: {}, context, hasEntries: true, sync, spend, draining }, (_, flow) => body(flow));
}

const newJournal = () => new MemoryJournal({ now: 0, calls: [] });

/** Executes a function, and again with the first entries of its journal. Returns the second outcome. */
async function interrupted(body, length, between = nothing) {
  const [whole, part] = [newJournal(), newJournal()];
  let costUsd = 0;
  const spend = async (total) => {
    costUsd = Math.max(costUsd, total);
    return { stepUsd: costUsd, budgets: [] };
  };
  await attempt(whole, body, spend);
  Object.assign(part, { entries: whole.entries.slice(0, length), length });
  costUsd = 0;
  between();
  return { ...(await attempt(part, body, spend)), costUsd };
}

describe('a changed key pauses the run before it writes, and a rollback continues', BOUNDED, () => {
  for (const [old, changed, keys] of [
    ['pay! ship! end?', 'bill! ship! end?', 'pay#0 bill#0'],
    ['pay! end?', [{ all: ['pay!'] }, 'end?'], 'pay#0 all#0/0/pay#0'],
    [[{ all: ['pay!'] }, 'end?'], 'pay! end?', 'all#0/0/pay#0 pay#0'],
    [[{ all: ['pay!'] }, 'end?'], [{ both: ['pay!'] }, 'end?'], 'all#0/0/pay#0 both#0/0/pay#0'],
    [[{ all: ['pay!'] }, 'end?'], 'all! end?', 'all#0/0/pay#0 all#0'],
    [{ all: ['pay!', 'end?'] }, { all: ['', 'pay! end?'] }, 'all#0/0/pay#0 all#0/1/pay#0'],
    ['pay! log end?', ['log', { all: ['pay!'] }, 'end?'], 'pay#0 all#0/0/pay#0'],
    ['child> end?', [{ all: ['child>'] }, 'end?'], 'child#0 all#0/0/child#0'],
    ['pay! end?', 'pay!a end?', 'pay#0 pay[a]'],
    ['pay!a end?', 'pay!b end?', 'pay[a] pay[b]'],
    [{ all: ['pay!', 'end?'] }, { all: ['', 'bill! end?'] }, 'all#0/0/pay#0 all#0/1/bill#0'],
    [{ all: ['pay!a', 'end?'] }, { all: ['', 'bill!a end?'] }, 'all#0/0/pay[a] all#0/1/bill[a]'],
    [{ queue: ['', 'pay! end?'] }, { queue: ['pay!', 'end?'] }, 'queue#0/1/pay#0 queue#0/0/pay#0'],
    [{ queue: ['', 'end?'] }, { queue: ['end?', ''] }, 'queue#0/1/end#0 queue#0/0/end#0'],
    [{ gather: ['pay!a end?a', 'check*b'] }, { gather: ['check*b', 'log!a end?a'] }, 'pay[a] log[a]'],
    [
      { gather: ['look!b log!b', 'pay!a end?a'] },
      { gather: ['look!b log!b', 'bill!a end?a'] },
      'pay[a] bill[a]',
    ],
    ['end?', { race: ['stop?', 'end?'] }, 'end#0 race#0/1/end#0'],
    [{ race: ['end?', 'stop?'] }, 'end?', 'race#0/0/end#0 end#0'],
    [{ race: ['end?', 'stop?'] }, { race: ['other?', 'end?'] }, 'race#0/0/end#0 race#0/1/end#0'],
    [{ all: ['end?', 'nap~'] }, { all: ['nap~', 'end?'] }, 'all#0/0/end#0 all#0/1/end#0'],
    [{ all: ['log', 'end?'] }, { all: ['log end?', 'nap~'] }, 'all#0/1/end#0 all#0/0/end#0'],
    [{ all: ['', 'nap~', 'end?'] }, { all: ['end?', 'nap~'] }, 'all#0/2/end#0 all#0/0/end#0'],
    ['end?a', 'end?b', 'end[a] end[b]'],
    [[{ race: ['log', 'nap~'] }, 'end?'], [{ race: ['nap~', 'log'] }, 'end?'], 'race#0 race#0/0/nap#0'],
    [
      [{ 'race:x': ['log', 'nap~'] }, 'end?'],
      [{ 'race:x': ['nap~', 'log'] }, 'end?'],
      'race[x] race[x]/0/nap#0',
    ],
    [
      [{ race: ['pay! nap~', 'log log'] }, 'end?'],
      [{ race: ['log log', 'pay! nap~'] }, 'end?'],
      'race#0/0/pay#0 race#0/1/pay#0',
    ],
    [
      [{ all: ['pay!', 'log log log'] }, 'end?'],
      [{ all: ['', 'log log log'] }, 'bill! end?'],
      'all#0/0/pay#0 bill#0',
    ],
    [{ all: ['pay!a look!b', 'end?'] }, { all: ['look!b', 'bill!a end?'] }, 'all#0/0/pay[a] all#0/1/bill[a]'],
  ]) {
    it(keys.replace(' ', ' becomes '), async () => {
      const done = [];
      const test = await started(old, done);
      const [oldKey, newKey] = keys.split(' ');
      const { key, message } = await checked(test, version(changed, done));
      assert.deepEqual([key, message.includes(` ${newKey}`)], [oldKey, true], message);

      test.signal('end');
      const before = [test.entries, [...done]];
      test.deploy(version(changed, done));
      await assert.rejects(test.result(), { code: 'JOURNAL_DIVERGED', message });
      assert.deepEqual([test.entries, done], before);

      test.deploy(version(old, done));
      await test.result();
      assert.deepEqual(done, before[1]);
    });
  }
});

describe('a removed step that the code has passed is ignored', BOUNDED, () => {
  for (const [old, changed, expected] of [
    ['pay! end?', 'end? ship!', 'pay! ship!'],
    ['pay! end?', 'check pay! end? ship!', 'check pay! ship!'],
    ['pay!a end?a', 'end?a ship!a', 'pay!a ship!a'],
    [{ all: ['pay! end?', 'pay! nap~'] }, { all: ['end? ship!', 'nap~'] }, 'pay! pay! ship!'],
    [{ all: ['end?', 'nap~'] }, { all: ['check end?', 'nap~'] }, 'check'],
    [{ all: ['pay!a', 'end?'] }, { all: ['', 'end? ship!b'] }, 'pay!a ship!b'],
    [[{ all: ['pay! log', 'log'] }, 'end?'], [{ all: ['log', 'log'] }, 'end? ship!'], 'log log pay! ship!'],
    [
      [{ race: ['pay! nap~', 'log log'] }, 'end?'],
      [{ race: ['', 'log log'] }, 'pay! end?'],
      'log log pay! pay!',
    ],
  ]) {
    it(JSON.stringify(changed), async () => {
      const done = [];
      const test = await started(old, done);
      assert.equal((await checked(test, version(changed, done))).type, 'parked');
      test.deploy(version(changed, done));
      test.signal('end');
      await test.result();
      assert.equal(done.sort().join(' '), expected);
    });
  }
});

describe('changed code', BOUNDED, () => {
  it('added steps do not hide a renamed one in a later execution', async () => {
    const done = [];
    const test = await started('pay! end?', done);
    test.signal('end');
    for (let count = 0; count < 2; count++) {
      test.deploy(version('check nap~ check bill! end?', done));
      await test.advance('1h');
    }
    assert.deepEqual([test.status, done], ['paused', ['pay!', 'check', 'check']]);
  });

  it('a step added behind a fork does not hide an effect in it', async () => {
    const done = [];
    const test = await started([{ all: ['pay!', 'log log log'] }, 'end?'], done);
    for (let count = 0; count < 2; count++) {
      test.deploy(version([{ all: ['', 'log log log'] }, 'check bill! end?'], done));
      if (count === 0) test.signal('end');
      await test.run();
      assert.deepEqual([test.status, done.at(-1)], ['paused', 'check']);
    }
  });

  it('a retry keeps the effects of a loser if the winner has not failed', async () => {
    const done = [];
    const test = await started([{ race: ['pay! nap~', 'log log'] }, 'flaky'], done);
    test.retry();
    test.deploy(version({ race: ['log log', 'pay! nap~'] }, done));
    await assert.rejects(test.result(), { message: /^race#0\/0\/pay#0 has had its effects in a loser/ });
  });

  it('a branch that never continues does not keep a moved effect from pausing', async () => {
    const body = (position) => (flow) =>
      flow.map('each', [0, 1, 2], async (branch, item) => {
        if (item === position) await branch.step('pay', nothing, { effects: true });
        else if (item === 2 && position) await new Promise(nothing);
      });
    const journal = newJournal();
    await attempt(journal, body(0));
    assert.equal((await attempt(journal, body(1))).key, 'each#0/0/pay#0');
  });

  it('a signal in a branch that has not begun is not lost', async () => {
    const parts = ['nap~ paid?', 'paid?'];
    const test = await started({ each: parts });
    test.signal('paid');
    await test.run();
    test.deploy(version({ queue: parts }, [], 'each'));
    await test.advance('1h');
    const journal = Object.assign(newJournal(), { entries: test.entries, length: test.entries.length });
    const { body } = version({ queue: parts }, [], 'each');
    assert.equal((await attempt(journal, (flow) => body({}, flow))).type, 'parked');
    test.signal('paid');
    await test.result();
  });

  for (const ending of ['', 'restart']) {
    it(`a function does not ${ending || 'return'} with a signal that it has not had`, async () => {
      const test = await started('item? item? item?');
      test.signal('item');
      await test.run();
      test.signal('item');
      test.deploy(version(`item? write ${ending}`));
      await assert.rejects(test.result(), {
        message: /^item#1 is no longer reached, so its signal would be lost/,
      });
    });
  }

  it('branches behind a lowered limit begin no work before their turn', async () => {
    const [done, parts] = [[], ['pay! nap~ mail! end?', 'pay! nap~ ship!']];
    const test = await started({ each: parts }, done);
    test.deploy(version({ queue: parts }, done, 'each'));
    await test.advance('1h');
    assert.deepEqual(done, ['pay!', 'pay!', 'mail!']);
    test.signal('end');
    await test.result();
    assert.deepEqual(done.slice(3), ['ship!']);
  });

  it('a wait that has timed out needs its time limit', async () => {
    const body = (timeout) => (_, flow) => flow.signal('go', { timeout }).then(() => flow.signal('end'));
    const test = testOf(body('1h'));
    await test.advance('1h');
    test.deploy(defineFunction('test', body(undefined)));
    test.signal('end');
    await assert.rejects(test.result(), { code: 'JOURNAL_DIVERGED', message: /^go#0 has timed out/ });
  });
});

describe('unchanged code', BOUNDED, () => {
  it('a retry repeats a step before the branches behind a limit', async () => {
    const done = [];
    let isBroken = true;
    const pay = (branch, item) =>
      branch.step('pay', () => (isBroken && item === 0 ? broken() : done.push(item)), { effects: true });
    const test = testOf((_, flow) => flow.map('each', [0, 1, 2], pay, { concurrency: 1 }));
    await test.run();
    isBroken = false;
    test.retry();
    await test.result();
    assert.deepEqual(done, [1, 2, 0]);
  });

  for (const [isRetried, hasLock] of [false, true].flatMap((one) => [
    [one, false],
    [one, true],
  ])) {
    const place = `${isRetried ? 'a retry' : 'a replay'}${hasLock ? ' with a lock' : ''}`;
    it(`branches behind a limit keep their order in ${place}`, async () => {
      const [done, journal] = [[], newJournal()];
      let [isBroken, executions] = [isRetried, 0];
      const charge = (item) => (isBroken && item === 0 ? broken() : done.push(item));
      async function body(flow) {
        executions++;
        const order = [];
        let lock = Promise.resolve();
        async function pay(branch, item) {
          if (item === 0) await branch.all('look', [(one) => one.step('look', nothing)]);
          await branch.step('pay', charge, [item], { effects: true });
          await branch.step('ship', nothing, { effects: true });
          order.push(item);
        }
        function locked(branch, item) {
          lock = lock.catch(nothing).then(() => pay(branch, item));
          return lock;
        }
        await flow.map('each', [0, 1, 2], hasLock ? locked : pay, { concurrency: 1 });
        await flow.signal('end');
        return order;
      }
      if (isRetried) {
        assert.equal((await attempt(journal, body)).type, 'threw');
        isBroken = false;
        journal.retry();
      }
      assert.equal((await attempt(journal, body)).type, 'parked');
      journal.signal('end', null);
      assert.deepEqual(
        [(await attempt(journal, body)).value, done.sort()],
        [
          [0, 1, 2],
          [0, 1, 2],
        ],
      );
      // Only the retry needs an execution that scouts.
      assert.equal(executions, isRetried ? 4 : 2);
    });
  }

  it('a retry pauses if it changes the arguments of a later branch', async () => {
    let isBroken = true;
    const add = (before, item) => (isBroken && item === 1 ? broken() : before + item);
    function body(flow) {
      let total = 0;
      async function pay(branch, item) {
        total = await branch.step('pay', add, [total, item], { effects: true });
      }
      return flow.map('each', [1, 2], pay, { concurrency: 1 });
    }
    const journal = newJournal();
    await attempt(journal, body);
    isBroken = false;
    journal.retry();
    assert.match(
      (await attempt(journal, body)).message,
      /^each#0\/1\/pay#0 was recorded with other arguments/,
    );
  });

  it('a retried winner may do what a loser has done', async () => {
    const done = [];
    const test = await started({ race: ['pay! nap~', 'log log flaky pay!'] }, done);
    test.retry();
    await test.result();
    assert.equal(done.filter((word) => word === 'pay!').length, 2);
  });

  it('a failure has the same stack in each execution', async () => {
    const test = testOf(async (_, flow) => {
      const { stack } = await flow.step('check', broken).catch((error) => error);
      return flow.step('report', (text) => text, [stack]);
    });
    assert.equal(await test.result(), 'StepError: as planned\n    at check#0');
  });

  for (const takesFirst of [false, true]) {
    it(`the kit ${takesFirst ? 'refuses `Promise.race`' : 'accepts `Promise.all`'} over calls`, async () => {
      const test = testOf(async (_, flow) => {
        const steps = ['a', 'b'].map((key) => flow.step('look', () => key, { key }));
        const [first, all] = await Promise.all([Promise.race(steps), Promise.all(steps)]);
        await flow.sleep('nap', '1h');
        return takesFirst ? first : all;
      });
      if (takesFirst)
        await assert.rejects(test.result(), { code: 'NOT_DETERMINISTIC', message: /use `flow.race`/ });
      else assert.deepEqual(await test.result(), ['a', 'b']);
    });
  }

  for (const [hasForks, hasArguments, expected, name] of [
    [true, false, ['returned', [1, 0]], 'branches may get a lock in another order'],
    [false, true, ['returned', [1, 0]], 'calls with keys may get a lock in another order'],
    [false, false, ['diverged', [1]], 'equal calls behind a lock look like a new key'],
  ]) {
    it(name, async () => {
      const [done, order] = [[], [1, 0]];
      function body(root) {
        let lock = Promise.resolve();
        const first = Promise.withResolvers();
        async function pay(flow, item) {
          if (item !== order[0]) await first.promise;
          await sleep(5 * order.indexOf(item));
          first.resolve();
          const options = { effects: true, key: hasForks ? undefined : `${item}` };
          lock = lock.then(() =>
            flow.step('pay', () => done.push(item), hasArguments ? [item] : [], options),
          );
          await lock;
        }
        return hasForks ? root.map('each', [0, 1], pay) : Promise.all([pay(root, 0), pay(root, 1)]);
      }
      const { type } = await interrupted(body, 2, () => [done.pop(), order.reverse()]);
      assert.deepEqual([type, done], expected);
    });
  }

  it('a failure may keep an overlapping call from beginning', async () => {
    const isFirst = [true];
    async function body(flow) {
      let hasFailed = false;
      const pay = () => hasFailed || flow.step('pay', nothing, { effects: true, key: 'a' });
      const paying = sleep(10).then(pay);
      await flow.step('check', broken, { key: 'b' }).catch(nothing);
      // Only a replay is quick enough to stop the payment.
      if (isFirst[0]) await paying;
      hasFailed = true;
      await paying;
      await flow.step('undo', nothing, { effects: true });
    }
    assert.equal((await interrupted(body, 3, () => isFirst.pop())).type, 'returned');
  });

  it('a charge counts the totals of branches that have not been replayed', async () => {
    const order = [1, 0];
    const spend = (branch, item) => sleep(20 * order.indexOf(item)).then(() => branch.spend(1));
    const { costUsd } = await interrupted(
      (flow) => flow.map('each', [0, 1], spend),
      1,
      () => order.reverse(),
    );
    assert.equal(costUsd, 2);
  });

  for (const hasOwnError of [false, true]) {
    it(`a retry says why it keeps a failure${hasOwnError ? ' that the function has replaced' : ''}`, async () => {
      const test = testOf((_, flow) =>
        flow.step('book', broken).catch(async (error) => {
          await flow.step('undo', nothing);
          throw hasOwnError ? new TaskError('UNDONE', 'as planned') : error;
        }),
      );
      await assert.rejects(test.result(), { message: 'as planned' });
      test.retry();
      const message = /^as planned\. The retry has not repeated book#0, because .* `orc runs rerun`/;
      await assert.rejects(test.result(), { code: hasOwnError ? 'UNDONE' : 'BROKEN', message });
    });
  }

  it('a retry repeats a race that a cancel has decided', async () => {
    const test = testOf((_, flow) =>
      flow.race('x', [(one) => one.sleep('nap', '1d'), (one) => one.signal('go')]),
    );
    await test.run();
    test.cancel();
    await test.run();
    test.retry();
    await test.run();
    test.signal('go');
    assert.equal((await test.result()).winner, 1);
  });

  it('the kit replays after each entry, unless it is quick', async () => {
    let executions = 0;
    async function body(_, flow) {
      const isOdd = ++executions === 211;
      for (let index = 0; index < 220; index++) await flow.step('work', nothing, [isOdd && index === 209]);
    }
    await assert.rejects(testOf(body).run(), { code: 'NOT_DETERMINISTIC', message: /^work#209/ });
    executions = 0;
    await testOf(body, {}, { quick: true }).result();
    assert.equal(executions, 10);
  });

  it('the kit finds a replay that ends too early', async () => {
    let executions = 0;
    const test = testOf(async (_, flow) => {
      if (++executions !== 2) for (const name of 'ab') await flow.step(name, nothing);
    });
    await assert.rejects(test.run(), { code: 'NOT_DETERMINISTIC', message: /did not call a#0/ });
  });
});
