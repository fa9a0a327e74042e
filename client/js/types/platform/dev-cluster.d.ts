import type { DevCluster } from './index.js';
/**
 * Rejects with an error that has `isFolderUnavailable: true` if the folder is in use or cannot be written.
 * @param {string | undefined} dataDir Without a folder, the data is deleted when the cluster stops.
 * @returns {Promise<DevCluster>}
 */
export declare function start(dataDir: string | undefined): Promise<DevCluster>;
