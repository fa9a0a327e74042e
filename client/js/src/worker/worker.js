// A component that executes tasks and answers messages. It changes nodes when it must, and keeps its attempts.

import { path } from '../client/address.js';
import { transportOf } from '../client/client.js';
import { problemError } from '../client/response.js';
import { hasCode, messageOf, OrcError, printWarning, TaskError, usage } from '../errors.js';
import { defineFunction } from '../functions/definition.js';
import { isNode, onTermination, randomId } from '../platform/index.js';
import { after, backoff, Latch, onAbort, sleep, within } from '../time.js';
import { Attempt } from './attempt.js';
import { Inbox } from './inbox.js';
import { LeaderWatch } from './leader-watch.js';
import { Outlet } from './outlet.js';
import { PollLink } from './poll-link.js';
import { isFromProxy, isRefusal } from './protocol.js';
import { SocketLink } from './socket-link.js';

/** @import { Client } from '../client/client.js' */
/** @import { Leader } from '../client/leader.js' */
/** @import { DurableFunction } from '../functions/definition.js' */
/** @import { FunctionBody } from '../functions/flow.js' */
/** @import { TaskHandler } from './attempt.js' */
/** @import { MessageHandler } from './inbox.js' */
/** @import { Link, NodeMessage, Registration } from './protocol.js' */

/**
 * @typedef {object} WorkerOptions
 * @property {string} [id] A newer worker with the same id replaces this one. Default: a random id.
 * @property {number} [slots] How many tasks run at once. Default: 16.
 * @property {Record<string, string>} [labels]
 * @property {string} [name]
 * @property {string} [type] Default: `worker`.
 * @property {string} [version]
 * @property {string[]} [capabilities] For a component without slots: what it can do.
 * @property {number} [cancelGrace] How long a handler may go on after its signal aborts. Default: 5,000 ms.
 * @property {number} [drainTimeout] How long `stop` waits for handlers. Default: 30,000 ms.
 * @property {(message: string) => void} [onWarning] Default: `console.warn`.
 */

/** A random id is never used again, so the cluster may forget it after a crash. */
const RANDOM_ID_TTL = 3_600_000;
/** How long a drained worker waits for the cluster to confirm its end. */
const FAREWELL_TIMEOUT = 2000;
/** A shorter session counts as a failure, so that a node that keeps closing sessions causes no busy loop. */
const SESSION_MIN = 1000;
/** A shorter outage, such as a failover, causes no warning. */
const QUIET_OUTAGE = 3000;
/** After a failed move to the leader, a node that is ready is not left for this long. */
const MOVE_PAUSE = 30_000;
/** The cluster refuses a whole registration because of one longer action. */
const ACTION_BYTES_MAX = 256;

export class Worker {
  #client;
  #options;
  /** @type {Map<string, TaskHandler>} */
  #handlers = new Map();
  /** By task id. @type {Map<string, Attempt>} */
  #attempts = new Map();
  #life = new AbortController();
  #outlet = new Outlet(() => this.#continueDrain());
  #inbox = new Inbox(this.#outlet, this.#life.signal);
  #connected = new Latch();
  /** @type {Promise<void> | undefined} */
  #running;
  /** Why the worker gave up. @type {unknown} */
  #failure;
  /** The last reason why there is no session. @type {unknown} */
  #obstacle;
  /** How many actions the cluster knows of. */
  #offeredCount = 0;
  /** The name by which the cluster recognises this worker after a break. */
  #process = randomId();
  /** The id of the last session. Nodes of release 0.3.0 use it instead. @type {string | undefined} */
  #sessionId;
  #hasHadSession = false;
  #wasDelayed = false;
  /** @type {LeaderWatch | undefined} */
  #leaderWatch;
  /** The leader for which the last session was left. @type {Leader | undefined} */
  #destination;
  #stayUntil = 0;
  #hasMessageHandlers = false;
  #isOffering = false;
  #isDraining = false;
  #isDrainSent = false;
  #cancelDrainTimeout = () => {};
  #cancelFarewell = () => {};

