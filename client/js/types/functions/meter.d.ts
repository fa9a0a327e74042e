import type { Branch } from './branch.js';
import type { Host } from './execution.js';
export type Budget = {
    scope: string;
    name: string;
    limitUsd: number;
    spentUsd: number;
};
export type Spending = {
    stepUsd: number;
    budgets: Budget[];
};
/** All amounts are millionths of a dollar. */
export declare class Meter {
    #private;
    /**
     * @param {Host} host
     * @param {AbortSignal} signal
     */
    constructor(host: Host, signal: AbortSignal);
    /**
     * @param {Branch} branch
     * @param {number} usd
     * @param {string} [key]
     */
    spend(branch: Branch, usd: number, key?: string): Promise<void>;
}
