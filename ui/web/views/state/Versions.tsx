import { useState } from 'preact/hooks';
import { api } from '../../api/client';
import type { Api } from '../../api/types';
import { link, linkHere, param } from '../../app/location';
import { count } from '../../format/text';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Card } from '../../kit/Layout';
import { Prose } from '../../kit/Notice';
import { type Column, Table } from '../../kit/Table';
import { absoluteTime, Time } from '../../kit/Time';
import { type Entry, restoreVersion } from './writes';

type Version = Api<'StateVersion'>;

const PREVIEW_CHARACTERS = 100;

export function Versions({ name, entry, versions }: { name: string; entry?: Entry; versions: Version[] }) {
  const [writers, setWriters] = useState<Map<number, string> | undefined>(undefined);
  const restoreButton = ({ version, value }: Version) =>
    value !== undefined &&
    version !== entry?.version && (
      <Button
        id="restore-version"
        need="write"
        scope={{ key: name }}
        label={`Restore version ${version}`}
        onClick={() => restore(name, version, entry)}
      >
        Restore
      </Button>
    );
  const columns: Column<Version>[] = [
    {
      title: 'Version',
      cell: ({ version }) => (
        <a href={linkHere({ from: '', to: version })} aria-label={`Changes of version ${version}`}>
          {version}
        </a>
      ),
    },
    { title: 'Written', cell: ({ at }) => <Time at={at} /> },
    ...(writers ? [{ title: 'By', cell: ({ rev }: Version) => writers.get(rev) ?? 'Not recorded' }] : []),
    { title: 'Revision', class: 'number wide-only', cell: ({ rev }) => count(rev) },
    { title: 'Value', class: 'rest wide-only', cell: preview },
    {
      title: 'Change',
      cell: (version) =>
        restoreButton(version) || (version.version === entry?.version && <span class="muted">Current</span>),
    },
  ];
  const showWriters = (
    <Button id="show-writers" need="admin" onClick={() => writersOf(name).then(setWriters)}>
      Show the writers
    </Button>
  );
  return (
    <Card title="Versions" actions={showWriters} flush>
      <div class="state-versions">
        <Table
          label="Versions"
          columns={columns}
          rows={versions}
          rowKey={({ version }) => version}
          selected={Number(param('to'))}
        />
      </div>
      {writers?.size === 0 && (
        <p class="hint card-body">
          <Prose text="The audit log records the callers that write keys only after `orc access on --audit all`." />
        </p>
      )}
    </Card>
  );
}

function preview({ value, restoredFrom }: Version) {
  if (value === undefined) return <span class="muted">Deleted or expired</span>;
  const source = Number(restoredFrom) ? (
    `version ${restoredFrom}`
  ) : (
    <a href={link(['state'], { tab: 'snapshots', snapshot: restoredFrom })}>a snapshot</a>
  );
  return (
    <>
      {restoredFrom && <span class="label">From {source}</span>}{' '}
      <code>{JSON.stringify(value).slice(0, PREVIEW_CHARACTERS)}</code>
    </>
  );
}

function restore(key: string, version: number, entry: Entry | undefined) {
  const run = () => restoreVersion(key, version, entry);
  if (!entry?.expiresAt) return run();
  return openDialog(
    <FormDialog title={`Restore version ${version}`} submit="Restore without expiry" onSubmit={run}>
      <p>
        <code>{key}</code> expires at {absoluteTime(entry.expiresAt)}. A restored version does not expire.
        Edit the key afterwards to set a new expiry.
      </p>
    </FormDialog>,
  );
}

/** The callers by revision. The audit log records each read of itself, so this runs only on request. */
async function writersOf(key: string): Promise<Map<number, string>> {
  const { items } = await api.get('/access/log', {
    query: { what: 'state.*', subject: key, sort: '-seq', limit: 500 },
  });
  return new Map(items.map(({ rev, data }) => [rev, (data as { name: string }).name]));
}
