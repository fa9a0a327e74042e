// A table of any length. Only the rows near its window are rendered.

import { Component, type ComponentChildren, type RefObject } from 'preact';
import { useEffect } from 'preact/hooks';
import { rowHeight } from '../app/preferences';
import { useVirtualRows } from './virtual-rows';
import './virtual-table.css';

export interface Column<T> {
  /** The class of the cells, which gives the column its width. */
  class: string;
  title: ComponentChildren;
  cell: (row: T) => ComponentChildren;
}

interface Props<T> {
  label: string;
  box: RefObject<HTMLDivElement | null>;
  /** Keep this array between renders, or else every row is rendered again. */
  columns: Column<T>[];
  rows: readonly T[];
  rowKey: (row: T) => string | number;
  /** The number of rows including those that are not loaded, if it is known. */
  total: number | undefined;
  /** The key of the row that is shown in detail. */
  selected?: string | number;
  /** Receives the range of the rendered rows. */
  onRange?: (first: number, end: number) => void;
}

export function VirtualTable<T>({ label, box, columns, rows, rowKey, total, selected, onRange }: Props<T>) {
  const height = rowHeight();
  const { first, end } = useVirtualRows(box, rows.length, height);
  useEffect(() => onRange?.(first, end));
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex lint/a11y/useSemanticElements: the focus lets keys scroll it
    <div ref={box} class="virtual-table scrollable" role="group" aria-label={label} tabIndex={0}>
      <table aria-label={label} aria-rowcount={total === undefined ? -1 : total + 1}>
        <thead>
          <tr aria-rowindex={1}>
            {columns.map((column) => (
              <th key={column.class} class={column.class} scope="col">
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody style={{ height: `${rows.length * height}px` }}>
          {rows.slice(first, end).map((row, offset) => (
            <Row
              key={rowKey(row)}
              {...{ columns, row, height }}
              index={first + offset}
              isSelected={rowKey(row) === selected}
            />
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface RowProps<T> {
  columns: Column<T>[];
  row: T;
  index: number;
  height: number;
  isSelected: boolean;
}

class Row<T> extends Component<RowProps<T>> {
  /** Scrolling renders only the rows that it adds. */
  shouldComponentUpdate(next: RowProps<T>) {
    return Object.entries(next).some(([name, value]) => value !== this.props[name as keyof RowProps<T>]);
  }

  render({ columns, row, index, height, isSelected }: RowProps<T>) {
    return (
      <tr
        style={{ top: `${index * height}px` }}
        aria-rowindex={index + 2}
        aria-current={isSelected || undefined}
        data-row
      >
        {columns.map((column) => (
          <td key={column.class} class={column.class}>
            {column.cell(row)}
          </td>
        ))}
      </tr>
    );
  }
}

/** Whether new rows at the top would move something that the reader looks at or points to. */
export function isInUse(box: HTMLElement | null): boolean {
  return box !== null && (box.scrollTop > 0 || (box.matches(':hover') && matchMedia('(hover)').matches));
}

/** Offers the rows that were held back. Its parent must be positioned. */
export function Pill({ onClick, children }: { onClick: () => void; children: ComponentChildren }) {
  return (
    <button type="button" class="virtual-pill button primary" data-testid="show-new" onClick={onClick}>
      {children}
    </button>
  );
}
