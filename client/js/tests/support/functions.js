// Functions that several tests run, and short ways to test one.

import { defineFunction, FunctionTest } from '../../src/orchestrator/index.js';

/** A test whose clock begins at 0. */
export function testOf(body, options, testOptions) {
  return new FunctionTest(defineFunction('test', body, options), { now: new Date(0), ...testOptions });
}

export function linesOf({ entries }) {
  return entries.map(({ key, state }) => `${key} ${state}`);
}

/** Sends a mail each month, until the user stops it. */
export function newsletter(send) {
  return defineFunction('newsletter', async ({ user, every = '30d' }, flow) => {
    let mails = 0;
    do await flow.step('mail', send, [user, ++mails]);
    while (!(await flow.signal('stop', { timeout: every })));
    return { mails };
  });
}

/** An entity that lives until it is closed. Its journal stays short, because it restarts after three signals. */
export const cart = defineFunction('cart', async ({ items = [], history = [] }, flow) => {
  for (let round = 0; round < 3; round++) {
    const { winner, value } = await flow.race('next', {
      add: (branch) => branch.signal('add'),
      remove: (branch) => branch.signal('remove'),
      close: (branch) => branch.signal('close'),
    });
    if (winner === 'close') return { items, history };
    items = winner === 'add' ? [...items, value.data] : items.filter((item) => item !== value.data);
    history = [...history, `${winner} ${value.data}`];
  }
  return flow.restart({ items, history });
});

export const CART_HISTORY = [
  'remove a',
  'add a',
  'add b',
  'remove a',
  'remove c',
  'add c',
  'add d',
  'remove b',
];
