// The recorded steps of a durable function. The parameter `entry` selects one, and `from` loads earlier ones.

import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { hasCode } from '../../api/answers';
import { ApiError, api } from '../../api/client';
import { useLoad } from '../../api/query';
import { identity } from '../../api/session';
import type { Api } from '../../api/types';
import { param, setParams } from '../../app/location';
import { rowHeight } from '../../app/preferences';
import { count, counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { Loaded, Notice, Prose } from '../../kit/Notice';
import { VirtualTable } from '../../kit/VirtualTable';
import type { Report, Step } from '../run/steps';
import { COLUMNS } from './columns';
import { RecordedStep } from './RecordedStep';
import { type Journal as Entries, lastUnread, readEarlier, readLatest } from './read';
import { type Row, rowsOf } from './rows';
import './journal.css';

/** The entries of a step inside a block cause no event on the stream of the page's run. */
const ACTIVE_EVERY_MS = 2000;
const EARLIER_ENTRIES = 1000;

interface Props {
  run: Report;
  step: Step;
  source: Api<'JournalRef'>;
}

/** `isLive` is from before the read, so that a step that has just ended does not show an unknown outcome. */
type Read = Entries & { isLive: boolean };

export function Journal(props: Props) {
  const query = useJournal(props);
  const refusal = identity.value ? refusalOf(query.error) : 'Sign in to see the recorded steps.';
  return (
    <section class="stack journal" aria-label="Journal">
      <h3>Recorded steps</h3>
      {refusal ? (
        <Notice tone="idle">{refusal}</Notice>
      ) : (
        <Loaded query={query}>{(journal) => <Steps {...props} journal={journal} />}</Loaded>
      )}
    </section>
  );
}

function useJournal({ step, source: { taskId: id, length } }: Props) {
  const isLive = !step.endedAt;
  const from = Math.min(numberIn('from'), numberIn('entry'));
  const known = useRef<Read>(undefined);
  const refused = useRef<unknown>(undefined);
  const load = async (signal: AbortSignal) => {
    const read = (after: number) =>
      api.get('/tasks/{id}/journal', { path: { id }, query: { after }, signal });
    const journal = await readEarlier(read, await readLatest(read, known.current, length), from);
    return { ...journal, isLive };
  };
  // Without a credential, the request would replace the page of a public run with the sign-in.
  const key = identity.value !== undefined && !refused.current && [from, isLive];
  const { data, error } = useLoad(key, load, { everyMs: isLive ? ACTIVE_EVERY_MS : Infinity });
  known.current = data ?? known.current;
  if (refusalOf(error)) refused.current = error;
  return { data: known.current, error: refused.current ?? error };
}

function numberIn(name: string): number {
  return /^[1-9]\d{0,8}$/.test(param(name)) ? Number(param(name)) : Infinity;
}

/** Describes an error that another request would only repeat. */
function refusalOf(error: unknown): string | undefined {
  if (hasCode(error, 'JOURNAL_LOST')) return 'The recorded steps have been deleted with an earlier run.';
  const isForbidden = error instanceof ApiError && error.problem.status === 403;
  return isForbidden ? 'Your access covers this run, but not its recorded steps.' : undefined;
}

function Steps({ run, step, journal }: Props & { journal: Read }) {
  const { entries, open, isLive, stopping } = journal;
  const rows = useMemo(() => rowsOf(journal, isLive), [entries, open.join(), isLive]);
  const key = entries[numberIn('entry') - (entries[0]?.number ?? 0)]?.key;
  const selected = key === undefined ? undefined : rows.find(({ entry }) => entry.key === key);
  const unread = lastUnread(journal);
  const box = useScrolling(rows, selected);
  return (
    <>
      {stopping && isLive && (
        <Notice tone="warn">
          The function is cleaning up: <Prose text={stopping} />
        </Notice>
      )}
      {unread > 0 && <Earlier unread={unread} open={isLive ? open : []} />}
      <VirtualTable
        label="Recorded steps"
        box={box}
        columns={COLUMNS}
        rows={rows}
        rowKey={({ entry }) => entry.key}
        total={unread > 0 ? undefined : rows.length}
        selected={key}
      />
      {selected && <RecordedStep key={key} run={run} step={step} row={selected} />}
    </>
  );
}

function Earlier({ unread, open }: { unread: number; open: number[] }) {
  const waits = open.filter((number) => number <= unread).length;
  const from = Math.max(1, unread + 1 - EARLIER_ENTRIES);
  return (
    <div class="row">
      <Button id="journal-earlier" onClick={() => setParams({ from })}>
        Load earlier steps
      </Button>
      <span class="muted">
        The list begins at entry {count(unread + 1)}
        {waits > 0 && `, after ${counted(waits, 'open wait')}`}.
      </span>
    </div>
  );
}

/** Opens at the selected or last row, follows the end, and shows the latest of the earlier rows that arrive. */
function useScrolling(rows: Row[], selected: Row | undefined) {
  const box = useRef<HTMLDivElement>(null);
  const before = useRef<{ first: number; height: number }>(undefined);
  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const [old, first, height] = [before.current, rows[0]?.number ?? 0, element.scrollHeight];
    before.current = { first, height };
    if (!old) {
      element.scrollTop = selected ? rows.indexOf(selected) * rowHeight() : height;
    } else if (first < old.first) {
      // Half of the box shows the rows that have arrived.
      element.scrollTop = height - old.height - element.clientHeight / 2;
    } else if (!selected && !element.matches(':hover')) {
      const wasAtEnd = element.scrollTop + element.clientHeight > old.height - rowHeight();
      if (wasAtEnd) element.scrollTop = height;
    }
  }, [rows]);
  return box;
}
