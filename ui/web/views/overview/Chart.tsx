// Lines over time. The legend shows the values under the pointer.

import { useEffect, useRef, useState } from 'preact/hooks';
import { deferred } from '../../app/deferred';
import { theme, timeZone } from '../../app/preferences';
import { prefersDark } from '../../kit/media';
import { ErrorNotice } from '../../kit/Notice';
import type { Plot } from './plot';
import { minuteOf } from './totals';

const loadPlot = deferred(() => import('./plot'));

export interface Line<Field extends string = string> {
  field: Field;
  label: string;
  /** The name of a CSS variable. */
  colour: string;
  /** Distinguishes the lines without colour. */
  dash: number[];
}

export type Bucket<Field extends string> = { at: string } & { [Name in Field]?: number | null };

export interface ChartProps<Field extends string> {
  title: string;
  /** What the chart shows, in words. */
  summary: string;
  buckets: Bucket<NoInfer<Field>>[];
  bucketMs: number;
  lines: Line<Field>[];
  /** The values are whole numbers, such as milliseconds or cents. */
  format: (value: number) => string;
  formatTime?: (at: string | number) => string;
}

export function Chart<Field extends string>(props: ChartProps<Field>) {
  const { title, summary, buckets, bucketMs, lines, format, formatTime = minuteOf } = props;
  const box = useRef<HTMLDivElement>(null);
  const [{ plot, error }, setState] = useState<{ plot?: Plot; error?: string }>({});
  const [pointedIndex, onPoint] = useState(-1);
  const pointed = buckets[pointedIndex];
  useEffect(() => {
    let created: Plot | undefined;
    let isCurrent = true;
    loadPlot().then(
      ({ createPlot }) => {
        if (!isCurrent || !box.current) return;
        created = createPlot(box.current, { lines, bucketMs, format, formatTime, onPoint });
        setState({ plot: created });
      },
      () => setState({ error: 'the chart could not be loaded: show the table, or load the page again' }),
    );
    return () => {
      isCurrent = false;
      created?.destroy();
    };
    // A canvas does not follow the styles, so it is drawn again for each theme.
  }, [bucketMs, theme.value, prefersDark.value, timeZone.value]);
  useEffect(() => {
    const times = buckets.map(({ at }) => Date.parse(at));
    plot?.show(
      times,
      lines.map(({ field }) => buckets.map((bucket) => bucket[field] ?? null)),
    );
  }, [plot, buckets]);
  return (
    <div class="overview-chart">
      <div class="row">
        <h3 class="grow">{title}</h3>
        {pointed && <span class="hint">{formatTime(pointed.at)}</span>}
        {lines.map(({ field, label, colour, dash }) => (
          <span key={field} class="hint">
            <svg width={16} height={8} aria-hidden="true" style={{ stroke: `var(${colour})` }}>
              <path d="M0 4h16" stroke-width={2} stroke-dasharray={dash.join()} />
            </svg>{' '}
            {label} {pointed?.[field] != null && <strong>{format(Number(pointed[field]))}</strong>}
          </span>
        ))}
      </div>
      {error && <ErrorNotice error={error} />}
      <div ref={box} class="overview-plot" role="img" aria-label={title} aria-busy={!plot && !error} />
      <p class="hint">{summary}</p>
    </div>
  );
}
