import type { ComponentType } from 'preact';
import { useLoad } from '../api/query';
import { Loaded } from '../kit/Notice';
import { Caches } from '../views/caches/Caches';
import { Cluster } from '../views/cluster/Cluster';
import { Components } from '../views/components/Components';
import { Events } from '../views/events/Events';
import { Hooks } from '../views/hooks/Hooks';
import { Overview } from '../views/overview/Overview';
import { Repositories } from '../views/repositories/Repositories';
import { Repository } from '../views/repositories/Repository';
import { Run } from '../views/run/Run';
import { Runs } from '../views/runs/Runs';
import { Secrets } from '../views/secrets/Secrets';
import { Settings } from '../views/settings/Settings';
import { State } from '../views/state/State';
import { Tasks } from '../views/tasks/Tasks';
import { Worker } from '../views/workers/Worker';
import { Workers } from '../views/workers/Workers';
import { Workflow } from '../views/workflows/Workflow';
import { Workflows } from '../views/workflows/Workflows';
import { deferred } from './deferred';

const loadAgents = deferred(() => import('../views/agents/Agents'));

/** The views of each section by its path. `Detail` is the view of `path/id`. */
export const VIEWS: Record<string, { List: ComponentType; Detail?: ComponentType<{ id: string }> }> = {
  '': { List: Overview },
  runs: { List: Runs, Detail: Run },
  repositories: { List: Repositories, Detail: Repository },
  workflows: { List: Workflows, Detail: Workflow },
  agents: { List: DeferredAgents },
  tasks: { List: Tasks },
  workers: { List: Workers, Detail: Worker },
  components: { List: Components },
  state: { List: State },
  hooks: { List: Hooks },
  secrets: { List: Secrets },
  caches: { List: Caches },
  events: { List: Events },
  cluster: { List: Cluster },
  settings: { List: Settings },
};

function DeferredAgents() {
  const code = useLoad([], loadAgents, { everyMs: Infinity });
  return <Loaded query={code}>{({ Agents }) => <Agents />}</Loaded>;
}
