import type { DevCluster } from './index.js';
/**
 * @param {string | undefined} dataDir Without a folder, the data is deleted when the cluster stops.
 * @returns {Promise<DevCluster>}
 */
export declare function start(dataDir: string | undefined): Promise<DevCluster>;
