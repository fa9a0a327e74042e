import type { Client } from '../client/client.js';
import type { ClusterEvent } from '../client/wire.js';
export type FeedReader = {
    /**
     * Reads the current state. Events that it already includes may follow.
     */
    load: () => Promise<void>;
    apply: (event: ClusterEvent) => Promise<void>;
    report: (error: unknown) => void;
};
export declare class Feed {
    #private;
    /**
     * @param {Client} client
     * @param {FeedReader} reader
     * @param {AbortSignal} signal
     */
    constructor(client: Client, reader: FeedReader, signal: AbortSignal);
    start(): Promise<void>;
    /**
     * Resolves when all events before this call are applied. It reads them itself, because the node of the stream
     * may lag or hang. Concurrent callers share a request.
     */
    catchUp(): Promise<void>;
}
