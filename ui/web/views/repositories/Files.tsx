// The workflow files and schedules of a repository's default branch.

import { api } from '../../api/client';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { words } from '../../format/text';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { Card } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { type Column, PagedTable, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { PauseButton } from '../workflows/PauseButton';
import { fileName } from './change';
import { RunDialog } from './RunDialog';

type Props = { repo: Api<'RepoView'> };

const SCHEDULE_COLUMNS: Column<Api<'RepoScheduleView'>>[] = [
  { title: 'File', cell: runsLink },
  { title: 'Times', cell: ({ cron, timezone }) => <code>{`${cron} ${timezone}`}</code> },
  {
    title: 'Next run',
    cell: ({ next, paused }) => (paused ? <Status status="paused" /> : <Time at={next} />),
  },
  { title: 'On overlap', class: 'wide-only', cell: ({ overlap }) => words(overlap) },
  {
    title: 'Last run',
    class: 'wide-only',
    cell: ({ lastRunId }) => lastRunId && <a href={link(['runs', lastRunId])}>…{lastRunId.slice(-8)}</a>,
  },
  {
    title: 'Change',
    class: 'number',
    cell: ({ name = '', workflow, paused = false }) => (
      <PauseButton
        kind="schedule"
        name={name}
        workflow={workflow}
        paused={paused}
        send={(verb) => api.post(`/schedules/{id}/${verb}`, { path: { id: name }, body: {} })}
      />
    ),
  },
];

export function Files({ repo }: Props) {
  const query = useQuery('/repos/{repo}/files', { path: { repo: repo.name } }, { live: false });
  const columns: Column<Api<'RepoFileView'>>[] = [
    { title: 'File', cell: runsLink },
    {
      title: 'Name',
      class: 'wrap',
      cell: ({ title, error }) => (error ? <Status status="failed" label={`Invalid: ${error}`} /> : title),
    },
    {
      title: 'Start',
      class: 'number',
      cell: ({ file }) => (
        <Button
          id="run-file"
          label={`Run ${fileName(file)}`}
          need="write"
          scope={{ repo: repo.name }}
          onClick={() => openDialog(<RunDialog repo={repo} given={file} />)}
        >
          Run
        </Button>
      ),
    },
  ];
  return (
    <Card flush>
      <PagedTable
        label="Workflow files"
        query={query}
        columns={columns}
        rowKey={({ file }) => file}
        empty="The default branch has no workflow file in .orc/."
      />
    </Card>
  );
}

export function Schedules({ repo: { schedules = [] } }: Props) {
  if (schedules.length === 0) return null;
  return (
    <Card title="Schedules" flush>
      <Table
        label="Schedules"
        columns={SCHEDULE_COLUMNS}
        rows={schedules}
        rowKey={({ file, id }) => `${file} ${id}`}
      />
    </Card>
  );
}

function runsLink({ file, workflow }: { file: string; workflow: string }) {
  return <a href={link(['runs'], { workflow })}>{fileName(file)}</a>;
}
