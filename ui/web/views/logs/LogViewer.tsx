// The log of a run, a step or a task. It polls, because the tab's only stream belongs to the view.

import { useMemo } from 'preact/hooks';
import { useLoad } from '../../api/query';
import { param, setParams } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { download } from '../../kit/Copy';
import { TextFilter } from '../../kit/Field';
import { ErrorNotice, Notice } from '../../kit/Notice';
import { LogLines } from './LogLines';
import { type LogSource, LogWindow, lineParam, READ_LINES_MAX, readLog } from './log-window';
import './logs.css';

/** With `attempt`, earlier attempts appear only on request and in a search. */
export function LogViewer({ source, attempt = 1 }: { source: LogSource; attempt?: number }) {
  const search = param('log');
  const firstAttempt = search || param('attempts') ? 1 : attempt;
  const key = JSON.stringify([source, search, firstAttempt]);
  // A click on a number only changes the address, so the line counts only when the log opens.
  const log = useMemo(
    () =>
      new LogWindow(
        source,
        search,
        firstAttempt,
        (!search && firstAttempt === 1 && linkedLine(source)) || 'end',
      ),
    [key],
  );
  const [contents, error] = [log.contents.value, log.error.value];
  const missing = [...new Set(contents?.pages.flatMap((page) => page.missing))];
  return (
    <div class="logs stack" aria-busy={!contents && !error}>
      <div class="row">
        <TextFilter name="log" label="Search the log" />
        <span class="grow muted" role="status" data-testid="log-count">
          {search && contents && <MatchCount key={key} log={log} hasEnded={contents.hasEnded} />}
        </span>
        {attempt > 1 && !search && (
          <label class="row">
            <input
              type="checkbox"
              checked={firstAttempt === 1}
              onChange={() => setParams({ attempts: firstAttempt > 1 && 'all' })}
            />
            Earlier attempts
          </label>
        )}
        <label class="row">
          <input
            type="checkbox"
            data-testid="log-follow"
            checked={log.follows.value}
            onChange={() => {
              log.follows.value = !log.follows.value;
            }}
          />
          Follow
        </label>
        <Button id="log-start" label="Go to the start of the log" onClick={() => log.jumpTo('start')}>
          Start
        </Button>
        <Button id="log-end" label="Go to the end of the log" onClick={() => log.jumpTo('end')}>
          End
        </Button>
        <Button id="log-download" label="Download the log" onClick={() => downloadLog(source)}>
          Download
        </Button>
      </div>
      {error !== undefined && <ErrorNotice error={error} />}
      {missing.length > 0 && (
        <Notice tone="warn">Lines may be missing, because {missing.join(' and ')} did not answer.</Notice>
      )}
      <LogLines key={key} log={log} />
      {log.isFull && <Paging log={log} />}
    </div>
  );
}

function linkedLine(source: LogSource): number | undefined {
  const [given, start] = [param('line'), lineParam(source, '')];
  return given.startsWith(start) ? Number.parseInt(given.slice(start.length), 10) : undefined;
}

function Paging({ log }: { log: LogWindow }) {
  const read = (end: 'start' | 'end') => () => {
    log.follows.value = false;
    return log.advance({ [end]: true });
  };
  return (
    <div class="row">
      <span class="grow muted">The folds hold too many lines to load more while you scroll.</span>
      <Button
        id="log-earlier"
        unavailable={!log.contents.value?.pages[0]?.start && 'the log starts here'}
        onClick={read('start')}
      >
        Earlier lines
      </Button>
      <Button id="log-later" onClick={read('end')}>
        Later lines
      </Button>
    </div>
  );
}

/** Counting reads the whole log, so it has a call of its own that the lines do not wait for. */
function MatchCount({ log, hasEnded }: { log: LogWindow; hasEnded: boolean }) {
  const load = () => readLog(log.source, { q: log.search, tail: 1, total: true });
  const { data, error } = useLoad([], load, { everyMs: hasEnded ? 60_000 : 5000, live: false });
  if (!data && !error) return <>Counting…</>;
  return (
    <>{typeof data?.total === 'number' ? counted(data.total, 'matching line') : 'The count is unknown'}</>
  );
}

/** Saves all lines as they were written, whatever the search is. */
async function downloadLog(source: LogSource): Promise<void> {
  const parts: Blob[] = [];
  const missing = new Set<string>();
  for (let from: string | undefined, hasMore = true; hasMore;) {
    const page = await readLog(source, { from, limit: READ_LINES_MAX });
    parts.push(new Blob(page.items.map((line) => `${line.text}\n`)));
    for (const node of page.missing ?? []) missing.add(node);
    from = page.next;
    hasMore = page.more;
  }
  const name = 'task' in source ? source.task : [source.run, source.step].filter(Boolean).join('-');
  download(`${name}.log`, parts);
  if (missing.size > 0) {
    throw new Error(
      `the file may lack lines of ${[...missing].join(' and ')}: download it again when all nodes answer`,
    );
  }
}
