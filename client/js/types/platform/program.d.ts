/** `ORC_BIN`, or the newest build of the checkout that contains this file, or the name to find on the `PATH`. */
export declare function findProgram(): string;
