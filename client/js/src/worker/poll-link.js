// A session over long polls, for browsers: their WebSocket cannot send a token. It translates between requests
// and the messages of a WebSocket session.

import { path } from '../client/address.js';
import { hasCode } from '../errors.js';
import { TimeLimit } from '../time.js';
import { isFromProxy, isRefusal } from './protocol.js';

/** @import { RequestOptions, Transport } from '../client/transport.js' */
/** @import { LinkOptions, NodeMessage } from './protocol.js' */

const POLL_WAIT = 20_000;
const RESEND_PAUSE = 1000;
const ANSWERED_MAX = 1024;
/** A test can skip the cluster's time. A smaller difference may be the delay of an answer. */
const JUMP_MIN = 1000;
/** The lists in the answer to a poll, with the type of their messages. */
const ORDERS = { tasks: 'task', cancels: 'cancel', messages: 'message', durable: 'durable' };

export class PollLink {
  #transport;
  #options;
  #life;
  /** The last request about each attempt or message. Log lines must arrive before the result. */
  #requests = /** @type {Map<string, Promise<void>>} */ (new Map());
  /** The latest attempts whose results were answered. A slow poll can still deliver them. @type {Set<string>} */
  #answered = new Set();
  #hasEnded = false;
  backlog = 0;

  /**
   * @param {Transport} transport
   * @param {LinkOptions} options
   */
  constructor(transport, options) {
    this.#transport = transport;
    this.#options = options;
    this.#life = new TimeLimit(Number.POSITIVE_INFINITY, options.signal);
  }

  async run() {
    const { id, registration, receive } = this.#options;
    try {
      await this.#transport.call('PUT', path`/components/${id}`, {
        body: registration,
        signal: this.#life.signal,
      });
      // The first poll only opens the session. A wait of 1 ms could end before that.
      for (let isFirst = true, offset = 0; ; isFirst = false) {
        const wait = isFirst ? 50 : POLL_WAIT;
        const polled = await this.#post(path`/components/${id}/poll`, { wait }, { wait, once: true });
        if (isFirst || polled.time - Date.now() > offset + JUMP_MIN) {
          offset = polled.time - Date.now();
          receive({ type: isFirst ? 'welcome' : 'time', time: polled.time });
        }
        for (const [list, type] of Object.entries(ORDERS)) {
          for (const order of polled[list] ?? []) {
            if (!this.#answered.has(`${order.taskId}/${order.token}`)) receive({ ...order, type });
          }
        }
      }
    } catch (error) {
      // The component was deregistered. The next session registers it again.
      if (hasCode(error, 'NOT_FOUND')) error.retryable = true;
      throw error;
    } finally {
      this.#hasEnded = true;
      this.#life.release();
    }
  }

  /** @param {string} line */
  send(line) {
    const message = JSON.parse(line);
    const subject = message.taskId ?? (message.type === 'reply' ? message.messageId : '');
    this.backlog += line.length;
    const request = (this.#requests.get(subject) ?? Promise.resolve())
      .then(() => this.#deliver(message))
      .catch((error) => this.#report(message, error))
      .then(() => {
        this.backlog -= line.length;
        if (this.#requests.get(subject) === request) this.#requests.delete(subject);
      });
    this.#requests.set(subject, request);
  }

  /** @param {NodeMessage} message */
  async #deliver({ type, taskId, messageId, ...body }) {
    const { id, receive } = this.#options;
    switch (type) {
      case 'complete':
      case 'fail': {
        // Nodes of release 0.3.0 ignore these fields in the query, but not in the body.
        const { wait, seen, unfit, inTime, ...result } = body;
        await this.#post(path`/tasks/${taskId}/${type}`, result, { query: { wait, seen, unfit, inTime } });
        return this.#answer('accepted', taskId, body.token);
      }
      case 'log': {
        /** @type {{ text: string }[]} */
        const lines = body.lines;
        const text = lines.map(({ text }) => JSON.stringify({ text })).join('\n');
        const headers = { 'content-type': 'application/x-ndjson' };
        return this.#post(path`/tasks/${taskId}/logs`, text, {
          headers,
          query: { token: body.token },
          once: true,
        });
      }
      case 'heartbeat':
        for (const { taskId, token } of body.attempts)
          await this.#post(path`/tasks/${taskId}/heartbeat`, { token });
        return;
      case 'reply':
        return this.#post(path`/messages/${messageId}/reply`, body);
      case 'ack':
      case 'nack':
        await this.#post(path`/messages/${messageId}/${type}`, body);
        return receive({ type: 'settled', messageId, token: body.token, stale: false });
      case 'drain':
        return this.#post(path`/components/${id}/drain`, {});
    }
  }

  /**
   * Turns a failed request into the message that a node would send. Logs, heartbeats and replies get none.
   * @param {NodeMessage} message
   * @param {unknown} error
   */
  #report({ type, taskId, messageId, token }, error) {
    const { receive } = this.#options;
    if (type === 'ack' || type === 'nack') receive({ type: 'settled', messageId, token, stale: true });
    if (type !== 'complete' && type !== 'fail') return;
    const isAboutResult = isRefusal(error) && !isFromProxy(error) && !hasCode(error, 'UNAUTHENTICATED');
    if (isAboutResult) this.#answer('refused', taskId, token);
    else receive({ type: 'retry', taskId, token, retryAfter: RESEND_PAUSE });
  }

  /**
   * @param {'accepted' | 'refused'} type
   * @param {string} taskId
   * @param {number} token
   */
  #answer(type, taskId, token) {
    // The next session may deliver the attempt again, so the worker keeps it until that session has an answer.
    if (this.#hasEnded) return;
    this.#answered.add(`${taskId}/${token}`);
    const [oldest] = this.#answered;
    if (this.#answered.size > ANSWERED_MAX) this.#answered.delete(oldest);
    this.#options.receive({ type, taskId, token });
  }

  /**
   * @param {string} target
   * @param {unknown} body
   * @param {RequestOptions} [options]
   */
  #post(target, body, options) {
    return this.#transport.call('POST', target, { ...options, body, signal: this.#life.signal });
  }
}
