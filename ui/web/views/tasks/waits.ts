// The API reports a task that waits for the git host as `retrying`, although nothing has failed.

import type { Api } from '../../api/types';

interface Work {
  status: string;
  waitingFor?: Api<'WaitingFor'> | null;
}

/** `landing` is the wait of `repo.land` and `repo.plan`, and `merge` that of `repo.merge`. */
const HOST_REASONS = ['landing', 'merge'];

/** Whether a task, step or explanation waits for a change at the git host, which may need a person. */
export function awaitsHost({ waitingFor }: Pick<Work, 'waitingFor'>): boolean {
  return HOST_REASONS.includes(waitingFor?.reason ?? '');
}

export function awaitsOnlyHost(explanation: Api<'Explanation'>): boolean {
  return awaitsHost(explanation) && (explanation.because ?? []).every(awaitsOnlyHost);
}

export function shownStatus<T extends Work>(work: T): T['status'] | 'waiting' {
  return work.status === 'retrying' && awaitsHost(work) ? 'waiting' : work.status;
}
