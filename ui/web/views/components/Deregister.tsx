import { api } from '../../api/client';
import { navigate } from '../../app/location';
import { counted } from '../../format/text';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { toast } from '../../kit/Toasts';
import type { Component } from './component';

/** A button that removes a component, and then opens the link `next`. */
export function Deregister({ component, next }: { component: Component; next: string }) {
  const { id, running, messagesQueued } = component;
  const deregister = async () => {
    await api.delete('/components/{id}', { path: { id } });
    toast(`Deregistered ${id}`);
    navigate(next);
  };
  const dialog = (
    <FormDialog title={`Deregister ${id}`} submit="Deregister" danger onSubmit={deregister}>
      <p>The cluster forgets this component. A program that still runs registers again.</p>
      {running > 0 && <p>It loses {counted(running, 'running task')}, which other workers can take.</p>}
      {messagesQueued > 0 && (
        <p>The dead-letter list receives its {counted(messagesQueued, 'queued message')}.</p>
      )}
    </FormDialog>
  );
  return (
    <Button id="deregister" need="operate" kind="danger" onClick={() => openDialog(dialog)}>
      Deregister
    </Button>
  );
}
