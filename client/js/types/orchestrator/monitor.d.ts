import type { ClusterStatus } from '../client/wire.js';
import type { Connection } from './connection.js';
/** Without an answer in this time, the cluster counts as unreachable, although the request goes on. */
export declare const ANSWER_TIMEOUT = 3000;
/** Keeps the status of the cluster at hand for `getStatus()`. */
export declare class StatusMonitor {
    #private;
    /** @type {ClusterStatus | undefined} */
    status: ClusterStatus | undefined;
    isReachable: boolean;
    /** @param {Connection} connection */
    constructor(connection: Connection);
    refresh(): Promise<void>;
}
