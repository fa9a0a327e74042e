import type { Client } from '../client/client.js';
import type { DurableFunction } from '../functions/definition.js';
import type { FunctionBody } from '../functions/flow.js';
import type { TaskHandler } from './attempt.js';
import type { MessageHandler } from './inbox.js';
export type WorkerOptions = {
    /**
     * A newer worker with the same id replaces this one. Default: a random id.
     */
    id?: string;
    /**
     * How many tasks run at once. Default: 16.
     */
    slots?: number;
    labels?: Record<string, string>;
    name?: string;
    /**
     * Default: `worker`.
     */
    type?: string;
    version?: string;
    /**
     * For a component without slots: what it can do.
     */
    capabilities?: string[];
    /**
     * How long a handler may go on after its signal aborts. Default: 5,000 ms.
     */
    cancelGrace?: number;
    /**
     * How long `stop` waits for handlers. Default: 30,000 ms.
     */
    drainTimeout?: number;
    /**
     * Default: `console.warn`.
     */
    onWarning?: (message: string) => void;
};
export declare class Worker {
    #private;
    /** The id of the component. */
    id: string;
    /**
     * @param {Client} client
     * @param {WorkerOptions} [options]
     */
    constructor(client: Client, options?: WorkerOptions);
    /**
     * Offers an action, also while the worker is running.
     * @template [Payload=any]
     * @param {string} action
     * @param {TaskHandler<Payload>} handler
     */
    task<Payload = any>(action: string, handler: TaskHandler<Payload>): this;
    /**
     * Offers a function of `defineFunction`.
     * @overload
     * @param {DurableFunction} durable
     * @returns {this}
     */
    /**
     * Offers an action whose handler is a durable function.
     * @template [Input=any]
     * @overload
     * @param {string} action
     * @param {FunctionBody<Input>} body
     * @returns {this}
     */
    /**
     * @param {any} first
     * @param {any} [body]
     * @param {unknown} [options]
     */
    function(durable: DurableFunction): this;
    /**
     * Offers a function of `defineFunction`.
     * @overload
     * @param {DurableFunction} durable
     * @returns {this}
     */
    /**
     * Offers an action whose handler is a durable function.
     * @template [Input=any]
     * @overload
     * @param {string} action
     * @param {FunctionBody<Input>} body
     * @returns {this}
     */
    /**
     * @param {any} first
     * @param {any} [body]
     * @param {unknown} [options]
     */
    function<Input = any>(action: string, body: FunctionBody<Input>): this;
    /**
     * Handles the messages of a type, or with `*` those of all other types.
     * @template [Payload=any]
     * @param {string} type
     * @param {MessageHandler<Payload>} handler
     */
    onMessage<Payload = any>(type: string, handler: MessageHandler<Payload>): this;
    /**
     * Works until SIGTERM or SIGINT, or until the given signal aborts, and then drains. Rejects if the cluster
     * refuses the worker, if another worker takes its id, or if the drain times out.
     * @param {{ signal?: AbortSignal }} [options]
     */
    run({ signal }?: {
        signal?: AbortSignal;
    }): Promise<void>;
    /** Works in the background until `stop`. Resolves once the worker is connected. */
    start(): Promise<void>;
    /** Resolves when the worker has a session. Rejects if it has none within the client's `timeout`. */
    connected(): Promise<void>;
    /** Takes no new tasks, and resolves when the cluster has the results of the running ones. */
    stop(): Promise<void>;
}
/**
 * @param {unknown} name
 * @param {unknown} handler
 */
export declare function checkHandler(name: unknown, handler: unknown): void;
