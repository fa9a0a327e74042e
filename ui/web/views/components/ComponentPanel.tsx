import { useQuery } from '../../api/query';
import { link, linkHere } from '../../app/location';
import { Button } from '../../kit/Button';
import { CopyId } from '../../kit/Copy';
import { currentTab, Facts, Tabs } from '../../kit/Layout';
import { Usage } from '../../kit/Meter';
import { Loaded } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { type Component, factsOf, HEARTBEAT_REFRESH } from './component';
import { Deregister } from './Deregister';
import { MessageLog } from './MessageLog';
import { DeadMessages, QueuedMessages } from './Messages';
import { openSend } from './SendMessage';

const PARTS = { queue: 'Queue', dead: 'Dead messages', log: 'Message log' };
const CLOSED = { component: '', part: '', queueCursor: '', deadCursor: '' };

export function ComponentPanel({ id }: { id: string }) {
  const component = useQuery('/components/{id}', { path: { id } }, HEARTBEAT_REFRESH);
  const part = currentTab(PARTS, 'part');
  // The dead messages and the log outlast the component, so they do not depend on its query.
  return (
    <Panel
      label="Component"
      title={component.data?.name ?? id}
      status={component.data?.status}
      close={linkHere(CLOSED)}
    >
      <Loaded query={component}>{(component) => <Summary component={component} />}</Loaded>
      <Tabs label="Messages of the component" name="part" tabs={PARTS} />
      {part === 'queue' && component.data && <QueuedMessages component={id} />}
      {part === 'dead' && <DeadMessages component={id} />}
      {part === 'log' && <MessageLog component={id} />}
    </Panel>
  );
}

function Summary({ component }: { component: Component }) {
  const { id, capabilities, slots } = component;
  const facts = {
    Id: <CopyId id={id} />,
    Type: component.type,
    Capabilities: capabilities.length > 0 && <code>{capabilities.join(', ')}</code>,
    ...factsOf(component),
    Queue: <Usage used={component.messagesQueued} total={component.messagesQueuedMax} />,
    Tasks: slots > 0 && <a href={link(['workers', id])}>Show its tasks</a>,
  };
  return (
    <>
      <div class="row">
        <Button id="send-message" need="write" onClick={() => openSend(component)}>
          Send a message
        </Button>
        <Deregister component={component} next={linkHere(CLOSED)} />
      </div>
      <Facts facts={facts} />
    </>
  );
}
