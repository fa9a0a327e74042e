/**
 * The text of the arguments of `log`.
 * @param {any[]} values
 */
export declare function logText(values: any[]): string;
/**
 * The stacks of an error and its causes. Other fields are left out, because they often hold a request's headers.
 * @param {unknown} thrown
 */
export declare function traceOf(thrown: unknown): string;
/**
 * The messages of an error and its causes, such as `fetch failed: connect ECONNREFUSED`.
 * @param {unknown} thrown
 */
export declare function summaryOf(thrown: unknown): string;
