import type { WaitOptions } from './polling.js';
import type { Transport } from './transport.js';
export declare class Waits {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * Returns the run or task at `path` once it has ended.
     * @param {string} id
     * @param {string} path
     * @param {WaitOptions} options
     */
    untilEnd(id: string, path: string, { timeout, signal }: WaitOptions): Promise<any>;
}
