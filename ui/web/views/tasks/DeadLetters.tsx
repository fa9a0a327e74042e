import { useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { TextFilter } from '../../kit/Field';
import { Card } from '../../kit/Layout';
import { Notice } from '../../kit/Notice';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { toast } from '../../kit/Toasts';
import { dropDead, listDead, requeueDead } from './dead-letters';
import { ACTION_COLUMN, NAME_COLUMN } from './TasksTable';

type Task = Api<'TaskView'>;

const COLUMNS: Column<Task>[] = [
  NAME_COLUMN,
  ACTION_COLUMN,
  {
    title: 'Error',
    class: 'wrap wide-only',
    cell: ({ error }) => (
      <>
        <code>{error?.code}</code> {error?.message.slice(0, 200)}
      </>
    ),
  },
  { title: 'Failed', class: 'number wide-only', cell: (task) => <Time at={task.deadAt} /> },
];

const BUTTONS: Column<Task> = {
  title: 'Change',
  class: 'number',
  cell: ({ id, name }) => (
    <div class="row end">
      <Button id="requeue-dead" label={`Requeue ${name}`} onClick={() => requeue([id])}>
        Requeue
      </Button>
      <Button id="drop-dead" kind="danger" label={`Drop ${name}`} onClick={() => openDrop(name, [id])}>
        Drop
      </Button>
    </div>
  ),
};

export function DeadLetters({ overflowCount }: { overflowCount: number }) {
  const action = param('action');
  const dead = useQuery('/tasks/dead', { query: { action, cursor: param('deadCursor') } });
  const unavailable = !dead.data?.items.length && 'There are no dead letters here';
  const confirmAll = async (open: typeof openDrop) => {
    const ids = await listDead(action);
    const letters = counted(ids.length, 'dead letter');
    open(action ? `${letters} of ${action}` : letters, ids);
  };
  return (
    <>
      {overflowCount > 0 && (
        <Notice tone="warn">
          The list was full and has lost {counted(overflowCount, 'task')}. The setting{' '}
          <code>tasks.maxDeadLetters</code> is its size.
        </Notice>
      )}
      <div class="row">
        <div class="grow">
          <TextFilter name="action" label="Action" />
        </div>
        <Button
          id="requeue-all"
          need="operate"
          unavailable={unavailable}
          onClick={() => confirmAll(openRequeue)}
        >
          Requeue all
        </Button>
        <Button
          id="drop-all"
          need="operate"
          kind="danger"
          unavailable={unavailable}
          onClick={() => confirmAll(openDrop)}
        >
          Drop all
        </Button>
      </div>
      <Card flush>
        <PagedTable
          label="Dead letters"
          query={dead}
          cursorName="deadCursor"
          columns={may('operate') ? [...COLUMNS, BUTTONS] : COLUMNS}
          rowKey={(task) => task.id}
          selected={param('task')}
          empty={`No dead letters${action && ' of this action'}. A task without a workflow is listed here when its last attempt fails.`}
        />
      </Card>
    </>
  );
}

async function requeue(ids: string[]): Promise<void> {
  toast(`Requeued ${counted(await requeueDead(ids), 'task')}`);
}

function openRequeue(subject: string, ids: string[]): void {
  openDialog(
    <FormDialog title={`Requeue ${subject}`} submit="Requeue" onSubmit={() => requeue(ids)}>
      <p>A new task with the same payload replaces each dead letter.</p>
    </FormDialog>,
  );
}

function openDrop(subject: string, ids: string[]): void {
  const drop = async () => toast(`Dropped ${counted(await dropDead(ids), 'dead letter')}`);
  openDialog(
    <FormDialog title={`Drop ${subject}`} submit="Drop" danger onSubmit={drop}>
      <p>A dropped task stays failed, and can no longer be requeued.</p>
    </FormDialog>,
  );
}
