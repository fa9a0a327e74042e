// The versions of a workflow, and the difference between any two of them.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { linkHere, param, setParams } from '../../app/location';
import { Card } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { type Column, PagedTable } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { Diff } from '../diff/Diff';

const PAGE_SIZE = 10;

type Version = Api<'WorkflowVersionView'>;

export function Versions({ name, latest }: { name: string; latest: number }) {
  const query = useQuery('/workflows/{name}/versions', {
    path: { name },
    query: { limit: PAGE_SIZE, cursor: param('cursor') },
  });
  const to = Number(param('to')) || latest;
  const compared = { from: Number(param('from')) || Math.max(to - 1, 1), to };
  const choice = (side: 'from' | 'to', title: string): Column<Version> => ({
    title,
    cell: ({ version }) => (
      <input
        type="radio"
        class="workflow-choice"
        name={side}
        aria-label={`${title} version ${version}`}
        checked={compared[side] === version}
        onChange={() => setParams({ ...compared, [side]: version })}
      />
    ),
  });
  const columns: Column<Version>[] = [
    {
      title: 'Version',
      cell: ({ version }) => <a href={linkHere({ tab: 'definition', version })}>Version {version}</a>,
    },
    { title: 'Stored', cell: ({ createdAt }) => <Time at={createdAt} /> },
    { title: 'Digest', cell: ({ digest }) => <code>{digest.slice(0, 12)}</code>, class: 'wide-only' },
    choice('from', 'From'),
    choice('to', 'To'),
  ];
  return (
    <>
      <Card flush>
        <PagedTable
          label="Versions"
          query={query}
          columns={columns}
          rowKey={({ version }) => version}
          empty="No older versions."
        />
      </Card>
      {latest > 1 ? (
        <Changes name={name} {...compared} />
      ) : (
        <p class="empty">Once there is a second version, its changes appear here.</p>
      )}
    </>
  );
}

export function Changes({ name, from, to }: { name: string; from: number; to: number }) {
  const path = { name, version: from, other: to };
  const query = useQuery('/workflows/{name}/versions/{version}/diff/{other}', { path }, { live: false });
  const title = `Changes from version ${from} to version ${to}`;
  return (
    <Card title={title}>
      <Loaded query={query}>
        {({ same, diff }) =>
          same ? (
            <p class="empty">These versions have the same content.</p>
          ) : (
            <Diff label={title} diff={diff} />
          )
        }
      </Loaded>
    </Card>
  );
}
