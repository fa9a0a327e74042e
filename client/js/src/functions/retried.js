// Decides which entries of an earlier run `orc runs retry` does again.

import { levelsOf, prefixOf } from './keys.js';

/** @import { JournalEntry } from './entries.js' */

/**
 * The latest beginning of an entry in one branch, and the latest below any other segment of that branch.
 * @typedef {{ segment: string, latest: number, latestOfOthers: number }} Beginnings
 */

/**
 * Returns a test for the last entry of a key: whether it counts as unrecorded. That holds for a wait, and for a
 * failure or cancelled race that the function has not handled with further recorded work.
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
  const races = cancelledRaces(earlier);
  return (entry) =>
    entry.state === 'waiting' ||
    ((['failed', 'cancelled'].includes(entry.state) || races.has(entry)) && !isHandled(entry));
}

/**
 * The races that a cancel has decided, unless a loser has returned a signal to the run, which would arrive twice.
 * @param {JournalEntry[]} earlier
 */
function cancelledRaces(earlier) {
  /** The prefixes of the branches with a cancelled call. @type {Set<string>} */
  const cancelled = new Set();
  /** For each fork, the branches that have taken a signal. @type {Map<string, Set<number | undefined>>} */
  const signalled = new Map();
  /** @type {Set<JournalEntry>} */
  const races = new Set();
  for (const entry of earlier) {
    const { key, kind, state, value: winner = 0 } = entry;
    if (kind === 'race') {
      const hasReturned = signalled
        .get(key)
        ?.values()
        .some((position) => position !== winner);
      if (cancelled.has(prefixOf(key, winner)) && !hasReturned) races.add(entry);
    } else if (state === 'cancelled') for (const { prefix } of levelsOf(key)) cancelled.add(prefix);
    else if (kind === 'signal' && state === 'completed')
      for (const { prefix, segment, position } of levelsOf(key))
        signalled.getOrInsert(prefix + segment, new Set()).add(position);
  }
  return races;
}
