// Divides the time of a step into attempts and the waits before them.

import { attemptsOf } from '../tasks/attempts';
import { awaitsHost } from '../tasks/waits';
import type { Step } from './steps';

export interface Span {
  /** `back-off` includes the time in the queue after it, because the cluster does not record the two apart. */
  kind: 'queue' | 'back-off' | 'work';
  from: number;
  to: number;
  /** The status of work. */
  status?: string;
}

export function spansOf(step: Step, now: number): Span[] {
  const attempts = attemptsOf(step);
  // The start of a step with `outputs` is reset when it ends.
  const starts = [step.startedAt, attempts[0]?.startedAt].flatMap((at) => (at ? Date.parse(at) : []));
  if (starts.length === 0) return [];
  const spans: Span[] = [];
  const addUntil = (until: string | null | undefined, kind: Span['kind'], status?: string) => {
    const from = spans.at(-1)?.to ?? Math.min(...starts);
    spans.push({ kind, from, to: Math.max(from, until ? Date.parse(until) : now), status });
  };
  // A step with `repeat` keeps only the attempts of its last round. The time before them is its earlier rounds.
  const repeats = Boolean(step.details.round);
  for (const { number, startedAt, endedAt, status } of attempts) {
    if (repeats && spans.length === 0) addUntil(startedAt, 'work', 'completed');
    // The start of a function's attempt is that of its last replay, which may follow days of work and waits.
    else if (!step.journal || spans.length > 0) addUntil(startedAt, number === 1 ? 'queue' : 'back-off');
    addUntil(endedAt, 'work', status);
  }
  if (step.status === 'waiting' && (awaitsHost(step) || step.journal)) {
    addUntil(undefined, 'work', 'waiting');
  } else if (attempts.length === 0) {
    const isQueued = !repeats && step.type === 'task' && step.attempts === 0 && step.status !== 'completed';
    addUntil(step.endedAt, isQueued ? 'queue' : 'work', isQueued ? undefined : step.status);
  } else if (!step.endedAt && !step.runningSince) {
    addUntil(undefined, 'back-off');
  }
  return spans;
}

export function timeIn(spans: Span[], kind: Span['kind']): number {
  return spans.reduce((sum, span) => sum + (span.kind === kind ? span.to - span.from : 0), 0);
}
