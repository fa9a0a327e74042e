import type { ReadOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { Component, Reply } from './wire.js';
export type SendOptions = {
    timeout?: number;
    signal?: AbortSignal;
};
/** Connected programs, and messages to them. */
export declare class Components {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * @param {string} id
     * @param {ReadOptions} [options]
     * @returns {Promise<Component>}
     */
    get(id: string, options?: ReadOptions): Promise<Component>;
    /**
     * @param {{ capability?: string, type?: string, status?: string[] } & ReadOptions} [filter]
     * @returns {Promise<Component[]>}
     */
    list({ signal, ...query }?: {
        capability?: string;
        type?: string;
        status?: string[];
    } & ReadOptions): Promise<Component[]>;
    /**
     * @param {string} id
     * @param {CallOptions} [options]
     */
    deregister(id: string, options?: CallOptions): Promise<void>;
    /**
     * Sends a message, which arrives at most once. Throws if the reply is an error.
     * @param {string} id
     * @param {string} type
     * @param {unknown} [payload]
     * @param {SendOptions} [options]
     * @returns {Promise<any>} The payload of the reply.
     */
    send(id: string, type: string, payload?: unknown, options?: SendOptions): Promise<any>;
    /**
     * Sends a message to all connected components, and returns one reply for each.
     * @param {string} type
     * @param {unknown} [payload]
     * @param {SendOptions} [options]
     * @returns {Promise<Reply[]>}
     */
    broadcast(type: string, payload?: unknown, options?: SendOptions): Promise<Reply[]>;
    /**
     * Stores a message until the component has handled it. There is no reply.
     * @param {string} id
     * @param {string} type
     * @param {unknown} [payload]
     * @param {CallOptions} [options]
     * @returns {Promise<string>} The id of the message.
     */
    sendDurable(id: string, type: string, payload?: unknown, options?: CallOptions): Promise<string>;
}
