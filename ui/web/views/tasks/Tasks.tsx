import { useLive } from '../../api/live';
import { useQuery } from '../../api/query';
import { loadDialogs } from '../../app/deferred';
import { link, param } from '../../app/location';
import { count } from '../../format/text';
import { Button } from '../../kit/Button';
import { openDialog } from '../../kit/Dialog';
import { SelectFilter, TextFilter } from '../../kit/Field';
import { Card, currentTab, PageHeader, Tabs } from '../../kit/Layout';
import { Notice } from '../../kit/Notice';
import { Backlog } from './Backlog';
import { DeadLetters } from './DeadLetters';
import { LinkedLines } from './links';
import { TaskPanel } from './TaskPanel';
import { TasksTable } from './TasksTable';
import './tasks.css';

const STATUSES = [
  ['blocked,queued,running,retrying', 'Active'] as const,
  ...'blocked queued running retrying completed failed timed_out cancelled'.split(' '),
];

export function Tasks() {
  useLive({ types: 'task.*,step.*,action.*,component.*,deadlock.*' });
  const scheduler = useQuery('/status').data?.components.taskScheduler;
  const deadCount = scheduler?.deadTasks;
  const tabs = {
    list: 'All tasks',
    backlog: 'Backlog',
    dead: deadCount ? `Dead letters (${count(deadCount)})` : 'Dead letters',
  };
  const [tab, task] = [currentTab(tabs), param('task')];
  return (
    <>
      <PageHeader title="Tasks">
        <Button
          id="schedule-task"
          need="write"
          kind="primary"
          onClick={() => loadDialogs().then(({ ScheduleTask }) => openDialog(<ScheduleTask />))}
        >
          Schedule a task
        </Button>
      </PageHeader>
      {scheduler?.deadlocks[0] && (
        <Notice tone="warn">
          <strong>Deadlock.</strong> This work cannot continue by itself. Cancel it, and start it again.
          <LinkedLines lines={scheduler.deadlocks} />
        </Notice>
      )}
      <Tabs label="Lists of tasks" tabs={tabs} />
      <div class="split">
        <div class="stack">
          {tab === 'list' && <TaskList />}
          {tab === 'backlog' && <Backlog />}
          {tab === 'dead' && <DeadLetters overflowCount={scheduler?.deadTasksOverflowed ?? 0} />}
        </div>
        {task && <TaskPanel key={task} id={task} />}
      </div>
    </>
  );
}

function TaskList() {
  const filter = {
    q: param('q'),
    action: param('action'),
    component: param('worker'),
    status: param('status'),
  };
  const sort = param('sort') === 'oldest' ? 'createdAt' : undefined;
  const empty = Object.values(filter).some(Boolean) ? (
    <>
      No task matches. <a href={link(['tasks'])}>Reset the filters</a>
    </>
  ) : (
    'No tasks yet. Schedule one, or start a run: the task of a step is listed until the step ends.'
  );
  return (
    <>
      <div class="row tasks-filters">
        <TextFilter name="q" label="Name or id" />
        <TextFilter name="action" label="Action" />
        <TextFilter name="worker" label="Worker" />
        <SelectFilter name="status" label="Status" any="Any status" options={STATUSES} />
        <SelectFilter name="sort" label="Order" any="Newest first" options={[['oldest', 'Oldest first']]} />
      </div>
      <Card flush>
        <TasksTable label="Tasks" filter={{ ...filter, sort }} empty={empty} />
      </Card>
    </>
  );
}
