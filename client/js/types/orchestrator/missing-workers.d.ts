import type { Connection } from './connection.js';
/** Warns once of each action that the orchestrator's own work needs and that no worker offers. */
export declare class MissingWorkers {
    #private;
    /** @param {Connection} connection */
    constructor(connection: Connection);
    /** @param {string} id A run or task that the orchestrator has created. */
    watch(id: string): void;
}
