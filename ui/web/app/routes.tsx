import type { ComponentType } from 'preact';
import { identity, may } from '../api/session';
import { Cluster } from '../views/cluster/Cluster';
import { Components } from '../views/components/Components';
import { Events } from '../views/events/Events';
import { Overview } from '../views/overview/Overview';
import { Run } from '../views/run/Run';
import { Runs } from '../views/runs/Runs';
import { Settings } from '../views/settings/Settings';
import { State } from '../views/state/State';
import { Tasks } from '../views/tasks/Tasks';
import { Worker } from '../views/workers/Worker';
import { Workers } from '../views/workers/Workers';
import { Workflow } from '../views/workflows/Workflow';
import { Workflows } from '../views/workflows/Workflows';

export interface Section {
  /** The first segment of the path. */
  path: string;
  title: string;
  /** The key that opens the section after `g`. */
  key: string;
  List: ComponentType;
  /** The view of `path/id`. */
  Detail?: ComponentType<{ id: string }>;
  /** Whether a token that cannot read everything may still use the section. */
  allowsLimited?: () => boolean;
}

const hasWorkflows = () => Boolean(identity.value?.workflows?.length);
const hasKeys = () => Boolean(identity.value?.keys?.length);

export const SECTIONS: Section[] = [
  { path: '', title: 'Overview', key: 'o', List: Overview },
  { path: 'runs', title: 'Runs', key: 'r', List: Runs, Detail: Run, allowsLimited: hasWorkflows },
  {
    path: 'workflows',
    title: 'Workflows',
    key: 'w',
    List: Workflows,
    Detail: Workflow,
    allowsLimited: hasWorkflows,
  },
  { path: 'tasks', title: 'Tasks', key: 't', List: Tasks },
  { path: 'workers', title: 'Workers', key: 'k', List: Workers, Detail: Worker },
  { path: 'components', title: 'Components', key: 'm', List: Components },
  { path: 'state', title: 'State', key: 's', List: State, allowsLimited: hasKeys },
  { path: 'events', title: 'Events', key: 'e', List: Events },
  { path: 'cluster', title: 'Cluster', key: 'c', List: Cluster },
  { path: 'settings', title: 'Settings', key: ',', List: Settings, allowsLimited: () => true },
];

export function allowedSections(): Section[] {
  return SECTIONS.filter((section) => may('read') || section.allowsLimited?.());
}
