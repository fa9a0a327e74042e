import { usage } from '../errors.js';
import { Approvals } from './approvals.js';
import { Components } from './components.js';
import { Events } from './events.js';
import { Repos } from './repos.js';
import { Runs } from './runs.js';
import { State } from './state.js';
import { Tasks } from './tasks.js';
import { Transport } from './transport.js';
import { Workflows } from './workflows.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { ClientOptions, RequestOptions } from './transport.js' */
/** @import { ClusterStatus } from './wire.js' */

/** @type {WeakMap<Client, Transport>} */
const transports = new WeakMap();

/** A client of a cluster. It connects at the first call, fails over to other nodes, and needs no closing. */
export class Client {
  /** @param {ClientOptions} [options] */
  constructor(options = {}) {
    if (typeof options === 'string' || Array.isArray(options) || options instanceof URL)
      throw usage('a client takes options, as in `new Client({ url })`');
    const transport = options instanceof Transport ? options : new Transport(options);
    transports.set(this, transport);
    this.runs = new Runs(transport);
    this.tasks = new Tasks(transport);
    this.approvals = new Approvals(transport);
    this.workflows = new Workflows(transport);
    this.repos = new Repos(transport);
    this.state = new State(transport);
    this.events = new Events(transport);
    this.components = new Components(transport);
  }

  /**
   * Calls any route of the HTTP API, with the same retries and failover as the other methods.
   * @param {'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'} method
   * @param {string} path Relative to `/api/v1`, such as `/schedules`.
   * @param {RequestOptions} [options]
   * @returns {Promise<any>} JSON as a value, text as a string, and other content as bytes.
   */
  async request(method, path, options) {
    if (!path.startsWith('/')) throw usage(`${path} is not a path: begin with /, as in /schedules`);
    return transportOf(this).call(method.toUpperCase(), path, options);
  }

  /**
   * @param {ReadOptions} [options]
   * @returns {Promise<ClusterStatus>}
   */
  status(options) {
    return this.request('GET', '/status', options);
  }

  /**
   * A client with the same nodes and connections, but another token.
   * @param {string} token
   */
  withToken(token) {
    if (token === undefined) throw usage('withToken needs a token');
    return new Client(transportOf(this).withToken(token));
  }

  /**
   * Closes the idle connections now, and the others when their calls end. A later call connects again.
   * @returns {Promise<void>}
   */
  close() {
    return transportOf(this).close();
  }
}

/**
 * For other modules of the library.
 * @param {Client} client
 */
export function transportOf(client) {
  const transport = transports.get(client);
  if (!transport) throw usage('expected a Client, as in `new Worker(new Client())`');
  return transport;
}
