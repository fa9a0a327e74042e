// How much of the cluster a repository and its forks use, and may use.

import type { Api } from '../../api/types';
import { bytes, count } from '../../format/text';
import { Card } from '../../kit/Layout';
import { type Column, Table } from '../../kit/Table';

const ROWS = [
  { key: 'runningTasks', title: 'Running tasks', format: count },
  { key: 'activeRuns', title: 'Active runs', format: count },
  { key: 'liveRuns', title: 'Live runs, with child runs', format: count },
  { key: 'definitionBytes', title: 'Definitions', format: bytes },
] as const;

export function Limits({ repo: { limits, forkLimits } }: { repo: Api<'RepoView'> }) {
  if (!limits || !forkLimits) return null;
  const column = (title: string, share: typeof limits): Column<(typeof ROWS)[number]> => ({
    title,
    class: 'number',
    cell: ({ key, format }) => `${format(share[key].used)} of ${format(share[key].max)}`,
  });
  return (
    <Card title="Limits" flush>
      <Table
        label="Limits"
        columns={[
          { title: 'Limit', class: 'wrap', cell: ({ title }) => title },
          column('Repository', limits),
          column('Forks', forkLimits),
        ]}
        rows={ROWS}
        rowKey={({ key }) => key}
      />
    </Card>
  );
}
