import { api } from '../../api/client';
import { link } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast } from '../../kit/Toasts';
import type { Component } from '../components/component';
import { Deregister } from '../components/Deregister';

export function WorkerActions({ worker }: { worker: Component }) {
  const unavailable = worker.status === 'disconnected' && 'The worker is not connected';
  return (
    <>
      <Button id="drain" need="operate" unavailable={unavailable} onClick={() => openDrain(worker)}>
        Drain
      </Button>
      <Button
        id="evict"
        need="operate"
        kind="danger"
        unavailable={unavailable}
        onClick={() => openEvict(worker)}
      >
        Evict
      </Button>
      <Deregister component={worker} next={link(['workers'])} />
    </>
  );
}

function openDrain({ id }: Component): void {
  const submit = (value: (name: string) => string) => drain(id, value('deadline').trim() || undefined);
  openDialog(
    <FormDialog title={`Drain ${id}`} submit="Drain" onSubmit={submit}>
      <p>
        The worker receives no more tasks, and finishes the running ones. Then it exits, unless it polls for
        its tasks.
      </p>
      <Field label="Deadline (optional)" hint="Such as 10m. Tasks that still run then go to other workers.">
        <input name="deadline" autocapitalize="none" />
      </Field>
    </FormDialog>,
  );
}

/** An eviction is a drain without time to finish. A deregistered worker would just register again. */
function openEvict({ id, running }: Component): void {
  openDialog(
    <FormDialog title={`Evict ${id}`} submit="Evict" danger onSubmit={() => drain(id, 0)}>
      <p>The worker receives no more tasks. It exits at once, unless it polls for its tasks.</p>
      {running > 0 && <p>It loses {counted(running, 'running task')}, which other workers can take.</p>}
    </FormDialog>,
  );
}

async function drain(id: string, deadline: string | number | undefined): Promise<void> {
  await api.post('/components/{id}/drain', { path: { id }, body: { deadline } });
  toast(`${id} receives no more tasks`);
}
