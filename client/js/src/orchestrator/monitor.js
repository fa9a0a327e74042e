import { after, sleep } from '../time.js';

/** @import { ClusterStatus } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */

/** After an event, the status is read again within this time. */
const REFRESH_MIN = 200;
/** A node that dies causes no event. */
const REFRESH_MAX = 5000;
/** Without an answer in this time, the cluster counts as unreachable, although the request goes on. */
export const ANSWER_TIMEOUT = 3000;

/** Keeps the status of the cluster at hand for `getStatus()`. */
export class StatusMonitor {
  /** @type {ClusterStatus | undefined} */
  status;
  isReachable = false;
  #connection;
  #isOutdated = false;
  #requestCount = 0;
  /** The number of the request that `status` comes from. Responses can overtake each other. */
  #shown = 0;

  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({
      apply: () => {
        this.#isOutdated = true;
      },
      start: async () => {
        await this.refresh();
        this.#keepCurrent(connection.signal);
      },
    });
  }

  async refresh() {
    const { client, signal } = this.#connection;
    const number = ++this.#requestCount;
    this.#isOutdated = false;
    const markUnreachable = () => {
      if (number > this.#shown) this.isReachable = false;
    };
    const cancel = after(ANSWER_TIMEOUT, markUnreachable);
    try {
      const status = await client.status({ signal });
      if (number > this.#shown) [this.status, this.isReachable, this.#shown] = [status, true, number];
    } catch (error) {
      markUnreachable();
      throw error;
    } finally {
      cancel();
    }
  }

  /** @param {AbortSignal} signal */
  async #keepCurrent(signal) {
    while (!signal.aborted) {
      const due = performance.now() + REFRESH_MAX;
      do await sleep(REFRESH_MIN, signal);
      while (!signal.aborted && !this.#isOutdated && performance.now() < due);
      // The stream may be quiet only because its node hangs or is cut off from the others.
      const catchUp = this.#isOutdated ? undefined : this.#connection.catchUp();
      // A failure shows as `healthy: false`.
      await Promise.allSettled([this.refresh(), catchUp]);
    }
  }
}
