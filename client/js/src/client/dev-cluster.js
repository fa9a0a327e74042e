// A throwaway cluster for tests of workflow files, whose time can be skipped.

import { OrcError } from '../errors.js';
import { millisOf } from '../functions/values.js';
import { loadPlatform } from '../platform/index.js';
import { Client } from './client.js';

/** One node of `orc dev --ephemeral` with its built-in worker. */
export class DevCluster {
  #stop;

  /** Starts the program that `ORC_BIN` names, or else `orc` from the `PATH`. */
  static async start() {
    const { url, stop } = await (await loadPlatform()).startDevCluster(undefined);
    return new DevCluster(url, stop);
  }

  /**
   * @private
   * @param {string} url
   * @param {() => Promise<void>} stop
   */
  constructor(url, stop) {
    /** The address of the node, for workers and further clients. */
    this.url = url;
    this.client = new Client({ url });
    this.#stop = stop;
  }

  /**
   * Skips time from timer to timer, and waits for the tasks that run on the way. Returns the new time.
   * @param {string | number} duration Such as `30d`, or milliseconds.
   * @param {{ timeout?: number }} [options] The real milliseconds that this may take.
   */
  async advance(duration, { timeout = 300_000 } = {}) {
    const deadline = performance.now() + timeout;
    const { time } = await this.client.request('GET', '/cluster/time');
    const body = { time: new Date(Date.parse(time) + millisOf(duration, 'advance')).toISOString() };
    for (;;) {
      const reached = await this.client.request('PUT', '/cluster/time', { body });
      if (!reached.waitsFor) return new Date(reached.time);
      if (performance.now() > deadline) {
        const detail = `the time has reached ${reached.time}, and waits for ${reached.waitsFor}`;
        throw new OrcError('DEADLINE_EXCEEDED', detail, { hint: 'let that work end, or raise `timeout`' });
      }
    }
  }

  /** Stops the cluster, and deletes its data. */
  async stop() {
    await this.client.close();
    await this.#stop();
  }
}
