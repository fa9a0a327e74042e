import type { Duration } from '../client/wire.js';
import type { AssignedTask, TaskContext } from '../worker/attempt.js';
import type { Answer, Question } from '../worker/questions.js';
import type { Branch } from './branch.js';
import type { StepOptions } from './step.js';
import type { Recorded } from './values.js';
export type FunctionBody<Input = any, Output = unknown> = (input: Input, flow: Flow) => Output | Promise<Output>;
export type KeyOption = {
    key?: string;
};
export type BranchBody = (branch: Flow) => unknown;
export type Branches = readonly BranchBody[] | [] | Record<string, BranchBody>;
export type Values<All extends Branches> = {
    -readonly [Name in keyof All]: All[Name] extends (branch: any) => infer Value ? Awaited<Value> : never;
};
export type Winner<All extends Branches> = All extends readonly BranchBody[] ? {
    winner: number;
    value: Awaited<ReturnType<All[number]>>;
} : {
    [Name in keyof All]: {
        winner: Name;
        value: Values<All>[Name];
    };
}[keyof All];
/** @import { Duration } from '../client/wire.js' */
/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { Answer, Question } from '../worker/questions.js' */
/** @import { Branch } from './branch.js' */
/** @import { StepOptions } from './step.js' */
/** @import { Recorded } from './values.js' */
/**
 * @template [Input=any]
 * @template [Output=unknown]
 * @typedef {(input: Input, flow: Flow) => Output | Promise<Output>} FunctionBody
 */
/** @typedef {{ key?: string }} KeyOption The key replaces the count of the name. Calls with keys may overlap. */
/** @typedef {(branch: Flow) => unknown} BranchBody */
/** @typedef {readonly BranchBody[] | [] | Record<string, BranchBody>} Branches */
/**
 * @template {Branches} All
 * @typedef {{ -readonly [Name in keyof All]: All[Name] extends (branch: any) => infer Value ? Awaited<Value> : never }} Values
 */
/**
 * @template {Branches} All
 * @typedef {All extends readonly BranchBody[] ? { winner: number, value: Awaited<ReturnType<All[number]>> }
 *   : { [Name in keyof All]: { winner: Name, value: Values<All>[Name] } }[keyof All]} Winner
 */
/** Records the steps and waits of one branch of a function. */
export declare class Flow {
    #private;
    /** @param {Branch} branch */
    constructor(branch: Branch);
    /** @returns {AssignedTask} */
    get task(): AssignedTask;
    /** @returns {TaskContext} */
    get context(): TaskContext;
    /**
     * For the work of steps. It aborts when the attempt is stopped, or when this branch has lost a race.
     * @returns {AbortSignal}
     */
    get abortSignal(): AbortSignal;
    step<Args extends readonly unknown[], Result>(name: string, work: (...args: Args) => Result, args: Readonly<NoInfer<Args>>, options?: StepOptions): Promise<Recorded<Awaited<Result>>>;
    step<Result>(name: string, work: () => Result, options?: StepOptions): Promise<Recorded<Awaited<Result>>>;
    /**
     * Runs a list or an object of branches, and returns their values in the same shape. When all have ended, it throws
     * the error of the first failed one.
     * @template {Branches} All
     * @param {string} name
     * @param {All} branches
     * @param {KeyOption} [options]
     * @returns {Promise<Values<All>>}
     */
    all<All extends Branches>(name: string, branches: All, options?: KeyOption): Promise<Values<All>>;
    /**
     * Like `all`, with one branch for each item.
     * @template Item, Value
     * @param {string} name
     * @param {Iterable<Item>} items
     * @param {(branch: Flow, item: Item, index: number) => Value} body
     * @param {KeyOption & { concurrency?: number }} [options] By default, all branches run at once.
     * @returns {Promise<Awaited<Value>[]>}
     */
    map<Item, Value>(name: string, items: Iterable<Item>, body: (branch: Flow, item: Item, index: number) => Value, options?: KeyOption & {
        concurrency?: number;
    }): Promise<Awaited<Value>[]>;
    /**
     * Returns the name or position of the first branch that ends, and its value, or throws its error. The other
     * branches stop. Their calls are cancelled, and their signals return to the run.
     * @template {Branches} All
     * @param {string} name
     * @param {All} branches
     * @param {KeyOption} [options]
     * @returns {Promise<Winner<All>>}
     */
    race<All extends Branches>(name: string, branches: All, options?: KeyOption): Promise<Winner<All>>;
    /**
     * Waits without a slot.
     * @param {string} name
     * @param {Duration} duration
     * @param {KeyOption} [options]
     * @returns {Promise<void>}
     */
    sleep(name: string, duration: Duration, options?: KeyOption): Promise<void>;
    signal<Data = any>(name: string, options?: KeyOption & {
        timeout?: undefined;
    }): Promise<{
        data: Data;
    }>;
    signal<Data = any>(name: string, options: KeyOption & {
        timeout?: Duration;
    }): Promise<{
        data: Data;
    } | undefined>;
    /**
     * Runs the step with this name in the function's `calls` as a child run, and returns its output.
     * @template [Output=any]
     * @param {string} name
     * @param {object} [input] The expressions of that step read it as `call`.
     * @param {KeyOption} [options]
     * @returns {Promise<Output>}
     */
    call<Output = any>(name: string, input?: object, options?: KeyOption): Promise<Output>;
    /**
     * Returns a person's answer.
     * @param {Question} question
     * @returns {Promise<Answer>}
     */
    ask(question: Question): Promise<Answer>;
    /**
     * Charges the budgets of the run once. It then throws `BUDGET_EXCEEDED` if one of them is used up.
     * @param {number} usd
     * @param {KeyOption} [options]
     * @returns {Promise<void>}
     */
    spend(usd: number, options?: KeyOption): Promise<void>;
    /**
     * Starts the function again with this input and an empty journal. The run keeps its id and its signals.
     * @param {unknown} input
     * @returns {Promise<never>}
     */
    restart(input: unknown): Promise<never>;
}
