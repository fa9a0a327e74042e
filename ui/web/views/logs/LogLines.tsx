// The scrolling box of a log. It keeps the reader's place while pages are added and dropped.

import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { useVirtualRows } from '../../kit/virtual-rows';
import { LogLine, lengthOf } from './LogLine';
import type { LogWindow } from './log-window';
import { firstRows, lineAt, useColumns } from './wrapping';

const LINE_HEIGHT = 20;
/** The next page is read when the box is this close to an end of the loaded lines. */
const NEAR_PX = 100 * LINE_HEIGHT;
const CHECK_EVERY_MS = 250;
/** Widths in characters, as in the styles: the padding with the stream, and the time. */
const MARGIN_COLUMNS = 6;
const TIME_COLUMNS = 13;
const DIGITS_MIN = 3;
/** A narrower box leaves out the time. */
const COLUMNS_WITH_TIME_MIN = 130;

export function LogLines({ log }: { log: LogWindow }) {
  const box = useRef<HTMLDivElement>(null);
  const contents = log.contents.value;
  const { offset = 0, opening, firstNumber } = contents ?? {};
  const ruler = useRef<HTMLDivElement>(null);
  const columns = useColumns(box, ruler);
  const hasTime = columns >= COLUMNS_WITH_TIME_MIN;
  const entries = log.entries.value;
  const numberOf = (index = 0) => (firstNumber === undefined ? undefined : firstNumber + offset + index);
  const digits = Math.max(DIGITS_MIN, String(numberOf(entries.at(-1)?.index) ?? '').length);
  const margin = MARGIN_COLUMNS + (hasTime ? TIME_COLUMNS : 0) + (log.search ? 0 : digits + 1);
  const rows = useMemo(() => {
    const lengths = entries.map((entry) => lengthOf(entry, log));
    return firstRows(lengths, Math.max(1, columns - margin));
  }, [entries, columns, margin]);
  const rowCount = rows.at(-1) ?? 0;
  const rowOf = (line: number) => rows[Math.max(0, line)] ?? rowCount;
  const visible = useVirtualRows(box, rowCount, LINE_HEIGHT);
  const [first, end] = [lineAt(rows, visible.first), Math.min(lineAt(rows, visible.end) + 1, entries.length)];
  const follows = log.follows.value;
  const last = useRef({ offset, opening, entries, rows, top: 0 });

  useLayoutEffect(() => {
    const [element, before] = [box.current as HTMLElement, last.current];
    const line = lineAt(before.rows, before.top / LINE_HEIGHT);
    const index = (before.entries[line]?.index ?? 0) + before.offset - offset;
    const moved = rowOf(entries.findLastIndex((entry) => entry.index <= index)) - (before.rows[line] ?? 0);
    if (follows) element.scrollTop = element.scrollHeight;
    else if (opening !== before.opening) element.scrollTop = 0;
    else if (moved) element.scrollTop = before.top + moved * LINE_HEIGHT;
    last.current = { offset, opening, entries, rows, top: element.scrollTop };
    // Lines that come into view may be higher than predicted, which moves the end.
  }, [rows, follows, follows && first]);

  const advance = () => {
    const element = box.current;
    if (!element) return;
    log.advance(
      log.isFull ? {} : { start: element.scrollTop < NEAR_PX, end: distanceToEnd(element) < NEAR_PX },
    );
  };
  // Not `useEffect`, which would delay the first page by a frame.
  useLayoutEffect(() => {
    advance();
    const timer = setInterval(() => document.hidden || advance(), CHECK_EVERY_MS);
    return () => clearInterval(timer);
  }, [log]);

  const onScroll = () => {
    const element = box.current;
    // The browser sends this event in the next frame, when the log may have left the page.
    if (!element) return;
    if (element.scrollTop < last.current.top && distanceToEnd(element) > 2) log.follows.value = false;
    last.current.top = element.scrollTop;
    advance();
  };
  return (
    <div
      ref={box}
      class="logs-box mono"
      role="log"
      aria-live="off"
      aria-label="Log"
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the focus lets keys scroll it
      tabIndex={0}
      style={{ '--digits': digits }}
      onScroll={onScroll}
    >
      {contents && entries.length === 0 && <p class="empty">{whyEmpty(log.search, contents.hasEnded)}</p>}
      <div ref={ruler} class="logs-ruler" />
      <div
        style={{ paddingBlock: `${rowOf(first) * LINE_HEIGHT}px ${(rowCount - rowOf(end)) * LINE_HEIGHT}px` }}
      >
        {entries.slice(first, end).map((entry) => (
          <LogLine
            key={offset + entry.index}
            entry={entry}
            log={log}
            number={numberOf(entry.index)}
            hasTime={hasTime}
          />
        ))}
      </div>
    </div>
  );
}

function whyEmpty(search: string, hasEnded: boolean): string {
  if (search) return 'No line contains this text. The search distinguishes upper and lower case.';
  return hasEnded
    ? 'No lines were logged, or they are no longer kept.'
    : 'No lines yet. They appear here as they are written.';
}

function distanceToEnd(box: HTMLElement): number {
  return box.scrollHeight - box.clientHeight - box.scrollTop;
}
