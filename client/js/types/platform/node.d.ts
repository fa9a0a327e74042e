import type { Platform } from './index.js';
/** @type {Platform['readFile']} */
export declare const readFile: Platform['readFile'];
/** @type {Platform['startDevCluster']} */
export declare const startDevCluster: Platform['startDevCluster'];
/** @type {Platform['createHttp']} */
export declare const createHttp: Platform['createHttp'];
