// Handles the messages to a component. Requests run concurrently, and durable messages one at a time in order.

import { TaskError } from '../errors.js';
import { TimeLimit } from '../time.js';
import { describeFailure, encodeResult, withJson } from './protocol.js';
import { takeTurn } from './turns.js';

/** @import { Outlet } from './outlet.js' */
/** @import { NodeMessage } from './protocol.js' */

/**
 * @template [Payload=any]
 * @typedef {{ id: string, type: string, payload: Payload, durable: boolean }} Message
 */

/**
 * Returns the payload of the reply, or throws. The signal aborts when the sender has stopped waiting.
 * @template [Payload=any]
 * @typedef {(message: Message<Payload>, context: { signal: AbortSignal }) => unknown} MessageHandler
 */

const REQUESTS_MAX = 64;
/** A reply must fit into a frame of 1 MiB. */
const REPLY_BYTES_MAX = (1 << 20) - 4096;
const HANDLED_IDS_MAX = 1024;

export class Inbox {
  /** By type. `*` takes all other types. @type {Map<string, MessageHandler>} */
  handlers = new Map([['ping', /** @type {MessageHandler} */ ((message) => message.payload)]]);
  #outlet;
  #signal;
  #requestCount = 0;
  #isRefusing = false;

  /** @type {NodeMessage[]} */
  #waiting = [];
  #isWorking = false;
  /** After a failure, the cluster delivers the rest of the round again. */
  #failedRound = -1;
  /** Handled messages whose acknowledgement is not confirmed yet. @type {Set<string>} */
  #handled = new Set();
  /** The round of each acknowledgement in flight, by token. @type {Map<number, number>} */
  #rounds = new Map();

  /**
   * @param {Outlet} outlet
   * @param {AbortSignal} signal Aborts when the worker has ended.
   */
  constructor(outlet, signal) {
    this.#outlet = outlet;
    this.#signal = signal;
  }

  get isIdle() {
    return this.#requestCount === 0 && !this.#isWorking;
  }

  refuseRequests() {
    this.#isRefusing = true;
  }

  /** @param {NodeMessage} request */
  async answer(request) {
    const reply = { type: 'reply', messageId: request.messageId };
    const limit = new TimeLimit(this.#outlet.timeUntil(request.replyBefore), this.#signal);
    this.#requestCount++;
    try {
      if (this.#isRefusing) throw new TaskError('BUSY', 'the component is stopping');
      if (this.#requestCount > REQUESTS_MAX)
        throw new TaskError('BUSY', `${REQUESTS_MAX} messages are being handled`);
      const payload = await new Promise((resolve, reject) => {
        // A handler that never ends must not keep its place.
        limit.signal.onabort = () => reject(limit.signal.reason);
        this.#handle(request, limit.signal).then(resolve, reject);
      });
      this.#outlet.send(withJson(reply, 'payload', encodeResult(payload, REPLY_BYTES_MAX)));
    } catch (error) {
      if (!limit.signal.aborted) this.#outlet.send({ ...reply, error: describeFailure(error).error });
    } finally {
      limit.release();
      this.#requestCount--;
      this.#outlet.onIdle();
    }
  }

  /** @param {NodeMessage} delivery */
  enqueue(delivery) {
    if (delivery.round <= this.#failedRound) return;
    this.#waiting = this.#waiting.filter(({ round }) => round >= delivery.round);
    // A duplicate that waited for the running handler could expire.
    if (this.#waiting.length === 0 && this.#handled.has(delivery.messageId))
      return this.#acknowledge(delivery);
    this.#waiting.push(delivery);
    if (!this.#isWorking) this.#work();
  }

  /** @param {NodeMessage} answer The cluster's answer to an acknowledgement. */
  settle({ messageId, token, stale }) {
    if (stale) this.#skip(this.#rounds.get(token) ?? -1);
    else this.#handled.delete(messageId);
    this.#rounds.delete(token);
  }

  /** The next session gets all unacknowledged messages again. */
  endSession() {
    this.#waiting = [];
    this.#rounds.clear();
    this.#failedRound = -1;
  }

  async #work() {
    this.#isWorking = true;
    for (let delivery = this.#waiting.shift(); delivery; delivery = this.#waiting.shift()) {
      const { messageId, token, round } = delivery;
      const { link } = this.#outlet;
      // Listeners that handlers add to the worker's signal would stay as long as the worker.
      const limit = new TimeLimit(Number.POSITIVE_INFINITY, this.#signal);
      try {
        if (!this.#handled.has(messageId)) await this.#handle(delivery, limit.signal);
        this.#remember(messageId);
        if (link === this.#outlet.link) this.#acknowledge(delivery);
      } catch (error) {
        if (link !== this.#outlet.link) continue;
        this.#skip(round);
        this.#outlet.send({ type: 'nack', messageId, token, ...describeFailure(error) });
      } finally {
        limit.release();
      }
    }
    this.#isWorking = false;
    this.#outlet.onIdle();
  }

  /**
   * @param {NodeMessage} order
   * @param {AbortSignal} signal
   */
  async #handle({ type: kind, messageId: id, messageType: type, payload }, signal) {
    const handler = this.handlers.get(type) ?? this.handlers.get('*');
    if (!handler) throw noHandler(type);
    await takeTurn();
    signal.throwIfAborted();
    return handler({ id, type, payload, durable: kind === 'durable' }, { signal });
  }

  /** @param {string} messageId */
  #remember(messageId) {
    this.#handled.add(messageId);
    const [oldest] = this.#handled;
    if (this.#handled.size > HANDLED_IDS_MAX) this.#handled.delete(oldest);
  }

  /** @param {NodeMessage} delivery */
  #acknowledge({ messageId, token, round }) {
    this.#rounds.set(token, round);
    this.#outlet.send({ type: 'ack', messageId, token });
  }

  /** @param {number} round */
  #skip(round) {
    this.#failedRound = Math.max(this.#failedRound, round);
    this.#waiting = this.#waiting.filter((delivery) => delivery.round > this.#failedRound);
  }
}

/** @param {string} type */
export function noHandler(type) {
  return new TaskError('NO_HANDLER', `this component has no handler for ${type}`, { retryable: false });
}
