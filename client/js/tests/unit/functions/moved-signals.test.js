// A deployment moves the wait for a signal to another key.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { defineFunction } from '../../../src/functions/definition.js';
import { dryRun } from '../../../src/functions/dry-run.js';
import { FunctionTest } from '../../../src/functions/testing/function-test.js';

/** Waits for `paid` in this branch of a race, or without a race, and then for `paid` and `stop`. */
const payment = (position) =>
  defineFunction('payment', async (_, flow) => {
    const take = async (flow, name) => (await flow.signal(name)).data;
    const names = position === 0 ? ['paid', 'refunded'] : ['stop', 'paid'];
    const branches = names.map((name) => (flow) => take(flow, name));
    const first = position === null ? await take(flow, 'paid') : (await flow.race('either', branches)).value;
    return [first, await take(flow, 'paid'), await take(flow, 'stop')];
  });
const keyOf = (position) => (position === null ? 'paid#0' : `either#0/${position}/paid#0`);

describe('a moved wait for a signal', { timeout: 30_000 }, () => {
  for (const [old, moved] of [
    [null, 1],
    [0, null],
    [0, 1],
    [1, 0],
  ]) {
    it(`diverges from ${keyOf(old)} to ${keyOf(moved)}, and a rollback gets each signal`, async () => {
      const message = new RegExp(
        `^${keyOf(old)} is no longer reached, so the new wait ${keyOf(moved)} would miss`,
      );
      const test = new FunctionTest(payment(old));
      await test.run();

      const sync = async () => ({ entries: test.entries, length: test.entries.length });
      assert.match((await dryRun(payment(moved).body, { task: {}, sync })).message, message);

      test.signal('paid', 1);
      const before = test.entries;
      test.deploy(payment(moved));
      await assert.rejects(test.result(), { code: 'JOURNAL_DIVERGED', message });
      assert.deepEqual(test.entries, before);

      test.deploy(payment(old));
      await test.run();
      test.signal('paid', 2);
      test.signal('stop', 3);
      assert.deepEqual(await test.result(), [1, 2, 3]);
    });
  }
});
