import { api } from '../../api/client';
import type { Api } from '../../api/types';
import { Command } from '../../kit/Copy';
import { closeDialog, Dialog, FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { Notice } from '../../kit/Notice';
import { LIMITS } from './limits';

const ROLES: Record<Api<'TokenRole'>, string> = {
  viewer: 'reads',
  starter: 'starts and reads the workflows in its limits',
  developer: 'stores and runs workflows, writes keys',
  approver: 'reads and approves',
  operator: 'is a developer who also runs the cluster',
  worker: 'executes tasks',
  metrics: 'reads metrics',
  admin: 'does everything, and manages tokens',
};

export function NewToken() {
  return (
    <FormDialog title="New token" submit="Create" onSubmit={create}>
      <Field label="Name" hint="The person or program. The audit log shows this name.">
        <input name="name" autocomplete="off" autocapitalize="none" required />
      </Field>
      <fieldset class="settings-options settings-roles">
        <legend class="field-label">Roles</legend>
        {Object.entries(ROLES).map(([role, meaning]) => (
          <label key={role}>
            <input type="checkbox" name="roles" value={role} /> {role} <span class="hint">{meaning}</span>
          </label>
        ))}
      </fieldset>
      <Field
        label="Expires after"
        hint="Such as 30d or never. The default is 90d, and never for workers and metrics."
      >
        <input name="ttl" autocomplete="off" autocapitalize="none" />
      </Field>
      <details>
        <summary>Limits</summary>
        <div class="stack">
          <p class="hint">
            Patterns, separated by commas. * matches within one part of a name, ** any number of parts. In
            repos, * matches any text.
          </p>
          {LIMITS.map((kind) => (
            <Field key={kind} label={`Only these ${kind}`}>
              <input class="mono" name={kind} autocomplete="off" autocapitalize="none" />
            </Field>
          ))}
        </div>
      </details>
    </FormDialog>
  );
}

async function create(value: (name: string) => string, form: FormData): Promise<void> {
  const { name, token } = await api.post('/access/tokens', {
    body: {
      name: value('name').trim(),
      roles: form.getAll('roles') as Api<'TokenRole'>[],
      ttl: value('ttl').trim() || undefined,
      ...Object.fromEntries(LIMITS.map((kind) => [kind, value(kind).match(/[^\s,]+/g) ?? []])),
    },
  });
  openDialog(
    <Dialog title={`The token of ${name}`}>
      <div class="stack">
        <Notice tone="warn">
          Copy the token now. The cluster stores only its hash, and cannot show it again.
        </Notice>
        <Command text={token} />
        <div class="row end">
          <button type="button" class="button primary" onClick={closeDialog}>
            Done
          </button>
        </div>
      </div>
    </Dialog>,
  );
}
