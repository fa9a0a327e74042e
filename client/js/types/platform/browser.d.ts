import type { Platform } from './index.js';
/** @import { Platform } from './index.js' */
/** @type {Platform['createHttp']} */
export declare const createHttp: Platform['createHttp'];
/** @type {Platform['readFile']} */
export declare const readFile: Platform['readFile'];
/** @type {Platform['startDevCluster']} */
export declare const startDevCluster: Platform['startDevCluster'];
