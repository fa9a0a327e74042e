// Lists the keys one level of the tree at a time. The API has only a flat list, which may be very long.

import { api } from '../../api/client';
import { identity, matchesAny, may } from '../../api/session';

const KEYS_PER_CALL = 100;
const CALLS_MAX = 8;
const KEY_BYTES_MAX = 512;

export interface Level {
  /** Keys, and folders. The path of a folder ends with a dot. */
  paths: string[];
  hasMore: boolean;
}

/** Lists the keys and folders that start with `prefix` and come after the path `after`. */
export async function listLevel(prefix: string, after: string, signal: AbortSignal): Promise<Level> {
  const paths = new Set<string>();
  let [last, hasMore] = [after, true];
  for (let calls = 0; hasMore && calls < CALLS_MAX && paths.size < KEYS_PER_CALL; calls++) {
    // A cursor is a key. The greatest possible key of a folder skips the rest of that folder.
    const cursor = last.endsWith('.') ? last.padEnd(KEY_BYTES_MAX, 'z') : last;
    const page = await api.get('/state/keys', { query: { prefix, cursor, limit: KEYS_PER_CALL }, signal });
    for (const { key } of page.items) {
      last = key.slice(0, key.indexOf('.', prefix.length) + 1) || key;
      paths.add(last);
    }
    hasMore = Boolean(page.nextCursor);
  }
  return { paths: [...paths], hasMore };
}

/** A limited token can list a prefix only if one pattern covers its keys at every depth. */
export function mayList(prefix: string): boolean {
  const deep = identity.value?.keys?.filter((pattern) => pattern.endsWith('**'));
  return may('read') || matchesAny(deep, `${prefix}*`);
}

/** The folders that contain a key: `a.` and `a.b.` for `a.b.c`. */
export function foldersOf(key: string): string[] {
  return [...key.matchAll(/\./g)].map(({ index }) => key.slice(0, index + 1));
}
