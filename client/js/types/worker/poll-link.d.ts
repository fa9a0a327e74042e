import type { Transport } from '../client/transport.js';
import type { LinkOptions } from './protocol.js';
export declare class PollLink {
    #private;
    backlog: number;
    /**
     * @param {Transport} transport
     * @param {LinkOptions} options
     */
    constructor(transport: Transport, options: LinkOptions);
    run(): Promise<void>;
    /** @param {string} line */
    send(line: string): void;
}
