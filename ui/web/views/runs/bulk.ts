// Applies one action to many runs: to selected rows one by one, or to all matching runs as a batch.

import { signal } from '@preact/signals';
import { ApiError, api, call, send, writeCount } from '../../api/client';
import { currentNode } from '../../api/nodes';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { count } from '../../format/text';
import { messageOf } from '../../kit/Notice';
import { scopeOf } from './permissions';
import { ACTIVE, ENDED, loadRuns, type Run, type RunList } from './run-list';

const CALLS_IN_FLIGHT = 4;
const REASONS_MAX = 100;
const POLL_MS = 500;
const POLL_FAILURES_MAX = 5;

export type Action = Api<'BatchAction'> | 'rerun';

/** The statuses that allow each action, and what it does. */
export const ACTIONS: Record<Action, { statuses: string[]; effect: string }> = {
  pause: { statuses: ['running', 'waiting'], effect: 'Active steps continue, but no further step starts.' },
  resume: { statuses: ['paused'], effect: 'Their steps start again.' },
  retry: {
    statuses: ['failed', 'cancelled', 'timed_out'],
    effect: 'Each gets a new run that reuses its completed steps.',
  },
  rerun: { statuses: ENDED, effect: 'Each gets a new run from the beginning, with the same inputs.' },
  cancel: {
    statuses: ACTIVE.filter((status) => status !== 'cancelling'),
    effect: 'Active steps are stopped, and cleanup steps run.',
  },
  terminate: { statuses: ACTIVE, effect: 'They end at once, without their cleanup steps.' },
  delete: { statuses: ENDED, effect: 'They are deleted with their child runs. This cannot be undone.' },
};

/** The result of a dry run. */
export interface Plan {
  /** The number of runs that the action would change. */
  matched: number;
  /** Explains why this is fewer than were selected. */
  note?: string | false;
  /** Fails only if it has changed nothing. */
  start(reason: string | undefined): Promise<Job>;
}

export interface Outcome {
  matched: number;
  changed: number;
  /** Runs whose status or access rules did not allow the action any more. */
  refused: number;
  failed: number;
  reasons: { run?: string; text: string }[];
  /** Why the job's progress is unknown. */
  error?: unknown;
  hasEnded?: boolean;
}

export interface Job {
  outcome: { readonly value: Outcome };
  ended: Promise<unknown>;
  stop(): unknown;
}

export function mayApply(action: Action, run: Run): boolean {
  return action === 'delete' ? may('operate') : may('write', scopeOf(run));
}

export function canApply(action: Action, run: Run): boolean {
  return mayApply(action, run) && ACTIONS[action].statuses.includes(run.status);
}

export async function planRows(action: Action, list: RunList, ids: ReadonlySet<string>): Promise<Plan> {
  const selected = () => list.shown.peek()?.rows.filter(({ id }) => ids.has(id)) ?? [];
  await list.update(selected());
  const runs = selected().filter((run) => canApply(action, run));
  const skipped = selected().length - runs.length;
  return {
    matched: runs.length,
    note: skipped > 0 && `Skips ${count(skipped)} of the selected runs, whose status does not allow this.`,
    start: async (reason) => startOnRows(action, runs, reason),
  };
}

function startOnRows(action: Action, runs: Run[], reason: string | undefined): Job {
  const outcome = signal(emptyOutcome(runs.length));
  const waiting = runs.toReversed();
  const work = async () => {
    for (let run = waiting.pop(); run; run = waiting.pop()) {
      const path = { id: run.id };
      try {
        if (action === 'delete') await api.delete('/runs/{id}', { path });
        else await call('post', `/runs/{id}/${action}`, { path, body: { reason } });
        outcome.value = { ...outcome.value, changed: outcome.value.changed + 1 };
      } catch (error) {
        const kind = error instanceof ApiError && (error.problem.status ?? 500) < 429 ? 'refused' : 'failed';
        const reasons = [...outcome.value.reasons, { run: run.id, text: messageOf(error) }];
        outcome.value = {
          ...outcome.value,
          [kind]: outcome.value[kind] + 1,
          reasons: reasons.slice(0, REASONS_MAX),
        };
      }
    }
  };
  // Unlike a batch, this job ends with its tab.
  const warn = (event: Event) => event.preventDefault();
  addEventListener('beforeunload', warn);
  const ended = Promise.all(Array.from({ length: CALLS_IN_FLIGHT }, work)).then(() => {
    removeEventListener('beforeunload', warn);
    outcome.value = { ...outcome.value, hasEnded: true };
  });
  return { outcome, ended, stop: () => waiting.splice(0) };
}

