import type { Client } from '../../client/client.js';
import type { Duration } from '../../client/wire.js';
import type { Answer, Question } from '../../worker/questions.js';
import type { DurableFunction } from '../definition.js';
import type { EntryKind, JournalEntry } from '../entries.js';
import type { Recorded } from '../values.js';
export type TestOptions<Input = any> = {
    input?: Input;
    /**
     * Return the outputs of calls, or throw. They take no
     * time. Other calls wait for `endCall`.
     */
    calls?: Record<string, (input: any) => unknown>;
    /**
     * Other questions wait for `answer`.
     */
    answer?: (question: Question) => Partial<Answer> | undefined;
    /**
     * Where the clock begins.
     */
    now?: Date;
    /**
     * For `flow.context.client`.
     */
    client?: Client;
    /**
     * Replays only when the journal has doubled, and when the function waits or ends. A replay
     * after each entry takes quadratic time, which is too long for thousands of entries.
     */
    quick?: boolean;
};
export type OpenWait = {
    key: string;
    kind: EntryKind;
    until?: Date;
    input?: any;
    question?: Question;
};
/**
 * The function runs only during `run`, `advance` and `result`. After each entry, it is replayed from its first
 * line. If a replay differs, these methods reject with `NOT_DETERMINISTIC`.
 * @template [Input=any]
 * @template [Output=any]
 */
export declare class FunctionTest<Input = any, Output = any> {
    #private;
    /** @type {'running' | 'waiting' | 'paused' | 'completed' | 'failed' | 'cancelled'} */
    status: 'running' | 'waiting' | 'paused' | 'completed' | 'failed' | 'cancelled';
    /** Why the run has failed, was cancelled or is paused. @type {any} */
    error: any;
    /** The sum of `flow.spend`. */
    costUsd: number;
    /** @type {string[]} */
    logs: string[];
    /**
     * @param {DurableFunction<Input, Output>} durable
     * @param {TestOptions<NoInfer<Input>>} [options]
     */
    constructor(durable: DurableFunction<Input, Output>, options?: TestOptions<NoInfer<Input>>);
    get now(): Date;
    /**
     * The journal since the last restart.
     * @returns {JournalEntry[]}
     */
    get entries(): JournalEntry[];
    /** @returns {OpenWait[]} */
    get waits(): OpenWait[];
    /** Runs the function until it waits or ends. */
    run(): Promise<void>;
    /**
     * Lets time pass, and runs the function at each timer on the way.
     * @param {Duration} duration
     */
    advance(duration: Duration): Promise<void>;
    /**
     * Lets time pass until the function ends. Rejects unless it returns, also if it waits without a time limit.
     * @returns {Promise<Recorded<Output>>}
     */
    result(): Promise<Recorded<Output>>;
    /**
     * For the double of a step, which has then taken this long.
     * @param {Duration} duration
     */
    skip(duration: Duration): Promise<void>;
    /**
     * @param {string} name
     * @param {unknown} [data]
     */
    signal(name: string, data?: unknown): void;
    /**
     * Answers the oldest open question, or the one with this key of the journal.
     * @param {Partial<Answer>} [answer] Approves by default.
     * @param {string} [key]
     */
    answer(answer?: Partial<Answer>, key?: string): void;
    /**
     * Ends the oldest open call with this name, or the one with this key of the journal.
     * @param {string} name
     * @param {unknown} [output] An error fails the call.
     */
    endCall(name: string, output?: unknown): void;
    /** @param {string} [reason] */
    cancel(reason?: string): void;
    /**
     * Replaces the code, and resumes a paused run. As in a cluster, the run keeps its definition.
     * @param {DurableFunction<Input, Output>} durable
     */
    deploy(durable: DurableFunction<Input, Output>): void;
    /** Continues a failed or cancelled run, as `orc runs retry` does. */
    retry(): void;
}
