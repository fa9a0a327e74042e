// Events as a table, with the details of the one that the address selects.

import type { RefObject } from 'preact';
import { useRef } from 'preact/hooks';
import { useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { linkHere, param } from '../../app/location';
import { Json } from '../../kit/Code';
import { Facts } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { absoluteTime, ClockTime } from '../../kit/Time';
import { type Column, VirtualTable } from '../../kit/VirtualTable';
import { subjectLink } from './subject';
import './events.css';

type Event = Api<'Event'>;

const PREVIEW_CHARACTERS = 200;

const COLUMNS: Column<Event>[] = [
  { class: 'events-seq number', title: 'Seq', cell: (event) => event.seq },
  { class: 'events-time', title: 'Time', cell: (event) => <ClockTime at={event.at} /> },
  { class: 'events-type clip', title: 'Type', cell: (event) => <DetailsLink event={event} /> },
  { class: 'events-subject clip', title: 'Subject', cell: (event) => <Subject event={event} /> },
  {
    class: 'events-data clip',
    title: 'Data',
    cell: (event) => <code class="muted">{JSON.stringify(event.data)?.slice(0, PREVIEW_CHARACTERS)}</code>,
  },
];

interface Props {
  label: string;
  events: readonly Event[];
  /** Receives the scrolling box. */
  box?: RefObject<HTMLDivElement | null>;
}

export function EventList({ label, events, box }: Props) {
  const ownBox = useRef<HTMLDivElement>(null);
  const seq = Number(param('event'));
  return (
    <div class="split">
      <div class="card">
        {events.length === 0 ? (
          <p class="empty">No event matches. Every change in the cluster is recorded as an event.</p>
        ) : (
          <VirtualTable
            label={label}
            box={box ?? ownBox}
            columns={COLUMNS}
            rows={events}
            rowKey={(event) => event.seq}
            total={events.length}
            selected={seq}
          />
        )}
      </div>
      {seq > 0 && <Details seq={seq} listed={events.find((event) => event.seq === seq)} />}
    </div>
  );
}

function Details({ seq, listed }: { seq: number; listed?: Event }) {
  const stored = useQuery('/events/{seq}', !listed && may('read') && { path: { seq } }, {
    everyMs: Infinity,
  });
  if (!listed && !may('read')) return null;
  return (
    <Panel label="Event" title={`Event ${seq}`} close={linkHere({ event: '' })}>
      <Loaded query={listed ? { data: listed } : stored}>
        {(event) => (
          <>
            <Facts
              facts={{ Type: event.type, Time: absoluteTime(event.at), Subject: <Subject event={event} /> }}
            />
            <Json label="event" value={event} />
          </>
        )}
      </Loaded>
    </Panel>
  );
}

/** Rows are not rendered again, so this link follows the address by itself. */
function DetailsLink({ event }: { event: Event }) {
  return <a href={linkHere({ event: event.seq })}>{event.type}</a>;
}

function Subject({ event }: { event: Event }) {
  const href = subjectLink(event);
  return <code>{href ? <a href={href}>{event.subject}</a> : event.subject}</code>;
}
