import { Approvals } from './approvals.js';
import { Components } from './components.js';
import { Events } from './events.js';
import { Repos } from './repos.js';
import { Runs } from './runs.js';
import { State } from './state.js';
import { Tasks } from './tasks.js';
import { Transport } from './transport.js';
import { Workflows } from './workflows.js';
import type { ReadOptions } from './polling.js';
import type { ClientOptions, RequestOptions } from './transport.js';
import type { ClusterStatus } from './wire.js';
/** A client of a cluster. It connects at the first call, fails over to other nodes, and needs no closing. */
export declare class Client {
    runs: Runs;
    tasks: Tasks;
    approvals: Approvals;
    workflows: Workflows;
    repos: Repos;
    state: State;
    events: Events;
    components: Components;
    /** @param {ClientOptions} [options] */
    constructor(options?: ClientOptions);
    /**
     * Calls any route of the HTTP API, with the same retries and failover as the other methods.
     * @param {'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'} method
     * @param {string} path Relative to `/api/v1`, such as `/schedules`.
     * @param {RequestOptions} [options]
     * @returns {Promise<any>} JSON as a value, text as a string, and other content as bytes.
     */
    request(method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE', path: string, options?: RequestOptions): Promise<any>;
    /**
     * @param {ReadOptions} [options]
     * @returns {Promise<ClusterStatus>}
     */
    status(options?: ReadOptions): Promise<ClusterStatus>;
    /**
     * A client with the same nodes and connections, but another token.
     * @param {string} token
     */
    withToken(token: string): Client;
    /**
     * Closes the idle connections now, and the others when their calls end. A later call connects again.
     * @returns {Promise<void>}
     */
    close(): Promise<void>;
}
/**
 * For other modules of the library.
 * @param {Client} client
 */
export declare function transportOf(client: Client): Transport;
