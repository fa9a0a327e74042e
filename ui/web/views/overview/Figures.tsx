// The key figures of the cluster. Each one leads to the view that explains it.

import type { ComponentChildren } from 'preact';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { count, counted } from '../../format/text';
import { Elapsed } from '../../kit/Time';
import { isUp } from '../cluster/agreement';
import { ACTIVE } from '../runs/run-list';
import { periodOf, totalsOf } from './totals';

/** Tasks cause too many events to follow them here. */
const OFTEN = { everyMs: 5000 };

export function Figures({ status, isCurrent }: { status: Api<'Status'>; isCurrent: boolean }) {
  const { components, cluster } = status;
  const { workflowManager: runs, taskScheduler: tasks, componentCoordinator: coordinator } = components;
  const day = useQuery('/activity', { query: { window: '24h' } }).data;
  const backlog = useQuery('/tasks/backlog', {}, OFTEN).data?.items;
  const connected = useQuery('/components', { query: { status: 'connected' } }, { ...OFTEN, live: false })
    .data?.items;
  const [oldest] = (backlog ?? [])
    .filter(({ oldestAt }) => oldestAt)
    .sort((one, other) => (other.oldestAgeMs ?? 0) - (one.oldestAgeMs ?? 0));
  const { completed, failed } = totalsOf(day);
  const lag = Math.max(0, ...cluster.nodes.filter(isUp).map((node) => node.lag ?? 0));
  return (
    <div class="overview-figures">
      <Figure
        name="Active runs"
        href={link(['runs'], { status: ACTIVE.join() })}
        value={count(runs.activeWorkflows)}
        note={`${count(runs.queuedWorkflows)} queued · ${count(runs.waitingWorkflows)} waiting`}
      />
      <Figure
        name="Success rate"
        href={link(['runs'], { since: '24h' })}
        // Rounding down keeps a single failure from showing as 100%.
        value={completed + failed > 0 && `${Math.floor((1000 * completed) / (completed + failed)) / 10}%`}
        note={day && `${counted(completed + failed, 'run')} ${periodOf(day, '24h')}`}
      />
      <Figure
        name="Queued tasks"
        href={link(['tasks'], { status: 'queued' })}
        value={count(tasks.queuedTasks)}
        note={`${count(tasks.runningTasks)} running`}
      />
      <Figure
        name="Oldest waiting task"
        href={link(['tasks'], { status: 'queued', action: oldest?.action, sort: 'oldest' })}
        value={oldest && <Elapsed from={oldest.oldestAt} />}
        note={oldest ? oldest.action : backlog && 'No task waits'}
      />
      <Figure
        name="Workers"
        href={link(['workers'])}
        value={connected && count(connected.filter(({ slots }) => slots > 0).length)}
        note={counted(coordinator.freeSlots, 'free slot')}
      />
      <Figure
        name="Leader"
        href={link(['cluster'])}
        value={isCurrent ? (cluster.leader ?? 'None') : 'Unknown'}
        note={isCurrent ? `Term ${cluster.term} · lag ${count(lag)}` : undefined}
      />
    </div>
  );
}

function Figure(props: { name: string; href: string; value: ComponentChildren; note?: string }) {
  return (
    <a class="card overview-figure" href={props.href}>
      <span class="muted">{props.name}</span> <strong>{props.value || '–'}</strong>{' '}
      <span class="hint">{props.note}</span>
    </a>
  );
}
