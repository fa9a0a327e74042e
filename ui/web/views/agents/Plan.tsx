// The tasks of one plan, as a graph of their blockers and as a list.

import { allPages } from '../../api/answers';
import { api } from '../../api/client';
import { useLoad } from '../../api/query';
import { link } from '../../app/location';
import { count, visible } from '../../format/text';
import { Button } from '../../kit/Button';
import { Card, Facts, PageHeader } from '../../kit/Layout';
import { Loaded } from '../../kit/Notice';
import { Graph } from '../graph/Graph';
import { money } from './amounts';
import { edgesOf } from './edges';
import { exportWork } from './export';
import { WorkList } from './WorkList';
import { Issue, type Work } from './work';

export function Plan({ repo, number: plan }: { repo: string; number: number }) {
  const load = (signal: AbortSignal) =>
    allPages((page) => api.get('/agent-work', { query: { ...page, repo, plan }, signal }));
  const query = useLoad([repo, plan], load);
  const parent = query.data?.find(({ number }) => number === plan);
  return (
    <>
      <PageHeader title={`Plan of ${parent?.name ?? `issue ${plan}`}`} parent="agents">
        <Button id="export-work" onClick={() => exportWork({ repo, plan })}>
          Export CSV
        </Button>
      </PageHeader>
      <Loaded query={query}>{(rows) => <Details rows={rows} parent={parent} />}</Loaded>
    </>
  );
}

function Details({ rows, parent }: { rows: Work[]; parent: Work | undefined }) {
  const sorted = rows.toSorted((one, other) => (one.number ?? 0) - (other.number ?? 0));
  const tasks = new Map(
    sorted.filter(({ number }) => number !== parent?.number).map((task) => [task.name, task]),
  );
  const landedCount = [...tasks.values()].filter(({ phase }) => phase === 'landed').length;
  const cost = rows.reduce((sum, { costUsd }) => sum + costUsd, 0);
  const facts = parent && {
    Issue: <Issue work={parent} />,
    Repository: <a href={link(['repositories', parent.repo])}>{parent.repo}</a>,
    Landed: `${count(landedCount)} of ${count(tasks.size)}`,
    'Cost with all tasks': money(
      cost,
      rows.some(({ isCostGuessed }) => isCostGuessed),
    ),
  };
  return (
    <>
      {facts && <Facts inline facts={facts} />}
      {tasks.size > 0 && (
        <Card title="Order of the tasks" flush>
          <TaskGraph tasks={tasks} />
        </Card>
      )}
      <Card title="Issues" flush>
        <WorkList rows={sorted} empty="No agent has worked on this issue." />
      </Card>
    </>
  );
}

/** Blockers outside the plan get no node. The reason of a blocked task names them. */
function TaskGraph({ tasks }: { tasks: Map<string, Work> }) {
  const nodes = [...tasks.values()].map((task) => ({
    id: task.name,
    name: `${task.name} ${visible(task.title)}`,
    type: 'task',
    status: task.phase,
    note: task.runId && money(task.costUsd, task.isCostGuessed),
  }));
  const hrefOf = (name: string) => {
    const runId = tasks.get(name)?.runId;
    return runId && link(['runs', runId]);
  };
  return <Graph label="Tasks" nodes={nodes} edges={edgesOf([...tasks.values()])} hrefOf={hrefOf} />;
}
