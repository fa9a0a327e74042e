import { OrcError } from '../errors.js';
import { checkTimeout } from '../time.js';
import { path } from './address.js';
import { Slots } from './slots.js';
import { toJson } from './transport.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { Component, Reply } from './wire.js' */

/** @typedef {{ timeout?: number, signal?: AbortSignal }} SendOptions `timeout` is 30,000 ms by default. */

/** Each holds a connection until its reply, and a node accepts 512 from one address. */
const MESSAGES_MAX = 256;

/** Connected programs, and messages to them. */
export class Components {
  #transport;
  #slots = new Slots(MESSAGES_MAX);

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Component>}
   */
  async get(id, options) {
    return this.#transport.call('GET', path`/components/${id}`, options);
  }

  /**
   * @param {{ capability?: string, type?: string, status?: string[] } & ReadOptions} [filter]
   * @returns {Promise<Component[]>}
   */
  async list({ signal, ...query } = {}) {
    return (await this.#transport.call('GET', '/components', { query, signal })).items;
  }

  /**
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async deregister(id, options) {
    await this.#transport.call('DELETE', path`/components/${id}`, options);
  }

  /**
   * Sends a message, which arrives at most once. Throws if the reply is an error.
   * @param {string} id
   * @param {string} type
   * @param {unknown} [payload]
   * @param {SendOptions} [options]
   * @returns {Promise<any>} The payload of the reply.
   */
  async send(id, type, payload, options) {
    /** @type {Reply} */
    const { error, ...reply } = await this.#ask(path`/components/${id}/messages`, { type, payload }, options);
    if (error) throw new OrcError(error.code, error.message, { componentId: id, retryable: error.retryable });
    return reply.payload ?? null;
  }

  /**
   * Sends a message to all connected components, and returns one reply for each.
   * @param {string} type
   * @param {unknown} [payload]
   * @param {SendOptions} [options]
   * @returns {Promise<Reply[]>}
   */
  async broadcast(type, payload, options) {
    return (await this.#ask('/components/broadcast', { type, payload }, options)).responses;
  }

  /**
   * Stores a message until the component has handled it. There is no reply.
   * @param {string} id
   * @param {string} type
   * @param {unknown} [payload]
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the message.
   */
  async sendDurable(id, type, payload, options) {
    const request = { ...options, body: { type, payload, durable: true } };
    return (await this.#transport.call('POST', path`/components/${id}/messages`, request)).messageId;
  }

  /**
   * @param {string} target
   * @param {object} body
   * @param {SendOptions} [options]
   */
  #ask(target, body, { timeout = 30_000, signal } = {}) {
    checkTimeout(timeout);
    signal?.throwIfAborted();
    // The caller may change the payload while the message waits for its turn.
    const encoded = { body: toJson(body), headers: { 'content-type': 'application/json' } };
    const request = { ...encoded, query: { timeout }, wait: timeout, once: true, signal };
    return this.#slots.run(() => this.#transport.call('POST', target, request), signal);
  }
}
