// The event log: its newest events as they happen, or a page that begins at one event.

import { useRef } from 'preact/hooks';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { linkHere, param, setParams } from '../../app/location';
import { count, counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { copy, download } from '../../kit/Copy';
import { TextFilter } from '../../kit/Field';
import { PageHeader } from '../../kit/Layout';
import { Loaded, Notice } from '../../kit/Notice';
import { isInUse, Pill } from '../../kit/VirtualTable';
import { EventList } from './EventList';
import { type EventFilter, useTail } from './tail';

const PAGE_EVENTS = 500;

export function Events() {
  const filter = { types: param('types'), run: param('run'), component: param('component') };
  const from = Math.floor(Number(param('from')));
  const box = useRef<HTMLDivElement>(null);
  const isPaused = param('paused') !== '';
  const tail = useTail(!(from > 0) && filter, () => isPaused || isInUse(box.current));
  const page = usePage(filter, from);
  const query = from > 0 ? page : tail.query;
  const events = query.data ?? [];
  const ndjson = () => events.toSorted((a, b) => a.seq - b.seq).map((event) => `${JSON.stringify(event)}\n`);
  const nothing = events.length === 0 && 'No events are shown';
  const showNew = () => {
    tail.release();
    box.current?.scrollTo(0, 0);
    box.current?.focus({ preventScroll: true });
  };
  return (
    <div class="events-page stack">
      <PageHeader title="Events">
        <Button id="copy-events" unavailable={nothing} onClick={() => copy(ndjson().join(''))}>
          Copy
        </Button>
        <Button id="export-events" unavailable={nothing} onClick={() => download('events.ndjson', ndjson())}>
          Export NDJSON
        </Button>
        {from > 0 ? (
          <Button
            id="follow-events"
            kind="primary"
            onClick={() => setParams({ from: '', event: '', paused: '' })}
          >
            Follow new events
          </Button>
        ) : (
          <Button id="pause-events" kind="primary" onClick={() => setParams({ paused: !isPaused })}>
            {isPaused ? 'Resume' : 'Pause'}
          </Button>
        )}
      </PageHeader>
      <div class="events-filters row">
        <TextFilter name="types" label="Types, such as step.*" />
        <TextFilter name="run" label="Run id" />
        <TextFilter name="component" label="Component id" />
        <span class="grow wide-only" />
        <JumpForm />
      </div>
      <div class="row">
        <span class="muted grow" data-testid="event-count">
          {from > 0
            ? `${counted(events.length, 'event')} from ${count(from)} on, oldest first`
            : `${isPaused ? 'Paused' : 'Following'}: the last ${counted(events.length, 'event')}, newest first`}
        </span>
        {from > 0 && events.length === PAGE_EVENTS && (
          <a href={linkHere({ from: (events.at(-1)?.seq ?? 0) + 1, event: '' })}>Later events</a>
        )}
      </div>
      {tail.hasGap && <Notice tone="warn">Some events were deleted before this page received them.</Notice>}
      <div class="events-list">
        {tail.heldCount > 0 && <Pill onClick={showNew}>{count(tail.heldCount)} new</Pill>}
        <Loaded query={query}>{(events) => <EventList label="Events" events={events} box={box} />}</Loaded>
      </div>
    </div>
  );
}

function usePage(filter: EventFilter, from: number): { data?: Api<'Event'>[]; error?: unknown } {
  const query = { ...filter, since: from - 1, limit: PAGE_EVENTS };
  const { data, error } = useQuery('/events', from > 0 && { query });
  return { data: data?.items, error };
}

function JumpForm() {
  const jump = (event: SubmitEvent) => {
    event.preventDefault();
    const seq = Number(new FormData(event.target as HTMLFormElement).get('seq'));
    setParams({ from: seq, event: seq });
  };
  return (
    <form class="row" onSubmit={jump}>
      <input
        class="events-jump"
        name="seq"
        type="number"
        min={1}
        required
        aria-label="Seq"
        placeholder="Seq"
      />
      <button type="submit" class="button" data-testid="jump-to-event">
        Jump
      </button>
    </form>
  );
}
