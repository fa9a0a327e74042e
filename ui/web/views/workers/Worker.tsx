import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import { link } from '../../app/location';
import { CopyId } from '../../kit/Copy';
import { Card, Facts, PageHeader } from '../../kit/Layout';
import { Usage } from '../../kit/Meter';
import { Loaded } from '../../kit/Notice';
import { type Component, factsOf, HEARTBEAT_REFRESH } from '../components/component';
import { TasksTable } from '../tasks/TasksTable';
import { FailRate } from './FailRate';
import { WorkerActions } from './WorkerActions';

export function Worker({ id }: { id: string }) {
  // The filter `component` would leave out the ends of its tasks.
  useLive({ types: 'component.*,task.*,step.*' });
  const query = useQuery('/components/{id}', { path: { id } }, HEARTBEAT_REFRESH);
  const worker = query.data;
  return (
    <>
      <PageHeader
        title={worker?.name ?? id}
        parent="workers"
        status={worker?.status}
        details={<CopyId id={id} />}
      >
        {worker && <WorkerActions worker={worker} />}
      </PageHeader>
      <Loaded query={query}>{(worker) => <Summary worker={worker} />}</Loaded>
      <Card title="Running tasks" flush>
        <TasksTable
          label="Running tasks"
          filter={{ component: id, status: 'running' }}
          empty="This worker runs no task now."
        />
      </Card>
      <Card title="Ended tasks" flush>
        <TasksTable
          label="Ended tasks"
          filter={{ component: id, status: 'completed,failed,timed_out,cancelled', limit: 20 }}
          cursorName="endedCursor"
          empty="No task has ended on this worker. The results of steps are in their runs."
        />
      </Card>
    </>
  );
}

function Summary({ worker }: { worker: Component }) {
  const load = {
    'Slots used': <Usage used={worker.running} total={worker.slots} />,
    Actions: <code>{worker.capabilities.join(', ')}</code>,
    'Fail rate': <FailRate worker={worker} />,
    Messages: <a href={link(['components'], { component: worker.id })}>Show as a component</a>,
  };
  return (
    <Card>
      <div class="columns">
        <Facts facts={load} />
        <Facts facts={factsOf(worker)} />
      </div>
    </Card>
  );
}
