// The actions in the header of a run.

import { api } from '../../api/client';
import { may } from '../../api/session';
import { link, navigate } from '../../app/location';
import { Button } from '../../kit/Button';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { ReasonField } from '../../kit/Field';
import { Menu } from '../../kit/Menu';
import { isNarrow } from '../../kit/media';
import { toast } from '../../kit/Toasts';
import { scopeOf } from '../runs/permissions';
import { CommandsDialog } from './CommandsDialog';
import { offeringForce, whyOutdated, whyRollback } from './force';
import { RerunButton, RerunDialog, showStarted, whyNotRepeatable } from './Rerun';
import { SignalButton } from './Signal';
import type { Report, Step } from './steps';

interface Props {
  run: Report;
  steps: Step[];
}

/** A step that can be played has a button in its panel too, so the header need not list them all. */
const PLAY_BUTTONS_MAX = 2;

export function RunActions({ run, steps }: Props) {
  const playable = steps.filter((step) => step.details.playable).slice(0, PLAY_BUTTONS_MAX);
  return (
    <>
      {playable.map((step) => (
        <PlayButton key={step.id} id="play" run={run} step={step} />
      ))}
      {run.endedAt ? <EndedActions run={run} steps={steps} /> : <ActiveActions run={run} steps={steps} />}
    </>
  );
}

export function PlayButton({ id, run, step }: { id: string; run: Report; step: Step }) {
  const play = async (query: { force?: boolean }) => {
    const started = await api.post('/runs/{id}/steps/{step}/play', {
      path: { id: run.id, step: step.id },
      query,
    });
    if (started.runId === run.id) toast(`Started ${step.name}`);
    else showStarted(started);
  };
  const confirm = () =>
    openDialog(
      <FormDialog
        title={`Play “${step.name}”?`}
        submit="Play the step"
        onSubmit={() => offeringForce(run, play)}
      >
        <p>
          {run.endedAt
            ? 'This run has ended, so the step starts in a new run.'
            : 'The step starts in this run.'}
        </p>
      </FormDialog>,
    );
  return (
    <Button id={id} need="write" scope={scopeOf(run)} onClick={confirm}>
      <span class="clip run-play">Play {step.name}</span>
    </Button>
  );
}

function ActiveActions({ run, steps }: Props) {
  const path = { id: run.id };
  const write = { need: 'write', scope: scopeOf(run) } as const;
  const cancelling = run.status === 'cancelling' && 'the run is already being cancelled';
  const isPaused = run.status === 'paused';
  const resume = () => api.post('/runs/{id}/resume', { path });
  const toggle = async () => {
    const { status } = await (isPaused ? resume() : api.post('/runs/{id}/pause', { path }));
    toast(`The run is ${status}`, status === 'paused' ? resume : undefined);
  };
  const stop = (how: keyof typeof STOPS) => () => openDialog(<StopDialog id={run.id} how={how} />);
  return (
    <>
      <Button id={isPaused ? 'resume' : 'pause'} {...write} unavailable={cancelling} onClick={toggle}>
        {isPaused ? 'Resume' : 'Pause'}
      </Button>
      <SignalButton id="signal" run={run} steps={steps} />
      <CommandsButton run={run} />
      <Button id="cancel" {...write} kind="danger" unavailable={cancelling} onClick={stop('cancel')}>
        Cancel
      </Button>
      <Button id="terminate" {...write} kind="danger" onClick={stop('terminate')}>
        Terminate
      </Button>
    </>
  );
}

function EndedActions({ run, steps }: Props) {
  return (
    <>
      {may('write', scopeOf(run)) && <RunAgain run={run} steps={steps} />}
      <CommandsButton run={run} />
      <Button
        id="delete"
        need="operate"
        kind="danger"
        unavailable={Boolean(run.parent) && 'a child run is deleted with its parent'}
        onClick={() => openDialog(<DeleteDialog id={run.id} />)}
      >
        Delete
      </Button>
    </>
  );
}

function RunAgain({ run, steps }: Props) {
  const unrepeatable = whyNotRepeatable(run);
  if (unrepeatable) {
    return (
      <Button id="run-again" unavailable={unrepeatable} onClick={() => {}}>
        Run again
      </Button>
    );
  }
  const canRetry = run.status !== 'completed';
  const start = async (query: { force?: boolean }) =>
    showStarted(await api.post('/runs/{id}/retry', { path: { id: run.id }, query }));
  const retry = async () => {
    const repeated = steps.filter(({ status }) => status !== 'completed');
    return offeringForce(run, start, (await whyOutdated(run)) ?? (await whyRollback(run, repeated)));
  };
  return (
    <Menu id="run-again" label="Run again" isPrimary={canRetry}>
      {canRetry && (
        <Button id="retry" onClick={retry}>
          Retry failed steps
        </Button>
      )}
      <Button id="rerun" onClick={() => openDialog(<RerunDialog run={run} steps={steps} />)}>
        Rerun all steps
      </Button>
      <RerunButton id="rerun-from-step" run={run} steps={steps}>
        Rerun from a step
      </RerunButton>
    </Menu>
  );
}

function CommandsButton({ run }: { run: Report }) {
  if (isNarrow.value) return null;
  return (
    <Button id="copy-command" onClick={() => openDialog(<CommandsDialog run={run} />)}>
      Copy command
    </Button>
  );
}

const STOPS = {
  cancel: ['Cancel', 'The active steps get a short time to stop. Then the cleanup steps run.'],
  terminate: ['Terminate', 'The run and its child runs end at once. Their cleanup steps do not run.'],
};

function StopDialog({ id, how }: { id: string; how: keyof typeof STOPS }) {
  const [verb, effect] = STOPS[how];
  const stop = async (value: (name: string) => string) => {
    const body = { reason: value('reason').trim() || undefined };
    const { status } = await api.post(`/runs/{id}/${how}`, { path: { id }, body });
    toast(`The run is ${status}`);
  };
  return (
    <FormDialog title={`${verb} this run?`} submit={`${verb} the run`} danger onSubmit={stop}>
      <p>{effect}</p>
      <ReasonField />
    </FormDialog>
  );
}

function DeleteDialog({ id }: { id: string }) {
  const remove = async () => {
    await api.delete('/runs/{id}', { path: { id } });
    navigate(link(['runs']));
    toast('Deleted the run');
  };
  return (
    <FormDialog title="Delete this run?" submit="Delete the run" danger onSubmit={remove}>
      <p>The run and its child runs are deleted. This cannot be undone.</p>
    </FormDialog>
  );
}
