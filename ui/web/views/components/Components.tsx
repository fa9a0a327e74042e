import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { Button } from '../../kit/Button';
import { Card, currentTab, PageHeader, Tabs } from '../../kit/Layout';
import { Usage } from '../../kit/Meter';
import { Loaded } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { ComponentPanel } from './ComponentPanel';
import { type Component, ComponentFilters, HEARTBEAT_REFRESH, matchesFilters } from './component';
import { DeadMessages } from './Messages';
import { openSend } from './SendMessage';

const TABS = { list: 'All components', dead: 'Dead messages' };

const COLUMNS: Column<Component>[] = [
  { title: 'Status', cell: ({ status }) => <Status status={status} /> },
  {
    title: 'Component',
    class: 'name',
    cell: ({ id, name }) => <a href={linkHere({ component: id, queueCursor: '', deadCursor: '' })}>{name}</a>,
  },
  { title: 'Type', class: 'name wide-only', cell: ({ type }) => type },
  { title: 'Heartbeat', class: 'wide-only', cell: ({ lastHeartbeatAt }) => <Time at={lastHeartbeatAt} /> },
  {
    title: 'Queue',
    class: 'wide-only',
    cell: (component) => <Usage used={component.messagesQueued} total={component.messagesQueuedMax} />,
  },
];

/** These columns make room for the panel. */
const MORE_COLUMNS: Column<Component>[] = [
  {
    title: 'Capabilities',
    class: 'name wide-only',
    cell: (row) => <code>{row.capabilities.join(', ')}</code>,
  },
  { title: 'Version', class: 'name wide-only', cell: ({ version }) => version },
  { title: 'Node', class: 'wide-only', cell: ({ node }) => node },
];

export function Components() {
  useLive({ types: 'component.*,message.*' });
  const id = param('component');
  return (
    <>
      <PageHeader title="Components">
        <Button id="broadcast" need="write" onClick={() => openSend()}>
          Broadcast a message
        </Button>
      </PageHeader>
      <Tabs label="Lists of components and messages" tabs={TABS} />
      <div class="split">
        <div class="stack">
          {currentTab(TABS) === 'list' ? (
            <ComponentList selected={id} />
          ) : (
            <Card>
              <DeadMessages />
            </Card>
          )}
        </div>
        {id && <ComponentPanel key={id} id={id} />}
      </div>
    </>
  );
}

function ComponentList({ selected }: { selected: string }) {
  const components = useQuery('/components', {}, HEARTBEAT_REFRESH);
  return (
    <>
      <ComponentFilters label="Name, type or capability" />
      <Card flush>
        <Loaded query={components}>
          {({ items }) => (
            <Table
              label="Components"
              columns={selected ? COLUMNS : [...COLUMNS, ...MORE_COLUMNS]}
              rows={items.filter(matchesFilters)}
              rowKey={({ id }) => id}
              selected={selected}
              empty={
                items.length > 0
                  ? 'No component matches. Change the filters.'
                  : 'No components yet. Start a worker, or connect a program with one of the client libraries.'
              }
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
