export type Query = Record<string, string | number | boolean | readonly string[] | undefined>;
/** @typedef {Record<string, string | number | boolean | readonly string[] | undefined>} Query */
/**
 * Turns `host:port` and `http://host:port/` into `http://host:port`.
 * @param {string | readonly string[]} addresses A list, or text with commas.
 */
export declare function parseNodes(addresses: string | readonly string[]): string[];
/**
 * Whether a token is safe on its way to this node. Names other than `localhost` do not count as this machine,
 * because their addresses can change.
 * @param {string} node
 */
export declare function mayReceiveToken(node: string): boolean;
/**
 * A template tag that makes each value exactly one segment of a path.
 * @param {TemplateStringsArray} literals
 * @param {(string | number)[]} values
 */
export declare function path(literals: TemplateStringsArray, ...values: (string | number)[]): string;
/**
 * Writes a query with its `?`. Lists are joined with commas.
 * @param {Query} [query]
 */
export declare function writeQuery(query?: Query): string;
