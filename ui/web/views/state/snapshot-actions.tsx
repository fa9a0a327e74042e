// The dialogs that create, restore and delete a snapshot.

import { api } from '../../api/client';
import type { Api } from '../../api/types';
import { link, navigate, setParams } from '../../app/location';
import { count, counted } from '../../format/text';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast, toastError } from '../../kit/Toasts';
import { Changes } from './Changes';

export type Snapshot = Api<'SnapshotView'>;

export function nameOf({ name, automatic, rev }: Snapshot): string {
  return name ?? `${automatic ? 'Automatic' : 'Unnamed'} at revision ${count(rev)}`;
}

export function openCreateSnapshot(): void {
  const create = async (value: (name: string) => string) => {
    const body = { name: value('name').trim() || undefined, description: value('description') || undefined };
    const created = await api.post('/state/snapshots', { body });
    toast(`Created a snapshot of ${counted(created.keys, 'key')}`);
    created.warnings?.forEach(toastError);
    navigate(link(['state'], { tab: 'snapshots', snapshot: created.id }));
  };
  openDialog(
    <FormDialog title="New snapshot" submit="Create" onSubmit={create}>
      <Field label="Name (optional)">
        <input name="name" autocomplete="off" />
      </Field>
      <Field label="Description (optional)">
        <input name="description" autocomplete="off" />
      </Field>
    </FormDialog>,
  );
}

export function openRestoreSnapshot(snapshot: Snapshot): void {
  const preview = async (value: (name: string) => string) => {
    const options = { prefix: value('prefix').trim() || undefined, keepNew: Boolean(value('keepNew')) };
    const dryRun = await restore(snapshot, { ...options, dryRun: true });
    if (dryRun.keys === 0) throw new Error('there is nothing to restore: these keys are as in the snapshot');
    confirmRestore(snapshot, options, dryRun);
  };
  openDialog(
    <FormDialog title={`Restore ${nameOf(snapshot)}`} submit="Show what would change" onSubmit={preview}>
      <Field label="Only keys that start with" hint="If this is empty, all keys are restored.">
        <input class="mono" name="prefix" autocomplete="off" autocapitalize="none" />
      </Field>
      <label class="row">
        <input type="checkbox" name="keepNew" /> Keep keys that the snapshot does not have
      </label>
    </FormDialog>,
  );
}

function confirmRestore(
  snapshot: Snapshot,
  options: Api<'RestoreSnapshot'>,
  dryRun: Api<'SnapshotRestored'>,
) {
  const { keys, changes = [] } = dryRun;
  const submit = async () => toast(`Restored ${counted((await restore(snapshot, options)).keys, 'key')}`);
  openDialog(
    <FormDialog
      title={`Restore ${nameOf(snapshot)}`}
      submit="Restore"
      typeToConfirm="restore"
      danger
      wide
      onSubmit={submit}
    >
      <p>
        This would change <strong>{counted(keys, 'key')}</strong> at once. It cannot be undone, and it also
        reverts changes that are made after this preview.
        {changes.length < keys && ` The list shows the first ${count(changes.length)}.`}
      </p>
      <Changes changes={changes} />
    </FormDialog>,
  );
}

function restore({ id }: Snapshot, body: Api<'RestoreSnapshot'>): Promise<Api<'SnapshotRestored'>> {
  return api.post('/state/snapshots/{id}/restore', { path: { id }, body });
}

export function openDeleteSnapshot(snapshot: Snapshot): void {
  const remove = async () => {
    await api.delete('/state/snapshots/{id}', { path: { id: snapshot.id } });
    toast(`Deleted ${nameOf(snapshot)}`);
    setParams({ snapshot: '', to: '', cursor: '' });
  };
  openDialog(
    <FormDialog title={`Delete ${nameOf(snapshot)}`} submit="Delete" danger onSubmit={remove}>
      <p>The snapshot cannot be restored afterwards. The current keys stay as they are.</p>
    </FormDialog>,
  );
}
