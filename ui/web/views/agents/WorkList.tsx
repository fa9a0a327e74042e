// One row for each issue. A phone gets a list, because a table would hide who has to act.

import type { ComponentChildren } from 'preact';
import { counted, visible } from '../../format/text';
import { isNarrow } from '../../kit/media';
import { Status } from '../../kit/Status';
import { type Column, Table } from '../../kit/Table';
import { Time } from '../../kit/Time';
import { fileName } from '../repositories/change';
import { RunLink } from '../run/RunLink';
import { Cost, money } from './amounts';
import { Issue, keyOf, PlanLink, PullRequests, Reason, type Work, WorkEntry } from './work';

const COLUMNS: Column<Work>[] = [
  {
    title: 'Issue',
    class: 'wrap agents-issue',
    cell: (work) => (
      <>
        <div class="agents-title">
          <Issue work={work} />
        </div>
        <p class="hint row">
          {work.repo} · {visible(fileName(work.file))} <PlanLink work={work} />
        </p>
      </>
    ),
  },
  { title: 'Pull request', class: 'folds', cell: (work) => <PullRequests work={work} /> },
  { title: 'Phase', cell: (work) => <Status status={work.phase} /> },
  { title: 'Who has to act, and why', class: 'wrap agents-reason', cell: (work) => <Reason work={work} /> },
  { title: 'Rounds', class: 'number', cell: (work) => work.rounds },
  { title: 'Cost', class: 'number', cell: (work) => <Cost {...work} /> },
  {
    title: 'Last run',
    cell: ({ runId, activeAt }) =>
      runId && (
        <RunLink id={runId}>
          <Time at={activeAt} />
        </RunLink>
      ),
  },
];

export function WorkList({ rows, empty }: { rows: Work[]; empty: ComponentChildren }) {
  if (!isNarrow.value || rows.length === 0) {
    return <Table label="Issues" columns={COLUMNS} rows={rows} rowKey={keyOf} empty={empty} />;
  }
  return (
    <ul class="list agents-list" aria-label="Issues">
      {rows.map((work) => (
        <li key={keyOf(work)}>
          <WorkEntry
            work={work}
            note={
              work.runId && `${counted(work.rounds, 'round')} · ${money(work.costUsd, work.isCostGuessed)}`
            }
          />
        </li>
      ))}
    </ul>
  );
}
