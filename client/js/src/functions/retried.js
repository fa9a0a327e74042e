// Decides which entries of an earlier run `orc runs retry` does again.

import { levelsOf } from './keys.js';

/** @import { JournalEntry } from './entries.js' */

/**
 * The latest beginning of an entry in one branch, and the latest below any other segment of that branch.
 * @typedef {{ segment: string, latest: number, latestOfOthers: number }} Beginnings
 */

/**
 * Returns a test for the last entry of a key: whether it counts as unrecorded. That holds for a wait, and for a
 * failure that the function has not handled with further recorded work.
 * @param {JournalEntry[]} earlier All entries of earlier runs.
 * @returns {(entry: JournalEntry) => boolean}
 */
export function repeatedAfterRetry(earlier) {
  /** By the prefix of the branch. @type {Map<string, Beginnings>} */
  const branches = new Map();
  for (const { key, kind, begunAfter } of earlier) {
    if (kind === 'race') continue;
    for (const { prefix, segment } of levelsOf(key)) {
      const known = branches.get(prefix);
      if (!known) branches.set(prefix, { segment, latest: begunAfter, latestOfOthers: 0 });
      else if (known.segment === segment) known.latest = Math.max(known.latest, begunAfter);
      else if (begunAfter <= known.latest) known.latestOfOthers = Math.max(known.latestOfOthers, begunAfter);
      else branches.set(prefix, { segment, latest: begunAfter, latestOfOthers: known.latest });
    }
  }
  const isHandled = (/** @type {JournalEntry} */ { key, number }) =>
    levelsOf(key).some(({ prefix, segment }) => {
      const known = branches.get(prefix);
      return known && (known.segment === segment ? known.latestOfOthers : known.latest) >= number;
    });
  return (entry) =>
    entry.state === 'waiting' || (['failed', 'cancelled'].includes(entry.state) && !isHandled(entry));
}
