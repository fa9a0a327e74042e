// The columns of a list of runs.

import { link } from '../../app/location';
import { counted, dollars, words } from '../../format/text';
import { CopyId } from '../../kit/Copy';
import { Labels, userLabels } from '../../kit/Layout';
import { Meter } from '../../kit/Meter';
import { lookOf, Status } from '../../kit/Status';
import { Elapsed, Time } from '../../kit/Time';
import type { Column } from '../../kit/VirtualTable';
import { ChangeCell } from '../repositories/change';
import type { Run } from './run-list';

export const TRIGGERS: Record<string, string> = {
  api: 'API',
  cli: 'Command line',
  cron: 'Schedule',
  webhook: 'Hook',
  workflow: 'Workflow',
  event: 'Event',
  after: 'After a run',
  push: 'Push',
  pull_request: 'Pull request',
  manual: 'Manual',
  issue: 'Issue',
  failure: 'Failure',
  review: 'Review',
  comment: 'Comment',
};

export const COLUMNS: Column<Run>[] = [
  {
    class: 'runs-status',
    title: 'Status',
    cell: (run) =>
      run.awaitsWorker ? <Status status="warning" label="No worker" /> : <Status status={run.status} />,
  },
  { class: 'runs-name clip', title: 'Run', cell: runLink },
  {
    class: 'runs-labels clip',
    title: 'Commit or labels',
    cell: ({ git, labels }) => (git ? <ChangeCell git={git} /> : <Labels labels={userLabels(labels)} />),
  },
  { class: 'runs-id', title: 'Id', cell: (run) => <CopyId id={run.id} short /> },
  { class: 'runs-trigger', title: 'Trigger', cell: triggerOf },
  { class: 'runs-steps', title: 'Steps', cell: progress },
  { class: 'runs-started', title: 'Started', cell: (run) => <Time at={run.startedAt ?? run.createdAt} /> },
  {
    class: 'runs-duration number',
    title: 'Duration',
    cell: (run) => <Elapsed from={run.startedAt} to={run.endedAt} />,
  },
];

export const COST_COLUMN: Column<Run> = {
  class: 'runs-cost number',
  title: 'Cost',
  cell: ({ costUsd, isCostGuessed }) =>
    costUsd !== undefined && (
      <span title={dollars(costUsd, isCostGuessed)}>{`${isCostGuessed ? '≈ ' : ''}${dollars(costUsd)}`}</span>
    ),
};

export function triggerOf({ git, startedBy }: Pick<Run, 'git' | 'startedBy'>): string {
  const isFromRun = ['workflow', 'event', 'after'].includes(startedBy);
  return git && !isFromRun ? words(git.event) : (TRIGGERS[startedBy] ?? startedBy);
}

function runLink({ id, workflow, title, git }: Run) {
  // The next column names the repository.
  const short = git ? workflow.replace(`${git.repo}/.orc/`, '') : workflow;
  const name = title ? `${short} · ${title}` : short;
  return (
    <a href={link(['runs', id])} title={name} aria-label={`${name} ${id}`}>
      {name}
    </a>
  );
}

function progress({ status, stepsDone, stepsTotal, endedAt }: Run) {
  // Failed and skipped steps count as done, so the bar of such a run would be full.
  if (endedAt && status !== 'completed') return <span class="muted">{counted(stepsTotal, 'step')}</span>;
  return (
    <>
      <Meter share={stepsDone / (stepsTotal || 1)} tone={lookOf(status).tone} />
      <span class="muted number">{`${stepsDone}/${stepsTotal}`}</span>
    </>
  );
}
