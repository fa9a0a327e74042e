/** Limits how many jobs run at once. The others wait in order. */
export declare class Slots {
    #private;
    /** @param {number} count */
    constructor(count: number);
    /**
     * @template Result
     * @param {() => Promise<Result>} job
     * @param {AbortSignal} [signal] Ends the wait for a slot.
     */
    run<Result>(job: () => Promise<Result>, signal?: AbortSignal): Promise<Result>;
}
