/**
 * The last segment of a key.
 * @param {string} name
 * @param {number | string} identity The count of the name in its branch, or an explicit key.
 */
export declare function segmentOf(name: string, identity: number | string): string;
/**
 * The text with which all keys of a branch begin. That of the function itself is empty.
 * @param {string} fork The key of the fork.
 * @param {number} position
 */
export declare function prefixOf(fork: string, position: number): string;
/**
 * The branches that contain a key, outermost first. `segment` is the fork or step of that branch which leads to
 * the key, and `position` the branch of that fork.
 * @param {string} key
 * @returns {{ prefix: string, segment: string, position: number | undefined }[]}
 */
export declare function levelsOf(key: string): {
    prefix: string;
    segment: string;
    position: number | undefined;
}[];
