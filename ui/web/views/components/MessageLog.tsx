import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { words } from '../../format/text';
import { Loaded } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';

type MessageEvent = Api<'Event'> & { data: { messageId: string; messageType?: string } };

/** The latest events about the durable messages of a component. */
export function MessageLog({ component }: { component: string }) {
  const filter = { component, types: 'message.*' };
  const events = useQuery('/events', { query: { ...filter, sort: '-seq', limit: 50 } });
  return (
    <>
      <Loaded query={events}>
        {({ items }) => (
          <Table
            label="Message log"
            columns={columns(items as MessageEvent[])}
            rows={items as MessageEvent[]}
            rowKey={(event) => event.seq}
            empty="No recent events. Only durable messages are recorded."
          />
        )}
      </Loaded>
      <a href={link(['events'], filter)}>Show in Events</a>
    </>
  );
}

function columns(events: MessageEvent[]): Column<MessageEvent>[] {
  // Only the first event of a message has its type.
  const typeOf = (id: string) =>
    events.find(({ data }) => data.messageId === id && data.messageType)?.data.messageType;
  return [
    { title: 'Event', cell: ({ type }) => words(type.replace('message.', '')) },
    {
      title: 'Message',
      class: 'wrap',
      cell: ({ data: { messageId } }) => <span title={messageId}>{typeOf(messageId) ?? messageId}</span>,
    },
    { title: 'Time', class: 'number', cell: ({ at }) => <Time at={at} /> },
  ];
}
