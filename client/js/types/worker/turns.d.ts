/**
 * Resolves in a turn of the event loop that other handlers have not used up.
 * @returns {Promise<void>}
 */
export declare function takeTurn(): Promise<void>;
