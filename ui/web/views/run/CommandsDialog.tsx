// What the page can do with a run, as commands for a terminal.

import { useState } from 'preact/hooks';
import { apiUrl } from '../../api/client';
import { identity } from '../../api/session';
import { shellWord } from '../../format/text';
import { Command } from '../../kit/Copy';
import { Dialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import type { Report } from './steps';

/** The subcommands of `orc runs` with their labels and HTTP methods. */
const READS = { get: ['Show the run'], logs: ['Show the logs'], explain: ['Explain the status'] };
const WHILE_ACTIVE = {
  pause: ['Pause', 'POST'],
  resume: ['Resume', 'POST'],
  cancel: ['Cancel', 'POST'],
  terminate: ['Terminate', 'POST'],
};
const AFTER_THE_END = { retry: ['Retry', 'POST'], rerun: ['Rerun', 'POST'], delete: ['Delete', 'DELETE'] };

export function CommandsDialog({ run }: { run: Report }) {
  const [verb, setVerb] = useState('get');
  const verbs: Record<string, string[]> = { ...READS, ...(run.endedAt ? AFTER_THE_END : WHILE_ACTIVE) };
  const method = verbs[verb]?.[1];
  const route = verb === 'get' || verb === 'delete' ? '/runs/{id}' : `/runs/{id}/${verb}`;
  const url = new URL(apiUrl(route, { path: { id: run.id } }), location.href);
  const curl = [
    'curl',
    method && `-X ${method}`,
    identity.value?.mode === 'on' && '-H "Authorization: Bearer $ORC_TOKEN"',
    shellWord(url.href),
  ];
  return (
    <Dialog title="Copy a command" wide>
      <div class="stack">
        <Field label="Action">
          <select value={verb} onChange={(event) => setVerb(event.currentTarget.value)}>
            {Object.entries(verbs).map(([name, [label]]) => (
              <option key={name} value={name}>
                {label}
              </option>
            ))}
          </select>
        </Field>
        <Command text={`orc runs ${verb} ${run.id} --addr ${shellWord(url.origin)}`} />
        <Command text={curl.filter(Boolean).join(' ')} />
      </div>
    </Dialog>
  );
}
