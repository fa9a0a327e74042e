// The schedules of one workflow.

import { api } from '../../api/client';
import { may } from '../../api/session';
import type { Api } from '../../api/types';
import { link } from '../../app/location';
import { count, words } from '../../format/text';
import { Button } from '../../kit/Button';
import { Card, Facts } from '../../kit/Layout';
import { Status } from '../../kit/Status';
import { Time } from '../../kit/Time';
import { toast } from '../../kit/Toasts';
import { PauseButton } from './PauseButton';
import { PAUSED } from './StartRun';

type Schedule = Api<'ScheduleView'>;
type Workflow = Api<'WorkflowView'>;
type Props = { schedule: Schedule; workflow: Workflow };

export function Schedules({ workflow, schedules }: { workflow: Workflow; schedules: Schedule[] }) {
  return (
    <>
      {schedules.map((schedule) => (
        <ScheduleCard key={schedule.id} schedule={schedule} workflow={workflow} />
      ))}
      {schedules.length === 0 && (
        <p class="card empty">
          This workflow has no schedule. To add one, put{' '}
          <code>{'triggers: { cron: { schedule: "0 3 * * *" } }'}</code> into its definition.
        </p>
      )}
      {!may('read') && <p class="hint">Your token shows only the schedules in the workflow’s definition.</p>}
    </>
  );
}

/** When one of `schedules` next starts the workflow. */
export function nextStart({ name, paused }: Workflow, schedules: Schedule[] = []): string | null | undefined {
  const due = schedules.filter((one) => !paused && one.workflow === name && !one.paused && one.next);
  return due.map(({ next }) => next).sort()[0];
}

function ScheduleCard({ schedule, workflow }: Props) {
  const { id, paused, cron, timezone, last, overlap, inputs, started, skipped, missed } = schedule;
  const mayChange = may('write', { workflow: workflow.name });
  return (
    <Card title={id} actions={mayChange && <Actions schedule={schedule} workflow={workflow} />}>
      <Facts
        facts={{
          Status: <Status status={paused ? 'paused' : 'active'} />,
          Times: <code>{`${cron} ${timezone}`}</code>,
          'Next run': <Time at={nextStart(workflow, [schedule])} />,
          'Last run': last && (
            <a href={link(['runs', last.runId])}>
              <Time at={last.at} />
            </a>
          ),
          'On overlap': words(overlap),
          Inputs: Object.keys(inputs ?? {}).length > 0 && <code>{JSON.stringify(inputs)}</code>,
          Runs: `${count(started)} started, ${count(skipped)} skipped, ${count(missed)} missed`,
        }}
      />
    </Card>
  );
}

function Actions({ schedule: { id, paused }, workflow }: Props) {
  const options = { path: { id }, body: {} };
  const send = (verb: 'pause' | 'resume') => api.post(`/schedules/{id}/${verb}`, options);
  const trigger = async () => {
    const { runId } = await api.post('/schedules/{id}/trigger', options);
    toast(
      <>
        Started <a href={link(['runs', runId])}>{runId}</a>
      </>,
    );
  };
  return (
    <div class="row">
      <PauseButton kind="schedule" name={id} workflow={workflow.name} paused={paused} send={send} />
      <Button
        id="trigger-schedule"
        label={`Trigger ${id}`}
        unavailable={workflow.paused && PAUSED}
        onClick={trigger}
      >
        Trigger
      </Button>
    </div>
  );
}
