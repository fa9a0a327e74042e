// One line of a log, with its margin.

import { linkHere, param } from '../../app/location';
import { splitAtLinks } from '../../format/links';
import { clockTime } from '../../kit/Time';
import { WebLink } from '../../kit/WebLink';
import { type Piece, pieces, plain } from './ansi';
import type { Entry } from './folds';
import { type Line, type LogWindow, lineParam } from './log-window';

/** A longer prefix would push the text out of a panel. */
const PREFIX_MAX = 24;
/** The width of a fold's arrow in characters, as in the styles. */
const ARROW_COLUMNS = 2;

export function LogLine(props: { entry: Entry; log: LogWindow; number?: number; hasTime: boolean }) {
  const { entry, log } = props;
  const { line, begins, within, command } = entry;
  const prefix = prefixOf(line, log);
  const own = props.number === undefined ? undefined : lineParam(log.source, props.number);
  return (
    <div
      class="logs-line"
      aria-current={param('line') === own || undefined}
      data-stream={line.stream}
      data-kind={(begins ?? within)?.isScript ? 'script' : command}
    >
      {/* A later attempt must not hide the linked line. */}
      {!log.search && (
        <a
          class="logs-margin logs-number"
          href={own && linkHere({ line: own, attempts: 'all' })}
          tabIndex={-1}
        >
          {props.number}
        </a>
      )}
      {props.hasTime && (
        <time class="logs-margin" dateTime={line.at} title={clockTime(line.at)}>
          {clockTime(line.at).slice(11)}
        </time>
      )}
      <span class="logs-margin logs-stream" title={clockTime(line.at)}>
        {{ stderr: 'err', system: 'orc' }[line.stream as string]}
      </span>
      <span class={within ? 'grow logs-inner' : 'grow'}>
        {prefix && (
          <span class="logs-margin logs-prefix" title={prefix}>
            [{prefix.length > PREFIX_MAX ? `…${prefix.slice(1 - PREFIX_MAX)}` : prefix}]
          </span>
        )}
        {begins ? (
          <button
            type="button"
            class="logs-text"
            aria-expanded={begins.isOpen}
            onClick={() => log.toggle(begins)}
          >
            {entry.text}
          </button>
        ) : (
          <span class="logs-text">{linked(pieces(entry.text), log.search)}</span>
        )}
      </span>
    </div>
  );
}

/** The width of a line without its margin, in characters. */
export function lengthOf({ line, text, begins }: Entry, log: LogWindow): number {
  const prefix = Math.min(prefixOf(line, log).length, PREFIX_MAX);
  return plain(text).length + (prefix && prefix + '[] '.length) + (begins ? ARROW_COLUMNS : 0);
}

/** An address may span several pieces, as when its port is bold. */
function linked(all: Piece[], search: string) {
  const rest = all.toReversed();
  return splitAtLinks(all.map(({ text }) => text).join('')).map(({ text, href }, key) => {
    const spans = [];
    for (let left = text.length; left > 0;) {
      const piece = rest.pop() as Piece;
      if (piece.text.length > left) rest.push({ ...piece, text: piece.text.slice(left) });
      spans.push(<span class={piece.class}>{marked(piece.text.slice(0, left), search)}</span>);
      left -= piece.text.length;
    }
    return href ? (
      <WebLink key={key} href={href}>
        {spans}
      </WebLink>
    ) : (
      spans
    );
  });
}

function marked(text: string, search: string) {
  if (!search) return text;
  return text.split(search).map((part, index) => [index > 0 && <mark key={index}>{search}</mark>, part]);
}

function prefixOf(line: Line, { source, firstAttempt }: LogWindow): string {
  const attempt = line.attempt > firstAttempt && `attempt ${line.attempt}`;
  return ['run' in source && !source.isOneTask && partOf(line, source.step), attempt]
    .filter(Boolean)
    .join(', ');
}

/** The place of a line, relative to the step whose log is shown. */
function partOf(line: Line, step: string | undefined): string {
  const path = line.part ?? line.stepId ?? '';
  return step && path.startsWith(step) ? path.slice(step.length).replace(/^\./, '') : path;
}
