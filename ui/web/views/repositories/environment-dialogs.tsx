// The dialogs that create, change, release and remove an environment.

import { api } from '../../api/client';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { FormDialog } from '../../kit/Dialog';
import { listValue, TextField } from '../../kit/Field';
import { toast } from '../../kit/Toasts';

const ROUTE = '/repos/{repo}/environments/{environment}';

type Props = { repo: string; environment: Api<'EnvironmentView'> };
type Setting = 'branches' | 'tags' | 'approvers' | 'workers' | 'audience';

/** Without `environment`, it creates one. */
export function EditEnvironment({ repo, environment: old }: Partial<Props> & { repo: string }) {
  const field = (name: Setting) => ({ name, value: [old?.[name] ?? []].flat().join(', ') });
  const save = async (value: (name: string) => string, form: FormData) => {
    const environment = old?.name ?? (await unusedName(repo, value('name').trim()));
    // A setting that is left out keeps its value, which another person may have changed meanwhile.
    const isChanged = (name: Setting) => form.has(name) && value(name) !== field(name).value;
    const list = (name: Setting) => (isChanged(name) ? listValue(value(name)) : undefined);
    const text = (name: Setting) => (isChanged(name) ? value(name).trim() : undefined);
    const body = {
      branches: list('branches'),
      tags: list('tags'),
      approvers: list('approvers'),
      workers: text('workers'),
      audience: text('audience'),
    };
    await api.put(ROUTE, { path: { repo, environment }, body });
    toast(`Saved ${environment}`);
  };
  return (
    <FormDialog title={old ? `Edit ${old.name}` : `New environment of ${repo}`} submit="Save" onSubmit={save}>
      {!old && <TextField name="name" label="Name" hint="Letters, digits, - and _." required />}
      <TextField
        {...field('branches')}
        label="Branches"
        hint="Patterns, separated by commas: main, release/*"
      />
      <TextField
        {...field('tags')}
        label="Tags"
        hint="If both lists are empty, the default branch and trusted tags may deploy."
      />
      <TextField
        {...field('approvers')}
        label="Approvers"
        hint="One of them must approve each deployment. Write user:LOGIN for a person, or a token’s name."
      />
      {may('operate') && (
        <TextField
          {...field('workers')}
          label="Reserved workers"
          hint="The name of their token. Only these workers run the deployments."
        />
      )}
      <TextField
        {...field('audience')}
        label="Audience of identity tokens"
        hint="Such as sts.amazonaws.com. With it, deployments get secrets.ORC_ID_TOKEN."
      />
      {old && <p class="hint">Changes also apply to deployments that still wait.</p>}
    </FormDialog>
  );
}

async function unusedName(repo: string, name: string): Promise<string> {
  if (!/^[\w-]+$/.test(name))
    throw new Error('the name of an environment has only letters, digits, `-` and `_`');
  const { items } = await api.get('/repos/{repo}/environments', { path: { repo } });
  if (items.some((other) => other.name === name)) {
    throw new Error('this environment exists already: choose “Edit” in its row');
  }
  return name;
}

export function ReleaseEnvironment({ repo, environment: { name } }: Props) {
  const release = async () => {
    await api.put(ROUTE, { path: { repo, environment: name }, body: { release: true } });
    toast(`Released ${name}`);
  };
  return (
    <FormDialog title={`End the hold of ${name}?`} submit="End the hold" onSubmit={release}>
      <p>
        The restored cluster does not know the deployments since its backup. First reject the commits that the
        target has had already. Open requests still need their answers.
      </p>
    </FormDialog>
  );
}

export function RemoveEnvironment({ repo, environment: { name } }: Props) {
  const remove = async () => {
    await api.delete(ROUTE, { path: { repo, environment: name } });
    toast(`Removed ${name}`);
  };
  return (
    <FormDialog
      title={`Remove ${name}?`}
      submit="Remove the environment"
      danger
      typeToConfirm={name}
      onSubmit={remove}
    >
      <p>Its secrets are deleted, and its waiting deployments fail. This cannot be undone.</p>
    </FormDialog>
  );
}
