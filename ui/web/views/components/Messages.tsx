// The durable messages in a queue and on the dead-letter list.

import { api } from '../../api/client';
import { type Query, useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { linkHere, param } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { Json } from '../../kit/Code';
import { CopyId } from '../../kit/Copy';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Failure, Loaded } from '../../kit/Notice';
import { Status } from '../../kit/Status';
import { Pager } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { toast } from '../../kit/Toasts';

type Selection = Api<'SelectDeadMessages'>;

export function QueuedMessages({ component: id }: { component: string }) {
  const queue = useQuery('/components/{id}/messages', {
    path: { id },
    query: { cursor: param('queueCursor') },
  });
  const empty = 'The queue is empty. A durable message waits here until the component acknowledges it.';
  return <Messages query={queue} cursorName="queueCursor" empty={empty} />;
}

/** The dead messages of one component, or of all. */
export function DeadMessages({ component }: { component?: string }) {
  const cursorName = component ? 'deadCursor' : 'cursor';
  const dead = useQuery('/messages/dead', { query: { component, cursor: param(cursorName) } });
  const all = component ? { component } : { all: true };
  const subject = `all dead messages${component ? ` of ${component}` : ''}`;
  const empty = 'No dead messages. A durable message is listed here when its last delivery fails.';
  return (
    <>
      {dead.data?.items[0] && (
        <div class="row end">
          <Button id="requeue-all" need="operate" onClick={() => openRequeue(subject, all)}>
            Requeue all
          </Button>
          <Button id="drop-all" need="operate" kind="danger" onClick={() => openDrop(subject, all)}>
            Drop all
          </Button>
        </div>
      )}
      <Messages query={dead} cursorName={cursorName} empty={empty} />
    </>
  );
}

function Messages(props: { query: Query<Api<'DurableMessagePage'>>; cursorName: string; empty: string }) {
  return (
    <Loaded query={props.query}>
      {({ items, nextCursor }) => (
        <>
          {items.length === 0 ? (
            <p class="empty">{props.empty}</p>
          ) : (
            <ul class="list">
              {items.map((message) => (
                <Message key={message.id} message={message} />
              ))}
            </ul>
          )}
          <Pager next={nextCursor} name={props.cursorName} />
        </>
      )}
    </Loaded>
  );
}

function Message({ message }: { message: Api<'DurableMessage'> }) {
  const { id, type, status, componentId, error } = message;
  return (
    <li class="stack">
      <div class="row">
        <Status status={status} />
        <p class="grow">
          <strong>{type}</strong>
          {componentId !== param('component') && (
            <>
              {' '}
              to <a href={linkHere({ component: componentId })}>{componentId}</a>
            </>
          )}
        </p>
        {status === 'dead' && (
          <>
            <Button
              id="requeue-message"
              need="operate"
              label={`Requeue ${type}`}
              onClick={() => requeue({ ids: [id] })}
            >
              Requeue
            </Button>
            <Button
              id="drop-message"
              need="operate"
              kind="danger"
              label={`Drop ${type}`}
              onClick={() => openDrop(type, { ids: [id] })}
            >
              Drop
            </Button>
          </>
        )}
      </div>
      {error && <Failure error={error} />}
      <details>
        <summary class="muted">
          Sent <Time at={message.sentAt} />, {counted(message.deliveries, 'delivery', 'deliveries')}
        </summary>
        <CopyId id={id} />
        <Json label="Payload" value={message.payload} />
      </details>
    </li>
  );
}

async function requeue(body: Selection): Promise<void> {
  const { count } = await api.post('/messages/dead/requeue', { body });
  toast(`Requeued ${counted(count, 'message')}`);
}

function openRequeue(subject: string, body: Selection): void {
  openDialog(
    <FormDialog title={`Requeue ${subject}`} submit="Requeue" onSubmit={() => requeue(body)}>
      <p>Each message is delivered again, unless its component is deregistered or has a full queue.</p>
    </FormDialog>,
  );
}

function openDrop(subject: string, body: Selection): void {
  const drop = async () => {
    const { count } = await api.post('/messages/dead/drop', { body });
    toast(`Dropped ${counted(count, 'message')}`);
  };
  openDialog(
    <FormDialog title={`Drop ${subject}`} submit="Drop" danger onSubmit={drop}>
      <p>A dropped message is never delivered.</p>
    </FormDialog>,
  );
}
