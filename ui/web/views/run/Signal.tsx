import { api } from '../../api/client';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field, JsonField, jsonValue } from '../../kit/Field';
import { toast } from '../../kit/Toasts';
import { scopeOf } from '../runs/permissions';
import type { Report, Step } from './steps';

/** The dialog suggests the signals that `steps` wait for. */
export function SignalButton({ id, run, steps }: { id: string; run: Report; steps: Step[] }) {
  const awaited = [...new Set(steps.flatMap((step) => (!step.endedAt && step.signal) || []))];
  return (
    <Button
      id={id}
      need="write"
      scope={scopeOf(run)}
      kind={awaited.length > 0 ? 'primary' : undefined}
      onClick={() => openDialog(<SignalDialog id={run.id} awaited={awaited} />)}
    >
      Send a signal
    </Button>
  );
}

function SignalDialog({ id, awaited }: { id: string; awaited: string[] }) {
  const send = async (value: (name: string) => string) => {
    const name = value('name').trim();
    await api.post('/runs/{id}/signals/{name}', {
      path: { id, name },
      body: jsonValue('Data', value('data')),
    });
    toast(`Sent the signal ${name}`);
  };
  return (
    <FormDialog title="Send a signal" submit="Send" onSubmit={send}>
      <Field label="Name" hint="The run keeps the signal until a step waits for it.">
        <input name="name" list="run-signals" defaultValue={awaited[0]} autocapitalize="none" required />
      </Field>
      <datalist id="run-signals">
        {awaited.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      <JsonField
        label="Data (optional)"
        name="data"
        hint="JSON. It becomes the output of the waiting step."
      />
    </FormDialog>
  );
}
