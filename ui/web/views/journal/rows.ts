// Turns the entries of a journal into one row for each recorded step.

import { objectOf } from '../../api/json';
import { visible } from '../../format/text';
import type { Entry, Journal } from './read';

export interface Row {
  /** The number of the key's first loaded entry. */
  number: number;
  /** The last entry with the key. */
  entry: Entry;
  /** The `started` or `waiting` entry that `entry` is or ends. A step without effects has none. */
  begin?: Entry;
  status: string;
}

/** The rows are in the order of their first entries, so a new entry moves none of them. */
export function rowsOf({ entries, open }: Journal, isLive: boolean): Row[] {
  const rows = new Map<string, Row>();
  for (const entry of entries) {
    const before = rows.get(entry.key);
    const ended = before && isBegin(before.entry) && before.entry.earlier === entry.earlier;
    const begin = isBegin(entry) ? entry : ended ? before.entry : undefined;
    rows.set(entry.key, { number: before?.number ?? entry.number, entry, begin, status: statusOf(entry) });
  }
  const waits = new Set(open);
  const isRace = (key: string) => rows.get(key)?.entry.kind === 'race';
  for (const row of rows.values()) {
    const { state, number, earlier, key } = row.entry;
    if (state === 'waiting' && !(isLive && waits.has(number))) row.status = 'dropped';
    // A race is recorded after its losers have been stopped, and their steps never get a result.
    if (state === 'started' && (!isLive || earlier || forksOf(key).some(isRace))) row.status = 'unknown';
  }
  return [...rows.values()];
}

function isBegin({ state }: Entry): boolean {
  return state === 'started' || state === 'waiting';
}

function statusOf({ kind, state, value }: Entry): string {
  if (state === 'timedOut' || (kind === 'ask' && objectOf(value).timedOut === true)) return 'timed_out';
  return state === 'started' ? 'running' : state;
}

/** `a#0` and `a#0/1/b#0` for `a#0/1/b#0/2/c#0`. */
function forksOf(key: string): string[] {
  const segments = key.split('/');
  return segments.flatMap((_, place) => (place % 2 ? segments.slice(0, place).join('/') : []));
}

/** The forks and branches that lead to a step, and the step, as a person reads them. */
export function partsOf(key: string): { branch: string; step: string } {
  const segments = key.split('/').map((segment) => visible(unescaped(segment)));
  const step = segments.pop() ?? '';
  return { branch: segments.map((segment) => `${segment} › `).join(''), step };
}

/** The name in the function's code: `stop` for `mails#0/1/stop#3` and for `stop[ada]`. */
export function nameOf(key: string): string {
  return unescaped(key.slice(key.lastIndexOf('/') + 1).replace(/[#[].*/s, ''));
}

function unescaped(text: string): string {
  return text.replace(/%(25|2F|23|5B|5D)/g, decodeURIComponent);
}
