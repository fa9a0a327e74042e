import type { Outlet } from './outlet.js';
import type { AttemptRef } from './protocol.js';
/** Sends the log lines of an attempt in batches. Lines that the session cannot take are counted and dropped. */
export declare class AttemptLog {
    #private;
    /**
     * @param {Outlet} outlet
     * @param {AttemptRef} attempt
     */
    constructor(outlet: Outlet, attempt: AttemptRef);
    /** @param {string} text */
    write(text: string): void;
    /** Without a session, the lines stay for the next call. */
    flush(): void;
}
