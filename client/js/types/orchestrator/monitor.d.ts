import type { ClusterStatus } from '../client/wire.js';
import type { Connection } from './connection.js';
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
