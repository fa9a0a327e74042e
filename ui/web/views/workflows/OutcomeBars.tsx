// The latest runs as bars, oldest first. Completed runs rise with their duration, failed runs hang below the
// line, and cancelled runs lie on it.

import { duration, words } from '../../format/text';
import { lookOf } from '../../kit/Status';
import { OUTCOMES_MAX, type Outcome, percentile } from './outcomes';

const PITCH = 6;
const BASELINE = 16;

export function OutcomeBars({ outcomes }: { outcomes: Outcome[] | undefined }) {
  if (!outcomes) return null;
  if (outcomes.length === 0) return <span class="muted">None yet</span>;
  const longest = percentile(outcomes, 1) || 1;
  const completed = outcomes.filter(({ status }) => status === 'completed').length;
  const width = OUTCOMES_MAX * PITCH;
  return (
    <span class="workflow-outcomes" data-testid="outcomes">
      <svg width={width} height={24} role="img" aria-label={summaryOf(outcomes)}>
        <path d={`M0 ${BASELINE + 0.5}h${width}`} />
        {outcomes.map(({ id, status = '', durationMs }, index) => {
          const { tone } = lookOf(status);
          const rise = 4 + Math.round((11 * (durationMs ?? 0)) / longest);
          const [y, height] =
            tone === 'ok' ? [BASELINE - rise, rise] : tone === 'fail' ? [BASELINE + 1, 7] : [BASELINE - 1, 3];
          return (
            <rect
              key={id}
              class={`tone-${tone}`}
              x={width - (index + 1) * PITCH}
              y={y}
              width={4}
              height={height}
              rx={1}
            >
              <title>{`${words(status)} after ${duration(durationMs ?? 0)}`}</title>
            </rect>
          );
        })}
      </svg>
      <span class="muted number wide-only">{`${completed} of ${outcomes.length} completed`}</span>
    </span>
  );
}

/** The duration of completed runs at a percentile, or a dash. */
export function durationAt(outcomes: Outcome[] | undefined, share: number): string {
  const ms = percentile(outcomes ?? [], share);
  return ms === undefined ? '–' : duration(ms);
}

/** `18 completed, 2 failed`, beginning with the status of the latest run. */
function summaryOf(outcomes: Outcome[]): string {
  const counts = new Map<string, number>();
  for (const { status = '' } of outcomes) counts.set(status, (counts.get(status) ?? 0) + 1);
  return [...counts].map(([status, number]) => `${number} ${words(status).toLowerCase()}`).join(', ');
}
