/**
 * Resolves in a turn of the event loop that other handlers have not used up.
 * @returns {Promise<void>}
 */
export declare function takeTurn(): Promise<void>;
/**
 * Resolves after all promise reactions that are due now.
 * @returns {Promise<void>}
 */
export declare function nextTurn(): Promise<void>;
/** @param {() => void} job */
export declare function defer(job: () => void): undefined;
