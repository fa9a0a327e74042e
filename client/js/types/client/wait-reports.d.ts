/**
 * Calls a handler, whose waits are then reported through `post`.
 * @template T
 * @param {(id: string) => Promise<{ againAfter: number }>} post
 * @param {() => T} handler
 */
export declare function withWaitReports<T>(post: (id: string) => Promise<{
    againAfter: number;
}>, handler: () => T): T;
/**
 * Outside a handler, this does nothing.
 * @param {string} id The awaited task or run.
 * @returns {(() => void) | undefined} Ends the wait.
 */
export declare function beginWait(id: string): (() => void) | undefined;