  /**
   * @param {Client} client
   * @param {WorkerOptions} [options]
   */
  constructor(client, options = {}) {
    transportOf(client);
    const { slots = 16, cancelGrace = 5000, drainTimeout = 30_000, onWarning = printWarning } = options;
    if (!Number.isInteger(slots) || slots < 0)
      throw usage(`\`slots\` is ${slots}, but must be a whole number`);
    this.#client = client;
    this.#options = { ...options, slots, cancelGrace, drainTimeout, onWarning };
    /** The id of the component. */
    this.id = options.id ?? `worker-${randomId()}`;
  }

  /**
   * Offers an action, also while the worker is running.
   * @template [Payload=any]
   * @param {string} action
   * @param {TaskHandler<Payload>} handler
   */
  task(action, handler) {
    checkHandler(action, handler);
    if (new TextEncoder().encode(action).length > ACTION_BYTES_MAX)
      throw usage(`the name of an action has at most ${ACTION_BYTES_MAX} bytes: shorten ${action}`);
    this.#handlers.set(action, handler);
    this.#offerActions();
    return this;
  }

  /**
   * Offers a function of `defineFunction`.
   * @overload
   * @param {DurableFunction} durable
   * @returns {this}
   */
  /**
   * Offers an action whose handler is a durable function.
   * @template [Input=any]
   * @overload
   * @param {string} action
   * @param {FunctionBody<Input>} body
   * @returns {this}
   */
  /**
   * @param {any} first
   * @param {any} [body]
   * @param {unknown} [options]
   */
  function(first, body, options) {
    if (options) throw usage(`pass the options of ${first} to \`defineFunction\``);
    const { name, handler } = first?.handler ? first : defineFunction(first, body);
    return this.task(name, handler);
  }

  /**
   * Handles the messages of a type, or with `*` those of all other types.
   * @template [Payload=any]
   * @param {string} type
   * @param {MessageHandler<Payload>} handler
   */
  onMessage(type, handler) {
    checkHandler(type, handler);
    this.#inbox.handlers.set(type, handler);
    this.#hasMessageHandlers = true;
    return this;
  }

