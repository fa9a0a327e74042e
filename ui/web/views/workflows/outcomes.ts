// The latest ended runs of several workflows, kept current with few calls.

import { useRef } from 'preact/hooks';
import { api } from '../../api/client';
import { type Query, useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { scopeOf } from '../runs/permissions';
import { ENDED } from '../runs/run-list';

export const OUTCOMES_MAX = 20;
/** How many ended runs a refresh examines to learn which workflows have new ones. */
const NEWS_MAX = 100;

export type Outcome = Api<'PartialRunSummary'>;

interface Known {
  /** By workflow, newest first. */
  outcomes: Map<string, Outcome[]>;
  /** The run that had ended last among all these workflows. */
  latestId?: string;
}

/** A refresh takes one call, and one more for each workflow with a newly ended run. */
export function useOutcomes(names: string[]): Query<Known> {
  const previous = useRef<Known | undefined>(undefined);
  const query = useLoad(names.length > 0 && names, (signal) => refresh(names, previous.current, signal));
  previous.current = query.data;
  return query;
}

/** The duration that this share of the completed runs did not exceed. */
export function percentile(outcomes: Outcome[], share: number): number | undefined {
  const durations = outcomes.filter(({ status }) => status === 'completed').map((run) => run.durationMs ?? 0);
  return durations.sort((one, other) => one - other)[Math.ceil(share * durations.length) - 1];
}

async function refresh(names: string[], known: Known | undefined, signal: AbortSignal): Promise<Known> {
  const ended = (workflow: string, limit: number) => {
    const status = ENDED.join();
    const fields = 'id,status,durationMs,endedAt,workflow,workflowVersion';
    return api.get('/runs', { query: { workflow, status, sort: '-endedAt', limit, fields }, signal });
  };
  const { items, nextCursor } = await ended(names.join(), NEWS_MAX);
  const seenAt = items.findIndex(({ id }) => id === known?.latestId);
  const load = async (name: string) => {
    const isOwn = (run: Outcome) => run.workflow === name || scopeOf(run).workflow === name;
    const own = items.filter(isOwn);
    if (!nextCursor || own.length >= OUTCOMES_MAX) return own.slice(0, OUTCOMES_MAX);
    const isUnchanged = seenAt >= 0 && !items.slice(0, seenAt).some(isOwn);
    return (isUnchanged && known?.outcomes.get(name)) || (await ended(name, OUTCOMES_MAX)).items;
  };
  const entries = await Promise.all(names.map(async (name) => [name, await load(name)] as const));
  return { outcomes: new Map(entries), latestId: items[0]?.id };
}
