import type { Outlet } from './outlet.js';
import type { AttemptRef } from './protocol.js';
/** Throttles the heartbeats that a handler asks for. */
export declare class Heartbeats {
    #private;
    /**
     * @param {Outlet} outlet
     * @param {AttemptRef} attempt
     * @param {number} timeout
     */
    constructor(outlet: Outlet, attempt: AttemptRef, timeout: number);
    /** An early heartbeat is delayed. If it were dropped, the next one could be too late. */
    request(): void;
    cancel(): void;
}
