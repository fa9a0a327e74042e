// The two dialogs of an action on many runs: its dry run, and its progress with the results.

import { useEffect } from 'preact/hooks';
import { link } from '../../app/location';
import { capitalized, count, counted, words } from '../../format/text';
import { Button } from '../../kit/Button';
import { closeDialog, Dialog, FormDialog, openDialog } from '../../kit/Dialog';
import { ReasonField } from '../../kit/Field';
import { Facts } from '../../kit/Layout';
import { Notice, Prose } from '../../kit/Notice';
import { toast, toastError } from '../../kit/Toasts';
import { ACTIONS, type Action, type Job, type Outcome, type Plan } from './bulk';

export function DryRun({
  action,
  plan,
  onStart,
}: {
  action: Action;
  plan: Plan;
  onStart: (job: Job) => void;
}) {
  const runs = counted(plan.matched, 'run');
  const isFinal = action === 'terminate' || action === 'delete';
  const hasReason = action === 'terminate' || action === 'cancel';
  const start = async (value: (name: string) => string) => {
    const job = await plan.start(value('reason').trim() || undefined);
    onStart(job);
    openDialog(<Progress title={`${words(action)} ${runs}`} job={job} />);
  };
  return (
    <FormDialog
      title={`${words(action)} ${runs}?`}
      submit={`${words(action)} ${runs}`}
      danger={isFinal || hasReason}
      typeToConfirm={isFinal && plan.matched > 1 ? action : undefined}
      unavailable={plan.matched === 0 && 'No run has a status that allows this'}
      onSubmit={start}
    >
      <p>
        A dry run found <strong>{runs}</strong> to {action}. {plan.matched > 0 && ACTIONS[action].effect}
      </p>
      {plan.note && <p class="muted">{plan.note}</p>}
      {hasReason && <ReasonField />}
    </FormDialog>
  );
}

function Progress({ title, job }: { title: string; job: Job }) {
  const outcome = job.outcome.value;
  const { matched, changed, refused, failed, reasons, hasEnded } = outcome;
  useEffect(
    () => () => {
      // The job continues without its dialog, and its result must not get lost.
      if (job.outcome.value.hasEnded) return;
      job.ended.then(() => (isComplete(job.outcome.value) ? toast : toastError)(summary(job.outcome.value)));
    },
    [],
  );
  const done = changed + refused + failed;
  return (
    <Dialog title={title}>
      <div class="stack">
        {hasEnded ? (
          <Notice tone={isComplete(outcome) ? 'ok' : 'warn'}>{summary(outcome)}</Notice>
        ) : (
          <progress class="runs-progress" aria-label="Progress" max={matched} value={done} />
        )}
        <Facts inline facts={{ Changed: count(changed), Refused: count(refused), Failed: count(failed) }} />
        {reasons.length > 0 && (
          <div class="runs-reasons scrollable stack">
            {reasons.map(({ run, text }) => (
              <p key={run}>
                {run && (
                  <a class="mono" href={link(['runs', run])}>
                    {run}
                  </a>
                )}{' '}
                <Prose text={capitalized(text)} />
              </p>
            ))}
          </div>
        )}
        <div class="row end">
          {!hasEnded && (
            <Button id="bulk-stop" kind="danger" onClick={job.stop}>
              Stop
            </Button>
          )}
          <Button id="bulk-close" onClick={closeDialog}>
            {hasEnded ? 'Done' : 'Hide'}
          </Button>
        </div>
      </div>
    </Dialog>
  );
}

function isComplete({ changed, matched }: Outcome): boolean {
  return changed === matched;
}

function summary({ matched, changed, refused, failed, error }: Outcome): string {
  const result = `${count(changed)} of ${counted(matched, 'run')} changed`;
  if (error) {
    return `At least ${result}. The node with this batch stopped answering. Check the list, and repeat the action for the rest.`;
  }
  const rest = Object.entries({ refused, failed, 'not tried': matched - changed - refused - failed });
  return `${[result, ...rest.filter(([, runs]) => runs).map(([what, runs]) => `${count(runs)} ${what}`)].join(', ')}.`;
}
