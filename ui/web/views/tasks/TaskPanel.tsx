import { isNotFound } from '../../api/answers';
import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { link, linkHere } from '../../app/location';
import { Json } from '../../kit/Code';
import { CopyId } from '../../kit/Copy';
import { currentTab, Facts, Labels, Tabs } from '../../kit/Layout';
import { Failure, Loaded, Notice } from '../../kit/Notice';
import { Panel } from '../../kit/Panel';
import { Priority } from '../../kit/Priority';
import { Status } from '../../kit/Status';
import { Elapsed, Time } from '../../kit/Time';
import { Explanation } from '../explain/Explanation';
import { LogViewer } from '../logs/LogViewer';
import { attemptsOf } from './attempts';
import { LinkedLines, WorkerLink } from './links';
import { TaskActions } from './TaskActions';
import { awaitsHost, shownStatus } from './waits';

type Task = Api<'TaskView'>;

const PARTS = { details: 'Details', attempts: 'Attempts', log: 'Log' };

export function TaskPanel({ id }: { id: string }) {
  const task = useQuery('/tasks/{id}', { path: { id } });
  // The id of a step's task is `task_RUN-STEP`. The cluster deletes such a task when the step ends.
  const run = /^task_(\w+)-\d+$/.exec(id)?.[1];
  return (
    <Panel
      label="Task"
      title={task.data?.name ?? 'Task'}
      status={task.data && shownStatus(task.data)}
      close={linkHere({ task: '', part: '', log: '' })}
    >
      {run && isNotFound(task.error) ? (
        <Notice tone="idle">
          The step of this task has ended. <a href={link(['runs', `run_${run}`])}>Its run</a> has the result
          and the log.
        </Notice>
      ) : (
        <Loaded query={task}>{(task) => <Content task={task} />}</Loaded>
      )}
    </Panel>
  );
}

function Content({ task }: { task: Task }) {
  const part = currentTab(PARTS, 'part');
  return (
    <>
      <TaskActions task={task} />
      <Tabs label="Parts of the task" name="part" tabs={PARTS} />
      {part === 'details' && <Details task={task} />}
      {part === 'attempts' && <Attempts task={task} />}
      {part === 'log' && <LogViewer source={{ task: task.id }} />}
    </>
  );
}

function Details({ task }: { task: Task }) {
  const { id, runId, stepId, labels, dependencies, requeuedFrom, startedAt } = task;
  const explanation = useQuery('/tasks/{id}/explain', { path: { id } });
  const worker = task.component ?? task.history.at(-1)?.component;
  const facts = {
    Id: <CopyId id={id} />,
    Action: <code>{task.action}</code>,
    Priority: <Priority level={task.priority} />,
    Step: runId && <a href={link(['runs', runId], { step: stepId })}>{stepId ?? runId}</a>,
    Worker: worker && <WorkerLink id={worker} />,
    'Worker labels': Object.keys(labels).length > 0 && <Labels labels={labels} />,
    'Depends on': dependencies.length > 0 && <LinkedLines lines={dependencies} />,
    Replaces: requeuedFrom && <LinkedLines lines={[requeuedFrom]} />,
    Created: <Time at={task.createdAt} />,
    'Wait to start': <Elapsed from={task.createdAt} to={startedAt ?? task.endedAt} />,
    Duration: startedAt && <Elapsed from={startedAt} to={task.endedAt} />,
  };
  return (
    <>
      <Loaded query={explanation}>
        {(explanation) => <Explanation subject="task" explanation={explanation} />}
      </Loaded>
      <Facts facts={facts} />
      <h3>Payload</h3>
      <Json label="Payload" value={task.payload} />
      {task.status === 'completed' && (
        <>
          <h3>Output</h3>
          <Json label="Output" value={task.output} />
        </>
      )}
    </>
  );
}

function Attempts({ task }: { task: Task }) {
  if (task.attempts === 0) {
    const why = awaitsHost(task)
      ? 'A wait for the git host is no attempt.'
      : 'No worker has received this task.';
    return <p class="empty">{why}</p>;
  }
  const attempts = attemptsOf({ ...task, runningSince: task.status === 'running' ? task.startedAt : null });
  return (
    <ol class="list" aria-label="Attempts">
      {attempts.map(({ number, status, worker, startedAt, endedAt, error }) => (
        <li key={number} class="stack">
          <div class="row">
            <strong>Attempt {number}</strong>
            <Status status={status} />
            <WorkerLink id={worker} />
          </div>
          {endedAt && (
            <p class="muted">
              Started <Time at={startedAt} />, took <Elapsed from={startedAt} to={endedAt} />
            </p>
          )}
          {error && <Failure error={error} />}
        </li>
      ))}
    </ol>
  );
}
