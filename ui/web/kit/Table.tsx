// Tables of moderate length. Lists without a limit use `useVirtualRows`.

import type { ComponentChildren } from 'preact';
import type { Query } from '../api/query';
import { linkHere, param } from '../app/location';
import { Loaded } from './Notice';
import { HOLDS_ROWS, useSteady } from './steady';

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /**
   * `number` aligns to the right, `wide-only` hides the column on a phone, `wrap` allows several lines,
   * `name` limits the width, `folds` lets a `row` break between its parts, and `rest` takes the remaining width.
   */
  class?: string;
}

interface Props<T> {
  label: string;
  columns: Column<T>[];
  rows: readonly T[];
  rowKey: (row: T) => string | number;
  /** The key of the row that is shown in detail. */
  selected?: string | number;
  /** Says why there are no rows, and how to get some. */
  empty?: ComponentChildren;
}

/** The rows keep their places while the pointer aims at one. Their cells still change. */
export function Table<T>({ label, columns, rows: latest, rowKey, selected, empty }: Props<T>) {
  const byKey = new Map(latest.map((row) => [rowKey(row), row]));
  const rows = useSteady(latest, [...byKey.keys()].join()).map((row) => byKey.get(rowKey(row)) ?? row);
  if (rows.length === 0) return <div class="empty">{empty}</div>;
  return (
    <Scrollable label={label}>
      <table aria-label={label} {...HOLDS_ROWS}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column.title} class={column.class} scope="col">
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)} aria-current={rowKey(row) === selected || undefined} data-row>
              {columns.map((column) => (
                <td key={column.title} class={column.class}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scrollable>
  );
}

interface PagedProps<T> extends Omit<Props<T>, 'rows'> {
  query: Query<{ items: T[]; nextCursor?: string | null }>;
  /** The parameter of the address that holds the cursor. */
  cursorName?: string;
  arrange?: (rows: T[]) => T[];
}

/** One page of a list of the API. */
export function PagedTable<T>({ query, cursorName, arrange, ...table }: PagedProps<T>) {
  return (
    <Loaded query={query}>
      {({ items, nextCursor }) => (
        <div>
          <Table {...table} rows={arrange?.(items) ?? items} />
          <Pager next={nextCursor} name={cursorName} />
        </div>
      )}
    </Loaded>
  );
}

/** A box that the keyboard can scroll. */
export function Scrollable(props: { label: string; class?: string; children: ComponentChildren }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex lint/a11y/useSemanticElements: the focus lets keys scroll it
    <div class={`scrollable ${props.class ?? ''}`} role="group" aria-label={props.label} tabIndex={0}>
      {props.children}
    </div>
  );
}

/** Links to the first and the next page. The parameter `name` of the address holds the cursor. */
export function Pager({ next, name = 'cursor' }: { next: string | null | undefined; name?: string }) {
  if (!next && !param(name)) return null;
  return (
    <div class="pager row end">
      {param(name) && <a href={linkHere({ [name]: '' })}>First page</a>}
      {next && <a href={linkHere({ [name]: next })}>Next page</a>}
    </div>
  );
}
