// The scrolling box of a log. It keeps the reader's place while pages are added and dropped.

import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { clockTime } from '../../kit/Time';
import { useVirtualRows } from '../../kit/virtual-rows';
import { pieces } from './ansi';
import type { Line, LogWindow } from './log-window';

const LINE_HEIGHT = 20;
/** The next page is read when the box is this close to an end of the loaded lines. */
const NEAR_PX = 100 * LINE_HEIGHT;
const CHECK_EVERY_MS = 250;
/** A longer prefix would push the text out of a panel. */
const PREFIX_MAX = 24;

export function LogLines({ log }: { log: LogWindow }) {
  const box = useRef<HTMLDivElement>(null);
  const contents = log.contents.value;
  const { offset = 0, opening } = contents ?? {};
  const { lines, longest } = useMemo(() => {
    const lines = contents?.pages.flatMap((page) => page.lines) ?? [];
    return { lines, longest: Math.max(0, ...lines.map((line) => line.text.length)) };
  }, [contents]);
  const { first, end } = useVirtualRows(box, lines.length, LINE_HEIGHT);
  const follows = log.follows.value;
  const last = useRef({ offset, opening, top: 0 });

  useLayoutEffect(() => {
    const element = box.current as HTMLElement;
    if (follows) element.scrollTop = element.scrollHeight;
    else if (opening !== last.current.opening) element.scrollTop = 0;
    else if (offset !== last.current.offset) {
      element.scrollTop = last.current.top + (last.current.offset - offset) * LINE_HEIGHT;
    }
    last.current = { offset, opening, top: element.scrollTop };
  }, [contents, follows]);

  const advance = () => {
    const element = box.current;
    if (element) log.advance({ start: element.scrollTop < NEAR_PX, end: distanceToEnd(element) < NEAR_PX });
  };
  // Not `useEffect`, which would delay the first page by a frame.
  useLayoutEffect(() => {
    advance();
    const timer = setInterval(() => document.hidden || advance(), CHECK_EVERY_MS);
    return () => clearInterval(timer);
  }, [log]);

  const onScroll = () => {
    const element = box.current as HTMLElement;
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
      onScroll={onScroll}
    >
      {contents && lines.length === 0 && <p class="empty">{whyEmpty(log.search, contents.hasEnded)}</p>}
      <div
        class="logs-lines"
        style={{
          height: `${lines.length * LINE_HEIGHT}px`,
          paddingTop: `${first * LINE_HEIGHT}px`,
          // Without it, the box would scroll back to the left when a long line leaves the window.
          minWidth: `max(100%, ${longest}ch)`,
        }}
      >
        {lines.slice(first, end).map((line, index) => (
          <LogLine key={offset + first + index} line={line} log={log} />
        ))}
      </div>
    </div>
  );
}

function LogLine({ line, log: { source, search } }: { line: Line; log: LogWindow }) {
  const origin = [
    'run' in source && partOf(line, source.step),
    line.attempt > 1 && `attempt ${line.attempt}`,
  ];
  const prefix = origin.filter(Boolean).join(', ');
  return (
    <div class="logs-line" data-stream={line.stream}>
      <time class="logs-margin wide-only" dateTime={line.at} title={clockTime(line.at)}>
        {clockTime(line.at).slice(11)}
      </time>
      <span class="logs-margin logs-stream">{{ stderr: 'err', system: 'orc' }[line.stream as string]}</span>
      {prefix && (
        <span class="logs-margin" title={prefix}>
          [{prefix.length > PREFIX_MAX ? `…${prefix.slice(1 - PREFIX_MAX)}` : prefix}]
        </span>
      )}
      <span class="logs-text">
        {pieces(line.text).map((piece, index) => (
          <span key={index} class={piece.class}>
            {search ? marked(piece.text, search) : piece.text}
          </span>
        ))}
      </span>
    </div>
  );
}

/** The place of a line, relative to the step whose log is shown. */
function partOf(line: Line, step: string | undefined): string {
  const path = line.part ?? line.stepId ?? '';
  return step && path.startsWith(step) ? path.slice(step.length).replace(/^\./, '') : path;
}

function marked(text: string, search: string) {
  return text.split(search).map((part, index) => [index > 0 && <mark key={index}>{search}</mark>, part]);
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
