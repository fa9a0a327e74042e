// The graph, the time line and the panel of a run. The parameter `step` selects a step in all three.

import { useQuery } from '../../api/query';
import { linkHere, param } from '../../app/location';
import { Card } from '../../kit/Layout';
import { isNarrow } from '../../kit/media';
import { Loaded } from '../../kit/Notice';
import { Graph } from '../graph/Graph';
import { StepPanel } from './StepPanel';
import { noteOf, outermost, type Report, type Step, titleOf } from './steps';
import { Timeline } from './Timeline';

interface Props {
  run: Report;
  steps: Step[];
}

/** The edges never change. This interval only repeats a load that failed. */
const EDGES_EVERY_MS = 60_000;

export function StepsTab({ run, steps }: Props) {
  const selected = param('step');
  return (
    <>
      {!isNarrow.value && <RunGraph run={run} steps={steps} />}
      <div class="split run-split">
        <Timeline run={run} steps={steps} selected={selected} hrefOf={hrefOf} />
        {selected && <StepPanel key={selected} run={run} steps={steps} path={selected} />}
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
    .map((step) => ({ id: step.id, name: titleOf(step), status: step.status, note: noteOf(step) }));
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
  return linkHere({ step, items: '', itemStatus: '' });
}
