import type { Http, HttpResponse } from '../platform/index.js';
export type Leader = {
    position: number;
    name: string;
};
export type SearchResult = {
    leader?: Leader;
    /**
     * The awaited positions that did not answer with 200.
     */
    unready: Set<number>;
};
export declare class LeaderFinder {
    #private;
    /**
     * @param {string[]} nodes
     * @param {() => Promise<Http>} connections
     * @param {(position: number) => void} onFound
     */
    constructor(nodes: string[], connections: () => Promise<Http>, onFound: (position: number) => void);
    /**
     * Starts a search in the background if the answer is from a follower. The pauses grow, because the leader
     * may have none of the client's addresses.
     * @param {HttpResponse} response
     */
    notice(response: HttpResponse): void;
    /**
     * Searches and waits for the result. Never rejects.
     * @param {AbortSignal} signal Ends the wait.
     * @param {number} [awaited] A position whose answer is needed even if the leader answers first.
     * @returns {Promise<SearchResult>}
     */
    find(signal: AbortSignal, awaited?: number): Promise<SearchResult>;
}
