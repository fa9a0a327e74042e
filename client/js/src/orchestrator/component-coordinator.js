import { hasCode, messageOf, OrcError, usage } from '../errors.js';
import { backoff, settleAll, sleep } from '../time.js';
import { noHandler } from '../worker/inbox.js';
import { checkHandler, Worker } from '../worker/worker.js';
import { Emitter } from './emitter.js';

/** @import { SendOptions } from '../client/components.js' */
/** @import { ClusterEvent, Component } from '../client/wire.js' */
/** @import { Message, MessageHandler } from '../worker/inbox.js' */
/** @import { Connection } from './connection.js' */

export const ComponentState = Object.freeze({
  DISCONNECTED: 'disconnected',
  CONNECTING: 'connecting',
  CONNECTED: 'connected',
  ERROR: 'error',
});

export const MessageType = Object.freeze({
  REQUEST: 'request',
  RESPONSE: 'response',
  EVENT: 'event',
  HEARTBEAT: 'heartbeat',
  ERROR: 'error',
});

/** @typedef {(typeof ComponentState)[keyof typeof ComponentState]} ComponentStateName */
/** @typedef {Pick<Component, 'id' | 'name' | 'type' | 'version' | 'capabilities'> & { state: ComponentStateName }} ComponentStatus */

/**
 * @typedef {object} ComponentInfo
 * @property {string} [name]
 * @property {string} [type]
 * @property {string} [version]
 * @property {string[]} [capabilities]
 * @property {Record<string, string>} [labels]
 * @property {Record<string, MessageHandler>} [handlers] By type of message, or `*` for all other types.
 */

/**
 * Without `payload`, the whole message is the payload.
 * @typedef {{ type?: string, payload?: unknown, [field: string]: unknown }} OutgoingMessage
 */

/** @typedef {{ componentId: string, component: ComponentStatus }} ComponentEvent */

/**
 * @typedef {object} ComponentEvents
 * @property {ComponentEvent} componentRegistered
 * @property {ComponentEvent} componentUnregistered
 * @property {ComponentEvent} componentConnected
 * @property {ComponentEvent} componentDisconnected
 * @property {ComponentEvent & { oldState: ComponentStateName, newState: ComponentStateName }} componentStateChanged
 * @property {{ componentId: string, error: unknown }} componentError
 * @property {{ componentId: string, message: Message }} messageToComponent
 */

/** By the status of a component, which is also the last word of the event that sets it. */
const STATES = /** @type {Record<string, ComponentStateName>} */ ({
  connected: 'connected',
  draining: 'connected',
  lost: 'connecting',
  closed: 'connecting',
  disconnected: 'disconnected',
});

/**
 * Runs components in this process, and sends messages to all components of the cluster.
 * @extends {Emitter<ComponentEvents>}
 */
