import { TaskError } from '../errors.js';
import type { Outlet } from './outlet.js';
import type { NodeMessage } from './protocol.js';
export type Message<Payload = any> = {
    id: string;
    type: string;
    payload: Payload;
    durable: boolean;
};
export type MessageHandler<Payload = any> = (message: Message<Payload>, context: {
    signal: AbortSignal;
}) => unknown;
export declare class Inbox {
    #private;
    /** By type. `*` takes all other types. @type {Map<string, MessageHandler>} */
    handlers: Map<string, MessageHandler>;
    /**
     * @param {Outlet} outlet
     * @param {AbortSignal} signal Aborts when the worker has ended.
     */
    constructor(outlet: Outlet, signal: AbortSignal);
    get isIdle(): boolean;
    refuseRequests(): void;
    /** @param {NodeMessage} request */
    answer(request: NodeMessage): Promise<void>;
    /** @param {NodeMessage} delivery */
    enqueue(delivery: NodeMessage): void;
    /** @param {NodeMessage} answer The cluster's answer to an acknowledgement. */
    settle({ messageId, token, stale }: NodeMessage): void;
    /** The next session gets all unacknowledged messages again. */
    endSession(): void;
}
/** @param {string} type */
export declare function noHandler(type: string): TaskError;
