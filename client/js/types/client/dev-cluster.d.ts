import { Client } from './client.js';
/** One node of `orc dev --ephemeral` with its built-in worker. */
export declare class DevCluster {
    #private;
    /** The address of the node, for workers and further clients. */
    url: string;
    client: Client;
    /** Starts the program that `ORC_BIN` names, or else `orc` from the `PATH`. */
    static start(): Promise<DevCluster>;
    /**
     * @private
     * @param {string} url
     * @param {() => Promise<void>} stop
     */
    private constructor();
    /**
     * Skips time from timer to timer, and waits for the tasks that run on the way. Returns the new time.
     * @param {string | number} duration Such as `30d`, or milliseconds.
     * @param {{ timeout?: number }} [options] The real milliseconds that this may take.
     */
    advance(duration: string | number, { timeout }?: {
        timeout?: number;
    }): Promise<Date>;
    /** Stops the cluster, and deletes its data. */
    stop(): Promise<void>;
}
