import type { Transport } from '../client/transport.js';
import type { LinkOptions } from './protocol.js';
export declare class SocketLink {
    #private;
    /**
     * @param {Transport} transport
     * @param {LinkOptions} options
     */
    constructor(transport: Transport, options: LinkOptions);
    get backlog(): number;
    /** Milliseconds since bytes last arrived. */
    get silence(): number;
    run(): Promise<void>;
    /** @param {string} line */
    send(line: string): void;
    flush(): void;
    ping(): void;
    /** Sends what is waiting, and ends the session. */
    leave(): void;
    /** Breaks the connection. A close would tell the cluster that the worker has left. */
    drop(): void;
}
