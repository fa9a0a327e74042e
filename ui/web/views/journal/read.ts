// Reads the end of a journal. Later calls read only the new entries, and earlier ones on demand.

import type { Api } from '../../api/types';

export type Entry = Api<'JournalEntry'>;
export type ReadPage = (after: number) => Promise<Api<'JournalPage'>>;

/** Consecutive entries up to the end of the journal. */
export interface Journal {
  entries: Entry[];
  /** The numbers of the `waiting` entries whose waits have not ended. */
  open: number[];
  /** Why the function has been asked to clean up and end. */
  stopping?: string | null;
}

const ENTRIES_AT_FIRST = 200;
/** A reader that is further behind, such as a tab that was hidden, skips to the end. */
const BACKLOG_MAX = 5000;

/** Continues `known` up to the end. Without it, `length` says where the end was a moment ago. */
export async function readLatest(
  read: ReadPage,
  known: Journal | undefined,
  length: number,
): Promise<Journal> {
  let entries = known?.entries ?? [];
  for (;;) {
    const after = entries.at(-1)?.number ?? Math.max(0, length - ENTRIES_AT_FIRST);
    const page = await read(after);
    length = page.length;
    if (length < after || length > after + BACKLOG_MAX) {
      entries = [];
      continue;
    }
    const last = page.entries.at(-1);
    if (last) entries = sinceRestart(entries, page.entries);
    // `open` describes the end of the journal. Beside fewer entries, an ended wait would look dropped.
    if (!last || last.number >= length) return { entries, open: page.open ?? [], stopping: page.stopping };
  }
}

/** Adds the entries from the number `from` on. */
export async function readEarlier(read: ReadPage, known: Journal, from: number): Promise<Journal> {
  const end = lastUnread(known);
  const earlier: Entry[] = [];
  for (let after = from - 1; after < end;) {
    const entries = (await read(after)).entries.filter(({ number }) => number <= end);
    const last = entries.at(-1);
    // A restart has just deleted these entries. The next call of `readLatest` finds it.
    if (!last) return known;
    earlier.push(...entries);
    after = last.number;
  }
  return earlier.length > 0 ? { ...known, entries: [...earlier, ...known.entries] } : known;
}

/** The number of the last entry before the loaded ones, or 0 if they begin the journal. */
export function lastUnread({ entries: [first] }: Journal): number {
  return first && !isRestart(first) ? first.number - 1 : 0;
}

function sinceRestart(known: Entry[], added: Entry[]): Entry[] {
  const place = added.findLastIndex(isRestart);
  return place < 0 ? [...known, ...added] : added.slice(place);
}

/** A restart that has failed or was cancelled deletes nothing. */
function isRestart({ kind, state }: Entry): boolean {
  return kind === 'restart' && state === 'completed';
}
