import { api } from '../../api/client';
import type { Api } from '../../api/types';
import { navigate } from '../../app/location';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { ReasonField } from '../../kit/Field';
import { PriorityField } from '../../kit/Priority';
import { toast } from '../../kit/Toasts';
import { taskLink } from './links';

type Task = Api<'TaskView'>;

export function TaskActions({ task }: { task: Task }) {
  const ended = Boolean(task.endedAt) && 'The task has ended';
  return (
    <div class="row">
      <Button
        id="change-priority"
        need="write"
        unavailable={ended || (task.status === 'running' && 'The task is already running')}
        onClick={() => openPriority(task)}
      >
        Change priority
      </Button>
      <Button
        id="retry-task"
        need="write"
        unavailable={!task.deadAt && 'Only a task on the dead-letter list can be retried'}
        onClick={() => retry(task)}
      >
        Retry
      </Button>
      <Button
        id="cancel-task"
        need="write"
        kind="danger"
        unavailable={ended || (Boolean(task.runId) && 'The task belongs to a step: cancel its run instead')}
        onClick={() => openCancel(task)}
      >
        Cancel
      </Button>
    </div>
  );
}

function openPriority({ id, priority: before }: Task): void {
  const set = (priority: number) => api.patch('/tasks/{id}', { path: { id }, body: { priority } });
  const submit = async (value: (name: string) => string) => {
    await set(Number(value('priority')));
    toast('Changed the priority', () => set(before));
  };
  openDialog(
    <FormDialog title="Change the priority" submit="Change" onSubmit={submit}>
      <PriorityField level={before} />
    </FormDialog>,
  );
}

async function retry({ id }: Task): Promise<void> {
  const { taskId } = await api.post('/tasks/{id}/retry', { path: { id } });
  toast('Scheduled a new task in its place');
  navigate(taskLink(taskId));
}

function openCancel({ id, name }: Task): void {
  const submit = async (value: (name: string) => string) => {
    const body = { reason: value('reason').trim() || undefined };
    const { status } = await api.post('/tasks/{id}/cancel', { path: { id }, body });
    toast(status === 'cancelled' ? 'Cancelled the task' : 'Asked the worker to stop the task');
  };
  openDialog(
    <FormDialog title={`Cancel ${name}`} submit="Cancel the task" danger onSubmit={submit}>
      <p>Tasks that depend on it will not start.</p>
      <ReasonField />
    </FormDialog>,
  );
}
