import { after } from '../time.js';

/** @import { Outlet } from './outlet.js' */
/** @import { AttemptRef } from './protocol.js' */

/** How many heartbeats are sent within one `heartbeatTimeout` at most. */
const PER_TIMEOUT_MAX = 10;

/** Throttles the heartbeats that a handler asks for. */
export class Heartbeats {
  #outlet;
  #attempt;
  #pause;
  #sentAt = Number.NEGATIVE_INFINITY;
  /** @type {(() => void) | undefined} */
  #cancelTimer;

  /**
   * @param {Outlet} outlet
   * @param {AttemptRef} attempt
   * @param {number} timeout
   */
  constructor(outlet, attempt, timeout) {
    this.#outlet = outlet;
    this.#attempt = attempt;
    this.#pause = timeout / PER_TIMEOUT_MAX;
  }

  /** An early heartbeat is delayed. If it were dropped, the next one could be too late. */
  request() {
    const remaining = this.#sentAt + this.#pause - performance.now();
    if (remaining <= 0) this.#send();
    else this.#cancelTimer ??= after(remaining, () => this.#send());
  }

  cancel() {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #send() {
    this.cancel();
    this.#sentAt = performance.now();
    this.#outlet.send({ type: 'heartbeat', attempts: [this.#attempt] });
    // The handler may be in a loop that never yields to the event loop.
    this.#outlet.link?.flush?.();
  }
}
