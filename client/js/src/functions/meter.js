// Charges the budgets of a run once for each `flow.spend`.
//
// The cluster counts what each attempt reports, so a report that an interruption parts from its entry would be
// repeated. The step `spend` therefore first records the total that the task must reach. The step `budget` then
// reports what the cluster's total lacks, which it can do any number of times.

import { digestOf } from './digest.js';
import { misuse } from './values.js';

/** @import { Branch } from './branch.js' */
/** @import { Host } from './execution.js' */
/** @import { Journal } from './journal.js' */

/** @typedef {{ scope: string, name: string, limitUsd: number, spentUsd: number }} Budget */
/** @typedef {{ stepUsd: number, budgets: Budget[] }} Spending */

const MICROS = 1e6;
const AMOUNT_MAX = 1e6;

/** All amounts are millionths of a dollar. */
export class Meter {
  #host;
  #signal;
  /** What earlier attempts have reported. @type {Promise<number> | undefined} */
  #base;
  /** The highest total that earlier attempts have recorded, also in branches that wait. @type {number | undefined} */
  #recorded;
  /** The highest total that this attempt has read or recorded. */
  #promised = 0;

  /**
   * @param {Host} host
   * @param {AbortSignal} signal
   */
  constructor(host, signal) {
    this.#host = host;
    this.#signal = signal;
  }

  /**
   * @param {Branch} branch
   * @param {number} usd
   * @param {string} [key]
   */
  async spend(branch, usd, key) {
    if (typeof usd !== 'number' || !(usd >= 0 && usd <= AMOUNT_MAX))
      throw misuse(`the amount of \`spend\` is ${usd}, but must be from 0 to ${AMOUNT_MAX} dollars`);
    // The money is gone, so a cancellation waits for the next call.
    const call = /** @type {const} */ ({ kind: 'step', key, ignoresStop: true });
    const { value } = await branch.record(
      { ...call, name: 'spend', digest: digestOf(usd) },
      async (write) => {
        this.#recorded ??= highestTotal(branch.execution.journal);
        const base = await branch.send(this.#readBase());
        this.#promised = Math.max(base, this.#recorded, this.#promised) + Math.round(usd * MICROS);
        return write({ state: 'completed', value: { usd, totalUsd: this.#promised / MICROS } });
      },
    );
    const total = Math.round(value.totalUsd * MICROS);
    this.#promised = Math.max(this.#promised, total);
    await branch.record({ ...call, name: 'budget' }, async (write) => {
      const { budgets } = await branch.send(this.#reach(total));
      const used = budgets.find(({ spentUsd, limitUsd }) => spentUsd >= limitUsd);
      if (!used) return write({ state: 'completed' });
      const amounts = `$${used.spentUsd} of $${used.limitUsd}`;
      const message = `the ${used.scope} budget of ${used.name} is used up (${amounts}): raise it, and retry the run`;
      return write({ state: 'failed', error: { code: 'BUDGET_EXCEEDED', message, retryable: false } });
    });
  }

  #readBase() {
    this.#base ??= this.#host.spend(0, this.#signal).then(({ stepUsd }) => Math.round(stepUsd * MICROS));
    return this.#base;
  }

  /** @param {number} total */
  async #reach(total) {
    return this.#host.spend(Math.max(0, total - (await this.#readBase())) / MICROS, this.#signal);
  }
}

/** @param {Journal} journal */
function highestTotal(journal) {
  const charges = journal.lastEntries().filter(({ key }) => /(^|\/)spend[#[][^/]*$/.test(key));
  return charges.reduce((total, { value }) => Math.max(total, Math.round(value?.totalUsd * MICROS) || 0), 0);
}
