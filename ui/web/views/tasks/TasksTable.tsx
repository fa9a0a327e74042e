import type { ComponentChildren } from 'preact';
import { type Query, useQuery } from '../../api/query';
import type { Api, Options } from '../../api/types';
import { param } from '../../app/location';
import { counted } from '../../format/text';
import { Priority } from '../../kit/Priority';
import { Status } from '../../kit/Status';
import { type Column, PagedTable } from '../../kit/Table';
import { Elapsed, Time } from '../../kit/Time';
import { RunLink } from '../run/RunLink';
import { taskLink, WorkerLink } from './links';
import { shownStatus } from './waits';

type Task = Api<'TaskView'>;

/** What a waiting task lacks, by the `reason` of its `waitingFor`. */
const OBSTACLES: Record<string, string> = {
  component: 'No worker',
  labels: 'No worker with its labels',
  slot: 'No free slot',
  limit: 'Limit reached',
  pause: 'Paused',
};

export const NAME_COLUMN: Column<Task> = {
  title: 'Task',
  class: 'name',
  cell: (task) => <a href={taskLink(task.id)}>{task.name}</a>,
};

export const ACTION_COLUMN: Column<Task> = {
  title: 'Action',
  class: 'name wide-only',
  cell: (task) => <code>{task.action}</code>,
};

const COLUMNS: Column<Task>[] = [
  { title: 'Status', cell: (task) => <Status status={shownStatus(task)} /> },
  NAME_COLUMN,
  ACTION_COLUMN,
  { title: 'Priority', class: 'wide-only', cell: (task) => <Priority level={task.priority} /> },
  { title: 'Details', class: 'name wide-only', cell: (task) => <Situation task={task} /> },
];

/** These columns make room for the panel. */
const MORE_COLUMNS: Column<Task>[] = [
  { title: 'Run', class: 'wide-only', cell: ({ runId }) => runId && <RunLink id={runId} /> },
  {
    title: 'Wait to start',
    class: 'number wide-only',
    cell: (task) => <Elapsed from={task.createdAt} to={task.startedAt ?? task.endedAt} />,
  },
  { title: 'Created', class: 'number', cell: (task) => <Time at={task.createdAt} /> },
];

/** One page of tasks. The parameter `cursorName` of the address holds the cursor. */
export function TasksTable(props: {
  label: string;
  filter: Options<'get', '/tasks'>['query'];
  cursorName?: string;
  empty: ComponentChildren;
}) {
  const { cursorName = 'cursor' } = props;
  const tasks = useQuery('/tasks', { query: { ...props.filter, cursor: param(cursorName) } });
  return (
    <PagedTable
      label={props.label}
      // Without `fields`, a row has all fields.
      query={tasks as Query<{ items: Task[] }>}
      cursorName={cursorName}
      columns={param('task') ? COLUMNS : [...COLUMNS, ...MORE_COLUMNS]}
      rowKey={(task) => task.id}
      selected={param('task')}
      // One request examines a limited number of tasks.
      empty={tasks.data?.nextCursor ? 'No match so far. The next page searches more tasks.' : props.empty}
    />
  );
}

/** Where a task runs, what it waits for, or why it failed. */
function Situation({ task }: { task: Task }) {
  if (task.endedAt) return <code title={task.error?.message}>{task.error?.code}</code>;
  if (!task.waitingFor)
    return (
      <p class="muted">
        On <WorkerLink id={task.component} />
      </p>
    );
  const { reason, detail, on = [], until } = task.waitingFor;
  const obstacle = reason === 'dependencies' ? `Depends on ${counted(on.length, 'task')}` : OBSTACLES[reason];
  return (
    <span class="muted" title={detail}>
      {until ? (
        <>
          Starts <Time at={until} />
        </>
      ) : (
        (obstacle ?? detail)
      )}
    </span>
  );
}
