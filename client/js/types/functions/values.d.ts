import { TaskError } from '../errors.js';
export type Recorded<T> = unknown extends T ? T : T extends string | number | boolean | null ? T : T extends void ? null : T extends {
    toJSON(): infer Json;
} ? Recorded<Json> : T extends ReadonlySet<infer Item> ? Recorded<Item>[] : T extends ReadonlyMap<any, infer Item> ? Record<string, Recorded<Item>> : T extends readonly unknown[] ? {
    -readonly [Index in keyof T]: Recorded<T[Index]>;
} : T extends Function | bigint | symbol ? never : {
    [Key in keyof T as T[Key] extends Function ? never : Key]: Recorded<Exclude<T[Key], undefined>> | Extract<T[Key], undefined>;
};
/**
 * The copy of a value that a replay would see.
 * @param {unknown} value
 * @param {string} subject Such as `the result of mail#0`.
 * @param {{ code?: string, isStored?: boolean }} [options] A stored value must fit into an entry.
 * @returns {any}
 */
export declare function throughJson(value: unknown, subject: string, { code, isStored }?: {
    code?: string;
    isStored?: boolean;
}): any;
/**
 * The function may change a value, and the execution after scouting needs it as it was recorded.
 * @param {any} value
 */
export declare function copied(value: any): any;
/**
 * @param {unknown} duration Milliseconds, or text such as `1h30m`.
 * @param {string} subject
 */
export declare function millisOf(duration: unknown, subject: string): number;
/**
 * Refuses an unknown option, which might have been meant as a limit.
 * @template {object} Options
 * @param {string} subject
 * @param {Options} options
 * @param {string[]} known
 */
export declare function checked<Options extends object>(subject: string, options: Options, known?: string[]): Options;
/** @param {string} text */
export declare function bytesOf(text: string): number;
/**
 * @param {string} text
 * @param {number} bytesMax
 */
export declare function exceeds(text: string, bytesMax: number): boolean;
/**
 * An error that a further attempt would only repeat.
 * @param {string} code
 * @param {string} message
 */
export declare function finalError(code: string, message: string): TaskError;
/** @param {string} message */
export declare function misuse(message: string): TaskError;
/** The recorded failure of a step, a call or a wait. It is the same in each execution of the function. */
export declare class StepError extends TaskError {
    /** The key of the entry, such as `charge#0`. */
    key: string;
    stack: string;
    /**
     * @param {string} key
     * @param {{ code: string, message: string }} failure
     */
    constructor(key: string, { code, message }: {
        code: string;
        message: string;
    });
}
