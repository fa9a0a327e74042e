import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { navigate } from '../../app/location';
import { FormDialog } from '../../kit/Dialog';
import { Field, JsonField, jsonValue } from '../../kit/Field';
import { PriorityField } from '../../kit/Priority';
import { toast } from '../../kit/Toasts';
import { taskLink } from './links';

export function ScheduleTask() {
  const components = useQuery('/components', {}, { everyMs: Infinity }).data?.items ?? [];
  const actions = new Set(components.flatMap(({ slots, capabilities }) => (slots ? capabilities : [])));
  return (
    <FormDialog title="Schedule a task" submit="Schedule" onSubmit={schedule}>
      <Field label="Action" hint="The task waits until a worker offers this action.">
        <input name="action" list="offered-actions" autocomplete="off" autocapitalize="none" required />
      </Field>
      <datalist id="offered-actions">
        {[...actions].map((action) => (
          <option key={action} value={action} />
        ))}
      </datalist>
      <Field label="Name">
        <input name="name" placeholder="The same as the action" />
      </Field>
      <JsonField label="Payload" name="payload" hint="Any JSON value." />
      <div class="columns" style={{ '--column': '180px' }}>
        <PriorityField />
        <Field label="Start" hint="A delay such as 10m, or a timestamp.">
          <input name="runAt" placeholder="Now" />
        </Field>
      </div>
      <Field label="Dependencies" hint="The ids of tasks that must complete first.">
        <input name="dependencies" class="mono" />
      </Field>
    </FormDialog>
  );
}

async function schedule(value: (name: string) => string): Promise<void> {
  const action = value('action').trim();
  const body = {
    action,
    name: value('name').trim() || action,
    payload: jsonValue('The payload', value('payload')),
    priority: Number(value('priority')),
    runAt: value('runAt').trim() || undefined,
    dependencies: value('dependencies').match(/[^\s,]+/g) ?? [],
  };
  const { taskId } = (await api.post('/tasks', { body })) as Api<'TaskScheduled'>;
  toast(`Scheduled ${body.name}`);
  navigate(taskLink(taskId));
}
