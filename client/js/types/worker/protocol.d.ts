import type { Query } from '../client/address.js';
export type Registration = {
    name: string;
    type: string;
    version: string;
    capabilities: string[];
    labels: Record<string, string>;
    slots: number;
    ttl?: number;
};
export type AttemptRef = {
    taskId: string;
    token: number;
};
export type NodeMessage = {
    type: string;
    [field: string]: any;
};
export type LinkOptions = {
    /**
     * The id of the component.
     */
    id: string;
    /**
     * The node to connect to.
     */
    position: number;
    /**
     * The parameters of the upgrade to WebSocket.
     */
    query: Query;
    registration: Registration;
    held: () => AttemptRef[];
    /**
     * Gets `welcome` first.
     */
    receive: (message: NodeMessage) => void;
    /**
     * Reports a pause of the heartbeats that ends a session.
     */
    onBlocked: (duration: number) => void;
    /**
     * Ends the connection.
     */
    signal: AbortSignal;
};
export type Link = {
    /**
     * Connects, and settles when the session has ended.
     */
    run: () => Promise<void>;
    /**
     * Takes one message as JSON.
     */
    send: (line: string) => void;
    /**
     * Sends at once what `send` has collected.
     */
    flush?: () => void;
    /**
     * The size of the messages that wait to be sent.
     */
    backlog: number;
};
/**
 * The JSON of a handler's result. A result that the cluster would refuse fails here, with the reason.
 * @param {unknown} value
 * @param {number} bytesMax
 */
export declare function encodeResult(value: unknown, bytesMax: number): string;
/**
 * A message whose last field is already JSON.
 * @param {object} message
 * @param {string} field
 * @param {string} json
 */
export declare function withJson(message: object, field: string, json: string): string;
/**
 * The fields that report what a handler has thrown.
 * @param {unknown} thrown
 */
export declare function describeFailure(thrown: unknown): {
    error: {
        code: string;
        message: string;
        retryable: boolean;
    };
    retryAfter?: undefined;
} | {
    error: {
        code: string;
        message: string;
        retryable: boolean;
    };
    retryAfter: number | undefined;
};
/**
 * Whether an error is a refusal that repeating cannot change. A broken connection is none. Neither are most answers
 * of a proxy, such as a 404 or a maintenance page while it has no backend.
 * @param {unknown} error
 */
export declare function isRefusal(error: unknown): boolean;
/**
 * Whether a proxy has answered instead of a node, or has dropped the upgrade.
 * @param {unknown} error
 */
export declare function isFromProxy(error: unknown): boolean;
/**
 * Cuts text, and replaces the unpaired surrogates that UTF-8 cannot hold.
 * @param {string} text
 * @param {number} lengthMax
 */
export declare function wellFormed(text: string, lengthMax: number): string;
