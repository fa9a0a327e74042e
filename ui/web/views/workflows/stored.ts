// Loads stored workflows and their schedules. A limited token cannot list them, so it reads them by name.

import { allPages, ignoreNotFound } from '../../api/answers';
import { api } from '../../api/client';
import { isObject } from '../../api/json';
import { identity, may } from '../../api/session';
import type { Api } from '../../api/types';

export async function loadWorkflows(signal: AbortSignal): Promise<Api<'WorkflowView'>[]> {
  if (may('read')) return allPages((query) => api.get('/workflows', { query, signal }));
  const names = (identity.value?.workflows ?? []).filter((pattern) => !pattern.includes('*'));
  const read = (name: string) =>
    api.get('/workflows/{name}', { path: { name }, signal }).catch(ignoreNotFound);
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
