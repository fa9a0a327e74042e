// One stored workflow: its graph and runs, its schedules, its versions, and its editor.

import { api } from '../../api/client';
import { useLive } from '../../api/live';
import { useLoad, useQuery } from '../../api/query';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { link, param } from '../../app/location';
import { CopyId } from '../../kit/Copy';
import { Card, currentTab, Facts, PageHeader, Tabs } from '../../kit/Layout';
import { ErrorNotice, Loaded, Notice } from '../../kit/Notice';
import { Time } from '../../kit/Time';
import { RunsTable } from '../runs/RunsTable';
import { Definition } from './Definition';
import { Editor } from './Editor';
import { durationAt, OutcomeBars } from './OutcomeBars';
import { useOutcomes } from './outcomes';
import { PauseButton } from './PauseButton';
import { nextStart, Schedules } from './Schedules';
import { StartRunButton } from './StartRun';
import { StepGraph } from './StepGraph';
import { loadSchedules } from './stored';
import { Versions } from './Versions';
import './workflows.css';

const RUNS_SHOWN = 20;

type Props = { workflow: Api<'WorkflowReport'> };

export function Workflow({ id: name }: { id: string }) {
  const isAllowed = may('read', { workflow: name });
  useLive(may('read') ? { types: 'definition.*,schedule.*,workflow.*' } : undefined);
  const query = useQuery('/workflows/{name}', isAllowed && { path: { name } });
  const workflow = query.data;
  const send = (verb: 'pause' | 'resume') => api.post(`/workflows/{name}/${verb}`, { path: { name } });
  return (
    <>
      <PageHeader
        title={name}
        parent="workflows"
        status={workflow?.paused ? 'paused' : undefined}
        details={workflow && workflow.title !== name && <span class="muted clip">{workflow.title}</span>}
      >
        {workflow && (
          <PauseButton kind="workflow" name={name} workflow={name} paused={workflow.paused} send={send} />
        )}
        {workflow && <StartRunButton workflow={workflow} />}
      </PageHeader>
      {isAllowed ? (
        <Loaded query={query}>{(loaded) => <Details workflow={loaded} />}</Loaded>
      ) : (
        <ErrorNotice error="your token does not allow this workflow" />
      )}
    </>
  );
}

function Details({ workflow }: Props) {
  const { name, version, definition } = workflow;
  const schedules = useLoad([name], (signal) => loadSchedules([workflow], signal));
  const outcomes = useOutcomes([name]).data?.outcomes.get(name);
  const next = nextStart(workflow, schedules.data);
  const hasSchedules = Boolean(schedules.data?.length || schedules.error) || param('tab') === 'schedules';
  const tabs = {
    summary: 'Summary',
    ...(hasSchedules && { schedules: 'Schedules' }),
    versions: 'Versions',
    definition: 'Definition',
    ...(may('write') && { edit: 'Edit' }),
  };
  const tab = currentTab(tabs);
  return (
    <>
      {workflow.paused && (
        <Notice tone="wait">
          No person, schedule, hook or event can start this workflow until it is resumed. Its runs continue.
        </Notice>
      )}
      {definition?.description && <p class="workflow-description">{String(definition.description)}</p>}
      <Facts
        inline
        facts={{
          Id: <CopyId id={name} />,
          Version: version,
          Changed: <Time at={workflow.appliedAt} />,
          'Next run': next && <Time at={next} />,
          p50: durationAt(outcomes, 0.5),
          p95: durationAt(outcomes, 0.95),
          'Last 20 runs': <OutcomeBars outcomes={outcomes} />,
        }}
      />
      <Tabs label="Parts of the workflow" tabs={tabs} />
      {tab === 'summary' && <GraphAndRuns workflow={workflow} />}
      {tab === 'schedules' && (
        <Loaded query={schedules}>{(all) => <Schedules workflow={workflow} schedules={all} />}</Loaded>
      )}
      {tab === 'versions' && <Versions name={name} latest={version} />}
      {tab === 'definition' && <Definition name={name} latest={version} />}
      {tab === 'edit' && <Editor workflow={workflow} />}
    </>
  );
}

function GraphAndRuns({ workflow: { name, version } }: Props) {
  const graph = useQuery('/workflows/{name}/graph', { path: { name }, query: { version } }, { live: false });
  return (
    <>
      <Card flush>
        <Loaded query={graph}>{({ nodes }) => <StepGraph steps={nodes} />}</Loaded>
      </Card>
      <Card title="Latest runs" actions={<a href={link(['runs'], { workflow: name })}>All runs</a>} flush>
        <RunsTable
          label="Latest runs"
          filter={{ workflow: name }}
          limit={RUNS_SHOWN}
          empty="This workflow has no runs yet."
        />
      </Card>
    </>
  );
}
