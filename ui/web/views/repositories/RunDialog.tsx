// The dialog that runs a branch or tag, or one of its workflow files with inputs.

import { useState } from 'preact/hooks';
import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link, linkHere, navigate } from '../../app/location';
import { FormDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { ErrorNotice, Notice } from '../../kit/Notice';
import type { Form } from '../forms/form';
import { InputFields, inputsForm, readForm } from '../forms/InputFields';
import { fileName } from './change';

export function RunDialog({ repo, given = '' }: { repo: Api<'RepoView'>; given?: string }) {
  const [ref, setRef] = useState(repo.defaultBranch);
  const [file, setFile] = useState(given);
  const path = { repo: repo.name };
  const query = useQuery('/repos/{repo}/files', ref !== '' && { path, query: { ref } }, {
    everyMs: Infinity,
  });
  const files = query.data?.items ?? [];
  const chosen = files.find((listed) => listed.file === file);
  const form = inputsForm({ inputs: chosen?.inputs ?? undefined });
  const start = async (value: (name: string) => string, data: FormData) => {
    const inputs = file ? textsOf(form, readForm(form, data)) : undefined;
    const body = { ref: value('ref').trim(), file: file || undefined, inputs };
    const { runs } = await api.post('/repos/{repo}/runs', { path, body });
    navigate(runs.length === 1 ? link(['runs', ...runs]) : linkHere({ tab: 'deliveries' }));
  };
  return (
    <FormDialog
      title={`Run ${repo.name}`}
      submit="Start"
      unavailable={file !== '' && !chosen && 'choose a file of this branch or tag'}
      onSubmit={start}
    >
      <Field label="Branch or tag">
        <input
          name="ref"
          defaultValue={repo.defaultBranch}
          autocomplete="off"
          required
          onChange={(event) => setRef(event.currentTarget.value.trim())}
        />
      </Field>
      <Field label="Workflow file" hint={file && 'Runs whatever its triggers are, and sets no status.'}>
        <select value={file} onChange={(event) => setFile(event.currentTarget.value)}>
          <option value="">All that a push would start</option>
          {[...new Set([...files.map((listed) => listed.file), file])].filter(Boolean).map((name) => (
            <option key={name} value={name}>
              {fileName(name)}
            </option>
          ))}
        </select>
      </Field>
      {query.error !== undefined && <ErrorNotice error={query.error} />}
      {file && query.data && !chosen && <Notice tone="warn">This branch or tag lacks the file.</Notice>}
      {chosen?.error && <Notice tone="warn">The file is invalid: {chosen.error}</Notice>}
      {chosen && !chosen.error && <InputFields key={`${ref} ${file}`} form={form} />}
    </FormDialog>
  );
}

/** The cluster reads each text as JSON, unless the file declares a string. */
function textsOf({ fields }: Form, values: Record<string, unknown> = {}): Record<string, string> {
  const isString = (name: string) => fields?.find((field) => field.name === name)?.type === 'string';
  const entries = Object.entries(values).map(([name, value]) => [
    name,
    isString(name) ? String(value) : JSON.stringify(value),
  ]);
  return Object.fromEntries(entries);
}
