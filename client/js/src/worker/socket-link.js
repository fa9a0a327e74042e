// A session over a WebSocket. The cluster notices within seconds that such a worker has died.

import { path, writeQuery } from '../client/address.js';
import { notFromNode, unreachable } from '../client/response.js';
import { OrcError } from '../errors.js';
import { after, onAbort, TimeLimit } from '../time.js';

/** @import { Transport } from '../client/transport.js' */
/** @import { Socket } from '../platform/index.js' */
/** @import { LinkOptions, NodeMessage } from './protocol.js' */

/** In UTF-16 units, so that a frame stays below the node's limit of 1 MiB. */
const FRAME_LENGTH_MAX = 256 * 1024;
const SILENCE_MIN = 2000;
/** A node that has been silent for this long will hardly confirm a close. */
const FROZEN_AFTER = 1500;

export class SocketLink {
  #transport;
  #options;
  /** @type {Socket | undefined} */
  #socket;
  /** The messages of this turn of the event loop, which travel in one frame. */
  #frame = '';
  /** The longest pause between heartbeats that the node allows. */
  #interval = Number.POSITIVE_INFINITY;
  #beatAt = 0;
  #cancelTimer = () => {};

  /**
   * @param {Transport} transport
   * @param {LinkOptions} options
   */
  constructor(transport, options) {
    this.#transport = transport;
    this.#options = options;
  }

  get backlog() {
    return this.#socket?.backlog ?? 0;
  }

  /** Milliseconds since bytes last arrived. */
  get silence() {
    return this.#socket?.silence ?? 0;
  }

  async run() {
    const { registration, held, signal, position } = this.#options;
    const socket = await this.#connect();
    this.#socket = socket;
    const { type: kind, ...fields } = registration;
    socket.send(JSON.stringify({ type: 'hello', kind, ...fields, held: held() }));
    this.#cancelTimer = after(this.#transport.attemptTimeout, () => socket.destroy());
    const forget = onAbort(signal, () => {
      this.flush();
      socket.close();
    });
    await socket.listen((text) => this.#receive(socket, text));
    forget();
    this.#endPause();
    this.#cancelTimer();
    throw unreachable(this.#transport.node(position), 'the session ended');
  }

  /** @param {string} line */
  send(line) {
    if (this.#frame.length + line.length > FRAME_LENGTH_MAX) this.flush();
    if (this.#frame === '') setImmediate(() => this.flush());
    this.#frame += this.#frame === '' ? line : `\n${line}`;
    // Handlers that resume in one turn and then block keep the timer from firing.
    if (performance.now() - this.#beatAt > this.#interval / 2) this.#beat();
  }

  flush() {
    if (this.#frame !== '') this.#socket?.send(this.#frame);
    this.#frame = '';
  }

  ping() {
    this.#socket?.ping();
  }

  /** Sends what is waiting, and ends the session. */
  leave() {
    this.flush();
    this.#socket?.close();
    if (this.silence > FROZEN_AFTER) this.#socket?.destroy();
  }

  /** Breaks the connection. A close would tell the cluster that the worker has left. */
  drop() {
    this.flush();
    this.#socket?.destroy();
  }

  async #connect() {
    const { id, position, query, signal } = this.#options;
    const limit = new TimeLimit(this.#transport.attemptTimeout, signal);
    const request = {
      method: 'GET',
      target: path`/api/v1/components/${id}/connect` + writeQuery(query),
      headers: {},
      isUpgrade: true,
    };
    try {
      const { socket, body } = await this.#transport.open(position, request, limit.signal);
      if (socket) return socket;
      for await (const _ of body) break;
      throw notFromNode('not a WebSocket');
    } catch (error) {
      if (!(error instanceof OrcError && error.status === 426)) throw error;
      throw new OrcError(error.code, 'a proxy between this worker and the node does not forward WebSockets', {
        status: error.status,
        hint: 'let the proxy forward the headers Upgrade and Connection, or connect to the node directly',
      });
    } finally {
      limit.release();
    }
  }

  /**
   * @param {Socket} socket
   * @param {string} text
   */
  #receive(socket, text) {
    for (const line of text.split('\n')) {
      const message = parse(line);
      if (message?.type === 'welcome') this.#sendHeartbeats(socket, message.heartbeatInterval);
      if (message) this.#options.receive(message);
      if (message?.type === 'bye') socket.close();
    }
  }

  /**
   * @param {Socket} socket
   * @param {number} interval The longest pause that the node allows.
   */
  #sendHeartbeats(socket, interval) {
    const pause = Math.max(interval / 3, 10);
    this.#interval = interval;
    this.#beatAt = performance.now();
    let pingedAt = this.#beatAt;
    const timer = setInterval(() => {
      const previous = pingedAt;
      // A blocked event loop does not count against the node, so the check follows the next read.
      setImmediate(() => {
        const unanswered = socket.silence - (performance.now() - previous);
        if (unanswered > Math.max(pause / 2, SILENCE_MIN)) socket.destroy();
      });
      pingedAt = performance.now();
      socket.ping();
      this.#beat();
    }, pause);
    this.#cancelTimer();
    this.#cancelTimer = () => clearInterval(timer);
  }

  #beat() {
    this.#endPause();
    this.flush();
    this.#socket?.send('{"type":"heartbeat"}');
  }

  /** A node ends the session after two missed heartbeats. */
  #endPause() {
    const duration = performance.now() - this.#beatAt;
    this.#beatAt += duration;
    if (duration > 2 * this.#interval) this.#options.onBlocked(duration);
  }
}

/**
 * @param {string} line
 * @returns {NodeMessage | undefined}
 */
function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}
