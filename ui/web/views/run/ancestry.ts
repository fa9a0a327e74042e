// Finds the workflow's run and the `foreach` items that contain a child run.

import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { readRun } from './rows';
import { isCall, type Report } from './steps';

const PAGE_SIZE = 500;

interface Ancestry {
  top: Report;
  /** Outermost first. */
  items: Api<'ItemView'>[];
  /** The name of the step that the run executes, if a function has called it. */
  call?: string;
}

export function useAncestry(id: string | undefined): Ancestry | undefined {
  const load = async (signal: AbortSignal) =>
    ancestryOf(await api.get('/runs/{id}', { path: { id: id as string }, signal }), signal);
  return useLoad(id !== undefined && [id], load, { everyMs: Infinity }).data;
}

async function ancestryOf(run: Report, signal: AbortSignal): Promise<Ancestry> {
  const above = run.parent && (await readRun(run.parent.runId, signal));
  if (!run.parent || !above) return { top: run, items: [] };
  const { runId: id, step, index } = run.parent;
  const outer = { ...(await ancestryOf(above, signal)), call: undefined };
  if (isCall(above, run.parent)) return { ...outer, call: run.steps[0]?.name };
  // The rounds of a block have an index too.
  if (index === undefined || !step || !above.steps.find((other) => other.id === step)?.items) return outer;
  let cursor: string | undefined;
  do {
    const query = { status: run.endedAt ? '' : 'running', limit: PAGE_SIZE, cursor };
    const page = await api.get('/runs/{id}/steps/{step}/items', { path: { id, step }, query, signal });
    const item = page.items.find((other) => other.index === index);
    if (item) return { ...outer, items: [...outer.items, item] };
    cursor = page.nextCursor;
  } while (cursor);
  throw new Error(`item ${index} has just ended`);
}
