import { isObject } from '../../api/json';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { Json } from '../../kit/Code';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { type Column, Pager, Table } from '../../kit/Table';
import { ClockTime } from '../../kit/Time';

const PAGE_SIZE = 100;
/** The page or the row already shows these fields. */
const REPEATED = ['runId', 'workflow', 'workflowId', 'step', 'stepId'];

const COLUMNS: Column<Api<'Event'>>[] = [
  { title: 'Time', cell: ({ at }) => <ClockTime at={at} /> },
  { title: 'Type', cell: ({ type }) => type },
  { title: 'Step', cell: ({ data }) => isObject(data) && data.stepId?.toString() },
  {
    title: 'Data',
    class: 'rest',
    cell: (event) => (
      <details>
        <summary class="mono muted clip">{summaryOf(event.data)}</summary>
        <Json label={`event ${event.seq}`} value={event} />
      </details>
    ),
  },
];

/** Oldest first, so that new events do not move the rows. */
export function EventsTab({ id }: { id: string }) {
  const query = { since: Number(param('after')) || undefined, limit: PAGE_SIZE };
  return (
    <Card flush>
      <Loaded query={useQuery('/runs/{id}/events', { path: { id }, query })}>
        {({ items }) => (
          <>
            <Table
              label="Events"
              columns={COLUMNS}
              rows={items}
              rowKey={({ seq }) => seq}
              empty="No events are stored. The cluster deletes old events before it deletes their run."
            />
            <Pager name="after" next={items[PAGE_SIZE - 1]?.seq.toString()} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function summaryOf(data: unknown): string {
  const fields = Object.entries(isObject(data) ? data : { data }).filter(
    ([name]) => !REPEATED.includes(name),
  );
  const text = fields.map(([name, value]) => `${name}: ${JSON.stringify(value)}`).join(', ');
  return text.slice(0, 300) || 'Details';
}
