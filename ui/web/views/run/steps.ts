// The steps of a run as one list, in which inner steps follow their block.

import type { Api } from '../../api/types';
import { count, duration } from '../../format/text';
import { shownStatus } from '../tasks/waits';

export type Report = Api<'RunReport'>;

/** The `id` of an inner step is its path, such as `tests.unit`. */
export type Step = Api<'StepView'> & {
  details: Api<'StepDetails'>;
  /** The start of the attempt that is running. */
  runningSince?: string;
  /** Whether the result and the times are those of the run that this one repeats. */
  isReused: boolean;
  /** Only a durable function that has recorded an entry has one. */
  journal?: Api<'JournalRef'>;
};

export function stepsOf(run: Report): Step[] {
  const inner = run.pipeline?.innerSteps ?? [];
  const details = new Map(Object.entries(run.pipeline?.details ?? {}));
  const runningSince = new Map(Object.entries(run.runningSince ?? {}));
  const journals = new Map(Object.entries(run.journals ?? {}));
  return run.steps
    .flatMap((step) => [step, ...inner.filter(({ id }) => id.startsWith(`${step.id}.`))])
    .map((step) => ({
      ...step,
      status: shownStatus(step),
      details: details.get(step.id) ?? {},
      runningSince: runningSince.get(step.id),
      isReused: Boolean(step.endedAt && Date.parse(step.endedAt) < Date.parse(run.createdAt)),
      journal: journals.get(step.id),
      signal: step.signal ?? (journals.has(step.id) ? awaitedSignal(step) : undefined),
    }));
}

/** The reason of a parked function is that of its first wait. */
function awaitedSignal({ waitingFor }: Api<'StepView'>): string | undefined {
  return waitingFor?.reason === 'signal' ? waitingFor.on?.[0] : undefined;
}

/** Whether a child of `run` is a call of a function. Items and rounds have a step and an index too. */
export function isCall(run: Report, role: { step?: string; index?: number }): boolean {
  const step = stepsOf(run).find(({ id }) => id === role.step);
  return role.index !== undefined && step?.journal !== undefined && !step.childRunId;
}

/** The top-level step that contains a path: `tests` for `tests.unit` and for `tests[2]`. */
export function outermost(path: string): string {
  return path.replace(/[.[].*/, '');
}

export function hasFailed({ status }: { status: string }): boolean {
  return status === 'failed' || status === 'timed_out';
}

/** Whether a step is a `parallel` group whose status only repeats that of its members. */
export function onlyGroups(step: Step): boolean {
  const failedItself = hasFailed(step) && step.error?.code !== 'CHILD_FAILED';
  return step.type === 'parallel' && !step.details.join && !step.details.manual && !failedItself;
}

/** The step that made the run fail. Its blocks fail with it, and other failures may have been tolerated. */
export function firstFailedStep(run: Report, steps: Step[]): Step | undefined {
  if (!hasFailed(run)) return undefined;
  const failed = steps.filter((step) => hasFailed(step) && !onlyGroups(step));
  const { runId, stepId } = run.failedStep ?? {};
  const named = failed.find(
    ({ id, details }) => (details.runId ?? run.id) === runId && id.split('.').at(-1) === stepId,
  );
  if (named) return named;
  const innermost = failed
    .filter((step) => !failed.some(({ id }) => id.startsWith(`${step.id}.`)))
    .sort((a, b) => Date.parse(a.endedAt ?? '') - Date.parse(b.endedAt ?? ''));
  return innermost.find((step) => step.error?.message === run.error?.message) ?? innermost[0];
}

/** `Evaluate ×24` for a `foreach`. */
export function titleOf({ name, items }: Step): string {
  return items ? `${name} ×${count(items.total)}` : name;
}

/** `1: "eu"` for the second item of a `foreach`. */
export function itemName({ index, key, value }: Api<'ItemView'>): string {
  return `${index}: ${key ?? JSON.stringify(value).slice(0, 40)}`;
}

/** The key of an item, or else its value. */
export function itemLabel({ key, value }: Api<'ItemView'>): string {
  return (key || (typeof value === 'string' && value.trim()) || JSON.stringify(value)).slice(0, 100);
}

/** The few words that a node of the graph has room for. */
export function noteOf(step: Step): string | undefined {
  if (onlyGroups(step)) return 'end of the group';
  if (step.items) return itemCounts(step.items, ['✓', '✕', '◔', '⊘']);
  if (step.isReused) return 'reused';
  if (step.cachedFrom) return 'cached';
  if (step.details.playable) return 'manual';
  if (step.decision === false) return 'false';
  if (step.details.round) return `round ${step.details.round.number}`;
  if (step.attempts > 1) return step.endedAt ? `${step.attempts} attempts` : `attempt ${step.attempts}`;
  return step.durationMs === null || step.durationMs === undefined ? undefined : duration(step.durationMs);
}

/** The numbers of completed, failed, running and cancelled items, each with its mark. Zeros are left out. */
export function itemCounts(items: Api<'ItemCounts'>, marks: string[], separator = ' '): string {
  const { ended, failed, running, cancelled = 0 } = items;
  return [ended - failed - cancelled, failed, running, cancelled]
    .flatMap((number, index) => (number ? `${count(number)}${marks[index]}` : []))
    .join(separator);
}
