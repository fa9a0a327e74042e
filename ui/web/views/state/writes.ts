// Changes of a key. Each applies only if the key is still as the page has shown it.

import { ignoreNotFound } from '../../api/answers';
import { api } from '../../api/client';
import { clusterNow } from '../../api/clock';
import type { Api } from '../../api/types';
import { toast } from '../../kit/Toasts';

export type Entry = Api<'StateEntry'>;

export function readKey(key: string, signal?: AbortSignal): Promise<Entry | undefined> {
  return api.get('/state/keys/{key}', { path: { key }, signal }).catch(ignoreNotFound);
}

/** `seen` is the entry that is replaced, or `undefined` for a key without a value. */
export async function writeKey(key: string, body: Api<'SetState'>, seen: Entry | undefined): Promise<void> {
  const written = await put(key, body, seen);
  toast(`Wrote version ${written.version} of ${key}`, () => revert(key, seen, written));
}

export async function restoreVersion(key: string, version: number, seen: Entry | undefined): Promise<void> {
  const written = await api.post('/state/keys/{key}/versions/{version}/restore', {
    path: { key, version },
    headers: expecting(seen),
  });
  toast(`Restored version ${version} as version ${written.version}`, () => revert(key, seen, written));
}

export async function deleteKey(seen: Entry): Promise<void> {
  await remove(seen.key, seen);
  toast(`Deleted ${seen.key}`, () => revert(seen.key, seen, undefined));
}

/** The time to live with which a new version expires when `entry` would have. */
export function remainingTtl(entry: Entry | undefined): number | undefined {
  if (!entry?.expiresAt) return undefined;
  const remaining = Date.parse(entry.expiresAt) - clusterNow();
  if (remaining > 0) return remaining;
  throw new Error(`nothing was written, because \`${entry.key}\` has expired. Set it with a new expiry`);
}

async function revert(key: string, earlier: Entry | undefined, seen: Entry | undefined): Promise<unknown> {
  return earlier ? put(key, { value: earlier.value, ttl: remainingTtl(earlier) }, seen) : remove(key, seen);
}

function put(key: string, body: Api<'SetState'>, seen: Entry | undefined): Promise<Entry> {
  return api.put('/state/keys/{key}', { path: { key }, body, headers: expecting(seen) });
}

function remove(key: string, seen: Entry | undefined): Promise<unknown> {
  return api.delete('/state/keys/{key}', { path: { key }, headers: expecting(seen) });
}

function expecting(seen: Entry | undefined): Record<string, string> {
  return seen ? { 'if-match': `"${seen.version}"` } : { 'if-none-match': '*' };
}
