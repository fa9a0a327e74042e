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
 * A list is a sequence, and an object is a fork with a program for each branch.
 */
function version(program, done = []) {
  function call(flow, word) {
    const [, name, mark, key] = word.match(/^(\w+)(\W)?(\w+)?$/);
    if (word === 'restart') return flow.restart({});
    if (mark === '?') return flow.signal(name, { key });
    if (mark === '~') return flow.sleep(name, '1h');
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
      else if (name === 'race') await flow.race(name, bodies);
      else await flow.map(name, parts, run, { concurrency: name === 'queue' ? 1 : undefined });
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

/** Executes a function, and again with the first entries of its journal. Returns the second outcome. */
async function interrupted(body, length, between = nothing) {
  const [whole, part] = [0, 1].map(() => new MemoryJournal({ now: 0, calls: [] }));
  let costUsd = 0;
  const attempt = (journal) => {
    const context = detachedContext({ signal: new AbortController().signal });
    const sync = (request, signal) => journal.sync(request, signal);
    const spend = async (total) => {
      costUsd = Math.max(costUsd, total);
      return { stepUsd: costUsd, budgets: [] };
    };
    const draining = AbortSignal.abort();
    return execute({ task: {}, context, hasEntries: true, sync, spend, draining }, (_, flow) => body(flow));
  };
  await attempt(whole);
  Object.assign(part, { entries: whole.entries.slice(0, length), length });
  costUsd = 0;
  between();
  return { ...(await attempt(part)), costUsd };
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

  it('a wait that has moved out of a later branch is found when that has had its turn', async () => {
    const test = await started({ queue: ['', 'go?'] });
    test.deploy(version([{ queue: ['go?', ''] }, 'end?']));
    test.signal('go');
    test.signal('go');
    await assert.rejects(test.result(), { message: /^queue#0\/1\/go#0 is no longer reached/ });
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

  for (const hasForks of [true, false]) {
    it(`${hasForks ? 'branches' : 'calls with keys'} may get a lock in another order`, async () => {
      const [done, order] = [[], [1, 0]];
      function body(root) {
        let lock = Promise.resolve();
        async function pay(flow, item) {
          await sleep(5 * order.indexOf(item));
          const options = { effects: true, key: hasForks ? undefined : `${item}` };
          lock = lock.then(() => flow.step('pay', () => done.push(item), options));
          await lock;
        }
        return hasForks ? root.map('each', [0, 1], pay) : Promise.all([pay(root, 0), pay(root, 1)]);
      }
      const { type } = await interrupted(body, 2, () => [done.pop(), order.reverse()]);
      assert.deepEqual([type, done], ['returned', [1, 0]]);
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
