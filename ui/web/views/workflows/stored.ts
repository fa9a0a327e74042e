// Loads stored workflows and their schedules. A limited token cannot list them, so it reads them by name.

import { ApiError, api } from '../../api/client';
import { isObject } from '../../api/json';
import { identity, may } from '../../api/session';
import type { Api } from '../../api/types';

const PAGE_SIZE_MAX = 500;

export async function loadWorkflows(signal: AbortSignal): Promise<Api<'WorkflowView'>[]> {
  if (may('read')) return allPages((query) => api.get('/workflows', { query, signal }));
  const names = (identity.value?.workflows ?? []).filter((pattern) => !pattern.includes('*'));
  const read = (name: string) => api.get('/workflows/{name}', { path: { name }, signal }).catch(unlessAbsent);
  return (await Promise.all(names.sort().map(read))).filter((workflow) => workflow !== undefined);
}

/** The patterns of a limited token whose workflows `loadWorkflows` cannot find. */
export function unlistedPatterns(): string[] {
  return may('read') ? [] : (identity.value?.workflows ?? []).filter((pattern) => pattern.includes('*'));
}

/** A limited token gets only the schedules in the workflows' files, because only their ids are known. */
export async function loadSchedules(
  workflows: Api<'WorkflowView'>[],
  signal: AbortSignal,
): Promise<Api<'ScheduleView'>[]> {
  if (!may('read')) {
    const read = (id: string) => api.get('/schedules/{id}', { path: { id }, signal });
    return Promise.all(workflows.flatMap(scheduleIdsOfFile).map(read));
  }
  const workflow = workflows.length === 1 ? workflows[0]?.name : undefined;
  return allPages((page) => api.get('/schedules', { query: { ...page, workflow }, signal }));
}

function scheduleIdsOfFile({ name, definition }: Api<'WorkflowView'>): string[] {
  const crons = isObject(definition?.triggers) ? [definition.triggers.cron ?? []].flat() : [];
  return crons.map((cron, index) => `${name}.${(isObject(cron) && cron.id) || `cron-${index + 1}`}`);
}

async function allPages<T>(
  load: (query: { limit: number; cursor?: string }) => Promise<{ items: T[]; nextCursor?: string | null }>,
): Promise<T[]> {
  const all: T[] = [];
  let cursor: string | undefined;
  do {
    const page = await load({ limit: PAGE_SIZE_MAX, cursor });
    all.push(...page.items);
    cursor = page.nextCursor ?? undefined;
  } while (cursor);
  return all;
}

function unlessAbsent(error: unknown): undefined {
  if (!(error instanceof ApiError && error.problem.status === 404)) throw error;
}
