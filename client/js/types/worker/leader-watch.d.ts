import type { Leader, LeaderFinder } from '../client/leader.js';
export type WatchedSession = {
    link: {
        silence: number;
        ping: () => void;
    };
    position: number;
    /**
     * The name of the session's node.
     */
    node: string;
    /**
     * Whether a move would harm work in flight.
     */
    prefersToStay: () => boolean;
    /**
     * Before this time, only a node that is not ready is left.
     */
    stayUntil: number;
    move: (leader: Leader) => void;
};
/** Searches while the node of one session is a follower, or is silent. */
export declare class LeaderWatch {
    #private;
    /**
     * @param {LeaderFinder} finder
     * @param {WatchedSession} session
     */
    constructor(finder: LeaderFinder, session: WatchedSession);
    onNotLeader(): void;
    stop(): void;
}
