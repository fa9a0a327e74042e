// A status is always a shape and a word, never only a colour.

import { words } from '../format/text';

/** The class `tone-…` sets the CSS variables `--tone` and `--tone-bg`. */
type Tone = 'ok' | 'run' | 'fail' | 'warn' | 'wait' | 'idle';

const RING = 'M6 1.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9';

/** Each look has a tone, a path in a square of 12 units, and the statuses that use it. */
const LOOKS: [Tone, string, string][] = [
  ['ok', 'm2 6.5 3 3 5-7', 'completed success succeeded connected healthy ok leader follower active landed'],
  ['run', 'M6 1.5A4.5 4.5 0 1 1 1.5 6', 'running evaluating delivered working landing planned'],
  ['fail', 'm2.5 2.5 7 7m0-7-7 7', 'failed failure timed_out dead down lost unhealthy'],
  ['warn', 'M6 1.5 11 10.5H1z', 'retrying cancelling draining degraded candidate warning rolledBack stuck'],
  ['wait', 'M4 2v8m4-8v8', 'waiting paused blocked asking review'],
  ['run', 'M3 2l7 4-7 4z', 'started'],
  ['idle', 'M2 6h8', 'skipped ignored unchanged'],
  ['idle', `${RING}M3 9l6-6`, 'cancelled disconnected unmerged stopped dropped'],
];

/** The tone and the path of a status. Others, such as `queued` and those of later versions, get a ring. */
export function lookOf(status: string): { tone: Tone; path: string } {
  const [tone, path] = LOOKS.find(([, , statuses]) => statuses.split(' ').includes(status)) ?? ['idle', RING];
  return { tone, path };
}

export function Status({ status, label }: { status: string; label?: string }) {
  return (
    <span class={`status tone-${lookOf(status).tone}`} data-status={status}>
      <StatusIcon status={status} />
      {label ?? words(status)}
    </span>
  );
}

/** The shape alone. The text beside it must name the status. */
export function StatusIcon({ status }: { status: string }) {
  const { tone, path } = lookOf(status);
  return (
    <svg class={`status-icon tone-${tone}`} viewBox="0 0 12 12" aria-hidden="true">
      <path d={path} />
    </svg>
  );
}
