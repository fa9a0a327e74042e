// The rows of the list of steps: steps, their items, and the steps inside the selected item or called workflow.

import { useRef } from 'preact/hooks';
import { ApiError, api } from '../../api/client';
import { useLoad } from '../../api/query';
import type { Api } from '../../api/types';
import { firstFailedStep, itemLabel, type Report, type Step, stepsOf, titleOf } from './steps';

/** A longer list shows only its first items and its first failures. */
const WHOLE_LIST_MAX = 256;
const EXCERPT_ITEMS = 20;
/** Each list costs a call at every refresh. Further lists open when they are selected. */
const OPEN_LISTS_MAX = 10;
const DEPTH_MAX = 16;
const ACTIVE_EVERY_MS = 2000;
const FAILED = 'failed,timed_out';

type Item = Api<'ItemView'>;

export interface Row {
  /** Such as `tests[2].unit`. */
  path: string;
  title: string;
  status: string;
  /** The run whose report contains `step`. */
  owner: Report;
  /** An item has a step only once its run is loaded. */
  step?: Step;
  item?: Item;
}

/** The items and child runs by the path of their row. `undefined` marks a run that cannot be read. */
interface Parts {
  items: Map<string, Item[]>;
  runs: Map<string, Report | undefined>;
}

export function useRows(run: Report, selected: string) {
  const load = (signal: AbortSignal) => loadParts(run, selected, signal);
  const counts = stepsOf(run).map(({ items }) => items?.total);
  const query = useLoad([selected, counts], load, run.endedAt ? {} : { everyMs: ACTIVE_EVERY_MS });
  // The rows stay in place while the parts of another selection load.
  const parts = useRef<Parts>({ items: new Map(), runs: new Map() });
  parts.current = query.data ?? parts.current;
  return { rows: rowsOf(run, parts.current), query };
}

function rowsOf(owner: Report, parts: Parts, pathOf = (id: string) => id): Row[] {
  return stepsOf(owner).flatMap((step) => {
    const path = pathOf(step.id);
    const called = calledRunId(step) && parts.runs.get(`${path}.`);
    const items = (step.items && parts.items.get(path)) ?? [];
    return [
      { path, title: titleOf(step), status: step.status, owner, step },
      ...(called ? rowsOf(called, parts, (id) => `${path}.${id}`) : []),
      ...items.flatMap((item) => itemRows(owner, parts, `${path}[${item.index}]`, item)),
    ];
  });
}

function itemRows(owner: Report, parts: Parts, path: string, item: Item): Row[] {
  const run = parts.runs.get(path);
  const inner = run ? rowsOf(run, parts, (id) => pathInItem(path, run, id)) : [];
  const own = inner.find((row) => row.path === path);
  return [
    { path, owner, status: item.status, ...own, title: itemLabel(item), item },
    ...inner.filter((row) => row !== own),
  ];
}

/** The run of an item has a step with the id of the `foreach`. That step stands for the item. */
function pathInItem(item: string, run: Report, id: string): string {
  const names = id.split('.');
  return [item, ...names.slice(names[0] === run.parent?.step ? 1 : 0)].join('.');
}

function calledRunId(step: Step | undefined): string | undefined {
  return step?.type === 'workflow' ? step.childRunId : undefined;
}

async function loadParts(run: Report, selected: string, signal: AbortSignal): Promise<Parts> {
  const parts: Parts = { items: new Map(), runs: new Map() };
  const isOpen = (path: string) => `${selected}.`.startsWith(`${path}.`) || selected.startsWith(`${path}[`);
  for (let depth = 0; depth < DEPTH_MAX; depth++) {
    const loads: Promise<unknown>[] = [];
    const addRun = (key: string, id: string | undefined) => {
      if (id && !parts.runs.has(key))
        loads.push(readRun(id, signal).then((child) => parts.runs.set(key, child)));
    };
    let listCount = 0;
    for (const { path, owner, step, item } of rowsOf(run, parts)) {
      if (step?.items?.total && (++listCount <= OPEN_LISTS_MAX || isOpen(path)) && !parts.items.has(path)) {
        loads.push(shownItems(owner, step, signal).then((items) => parts.items.set(path, items)));
      }
      if (!isOpen(path)) continue;
      addRun(path, item?.runId);
      addRun(`${path}.`, calledRunId(step));
    }
    if ((await Promise.all(loads)).length === 0) break;
  }
  return parts;
}

export function isExcerpt({ items }: Step): boolean {
  return (items?.total ?? 0) > WHOLE_LIST_MAX;
}

async function shownItems(run: Report, step: Step, signal: AbortSignal): Promise<Item[]> {
  if (!isExcerpt(step)) return readItems(run, step, { limit: WHOLE_LIST_MAX }, signal);
  const limit = EXCERPT_ITEMS;
  const first = await readItems(run, step, { limit }, signal);
  const failed = step.items?.failed ? await readItems(run, step, { limit, status: FAILED }, signal) : [];
  return [...first, ...failed.filter(({ index }) => index >= first.length)];
}

/** The path of the innermost row that made the run fail. */
export async function failedPath(
  run: Report,
  signal: AbortSignal,
  pathOf = (id: string) => id,
): Promise<string | undefined> {
  const step = firstFailedStep(run, stepsOf(run));
  if (!step) return undefined;
  const [item] = step.items?.failed ? await readItems(run, step, { limit: 1, status: FAILED }, signal) : [];
  const path = item ? `${pathOf(step.id)}[${item.index}]` : pathOf(step.id);
  const childId = item ? item.runId : calledRunId(step);
  const child = childId && (await readRun(childId, signal));
  if (!child) return path;
  return (
    (await failedPath(child, signal, (id) => (item ? pathInItem(path, child, id) : `${path}.${id}`))) ?? path
  );
}

async function readItems(
  run: Report,
  step: Step,
  query: { limit: number; status?: string },
  signal: AbortSignal,
) {
  const path = { id: run.id, step: step.id };
  return (await api.get('/runs/{id}/steps/{step}/items', { path, query, signal })).items;
}

/** A related run may be deleted, or belong to a workflow that the token does not cover. */
export function readRun(id: string, signal: AbortSignal): Promise<Report | undefined> {
  return api.get('/runs/{id}', { path: { id }, signal }).catch((error) => {
    if (error instanceof ApiError && [401, 403, 404].includes(error.problem.status ?? 0)) return undefined;
    throw error;
  });
}
