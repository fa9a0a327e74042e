// The facts of a run, with links to its workflow and to related runs.

import { useQuery } from '../../api/query';
import { link, linkHere } from '../../app/location';
import { dollars, words } from '../../format/text';
import { Facts, Labels, userLabels } from '../../kit/Layout';
import { isNarrow } from '../../kit/media';
import { Status } from '../../kit/Status';
import { Elapsed, Time } from '../../kit/Time';
import { withoutGitLabels } from '../repositories/change';
import { triggerOf } from '../runs/columns';
import { isPublicReader, scopeOf } from '../runs/permissions';
import { RunLink } from './RunLink';
import type { Report } from './steps';

const REPEATS_MAX = 10;
const ORIGINS: Record<string, string> = { retry: 'Retry of', rerun: 'Rerun of' };

export function RunFacts({ run, isCall }: { run: Report; isCall: boolean }) {
  const { origin, parent, handlers = [] } = run;
  const { workflow } = scopeOf(run);
  const query = { origin: run.id, workflow, sort: 'createdAt', limit: REPEATS_MAX } as const;
  const repeats =
    useQuery('/runs', Boolean(run.endedAt) && !parent && !isPublicReader(run) && { query }).data?.items ?? [];
  const labels = userLabels(run.git ? withoutGitLabels(run.labels) : run.labels);
  const hasChildren = run.steps.some((step) => step.childRunId || step.items?.total);
  const facts = {
    Workflow: workflow ? (
      <a href={link(['workflows', workflow])}>{run.workflowVersion}</a>
    ) : (
      (run.git?.file ?? run.workflow)
    ),
    [run.startedAt ? 'Started' : 'Created']: <Time at={run.startedAt ?? run.createdAt} />,
    Duration: run.startedAt && <Elapsed from={run.startedAt} to={run.endedAt} />,
    Cost: run.costUsd !== undefined && dollars(run.costUsd, run.isCostGuessed),
    Trigger: triggerOf(run),
    User: run.labels['orc.user'],
    'Edited step': run.labels['orc.edited'],
    // The default group of a commit only repeats its branch.
    Group: !(run.git && run.group?.startsWith('refs/')) && run.group,
    'Stored signals': run.signals || undefined,
    Labels: Object.keys(labels).length > 0 && <Labels labels={labels} />,
    Parent: parent && <RunLink id={parent.runId} step={parent.step} />,
    'Started for': parent && roleOf(parent, isCall),
    [ORIGINS[origin?.how ?? ''] ?? 'Started by']: origin && <RunLink id={origin.runId} />,
    'Repeated as': repeats.length > 0 && (
      <span class="row">
        {repeats.map(({ id = '', status = '' }) => (
          <span key={id}>
            <RunLink id={id} /> <Status status={status} />
          </span>
        ))}
      </span>
    ),
    Cleanup: handlers.length > 0 && (
      <span class="row">
        {handlers.map(({ kind, runId, step }) => (
          <RunLink key={runId} id={runId}>
            {roleOf({ handler: kind, step })}
          </RunLink>
        ))}
      </span>
    ),
    Children: hasChildren && <a href={linkHere({ tab: 'children' })}>Show all</a>,
  };
  if (!isNarrow.value) return <Facts inline facts={facts} />;
  return (
    <details>
      <summary class="muted">About this run</summary>
      <Facts facts={facts} />
    </details>
  );
}

/** What a child run does for its parent: `evaluate[7]`, `On failure`, `Compensate deploy`, `Call 3 of main`. */
export function roleOf(child: { handler?: string; step?: string; index?: number }, isCall = false): string {
  const { handler, step, index } = child;
  if (isCall) return `Call ${(index ?? 0) + 1} of ${step}`;
  const path = index === undefined ? step : `${step}[${index}]`;
  return [handler && words(handler), path].filter(Boolean).join(' ');
}
