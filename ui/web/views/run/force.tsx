// Asks before a repeated run takes the place of a newer one.

import { hasCode, ignoreNotFound } from '../../api/answers';
import { api } from '../../api/client';
import { may } from '../../api/session';
import { capitalized } from '../../format/text';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { LinkedProse } from '../explain/Explanation';
import { scopeOf } from '../runs/permissions';
import type { Report, Step } from './steps';

type Start = (query: { force?: boolean }) => Promise<void>;

/** Calls `start`. With a `reason`, or if the cluster refuses because of a newer run, a dialog offers `force`. */
export async function offeringForce(run: Report, start: Start, reason?: string): Promise<void> {
  if (reason) return confirmForce(run, reason, start);
  try {
    await start({});
  } catch (error) {
    // A full group has the same code, but `force` does not help there.
    if (!hasCode(error, 'CONCURRENCY_CONFLICT') || !error.problem.hint?.includes('force=true')) throw error;
    confirmForce(run, error.message, start);
  }
}

/** Why an environment refused the run. The cluster would accept a plain retry, and refuse its deployment again. */
export async function whyOutdated({ git, error, failedStep }: Report): Promise<string | undefined> {
  const path = git && failedStep && { id: failedStep.runId, step: failedStep.stepId };
  const step = path && (await api.get('/runs/{id}/steps/{step}', { path }).catch(ignoreNotFound));
  return [error, step?.error].find((cause) => cause?.code === 'DEPLOYMENT_OUTDATED')?.message;
}

/** Which later deployment these steps would replace. The group of a deployment has the name of its environment. */
export async function whyRollback(run: Report, steps: Step[]): Promise<string | undefined> {
  const { git } = run;
  const begun = steps.filter(({ details, startedAt }) => details.group && startedAt);
  if (!git || git.pr || begun.length === 0) return undefined;
  const { items } = await api.get('/repos/{repo}/environments', { path: { repo: git.repo } });
  const ref = git.tag ? `refs/tags/${git.tag}` : `refs/heads/${git.branch}`;
  for (const { name, latest } of items) {
    const isLater = latest && latest.sha !== git.sha && latest.runId > run.id;
    // An undeployed commit of another ref may be ahead. The dialog would leave a writer no way to deploy it.
    const asks = ({ status }: Step) => mayForce(run) || status === 'completed' || latest?.ref === ref;
    if (isLater && begun.some((step) => step.details.group === name && asks(step))) {
      return `the newer run ${latest.runId} has reached the environment \`${name}\``;
    }
  }
  return whyOutdated(run);
}

function mayForce(run: Report): boolean {
  return !run.git || may('write') || may('operate', scopeOf(run));
}

function confirmForce(run: Report, reason: string, start: Start): void {
  const refusal = !mayForce(run) && 'only an administrator of the repository or an operator can go back';
  openDialog(
    <FormDialog
      title="Go back to this older run?"
      submit="Start it anyway"
      danger
      unavailable={refusal}
      onSubmit={() => start({ force: true })}
    >
      <p>
        <LinkedProse text={capitalized(reason)} />
      </p>
      <p>The repeated run counts as the newest. It can cancel newer runs and replace what they deployed.</p>
      {refusal && <p>{capitalized(refusal)}.</p>}
    </FormDialog>,
  );
}
