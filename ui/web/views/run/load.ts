// Loads the parts at the top of the page together, so that they agree and appear at once.

import { api } from '../../api/client';
import { objectOf } from '../../api/json';
import type { Api } from '../../api/types';
import { isPublicReader } from '../runs/permissions';
import { failedPath, readRun } from './rows';
import { hasFailed, onlyGroups, type Report, type Step, stepsOf } from './steps';

/** A `foreach` can wait for thousands of approvals. The next ones appear as these are decided. */
const CHILDREN_ASKED_MAX = 5;

export interface LoadedRun {
  run: Report;
  steps: Step[];
  /** The path of the row that made the run fail. */
  failed?: string;
  explanation?: Api<'Explanation'>;
  approvals: Api<'ApprovalView'>[];
}

export async function loadRun(id: string, signal: AbortSignal): Promise<LoadedRun> {
  const run = await api.get('/runs/{id}', { path: { id }, signal });
  const steps = stepsOf(run);
  const [whole, approvals, failed] = await Promise.all([
    needsExplanation(run) ? api.get('/runs/{id}/explain', { path: { id }, signal }) : undefined,
    approvalsOf(run, signal),
    failedPath(run, signal),
  ]);
  const explanation = whole && withoutIdleSteps(whole, steps);
  const hasButtons = explanation && approvals.length > 0;
  return {
    run,
    steps,
    failed,
    explanation: hasButtons ? withoutApprovals(explanation) : explanation,
    approvals,
  };
}

function needsExplanation(run: Report): boolean {
  const endedEarly = run.status === 'cancelled' || run.conclusion === 'gated' || run.pipeline?.stoppedBy;
  return Boolean(run.waitingFor || hasFailed(run) || endedEarly);
}

/** A manual step never holds up a run, and a group only repeats its members. */
function withoutIdleSteps(explanation: Api<'Explanation'>, steps: Step[]): Api<'Explanation'> {
  const { because = [], unblock = [] } = explanation;
  const idle = because.filter(({ id }) =>
    steps.some((step) => step.id === id && (step.details.playable || onlyGroups(step))),
  );
  return {
    ...explanation,
    because: because.filter((cause) => !idle.includes(cause)).map((cause) => withoutIdleSteps(cause, steps)),
    unblock: unblock.filter((hint) => !idle.some((cause) => cause.unblock?.includes(hint))),
  };
}

/** An approval has its own card with buttons. Returns nothing if the run waits only for approvals. */
function withoutApprovals(explanation: Api<'Explanation'>): Api<'Explanation'> | undefined {
  const { because: all = [], unblock = [], waitingFor } = explanation;
  const because = all.flatMap((cause) => withoutApprovals(cause) ?? []);
  const isCovered = waitingFor?.reason === 'approval' || (all.length > 0 && waitingFor?.reason !== 'pause');
  if (isCovered && because.length === 0) return undefined;
  return { ...explanation, because, unblock: unblock.filter((hint) => !hint.includes('`orc approval ')) };
}

/** The approvals of a run and of the runs below it. The list of all approvals cannot be filtered by run. */
async function approvalsOf(run: Report, signal: AbortSignal): Promise<Api<'ApprovalView'>[]> {
  if (run.endedAt || isPublicReader(run)) return [];
  const steps = stepsOf(run);
  const own = steps.flatMap((step) => approvalOf(run, step) ?? []);
  const children = await Promise.all(
    steps.filter(({ endedAt }) => !endedAt).map((step) => waitingChildren(run, step, signal)),
  );
  const below = await Promise.all(
    children
      .flat()
      .slice(0, CHILDREN_ASKED_MAX)
      .map(async (id) => approvalsOf(await api.get('/runs/{id}', { path: { id }, signal }), signal)),
  );
  return [...own, ...below.flat()];
}

function approvalOf(run: Report, step: Step): Api<'ApprovalView'> | undefined {
  if (!step.approvalId) return undefined;
  return {
    id: step.approvalId,
    runId: step.details.runId ?? run.id,
    workflow: run.workflow,
    step: step.id.replace(/.*\./, ''),
    stepName: step.name,
    request: step.request,
    approvers: step.waitingFor?.on ?? [],
    // A task asks at some time after its start.
    since: objectOf(step.request).kind ? null : step.startedAt,
    until: step.waitingFor?.until ?? null,
  };
}

/** The runs of a step that may contain approvals. The steps of blocks are already in the report. */
async function waitingChildren(run: Report, step: Step, signal: AbortSignal): Promise<string[]> {
  if (step.type === 'workflow' && step.childRunId) return [step.childRunId];
  if (step.journal) return awaitedCalls(run, step, signal);
  if (!step.items?.running) return [];
  const { items } = await api.get('/runs/{id}/steps/{step}/items', {
    path: { id: run.id, step: step.id },
    query: { status: 'running', limit: CHILDREN_ASKED_MAX },
    signal,
  });
  return items.flatMap(({ runId }) => runId ?? []);
}

/** A parked function lists its first calls among the names of signals, which may look like the id of any run. */
async function awaitedCalls(run: Report, step: Step, signal: AbortSignal): Promise<string[]> {
  const ids = step.waitingFor?.on?.filter((name) => /^run_[0-9A-Z]{26}$/.test(name)) ?? [];
  const named = await Promise.all(ids.map((id) => readRun(id, signal)));
  const callers = [step.childRunId, step.details.runId, run.id];
  return named.flatMap((child) => (child?.parent && callers.includes(child.parent.runId) ? child.id : []));
}
