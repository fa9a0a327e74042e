import { api } from '../../api/client';
import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { bytes } from '../../format/text';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { TextFilter } from '../../kit/Field';
import { Card, PageHeader } from '../../kit/Layout';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { toast } from '../../kit/Toasts';
import { shortRef } from '../repositories/change';
import { RunLink } from '../run/RunLink';
import { scopeOfName } from '../runs/permissions';

type Cache = Api<'Artifact'>;

const COLUMNS: Column<Cache>[] = [
  { title: 'Key', class: 'rest', cell: ({ name }) => <code title={name}>{name}</code> },
  { title: 'Workflow', cell: ({ workflow, inline }) => (inline ? `${workflow} (file)` : workflow) },
  { title: 'Scope', class: 'name', cell: ({ scope }) => (scope ? shortRef(scope) : 'Shared') },
  { title: 'Size', class: 'number', cell: (cache) => bytes(cache.bytes) },
  { title: 'Stored', cell: ({ createdAt }) => <Time at={createdAt} /> },
  { title: 'By', class: 'wide-only', cell: ({ runId }) => <RunLink id={runId} /> },
  {
    title: 'Change',
    cell: (cache) => (
      <Button
        id="delete-cache"
        need="operate"
        scope={scopeOfName(cache.workflow)}
        kind="danger"
        label={`Delete ${cache.name}`}
        onClick={() => openDelete(cache)}
      >
        Delete
      </Button>
    ),
  },
];

/** An item of a matrix stores the times of its files beside its cache, as `HASH@KEY`. */
const withoutTimes = (caches: Cache[]) => caches.filter(({ name }) => !/^[0-9a-f]{8}@/.test(name));

export function Caches() {
  useLive({ types: 'artifact.*' });
  const query = useQuery('/caches', { query: { workflow: param('workflow'), cursor: param('cursor') } });
  const empty = (
    <>
      No caches. A step with <code>cache.paths</code> stores one.
    </>
  );
  return (
    <>
      <PageHeader title="Caches">
        <TextFilter name="workflow" label="Workflow" />
      </PageHeader>
      <Card flush>
        <PagedTable
          label="Caches"
          query={query}
          columns={COLUMNS}
          rowKey={({ id }) => id}
          empty={empty}
          arrange={withoutTimes}
        />
      </Card>
    </>
  );
}

function openDelete({ id, name }: Cache): void {
  const remove = async () => {
    await api.delete('/caches/{id}', { path: { id } });
    toast('Deleted the cache');
  };
  openDialog(
    <FormDialog title={`Delete the cache ${name}?`} submit="Delete the cache" danger onSubmit={remove}>
      <p>The next step with this key stores a new one.</p>
    </FormDialog>,
  );
}
