// The list of runs that every view uses.

import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { useLoad } from '../../api/query';
import { count } from '../../format/text';
import { Loaded } from '../../kit/Notice';
import { toastError } from '../../kit/Toasts';
import { type Column, isInUse, Pill, VirtualTable } from '../../kit/VirtualTable';
import { COLUMNS, COST_COLUMN } from './columns';
import { type Run, type RunFilter, RunList } from './run-list';
import './runs.css';

/** The next page is requested while this many loaded rows are still below the window. */
const ROWS_AHEAD = 60;

interface Props {
  label: string;
  /** Says why there are no runs, and how to get some. */
  empty: ComponentChildren;
}

/** A list inside another view. New runs appear by themselves unless the reader is using the list. */
export function RunsTable({ filter, limit, ...props }: Props & { filter: RunFilter; limit?: number }) {
  const key = JSON.stringify([filter, limit]);
  const list = useMemo(() => new RunList(filter, limit), [key]);
  return <RunRows key={key} list={list} columns={COLUMNS} {...props} />;
}

/** With `holdsRows`, new runs always wait behind the pill. */
export function RunRows(props: Props & { list: RunList; columns: Column<Run>[]; holdsRows?: boolean }) {
  const { list, label } = props;
  const box = useRef<HTMLDivElement>(null);
  const isNearEnd = useRef(true);
  const load = async () => {
    if (!list.shown.peek()) return list.restart();
    await list.refresh();
    const isHeld = list.shown.peek()?.rows.length && (props.holdsRows || isInUse(box.current));
    if (list.changes.peek() && !isHeld) await list.restart();
    if (isNearEnd.current) await list.loadMore();
  };
  const { error } = useLoad([], load, { everyMs: 4000 });
  const [shown, changes] = [list.shown.value, list.changes.value];
  // Only the runs of agents have a cost.
  const hasCost = shown?.rows.some(({ costUsd }) => costUsd !== undefined);
  const columns = useMemo(
    () => (hasCost ? [...props.columns, COST_COLUMN] : props.columns),
    [props.columns, hasCost],
  );
  const onRange = (first: number, end: number) => {
    const rows = shown?.rows ?? [];
    list.visible = rows.slice(first, end);
    isNearEnd.current = end + ROWS_AHEAD > rows.length;
    // The next refresh repeats a failed call, and shows its error.
    if (isNearEnd.current) list.loadMore().catch(() => {});
  };
  useEffect(() => {
    // A search examines a limited number of runs for each page, so an empty page need not be the last.
    if (shown?.rows.length === 0) onRange(0, 0);
  }, [shown]);
  const showNew = () => {
    box.current?.focus({ preventScroll: true });
    list.restart().then(() => box.current?.scrollTo(0, 0), toastError);
  };
  return (
    <div class="runs-list">
      {changes && (
        <Pill onClick={showNew}>
          {changes.added > 0
            ? `${count(changes.added)}${changes.isLowerBound ? '+' : ''} new`
            : `Hide ${count(changes.removed)} no longer matching`}
        </Pill>
      )}
      <Loaded query={{ data: shown, error }}>
        {({ rows, next, total }) =>
          rows.length === 0 ? (
            <div class="empty">{next ? 'Searching…' : props.empty}</div>
          ) : (
            <VirtualTable
              {...{ label, box, columns, rows, onRange }}
              rowKey={(run) => run.id}
              total={next && rows.length < list.limit ? total : rows.length}
            />
          )
        }
      </Loaded>
    </div>
  );
}
