// The two tabs that show the steps of a run. The parameter `step` selects a step or an item in both.

import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { Card } from '../../kit/Layout';
import { isNarrow } from '../../kit/media';
import { ErrorNotice, Loaded } from '../../kit/Notice';
import { Graph } from '../graph/Graph';
import { LogViewer } from '../logs/LogViewer';
import { useRows } from './rows';
import { StepList } from './StepList';
import { StepPanel } from './StepPanel';
import { Summaries } from './Summary';
import { noteOf, onlyGroups, outermost, type Report, type Step, titleOf } from './steps';
import { Timeline } from './Timeline';

interface Props {
  run: Report;
  steps: Step[];
  /** The path of the step whose failure the banner describes. */
  failed?: string;
}

/** The edges never change. This interval only repeats a load that failed. */
const EDGES_EVERY_MS = 60_000;

export function StepsTab(props: Props) {
  const selected = param('step');
  const { rows, query } = useRows(props.run, selected);
  const summaries = <Summaries rows={rows} selected={selected} />;
  const hasOverview = !selected && !isNarrow.value;
  return (
    <>
      {query.error !== undefined && <ErrorNotice error={query.error} />}
      <div class="split run-steps">
        <StepList rows={rows} selected={selected} hrefOf={hrefOf} />
        {selected && (
          <StepPanel key={selected} {...props} rows={rows} isLoading={!query.data} path={selected} />
        )}
        {hasOverview && (
          <div class="stack">
            {summaries}
            <RunGraph {...props} />
            <LogViewer source={{ run: props.run.id }} />
          </div>
        )}
      </div>
      {!hasOverview && summaries}
    </>
  );
}

export function GraphTab(props: Props) {
  const selected = param('step');
  const { rows, query } = useRows(props.run, selected);
  return (
    <>
      {query.error !== undefined && <ErrorNotice error={query.error} />}
      <RunGraph {...props} />
      <div class="split run-split">
        <Timeline {...props} selected={selected.replace(/\[.*/, '')} hrefOf={hrefOf} />
        {selected && (
          <StepPanel key={selected} {...props} rows={rows} isLoading={!query.data} path={selected} />
        )}
      </div>
    </>
  );
}

function RunGraph({ run, steps }: Props) {
  const graph = useQuery(
    '/runs/{id}/graph',
    { path: { id: run.id } },
    { everyMs: EDGES_EVERY_MS, live: false },
  );
  const nodes = steps
    .filter(({ id }) => outermost(id) === id)
    .map((step) => ({
      id: step.id,
      name: titleOf(step),
      type: step.type,
      status: onlyGroups(step) ? undefined : step.status,
      note: noteOf(step),
    }));
  const selected = outermost(param('step'));
  return (
    <Card flush>
      <Loaded query={graph}>
        {({ edges }) => (
          <Graph label="Graph of the steps" nodes={nodes} edges={edges} selected={selected} hrefOf={hrefOf} />
        )}
      </Loaded>
    </Card>
  );
}

function hrefOf(step: string): string {
  return linkHere({ step, items: '', itemStatus: '', entry: '', from: '' });
}