export class ComponentCoordinator extends Emitter {
  #connection;
  /** @type {Map<string, ComponentStatus>} */
  #components = new Map();
  /** The ids of the components that execute tasks. @type {Set<string>} */
  #workers = new Set();
  /** The components that run in this process. @type {Map<string, { worker: Worker, stop: () => Promise<void> }>} */
  #own = new Map();
  /** @type {Map<string, MessageHandler>} */
  #handlers = new Map();
  #isStopping = false;

  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    connection.join({
      load: () => this.#load(),
      apply: (event) => this.#apply(event),
      start: async () => {
        this.#isStopping = false;
      },
      stop: () => {
        this.#isStopping = true;
        return settleAll(Array.from(this.#own.values(), ({ stop }) => stop()));
      },
    });
  }

  /**
   * Connects this process as a component. It replaces any other process that has this id.
   * @param {string} id
   * @param {ComponentInfo} [info]
   */
  async registerComponent(id, { handlers = {}, type = 'component', ...info } = {}) {
    const { client, warn } = this.#connection;
    if (this.#isStopping)
      throw new OrcError('NOT_INITIALIZED', 'the orchestrator is shutting down', { executed: false });
    if (this.#own.has(id)) throw usage(`the component ${id} is already registered in this process`);
    for (const [name, handler] of Object.entries(handlers)) checkHandler(name, handler);
    const worker = new Worker(client, { ...info, id, type, slots: 0, onWarning: warn });
    const receive = this.#receiver(id, new Map(Object.entries(handlers)));
    worker.onMessage('*', receive).onMessage('ping', receive);
    const life = new AbortController();
    const ended = worker.run({ signal: life.signal }).finally(() => this.#own.delete(id));
    const stop = () => {
      life.abort();
      return ended;
    };
    this.#own.set(id, { worker, stop });
    ended.catch((error) => this.emit('componentError', { componentId: id, error }) || warn(messageOf(error)));
    await worker.connected().catch(async (error) => {
      await stop();
      throw error;
    });
    await this.#connection.seeWrite();
  }

  /**
   * Removes a component from the cluster. Its durable messages become dead letters.
   * @param {string} id
   */
  async unregisterComponent(id) {
    await this.#own.get(id)?.stop();
    await this.#connection.client.components.deregister(id);
    await this.#connection.seeWrite();
  }

  /**
   * Handles a type of message for all components of this process that have no handler of their own.
   * @template [Payload=any]
   * @param {string} type
   * @param {MessageHandler<Payload>} handler
   */
  registerMessageHandler(type, handler) {
    checkHandler(type, handler);
    this.#handlers.set(type, handler);
  }

  /**
   * Sends a message at most once, and returns the payload of the reply. With `durable`, the cluster keeps the
   * message until the component has handled it, and the result is `{ success, messageId }`.
   * @param {string} id
   * @param {OutgoingMessage} message
   * @param {SendOptions & { durable?: boolean }} [options]
   * @returns {Promise<any>}
   */
  async sendMessage(id, message, { durable, ...options } = {}) {
    const { components } = this.#connection.client;
    const { type, payload } = split(message);
    try {
      this.#connection.count(durable ? 'messageQueued' : 'messageSent');
      if (!durable) return await this.#request(id, type, payload, options);
      return {
        success: true,
        messageId: await components.sendDurable(id, type, payload, { signal: options.signal }),
      };
    } catch (error) {
      this.#connection.count('messageFailed');
      if (error instanceof OrcError) error.componentId = id;
      throw error;
    }
  }

  /**
   * Sends a message to all connected components. The result leaves out workers that have no handler for it.
   * @param {OutgoingMessage} message
   * @param {SendOptions} [options]
   * @returns {Promise<{ componentId: string, payload?: any, error?: { code: string, message: string } }[]>}
   */
  async broadcastMessage(message, options) {
    const { components } = this.#connection.client;
    const { type, payload } = split(message);
    // A component of this process that is changing nodes would miss the message.
    await Promise.allSettled(Array.from(this.#own.values(), ({ worker }) => worker.connected()));
    const all = await components.broadcast(type, payload, {
      timeout: this.#messageTimeout(),
      ...options,
    });
    // A worker may have connected a moment ago. A failure here must not lose the replies.
    if (all.some(({ componentId }) => !this.#components.has(componentId)))
      await Promise.allSettled([this.#connection.catchUp()]);
    const replies = all.filter(
      ({ componentId, error }) => !(error?.code === 'NO_HANDLER' && this.#workers.has(componentId)),
    );
    this.#connection.count('messageSent', replies.length);
    this.#connection.count('messageFailed', replies.filter((reply) => reply.error).length);
    return replies;
  }

  /**
   * @param {string} id
   * @returns {ComponentStatus | undefined}
   */
  getComponentStatus(id) {
    return structuredClone(this.#components.get(id));
  }

  /** @returns {ComponentStatus[]} */
  getComponents() {
    return structuredClone([...this.#components.values()]);
  }

  /**
   * Waits for a component that is changing nodes.
   * @param {string} id
   * @param {string} type
   * @param {unknown} payload
   * @param {SendOptions} options
   */
  async #request(id, type, payload, { timeout = this.#messageTimeout(), signal }) {
    const { components } = this.#connection.client;
    const deadline = performance.now() + timeout;
    await Promise.allSettled([this.#own.get(id)?.worker.connected()]);
    for (let failures = 1, remaining = timeout; ; failures++) {
      try {
        return await components.send(id, type, payload, { timeout: remaining, signal });
      } catch (error) {
        const wasAbsent = hasCode(error, 'INVALID_TRANSITION') && error.executed === false;
        if (!wasAbsent || (await components.get(id, { signal })).status === 'disconnected') throw error;
        await sleep(backoff(failures), signal);
        remaining = Math.floor(deadline - performance.now());
        if (remaining <= 0) throw error;
      }
    }
  }

  /** @returns {number} */
  #messageTimeout() {
    const { given, clusterConfig } = this.#connection;
    return given.components?.messageTimeout ?? clusterConfig.components.messageTimeout;
  }

  /**
   * @param {string} componentId
   * @param {Map<string, MessageHandler>} own
   * @returns {MessageHandler}
   */
  #receiver(componentId, own) {
    let hasWarned = false;
    return async (message, context) => {
      const { id, type, payload, durable } = message;
      this.#connection.count('messageReceived');
      const isObserved = this.emit('messageToComponent', { componentId, message });
      const handler = own.get(type) ?? this.#handlers.get(type);
      if (!handler && type === 'ping') return payload;
      if (!handler && type === 'status') return this.getComponentStatus(componentId);
      const chosen = handler ?? own.get('*') ?? this.#handlers.get('*');
      try {
        if (chosen) return await chosen(message, context);
      } catch (error) {
        this.emit('componentError', { componentId, error });
        throw error;
      }
      // A request needs a reply, and a durable message must not vanish. Other messages are notices.
      if (type === MessageType.REQUEST || (durable && !isObserved)) throw noHandler(type);
      if (!isObserved && !hasWarned) {
        hasWarned = true;
        this.#connection.warn(
          `${componentId} has no handler for ${type}: pass \`handlers\` to registerComponent`,
        );
      }
      return { success: true, messageId: id };
    };
  }

  async #load() {
    const { client, signal } = this.#connection;
    const components = await client.components.list({ signal });
    this.#components = new Map(components.map((view) => [view.id, describe(view, STATES[view.status])]));
    this.#workers = new Set(components.filter(({ slots }) => slots > 0).map(({ id }) => id));
  }

  /** @param {ClusterEvent} event */
  #apply({ type, subject: componentId, data }) {
    const [group, change] = type.split('.');
    if (group !== 'component') return;
    const known = this.#components.get(componentId);
    if (change === 'registered') {
      const component = describe({ ...data, id: componentId }, known?.state);
      this.#components.set(componentId, component);
      if (data.slots > 0) this.#workers.add(componentId);
      else this.#workers.delete(componentId);
      if (!known) this.emit('componentRegistered', { componentId, component: structuredClone(component) });
    } else if (known && change === 'deregistered') {
      this.#changeState(known, 'disconnected');
      this.#components.delete(componentId);
      this.#workers.delete(componentId);
      this.emit('componentUnregistered', { componentId, component: known });
    } else if (known && STATES[change] && change !== 'draining') this.#changeState(known, STATES[change]);
  }

  /**
   * @param {ComponentStatus} known
   * @param {ComponentStateName} newState
   */
  #changeState(known, newState) {
    const { id: componentId, state: oldState } = known;
    if (oldState === newState) return;
    known.state = newState;
    const event = { componentId, component: structuredClone(known) };
    this.emit('componentStateChanged', { ...event, oldState, newState });
    // A component that only changes nodes is neither disconnected nor newly connected.
    if (oldState !== 'disconnected' && newState !== 'disconnected') return;
    const name = newState === 'disconnected' ? 'componentDisconnected' : 'componentConnected';
    this.#connection.count(name);
    this.emit(name, event);
  }
}

/**
 * @param {Component} component
 * @param {ComponentStateName} [state]
 * @returns {ComponentStatus}
 */
function describe({ id, name, type, version, capabilities }, state = 'disconnected') {
  return { id, name, type, version, capabilities, state };
}

/** @param {OutgoingMessage} message */
function split(message) {
  if (typeof message !== 'object' || message === null)
    throw usage('a message is an object: { type, payload }');
  return {
    type: message.type ?? MessageType.REQUEST,
    payload: 'payload' in message ? message.payload : message,
  };
}