/** Why a batch cannot stand for the runs of this list, if it cannot. */
export function whyNoBatch({ filter: { sort, origin, ...filter } }: RunList): string | false {
  if (origin) return 'A batch cannot select runs by their origin. Select rows instead';
  if (filter.repo || filter.branch)
    return 'A batch cannot select runs by repository or branch. Select rows instead';
  return !/[^\s,;]/.test(Object.values(filter).join('')) && 'Set a filter first: this would select every run';
}

export async function planBatch(action: Api<'BatchAction'>, list: RunList): Promise<Plan> {
  const { sort, origin, ...wanted } = list.filter;
  const filter = { ...wanted, until: await endOfList(list) };
  const dryRun = async (allowed = Infinity) => {
    const answer = await api.post('/batches', { body: { action, filter, dryRun: true } });
    if (answer.matched <= allowed) return answer;
    throw new Error(
      `${count(answer.matched)} runs match now, not ${count(allowed)}, so nothing was changed. Go back and show the new runs first`,
    );
  };
  const { matched, more } = await dryRun(list.shown.peek()?.total);
  const start = async (reason: string | undefined) => {
    await dryRun(matched);
    const started = await api.post('/batches', { body: { action, filter, reason } });
    return watchBatch(started.id as string, started.matched);
  };
  const note = more
    ? 'More runs match than one batch can take. Repeat the action for the rest.'
    : 'Skips runs whose status does not allow this, and runs that are newer than the list.';
  return { matched, note, start };
}

/** A value for `until` that leaves out every run that is newer than the list. */
async function endOfList({ filter, newest }: RunList): Promise<string> {
  // Filters compare the time in a run's id, which can be a little earlier than its `createdAt`.
  for (let earlierMs = 0; newest && earlierMs < 60_000; earlierMs = 2 * earlierMs + 1) {
    const until = new Date(Date.parse(newest.createdAt) + 1 - earlierMs).toISOString();
    const [last] = (await loadRuns({ ...filter, sort: undefined, until }, 1)).rows;
    if (!last || last.id <= newest.id) return until;
  }
  throw new Error('the list has changed. Go back and show the new runs first');
}

/** Only the node that accepted a batch stores it, so these calls never move to another node. */
function watchBatch(id: string, matched: number): Job {
  const node = currentNode.peek();
  const url = `${node}batches/${id}`;
  const outcome = signal(emptyOutcome(matched));
  const watch = async () => {
    for (let failures = 0; !outcome.value.hasEnded;) {
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      try {
        const batch: Api<'BatchView'> = await (await send(node, url, {})).json();
        const reasons = batch.lastError ? [{ text: `Most recent reason: ${batch.lastError}` }] : [];
        outcome.value = { ...batch, reasons, hasEnded: batch.status !== 'running' };
        failures = 0;
      } catch (error) {
        if (++failures === POLL_FAILURES_MAX) outcome.value = { ...outcome.value, error, hasEnded: true };
      }
    }
    writeCount.value++;
  };
  const headers = { 'content-type': 'application/json' };
  return {
    outcome,
    ended: watch(),
    stop: () => send(node, `${url}/cancel`, { method: 'POST', headers, body: '{}' }),
  };
}

function emptyOutcome(matched: number): Outcome {
  return { matched, changed: 0, refused: 0, failed: 0, reasons: [] };
}
