import { useEffect, useState } from 'preact/hooks';
import { isLive } from '../api/live';
import { offlineSince } from '../api/nodes';
import { useQuery } from '../api/query';
import { identity, may } from '../api/session';
import type { Api } from '../api/types';
import { count } from '../format/text';
import { openDialog } from '../kit/Dialog';
import { isNarrow } from '../kit/media';
import { isUp } from '../views/cluster/agreement';
import { link, segments } from './location';
import { Palette } from './Palette';
import { allowedSections, startPath } from './sections';

export function Navigation({ onSkip }: { onSkip: () => void }) {
  // This call also notices a node that has fallen silent, long before the stream would.
  const last = useQuery('/status', may('read') && { query: { consistency: 'stale' } }, {
    everyMs: 5000,
  }).data;
  const status = offlineSince.value ? undefined : last;
  const counts = status ? countsOf(status) : {};
  const caller = identity.value;
  return (
    <header class="sidebar">
      <button type="button" class="skip button" onClick={onSkip}>
        Skip to the content
      </button>
      <a class="brand" href={link([])}>
        <img src="icon.svg" alt="" width="18" height="18" />
        orc
      </a>
      <button type="button" class="search" data-testid="palette" onClick={() => openDialog(<Palette />)}>
        Go to… <kbd class="wide-only">Ctrl K</kbd>
      </button>
      <Sections counts={counts} />
      <div class="connection wide-only" data-testid="connection" data-live={isLive.value}>
        {status && <p>{`${isLive.value ? 'Live from' : 'Connected to'} ${status.cluster.seenBy}`}</p>}
        {caller && caller.kind !== 'anonymous' && <p>Signed in as {caller.name}</p>}
        {caller && caller.mode !== 'on' && <p>Access is open</p>}
      </div>
    </header>
  );
}

/** A phone shows the groups only on request. */
function Sections({ counts }: { counts: Record<string, string> }) {
  const [current] = segments();
  const [isExpanded, setExpanded] = useState(false);
  useEffect(() => setExpanded(false), [current]);
  const sections = allowedSections();
  const groups = [...new Set(sections.flatMap(({ group }) => group ?? []))];
  const linksOf = (name?: string) =>
    sections
      .filter(({ group }) => group === name)
      .map(({ path, title }) => (
        <a
          key={path}
          href={link([path])}
          aria-current={path === (current ?? (identity.value && startPath())) ? 'page' : undefined}
        >
          {title} <span class="number">{counts[path]}</span>
        </a>
      ));
  return (
    <nav aria-label="Views">
      <div class="sections-main">
        {linksOf()}
        {isNarrow.value && (
          <button
            type="button"
            class="opener"
            aria-expanded={isExpanded}
            onClick={() => setExpanded(!isExpanded)}
          >
            More
          </button>
        )}
      </div>
      {(isExpanded || !isNarrow.value) &&
        groups.map((name) => (
          <fieldset key={name}>
            <legend>{name}</legend>
            {linksOf(name)}
          </fieldset>
        ))}
    </nav>
  );
}

/** The amount of current work in each section. */
function countsOf({ components, cluster }: Api<'Status'>): Record<string, string> {
  const { workflowManager: runs, taskScheduler: tasks } = components;
  const unlessZero = (number: number) => (number > 0 ? count(number) : '');
  return {
    runs: unlessZero(runs.activeWorkflows + runs.queuedWorkflows + runs.waitingWorkflows),
    tasks: unlessZero(tasks.queuedTasks + tasks.runningTasks),
    components: unlessZero(components.componentCoordinator.connectedComponents),
    state: unlessZero(components.stateManager.keys),
    cluster: `${cluster.nodes.filter(isUp).length}/${cluster.nodes.length}`,
  };
}
