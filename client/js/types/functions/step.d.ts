import type { RetryPolicy } from '../client/wire.js';
import type { Branch } from './branch.js';
export type StepOptions = {
    /**
     * The number of attempts in this process, or a policy.
     * Default: 3, and 1 with `effects`. The pause doubles from 1 s to 1 min.
     */
    retry?: number | Omit<RetryPolicy, 'maxLost'>;
    /**
     * An interrupted step is not repeated, but fails with `OUTCOME_UNKNOWN`.
     */
    effects?: boolean;
    /**
     * Replaces the count of the name. Calls with keys may overlap.
     */
    key?: string;
};
export type Policy = ReturnType<typeof policyOf>;
/**
 * @param {Branch} branch
 * @param {{ name: string, work: (...args: any[]) => unknown, args: readonly unknown[] }} step
 * @param {StepOptions} options
 */
export declare function runStep(branch: Branch, { name, work, args }: {
    name: string;
    work: (...args: any[]) => unknown;
    args: readonly unknown[];
}, options: StepOptions): Promise<any>;
/**
 * @param {string} name
 * @param {StepOptions} options
 */
declare function policyOf(name: string, { retry, effects }: StepOptions): {
    limit: number;
    hasEffects: boolean;
    allows: (/** @type {string} */ code: string) => boolean;
    pauseAfter: (/** @type {number} */ attempt: number) => number;
};
export {};
