// The loaded rows of a list of runs. Rows change in place, and keep their positions until `restart`.

import { signal } from '@preact/signals';
import { ApiError, api } from '../../api/client';
import type { Api, Options } from '../../api/types';

export type Run = Required<Omit<Api<'PartialRunSummary'>, 'status' | 'git'>> & {
  status: string;
  git?: Api<'GitView'>;
};
export type RunFilter = Omit<NonNullable<Options<'get', '/runs'>['query']>, 'cursor' | 'limit' | 'fields'>;

export const ACTIVE = ['queued', 'running', 'waiting', 'paused', 'cancelling'];
export const ENDED = ['completed', 'failed', 'cancelled', 'timed_out'];

const PAGE_ROWS = 100;

interface Page {
  rows: Run[];
  next?: string;
  total?: number;
}

/** How the first page differs from the rows that are shown. */
interface Changes {
  added: number;
  /** Whether even more runs may be new. */
  isLowerBound: boolean;
  removed: number;
}

export class RunList {
  readonly shown = signal<Page | undefined>(undefined);
  readonly changes = signal<Changes | undefined>(undefined);
  /** The rows near the window. Only they are kept current. */
  visible: Run[] = [];
  /** The newest matching run as of the last `restart`, if the order does not put it first. */
  #newest?: Run;
  /** The cursor of the page that contained each row. */
  #cursors = new Map<string, string | undefined>();
  #loading?: string;

  constructor(
    readonly filter: RunFilter,
    readonly limit = Infinity,
  ) {}

  /** The list does not cover runs that are newer than this one. */
  get newest(): Run | undefined {
    const rows = this.shown.peek()?.rows ?? [];
    return rows.reduce((newest, run) => (newest && newest.id > run.id ? newest : run), this.#newest);
  }

  /** Replaces all rows by the current first page. */
  async restart(): Promise<void> {
    if (this.filter.sort) [this.#newest] = (await loadRuns({ ...this.filter, sort: undefined }, 1)).rows;
    const head = await this.#page();
    this.#cursors = new Map(head.rows.map(({ id }) => [id, undefined]));
    this.shown.value = head;
    this.changes.value = undefined;
  }

  /** Updates the visible rows, and counts the runs that a restart would add or remove. */
  async refresh(): Promise<void> {
    const cursors = this.#cursors;
    const head = await this.#page();
    await this.update(this.visible, head);
    if (cursors === this.#cursors) this.changes.value = this.#compare(head);
  }

  /** Appends the next page. After a failure, the next call tries again. */
  async loadMore(): Promise<void> {
    const { next: cursor, rows = [] } = this.shown.peek() ?? {};
    if (!cursor || cursor === this.#loading || rows.length >= this.limit) return;
    this.#loading = cursor;
    try {
      const page = await this.#page(cursor);
      const shown = this.shown.peek();
      if (shown?.next !== cursor) return;
      const added = page.rows.filter(({ id }) => !this.#cursors.has(id));
      for (const { id } of added) this.#cursors.set(id, cursor);
      this.shown.value = { ...shown, rows: shown.rows.concat(added).slice(0, this.limit), next: page.next };
    } finally {
      this.#loading = undefined;
    }
  }

  /** Reads the active runs among `runs` again: with their pages, or else one by one. Ended runs never change. */
  async update(runs: Run[], head?: Page): Promise<void> {
    const stale = new Map(runs.filter((run) => ACTIVE.includes(run.status)).map((run) => [run.id, run]));
    const fresh = new Map<string, Run>();
    const take = ({ rows }: Page) => {
      for (const run of rows) if (stale.delete(run.id)) fresh.set(run.id, run);
    };
    if (head) take(head);
    for (const cursor of new Set([...stale.keys()].map((id) => this.#cursors.get(id)))) {
      if (cursor || !head) take(await this.#page(cursor));
    }
    for (const run of stale.values()) fresh.set(run.id, await reread(run));
    const shown = this.shown.peek();
    if (shown && fresh.size > 0) {
      this.shown.value = { ...shown, rows: shown.rows.map((run) => fresh.get(run.id) ?? run) };
    }
  }

  #page(cursor?: string): Promise<Page> {
    return loadRuns(this.filter, Math.min(PAGE_ROWS, this.limit), cursor);
  }

  #compare(head: Page): Changes | undefined {
    const { rows = [], next, total } = this.shown.peek() ?? {};
    const isKnown = ({ id }: Run) => this.#cursors.has(id);
    const lastKnown = head.rows.findLastIndex(isKnown);
    // Unknown runs after the last known one may only have moved up from a page that is not loaded.
    const candidates = next && lastKnown >= 0 ? head.rows.slice(0, lastKnown) : head.rows;
    const growth = total === undefined || head.total === undefined ? 0 : head.total - total;
    const added = Math.max(candidates.filter((run) => !isKnown(run)).length, growth);
    const covered = head.next ? rows.findIndex(({ id }) => id === head.rows[lastKnown]?.id) + 1 : rows.length;
    const removed = Math.max(covered - head.rows.filter(isKnown).length, -growth);
    const isLowerBound = lastKnown < 0 && Boolean(head.next) && head.total === undefined;
    return added > 0 || removed > 0 ? { added, removed, isLowerBound } : undefined;
  }
}

export async function loadRuns(filter: RunFilter, limit: number, cursor?: string): Promise<Page> {
  const { items, nextCursor, total } = await api.get('/runs', { query: { ...filter, limit, cursor } });
  return { rows: items as Run[], next: nextCursor ?? undefined, total: total ?? undefined };
}

/** Reads a run that has left its page, usually because its status no longer matches. */
async function reread(run: Run): Promise<Run> {
  try {
    const {
      status,
      startedAt,
      endedAt,
      steps,
      costUsd = run.costUsd,
      isCostGuessed = run.isCostGuessed,
    } = await api.get('/runs/{id}', { path: { id: run.id } });
    const stepsDone = steps.filter((step) => [...ENDED, 'skipped'].includes(step.status)).length;
    const progress = { stepsDone, stepsTotal: steps.length };
    return { ...run, ...progress, status, startedAt, endedAt, costUsd, isCostGuessed, awaitsWorker: false };
  } catch (error) {
    // A limited token gets 403 for a run that does not exist.
    const isGone = error instanceof ApiError && [403, 404].includes(error.problem.status ?? 0);
    if (isGone) return { ...run, status: 'deleted', startedAt: null, awaitsWorker: false };
    throw error;
  }
}
