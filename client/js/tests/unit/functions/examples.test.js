import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { defineFunction, FunctionTest } from '../../../src/orchestrator/index.js';
import { CART_HISTORY, cart, newsletter } from '../../support/functions.js';
import { BOUNDED } from '../../support/waiting.js';

const now = new Date('2030-01-01');
const day = (date) => date.toISOString().slice(0, 10);

describe('examples in the test kit', BOUNDED, () => {
  it('a monthly mail goes out until its stop', async () => {
    const sent = [];
    const send = (user) => void sent.push(`${user} ${day(test.now)}`);
    const test = new FunctionTest(newsletter(send), { input: { user: 'ada' }, now });
    await test.advance('75d');
    test.signal('stop');
    assert.deepEqual(await test.result(), { mails: 3 });
    assert.deepEqual(sent, ['ada 2030-01-01', 'ada 2030-01-31', 'ada 2030-03-02']);
  });

  it('a test skips the 90 days of a trial', async () => {
    const done = [];
    const note = (what) => void done.push(`${what} ${day(test.now)}`);
    const trial = defineFunction('trial', async (_, flow) => {
      await flow.sleep('trial', '83d');
      await flow.step('remind', note, ['reminder']);
      if (await flow.signal('quit', { timeout: '7d' })) return 'quit';
      await flow.step('charge', note, ['charge'], { effects: true });
      return 'subscribed';
    });
    const test = new FunctionTest(trial, { now });
    await test.advance('89d');
    assert.deepEqual([test.status, done], ['waiting', ['reminder 2030-03-25']]);
    assert.equal(await test.result(), 'subscribed');
    assert.equal(done[1], 'charge 2030-04-01');
  });

  it('an entity handles early signals of two kinds in their order', async () => {
    const test = new FunctionTest(cart);
    for (const signal of [...CART_HISTORY, 'close']) test.signal(...signal.split(' '));
    assert.deepEqual(await test.result(), { items: ['c', 'd'], history: CART_HISTORY });
    assert.equal(test.entries[0].kind, 'restart');
  });

  it('a function without an end does not keep `result` busy for ever', async () => {
    const clock = defineFunction('clock', (_, flow) => flow.sleep('tick', '1d').then(() => flow.restart({})));
    await assert.rejects(new FunctionTest(clock).result(), { code: 'USAGE', message: /tick#0.*`advance`/ });
  });
});
