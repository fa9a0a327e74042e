// Names the `foreach` item that a run works on. The approvals of two items may differ in nothing else.

import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { itemName } from '../run/steps';

const PAGE_SIZE = 100;

export function ItemName({ runId }: { runId: string }) {
  const load = async (signal: AbortSignal) =>
    itemsAround(await api.get('/runs/{id}', { path: { id: runId }, signal }), signal);
  const names = useLoad([runId], load, { everyMs: Infinity }).data ?? [];
  return names.length > 0 ? <strong>Item {names.join(' › ')} · </strong> : null;
}

/** The names of the items that contain a run, outermost first. */
async function itemsAround({ parent }: Api<'RunReport'>, signal: AbortSignal): Promise<string[]> {
  if (!parent) return [];
  const { runId: id, step, index } = parent;
  const above = await api.get('/runs/{id}', { path: { id }, signal });
  const outer = await itemsAround(above, signal);
  // The rounds of a block have an index too.
  if (!step || !above.steps.find((other) => other.id === step)?.items) return outer;
  let cursor: string | undefined;
  do {
    const query = { status: 'running', limit: PAGE_SIZE, cursor };
    const page = await api.get('/runs/{id}/steps/{step}/items', { path: { id, step }, query, signal });
    const item = page.items.find((other) => other.index === index);
    if (item) return [...outer, itemName(item)];
    cursor = page.nextCursor;
  } while (cursor);
  return [...outer, String(index)];
}
