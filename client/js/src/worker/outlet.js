/** @import { Link } from './protocol.js' */

/** The way from handlers to the current session. It outlives sessions. */
export class Outlet {
  /** @type {Link | undefined} */
  link;
  /** How far the cluster's clock is ahead of this machine's, in ms. */
  clockOffset = 0;
  /** Aborts when the worker begins to drain. */
  drain = new AbortController();

  /** @param {() => void} onIdle Called when an attempt or message is finished. */
  constructor(onIdle) {
    this.onIdle = onIdle;
  }

  /**
   * Without a session, the message is dropped.
   * @param {object | string} message An object, or its JSON.
   */
  send(message) {
    this.link?.send(typeof message === 'string' ? message : JSON.stringify(message));
  }

  /**
   * The milliseconds until a time of the cluster.
   * @param {number} clusterTime
   */
  timeUntil(clusterTime) {
    return clusterTime - this.clockOffset - Date.now();
  }
}