  /**
   * Works until SIGTERM or SIGINT, or until the given signal aborts, and then drains. Rejects if the cluster
   * refuses the worker, if another worker takes its id, or if the drain times out.
   * @param {{ signal?: AbortSignal }} [options]
   */
  async run({ signal } = {}) {
    const running = this.#begin();
    const drain = () => this.#drain();
    const forget = signal ? onAbort(signal, drain) : onTermination(drain);
    await running;
    forget();
    if (this.#failure) throw this.#failure;
  }

  /** Works in the background until `stop`. Resolves once the worker is connected. */
  async start() {
    const running = this.#begin();
    await this.connected().catch(async (error) => {
      this.#end(error);
      await running;
      throw error;
    });
    running.then(() => {
      if (this.#failure && !this.#isDraining) this.#warn(`has stopped: ${messageOf(this.#failure)}`);
    });
  }

  /** Resolves when the worker has a session. Rejects if it has none within the client's `timeout`. */
  async connected() {
    const { timeout } = transportOf(this.#client);
    if (!this.#outlet.link && !this.#life.signal.aborted) await within(timeout, this.#connected.opened);
    if (this.#outlet.link) return;
    throw this.#failure ?? this.#obstacle ?? usage(`the worker ${this.id} is not running`);
  }

  /** Takes no new tasks, and resolves when the cluster has the results of the running ones. */
  async stop() {
    if (!this.#running) return;
    this.#drain();
    await this.#running;
    if (this.#failure) throw this.#failure;
  }

  #begin() {
    if (this.#running) throw usage(`the worker ${this.id} was already started: create a new one`);
    this.#running = this.#keepConnected().then(() => this.#deregister());
    return this.#running;
  }

  async #keepConnected() {
    const { signal } = this.#life;
    const transport = transportOf(this.#client);
    let warnAt = performance.now() + QUIET_OUTAGE;
    let position = await this.#leaderOr(transport.preferred);
    for (let failures = 1; !signal.aborted; failures++) {
      const begun = performance.now();
      const wasOpen = await this.#session(position);
      const now = performance.now();
      if (wasOpen) warnAt = now + QUIET_OUTAGE;
      if (wasOpen && this.#destination) {
        position = this.#destination.position;
        failures = 0;
        continue;
      }
      if (wasOpen && now - begun > SESSION_MIN) failures = 1;
      if (now > warnAt && !signal.aborted) {
        this.#warn(`cannot connect and keeps trying: ${messageOf(this.#obstacle)}`);
        warnAt = Number.POSITIVE_INFINITY;
      }
      await sleep(backoff(failures, transport.nodes.length), signal);
      position = wasOpen ? await this.#leaderOr(position + 1) : position + 1;
    }
  }

  /** @param {number} position Where to connect if no leader is found. */
  async #leaderOr(position) {
    const { signal } = this.#life;
    const result = signal.aborted ? undefined : await transportOf(this.#client).finder?.find(signal);
    return result?.leader?.position ?? position;
  }

  /**
   * @param {number} position
   * @returns {Promise<boolean>} Whether the session was opened.
   */
  async #session(position) {
    const offeredCount = this.#handlers.size;
    const transport = transportOf(this.#client);
    let wasOpen = false;
    let isDropped = false;
    /** @type {Link} */
    const link = new (isNode ? SocketLink : PollLink)(transport, {
      id: this.id,
      position,
      query: { process: this.#process, resume: this.#sessionId, follow: transport.finder && 'leader' },
      registration: this.#registration(),
      held: () => Array.from(this.#attempts.values(), (attempt) => attempt.ref),
      receive: (message) => {
        if (this.#life.signal.aborted || isDropped) return;
        if (message.type === 'task' && link instanceof SocketLink && this.#needsAgain(message)) {
          isDropped = true;
          return link.drop();
        }
        if (message.type !== 'welcome') return this.#receive(message);
        wasOpen = true;
        this.#hasHadSession = true;
        this.#sessionId = message.session;
        this.#open(link, message.time, offeredCount);
        if (link instanceof SocketLink) this.#followLeader(link, position % transport.nodes.length, message);
      },
      onBlocked: (duration) =>
        this.#warn(
          `sent no heartbeat for ${Math.round(duration)} ms, so its tasks may run again. The event loop was ` +
            'blocked or the process was suspended: use asynchronous calls or a worker thread',
        ),
      signal: this.#life.signal,
    });
    await link.run().catch((error) => {
      if (this.#life.signal.aborted) return;
      this.#obstacle = error;
      if (this.#isFinal(error)) this.#end(error);
    });
    if (!wasOpen) return false;
    this.#detach();
    this.#continueDrain();
    return true;
  }

  /**
   * The next session gets a delayed order again, with its whole time. That cannot help twice in a row.
   * @param {NodeMessage} order
   */
  #needsAgain({ beginBefore = Number.POSITIVE_INFINITY }) {
    const isFirst = !this.#wasDelayed;
    this.#wasDelayed = this.#outlet.timeUntil(beginBefore) < 0;
    return this.#wasDelayed && isFirst && !this.#isDraining;
  }

  /** @returns {Registration} */
  #registration() {
    const { id, name = this.id, type = 'worker', version = '', labels = {}, slots } = this.#options;
    const capabilities = [...new Set([...(this.#options.capabilities ?? []), ...this.#handlers.keys()])];
    return { name, type, version, capabilities, labels, slots, ttl: id ? undefined : RANDOM_ID_TTL };
  }

  /**
   * @param {Link} link
   * @param {number | undefined} clusterTime
   * @param {number} offeredCount
   */
  #open(link, clusterTime, offeredCount) {
    this.#outlet.link = link;
    this.#outlet.clockOffset = clusterTime ? clusterTime - Date.now() : 0;
    this.#offeredCount = offeredCount;
    this.#isDrainSent = false;
    this.#continueDrain();
    for (const attempt of this.#attempts.values()) attempt.report();
    this.#offerActions();
    this.#connected.open();
  }

  /**
   * @param {SocketLink} link
   * @param {number} position
   * @param {NodeMessage} welcome
   */
  #followLeader(link, position, { node }) {
    const { finder } = transportOf(this.#client);
    if (!finder) return;
    if (this.#destination && this.#destination.name !== node)
      this.#stayUntil = performance.now() + MOVE_PAUSE;
    this.#destination = undefined;
    this.#leaderWatch?.stop();
    this.#leaderWatch = new LeaderWatch(finder, {
      link,
      position,
      node,
      // A move fails the requests that are being handled.
      prefersToStay: () => this.#isDraining || this.#hasMessageHandlers,
      stayUntil: this.#stayUntil,
      move: (leader) => {
        this.#destination = leader;
        this.#detach();
        link.leave();
      },
    });
  }

  /** From here on, results and log lines wait for the next session. */
  #detach() {
    if (!this.#outlet.link) return;
    this.#leaderWatch?.stop();
    this.#outlet.link = undefined;
    this.#connected = new Latch();
    this.#inbox.endSession();
  }

  /** @param {NodeMessage} message */
  #receive(message) {
    const held = this.#attempts.get(message.taskId);
    const attempt = held?.ref.token === message.token ? held : undefined;
    switch (message.type) {
      case 'time':
        this.#outlet.clockOffset = message.time - Date.now();
        return;
      case 'task':
        if (held && held.ref.token >= message.token) return;
        held?.forget();
        return this.#hold(message).run(
          this.#handlers.get(message.action) ?? unknownAction,
          message,
          this.#client,
        );
      case 'cancel':
        if (held) return attempt?.cancel(message.reason);
        return this.#hold(message).cancelUnknown(message.reason);
      case 'accepted':
      case 'refused':
        if (!attempt) return;
        attempt.forget();
        this.#attempts.delete(message.taskId);
        return this.#continueDrain();
      case 'retry':
        return attempt?.reportAfter(message.retryAfter);
      case 'message':
        return this.#inbox.answer(message);
      case 'durable':
        // During a move, the next session gets the message again.
        return this.#outlet.link && this.#inbox.enqueue(message);
      case 'settled':
        return this.#inbox.settle(message);
      case 'not_leader':
        return this.#leaderWatch?.onNotLeader();
      case 'bye':
        return this.#onBye(message);
    }
  }

  /** @param {NodeMessage} order */
  #hold(order) {
    const attempt = new Attempt(this.#outlet, order, order.grace?.stop ?? this.#options.cancelGrace);
    this.#attempts.set(order.taskId, attempt);
    return attempt;
  }

  /**
   * After any other reason, the worker connects again.
   * @param {NodeMessage} bye
   */
  #onBye({ reason, problem }) {
    if (problem) this.#end(problemError(problem));
    // The node does not say why it cannot read a `hello`, but it explains a refused request.
    else if (reason === 'protocol' && !this.#outlet.link) this.#register();
    if (reason === 'drained') this.#end();
    if (reason === 'superseded') {
      const hint = 'give each worker an id of its own';
      this.#end(new OrcError('SUPERSEDED', `another worker took over the id ${this.id}`, { hint }));
    }
  }

  /** Registers the actions that were added after the session began. */
  async #offerActions() {
    if (this.#isOffering) return;
    this.#isOffering = true;
    const { signal } = this.#life;
    while (this.#outlet.link && this.#offeredCount < this.#handlers.size && !signal.aborted) {
      const count = this.#handlers.size;
      if (await this.#register()) this.#offeredCount = count;
      else await sleep(SESSION_MIN, signal);
    }
    this.#isOffering = false;
  }

  /** @returns {Promise<boolean>} Whether the cluster has accepted the registration. */
  async #register() {
    const request = { body: this.#registration(), signal: this.#life.signal };
    try {
      await this.#client.request('PUT', path`/components/${this.id}`, request);
      return true;
    } catch (error) {
      if (this.#isFinal(error)) this.#end(error);
      return false;
    }
  }

  /**
   * Whether connecting again cannot help. Before the first session, a strange answer means a wrong address.
   * After it, the refusal of a proxy is an outage. So is the end of the token while an attempt runs.
   * @param {unknown} error
   */
  #isFinal(error) {
    const lacksToken = error instanceof OrcError && error.status === 401;
    if (lacksToken && [...this.#attempts.values()].some((attempt) => attempt.isRunning)) return false;
    const isStrange = !(error instanceof OrcError) || hasCode(error, 'DECODE');
    return this.#hasHadSession ? isRefusal(error) && !isFromProxy(error) : isRefusal(error) || isStrange;
  }

  #drain() {
    if (this.#isDraining || this.#life.signal.aborted) return;
    this.#isDraining = true;
    this.#outlet.drain.abort();
    const { drainTimeout } = this.#options;
    this.#cancelDrainTimeout = after(drainTimeout, () => {
      if (this.#isIdle()) return this.#end();
      const work = this.#attempts.size > 0 ? `${this.#attempts.size} attempts` : 'the handlers of messages';
      const detail = `${work} were not done after ${drainTimeout} ms`;
      this.#end(new OrcError('DRAIN_TIMEOUT', detail, { hint: 'raise `drainTimeout`' }));
    });
    this.#continueDrain();
  }

  #continueDrain() {
    if (!this.#isDraining || this.#life.signal.aborted) return;
    // The node sends requests to a draining component, and a steady flow of them would never let it end.
    if (this.#attempts.size === 0) this.#inbox.refuseRequests();
    if (!this.#outlet.link) {
      if (this.#isIdle()) this.#end();
      return;
    }
    if (!this.#isDrainSent) {
      this.#isDrainSent = true;
      this.#outlet.send({ type: 'drain' });
    }
    this.#cancelFarewell();
    this.#cancelFarewell = after(FAREWELL_TIMEOUT, () => this.#isIdle() && this.#end());
  }

  #isIdle() {
    return this.#attempts.size === 0 && this.#inbox.isIdle;
  }

  /** @param {unknown} [failure] */
  #end(failure) {
    if (this.#life.signal.aborted) return;
    this.#failure = failure;
    this.#cancelDrainTimeout();
    this.#cancelFarewell();
    this.#leaderWatch?.stop();
    for (const attempt of this.#attempts.values()) attempt.forget();
    this.#life.abort();
    this.#connected.open();
  }

  async #deregister() {
    if (this.#options.id || this.#failure) return;
    const signal = AbortSignal.timeout(FAREWELL_TIMEOUT);
    // If this fails, the registration expires.
    await this.#client.components.deregister(this.id, { signal }).catch(() => {});
  }

  /** @param {string} text */
  #warn(text) {
    this.#options.onWarning(`the worker ${this.id} ${text}`);
  }
}

/**
 * @param {unknown} name
 * @param {unknown} handler
 */
export function checkHandler(name, handler) {
  if (typeof name !== 'string' || name === '') throw usage('a handler needs a name, as in (name, handler)');
  if (typeof handler !== 'function') throw usage(`the handler of ${name} is not a function`);
}

/** @type {TaskHandler} */
const unknownAction = ({ action }) => {
  throw new TaskError('ACTION_UNKNOWN', `this worker has no handler for ${action}`, { retryable: false });
};
