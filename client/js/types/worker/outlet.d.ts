/** @import { Link } from './protocol.js' */
import type { Link } from './protocol.js';
/** The way from handlers to the current session. It outlives sessions. */
export declare class Outlet {
    onIdle: () => void;
    /** @type {Link | undefined} */
    link: Link | undefined;
    /** How far the cluster's clock is ahead of this machine's, in ms. */
    clockOffset: number;
    /** Aborts when the worker begins to drain. */
    drain: AbortController;
    /** @param {() => void} onIdle Called when an attempt or message is finished. */
    constructor(onIdle: () => void);
    /**
     * Without a session, the message is dropped.
     * @param {object | string} message An object, or its JSON.
     */
    send(message: object | string): void;
    /**
     * The milliseconds until a time of the cluster.
     * @param {number} clusterTime
     */
    timeUntil(clusterTime: number): number;
}
