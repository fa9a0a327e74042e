import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { param } from '../../app/location';
import { Card } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { Elapsed, Time } from '../../kit/Time';
import { roleOf } from './RunFacts';
import { RunLink } from './RunLink';
import { isCall, type Report } from './steps';

const COLUMNS: Column<Api<'ChildView'>>[] = [
  { title: 'Status', cell: ({ status }) => <Status status={status} /> },
  { title: 'Workflow', class: 'wide-only', cell: ({ title, workflow }) => title ?? workflow },
  { title: 'Steps', class: 'number wide-only', cell: (child) => `${child.stepsDone} of ${child.stepsTotal}` },
  { title: 'Started', class: 'wide-only', cell: ({ startedAt }) => <Time at={startedAt} /> },
  {
    title: 'Duration',
    class: 'number',
    cell: (child) => <Elapsed from={child.startedAt} to={child.endedAt} />,
  },
];

export function ChildrenTab({ run }: { run: Report }) {
  const children = useQuery('/runs/{id}/children', {
    path: { id: run.id },
    query: { cursor: param('children') },
  });
  const role: Column<Api<'ChildView'>> = {
    title: 'Started for',
    cell: (child) => <RunLink id={child.id}>{roleOf(child, isCall(run, child)) || child.id}</RunLink>,
  };
  return (
    <Card flush>
      <PagedTable
        label="Child runs"
        query={children}
        cursorName="children"
        columns={[role, ...COLUMNS]}
        // The API lists the newest first, which would move all rows whenever a child starts.
        arrange={(rows) => rows.toReversed()}
        rowKey={(child) => child.id}
        empty="No child runs. Blocks, items, called workflows, calls of functions and cleanup steps run as children."
      />
    </Card>
  );
}
