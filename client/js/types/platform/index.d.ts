export type HttpRequest = {
    url: string;
    method: string;
    headers: Record<string, string>;
    body?: string | Uint8Array;
    signal: AbortSignal;
    /**
     * Asks for a WebSocket.
     */
    isUpgrade?: boolean;
    /**
     * The process may end before the answer. Only `signal` limits the time.
     */
    isBackground?: boolean;
};
export type HttpResponse = {
    status: number;
    header: (name: string) => string | undefined;
    /**
     * Leaving the loop early closes the connection.
     */
    body: AsyncIterable<Uint8Array> | Uint8Array[];
    /**
     * Present after an upgrade.
     */
    socket?: Socket;
};
export type Socket = {
    /**
     * Resolves when the connection ends.
     */
    listen: (onText: (text: string) => void) => Promise<void>;
    send: (text: string) => void;
    ping: () => void;
    /**
     * Ends the connection in good order.
     */
    close: () => void;
    destroy: () => void;
    /**
     * Bytes that wait to be written.
     */
    backlog: number;
    /**
     * Milliseconds since bytes last arrived.
     */
    silence: number;
};
export type Http = ((request: HttpRequest) => Promise<HttpResponse>) & {
    close?: () => void;
};
export type DevCluster = {
    url: string;
    stop: () => Promise<void>;
};
export type Platform = {
    createHttp: (ca: string | undefined) => Promise<Http>;
    readFile: (path: string) => Promise<string>;
    startDevCluster: (dataDir: string | undefined) => Promise<DevCluster>;
};
/**
 * @typedef {object} HttpRequest
 * @property {string} url
 * @property {string} method
 * @property {Record<string, string>} headers
 * @property {string | Uint8Array} [body]
 * @property {AbortSignal} signal
 * @property {boolean} [isUpgrade] Asks for a WebSocket.
 * @property {boolean} [isBackground] The process may end before the answer. Only `signal` limits the time.
 */
/**
 * @typedef {object} HttpResponse
 * @property {number} status
 * @property {(name: string) => string | undefined} header
 * @property {AsyncIterable<Uint8Array> | Uint8Array[]} body Leaving the loop early closes the connection.
 * @property {Socket} [socket] Present after an upgrade.
 */
/**
 * A WebSocket for text.
 * @typedef {object} Socket
 * @property {(onText: (text: string) => void) => Promise<void>} listen Resolves when the connection ends.
 * @property {(text: string) => void} send
 * @property {() => void} ping
 * @property {() => void} close Ends the connection in good order.
 * @property {() => void} destroy
 * @property {number} backlog Bytes that wait to be written.
 * @property {number} silence Milliseconds since bytes last arrived.
 */
/**
 * Rejects with an error that has `unsent: true` if the server certainly did not receive the request, and
 * `untrusted: true` if its certificate was rejected. `close` is absent in browsers, which own their connections.
 * @typedef {((request: HttpRequest) => Promise<HttpResponse>) & { close?: () => void }} Http
 */
/** @typedef {{ url: string, stop: () => Promise<void> }} DevCluster */
/**
 * @typedef {object} Platform
 * @property {(ca: string | undefined) => Promise<Http>} createHttp
 * @property {(path: string) => Promise<string>} readFile
 * @property {(dataDir: string | undefined) => Promise<DevCluster>} startDevCluster
 */
export declare const isNode: boolean;
/**
 * Bundlers for browsers leave `node.js` out, because of the field `browser` in package.json.
 * @returns {Promise<Platform>}
 */
export declare function loadPlatform(): Promise<Platform>;
/**
 * Storage for a value that follows asynchronous calls. Browsers have none.
 * @returns {any}
 */
export declare function createAsyncStorage(): any;
/**
 * The value of an environment variable, unless it is empty.
 * @param {string} name
 */
export declare function environment(name: string): string | undefined;
/**
 * Calls `react` at the first SIGTERM or SIGINT. A second signal ends the process as usual.
 * @param {() => void} react
 * @returns {() => void} Removes the reaction.
 */
export declare function onTermination(react: () => void): () => void;
/** 128 random bits in hexadecimal. They need to be unique, not secret. */
export declare function randomId(): string;
