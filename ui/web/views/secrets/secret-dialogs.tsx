// The dialogs that store, replace and delete a secret.

import { useState } from 'preact/hooks';
import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { FormDialog } from '../../kit/Dialog';
import { Field, listValue, TextField } from '../../kit/Field';
import { Loaded } from '../../kit/Notice';
import { toast } from '../../kit/Toasts';
import { audienceOf, shortName } from './wording';

type Secret = Api<'SecretView'>;

/** A choice beside the environments, none of which can have this name. */
const ALL_BRANCHES = '*';

/** Without `repo`, the secret belongs to the cluster. */
export function NewSecret({ repo }: { repo?: string }) {
  const environments = useQuery('/repos/{repo}/environments', repo !== undefined && { path: { repo } }, {
    everyMs: Infinity,
  });
  const create = async (value: (name: string) => string) => {
    const environment = value('audience') === ALL_BRANCHES ? '' : value('audience');
    if (!/^[A-Z0-9_]+$/.test(value('name').trim())) {
      throw new Error('the name of a secret has only capital letters, digits and underscores');
    }
    const name = [repo, environment, value('name').trim()].filter(Boolean).join(':');
    if ((await api.get('/secrets')).items.some((secret) => secret.name === name)) {
      throw new Error('this secret exists already: choose “Replace” in its row');
    }
    await store({ name, repo, environment }, value);
  };
  return (
    <FormDialog title={`New secret of ${repo ?? 'the cluster'}`} submit="Store" onSubmit={create}>
      <TextField name="name" label="Name" hint="Capital letters, digits and underscores." required />
      <ValueField />
      {repo ? (
        <Loaded query={environments}>
          {({ items }) => <AudienceField repo={repo} environments={items.map(({ name }) => name)} />}
        </Loaded>
      ) : (
        <WorkflowsField workflows={[]} />
      )}
    </FormDialog>
  );
}

export function ReplaceSecret({ secret }: { secret: Secret }) {
  const { repo, environment, branches, workflows } = secret;
  return (
    <FormDialog title={`Replace ${secret.name}`} submit="Replace" onSubmit={(value) => store(secret, value)}>
      <ValueField />
      {!repo && <WorkflowsField workflows={workflows} />}
      {repo && !environment && <AudienceField repo={repo} environments={[]} branches={branches} />}
    </FormDialog>
  );
}

export function DeleteSecret({ secret: { name } }: { secret: Secret }) {
  const remove = async () => {
    await api.delete('/secrets/{name}', { path: { name } });
    toast(`Deleted ${shortName(name)}`);
  };
  return (
    <FormDialog title={`Delete ${name}?`} submit="Delete the secret" danger onSubmit={remove}>
      <p>Steps no longer get this value. This cannot be undone.</p>
    </FormDialog>
  );
}

async function store(
  { name, repo, environment }: Pick<Secret, 'name' | 'repo' | 'environment'>,
  value: (name: string) => string,
): Promise<void> {
  const body = {
    // As in `orc secret set`, a single line loses its line break.
    value: value('value').replace(/^(.*)\n$/, '$1'),
    workflows: repo ? undefined : listValue(value('workflows')),
    branches: repo && !environment ? value('audience') === ALL_BRANCHES : undefined,
  };
  await api.put('/secrets/{name}', { path: { name }, body });
  toast(`Stored ${shortName(name)}`);
}

/** A password field would drop the line breaks of a key, and a spell checker may send text to a server. */
function ValueField() {
  return (
    <Field label="Value" hint="It cannot be shown again.">
      <textarea
        class="mono"
        name="value"
        rows={4}
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        required
      />
    </Field>
  );
}

function AudienceField(props: { repo: string; environments: string[]; branches?: boolean }) {
  const { repo } = props;
  const [chosen, setChosen] = useState(props.branches ? ALL_BRANCHES : '');
  return (
    <Field
      label="Available to"
      hint={chosen === ALL_BRANCHES && 'Every person who can push a branch can read it.'}
    >
      <select name="audience" value={chosen} onChange={(event) => setChosen(event.currentTarget.value)}>
        <option value="">{audienceOf({ repo })}</option>
        <option value={ALL_BRANCHES}>{audienceOf({ repo, branches: true })}</option>
        {props.environments.map((environment) => (
          <option key={environment} value={environment}>
            {audienceOf({ environment })}
          </option>
        ))}
      </select>
    </Field>
  );
}

function WorkflowsField({ workflows }: { workflows: string[] }) {
  return (
    <TextField
      name="workflows"
      label="Only these stored workflows"
      hint="Patterns, separated by commas. Without any, all workflows outside repositories get the secret."
      value={workflows.join(', ')}
    />
  );
}
