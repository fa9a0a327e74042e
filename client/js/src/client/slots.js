import { onAbort } from '../time.js';

/** Limits how many jobs run at once. The others wait in order. */
export class Slots {
  #free;
  /** @type {Set<() => void>} */
  #waiting = new Set();

  /** @param {number} count */
  constructor(count) {
    this.#free = count;
  }

  /**
   * @template Result
   * @param {() => Promise<Result>} job
   * @param {AbortSignal} [signal] Ends the wait for a slot.
   */
  async run(job, signal) {
    if (this.#free > 0) this.#free--;
    else await this.#wait(signal);
    try {
      return await job();
    } finally {
      const [next] = this.#waiting;
      if (this.#waiting.delete(next)) next();
      else this.#free++;
    }
  }

  /** @param {AbortSignal} [signal] */
  #wait(signal) {
    return new Promise((resolve, reject) => {
      const admit = () => resolve(forget());
      this.#waiting.add(admit);
      const forget = onAbort(signal, () => {
        this.#waiting.delete(admit);
        reject(signal?.reason);
      });
    });
  }
}
