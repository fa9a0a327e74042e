import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import { link } from '../../app/location';
import { count, counted } from '../../format/text';
import { Command } from '../../kit/Copy';
import { Card, Labels, PageHeader, userLabels } from '../../kit/Layout';
import { Usage } from '../../kit/Meter';
import { Loaded } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { type Component, ComponentFilters, HEARTBEAT_REFRESH, matchesFilters } from '../components/component';
import { FailRate } from './FailRate';

const COLUMNS: Column<Component>[] = [
  { title: 'Status', cell: ({ status }) => <Status status={status} /> },
  { title: 'Worker', class: 'name', cell: ({ id }) => <a href={link(['workers', id])}>{id}</a> },
  { title: 'Slots used', cell: ({ running, slots }) => <Usage used={running} total={slots} /> },
  {
    title: 'Actions',
    class: 'name wide-only',
    cell: (worker) => <code>{worker.capabilities.join(', ')}</code>,
  },
  {
    title: 'Labels',
    class: 'name wide-only',
    cell: (worker) => <Labels labels={userLabels(worker.labels)} />,
  },
  { title: 'Version', class: 'name wide-only', cell: ({ version }) => version },
  { title: 'Fail rate', class: 'wide-only', cell: (worker) => <FailRate worker={worker} /> },
  { title: 'Heartbeat', class: 'number wide-only', cell: (worker) => <Time at={worker.lastHeartbeatAt} /> },
];

export function Workers() {
  useLive({ types: 'component.*,task.*,step.*' });
  const components = useQuery('/components', {}, HEARTBEAT_REFRESH);
  const workers = components.data?.items.filter(({ slots }) => slots > 0) ?? [];
  const empty = workers[0] ? (
    'No worker matches. Change the filters.'
  ) : (
    <div class="stack">
      No workers yet. Tasks wait until a worker offers their action. Start one:
      <Command text="orc worker --allow run" />
    </div>
  );
  return (
    <>
      <PageHeader title="Workers" details={workers[0] && <span class="muted">{capacityOf(workers)}</span>} />
      <ComponentFilters label="Id, action or label" />
      <Card flush>
        <Loaded query={components}>
          {() => (
            <Table
              label="Workers"
              columns={COLUMNS}
              rows={workers.filter(matchesFilters)}
              rowKey={({ id }) => id}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function capacityOf(workers: Component[]): string {
  const connected = workers.filter(({ status }) => status === 'connected');
  const free = connected.reduce((sum, { slots, running }) => sum + Math.max(slots - running, 0), 0);
  return `${count(connected.length)} connected, ${counted(free, 'free slot')}`;
}
