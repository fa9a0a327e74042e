// Sums of the activity that a node has counted.

import type { Api } from '../../api/types';
import { clockTime } from '../../kit/Time';

export const WINDOWS = {
  '1h': { label: 'Last hour', ms: 3_600_000 },
  '24h': { label: 'Last 24 hours', ms: 86_400_000 },
};

export type WindowId = keyof typeof WINDOWS;

export function totalsOf(activity: Api<'Activity'> | undefined) {
  const sum = (of: (bucket: Api<'ActivityBucket'>) => number) =>
    (activity?.buckets ?? []).reduce((total, bucket) => total + of(bucket), 0);
  return {
    completed: sum(({ completed }) => completed),
    failed: sum(({ failed }) => failed),
    cancelled: sum(({ cancelled }) => cancelled),
    attempts: sum(({ attempts }) => attempts),
    queueWaitMs: sum(({ attempts, queueWaitMs }) => attempts * (queueWaitMs ?? 0)),
  };
}

/** `in the last hour`, or `since 09:15` if the node started within the window and has counted less. */
export function periodOf({ since, bucketMs, buckets }: Api<'Activity'>, window: WindowId): string {
  const { label, ms } = WINDOWS[window];
  return buckets.length * bucketMs < ms ? `since ${minuteOf(since)}` : `in the ${label.toLowerCase()}`;
}

export function minuteOf(at: string | number): string {
  return clockTime(at).slice(11, 16);
}
