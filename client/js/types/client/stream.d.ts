import type { Transport } from './transport.js';
import type { ClusterEvent } from './wire.js';
export type StreamMessage = {
    id: string;
    event: string;
    data: string;
};
/**
 * Yields the events after `since`, until the signal aborts.
 * @param {Transport} transport
 * @param {string} target A path with its query.
 * @param {number} since
 * @param {AbortSignal} [signal]
 * @param {string} [cluster] The id of the cluster in which `since` is valid. Default: the first that answers.
 * @returns {AsyncGenerator<ClusterEvent, void, void>}
 */
export declare function followEvents(transport: Transport, target: string, since: number, signal?: AbortSignal, cluster?: string): AsyncGenerator<ClusterEvent, void, void>;
/**
 * The position at which a new stream starts. A node sends it first on a watch that carries a token.
 * @param {Transport} transport
 * @param {string} target
 * @param {AbortSignal} [signal]
 */
export declare function startOfStream(transport: Transport, target: string, signal?: AbortSignal): Promise<number>;
/** Parses `text/event-stream`. The input may be split at any byte. */
export declare class StreamParser {
    #private;
    /**
     * @param {Uint8Array} chunk
     * @returns {StreamMessage[]} The messages that this chunk completes.
     */
    push(chunk: Uint8Array): StreamMessage[];
}
