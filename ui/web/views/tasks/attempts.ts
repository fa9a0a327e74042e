// Numbers the attempts of a task or step. Its history has only ended attempts, and of very many the latest.

import type { Api } from '../../api/types';

export interface Attempt {
  number: number;
  status: string;
  worker?: string | null;
  startedAt: string;
  endedAt?: string;
  error?: Api<'AttemptView'>['error'];
}

interface Work {
  attempts: number;
  history?: Api<'AttemptView'>[];
  component?: string | null;
  /** The start of the attempt that is running. */
  runningSince?: string | null;
}

/** The running attempt, after the latest ones that have ended. */
export function attemptsOf({ attempts, history = [], component, runningSince }: Work): Attempt[] {
  const known: Omit<Attempt, 'number'>[] = history.map((attempt) => ({
    ...attempt,
    worker: attempt.component,
    status: statusOf(attempt),
  }));
  if (runningSince) known.push({ status: 'running', worker: component, startedAt: runningSince });
  const forgotten = Math.max(0, attempts - known.length);
  return known.map((attempt, index) => ({ ...attempt, number: forgotten + index + 1 }));
}

function statusOf({ lost, error }: Api<'AttemptView'>): string {
  if (lost) return 'lost';
  if (!error) return 'completed';
  return error.code === 'CANCELLED' ? 'cancelled' : 'failed';
}
