// Calls about the whole dead-letter list. They name the tasks that the user has confirmed, because a requeued
// task that fails again returns to the list, and must not be requeued twice.

import { allPages } from '../../api/answers';
import { ApiError, api } from '../../api/client';
import { counted } from '../../format/text';

const IDS_MAX = 500;

/** The ids of the dead letters of an action, or with `''` of all actions. Oldest first. */
export async function listDead(action: string): Promise<string[]> {
  const tasks = await allPages((page) => api.get('/tasks/dead', { query: { ...page, action } }));
  return tasks.map(({ id }) => id).reverse();
}

/** Returns the number of new tasks. */
export function requeueDead(ids: string[]): Promise<number> {
  return inBatches(
    ids,
    async (ids) => (await api.post('/tasks/dead/requeue', { body: { ids } })).tasks.length,
  );
}

/** Returns the number of dropped tasks. */
export function dropDead(ids: string[]): Promise<number> {
  return inBatches(ids, async (ids) => (await api.post('/tasks/dead/drop', { body: { ids } })).dropped);
}

async function inBatches(ids: string[], change: (ids: string[]) => Promise<number>): Promise<number> {
  let [position, changed, size] = [0, 0, IDS_MAX];
  while (position < ids.length) {
    const batch = ids.slice(position, position + size);
    try {
      changed += await change(batch);
      position += batch.length;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The payloads of one request have a limit, too.
      const isTooLarge = error.problem.status === 422 && batch.length > 1;
      const hint = `stopped after ${counted(changed, 'task')}: go back, and try again with the current list`;
      if (!isTooLarge) throw ids.length > 1 ? new ApiError({ ...error.problem, hint }) : error;
      size = Math.ceil(batch.length / 2);
    }
  }
  return changed;
}
