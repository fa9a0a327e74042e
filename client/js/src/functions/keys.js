// The keys of entries. `fixes#0/3/fix#0` is the first step `fix` in branch 3 of the first fork `fixes`.

/**
 * The last segment of a key.
 * @param {string} name
 * @param {number | string} identity The count of the name in its branch, or an explicit key.
 */
export function segmentOf(name, identity) {
  return typeof identity === 'number' ? `${quote(name)}#${identity}` : `${quote(name)}[${quote(identity)}]`;
}

/**
 * The text with which all keys of a branch begin. That of the function itself is empty.
 * @param {string} fork The key of the fork.
 * @param {number} position
 */
export function prefixOf(fork, position) {
  return `${fork}/${position}/`;
}

/**
 * The branches that contain a key, outermost first. `segment` is the fork or step of that branch which leads to
 * the key, and `position` the branch of that fork.
 * @param {string} key
 * @returns {{ prefix: string, segment: string, position: number | undefined }[]}
 */
export function levelsOf(key) {
  const segments = key.split('/');
  const levels = [];
  for (let index = 0, prefix = ''; index < segments.length; index += 2) {
    const segment = segments[index];
    const position = index + 1 < segments.length ? Number(segments[index + 1]) : undefined;
    levels.push({ prefix, segment, position });
    if (position !== undefined) prefix = prefixOf(prefix + segment, position);
  }
  return levels;
}

/** @param {string} text */
function quote(text) {
  return text.toWellFormed().replace(/[%/#[\]]/g, encodeURIComponent);
}
