// Draws a chart with uPlot. This module is loaded only when it is needed.

import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import type { ChartProps } from './Chart';

export interface Plot {
  /** `values` has one list for each line. */
  show: (times: number[], values: (number | null)[][]) => void;
  destroy: () => void;
}

interface Options extends Pick<ChartProps<string>, 'lines' | 'bucketMs' | 'format'> {
  formatTime: (at: number) => string;
  /** Receives the index of the bucket under the pointer, or -1. */
  onPoint: (index: number) => void;
}

const BUCKETS_MIN = 10;
const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720].map((minutes) => minutes * 60_000);
const DAY_MS = 86_400_000;
const DAY_STEPS = [1, 2, 7, 14, 28, 91, 182, 364].map((days) => days * DAY_MS);
/** The steps of the value axis. They are whole numbers, because runs and milliseconds are. */
const STEPS = Array.from(
  { length: 30 },
  (_, index) => ([1, 2, 5][index % 3] ?? 1) * 10 ** Math.floor(index / 3),
);

export function createPlot(
  box: HTMLElement,
  { lines, bucketMs, format, formatTime, onPoint }: Options,
): Plot {
  // Days are in UTC, whereas a scale of times would put its ticks at the local midnight.
  const isDaily = bucketMs === DAY_MS;
  const size = () => ({ width: box.clientWidth, height: box.clientHeight });
  // Only a computed style resolves `light-dark()`.
  const resolved = (variable: string) => {
    box.style.color = `var(${variable})`;
    return getComputedStyle(box).color;
  };
  const axis = { stroke: resolved('--muted'), font: '11px Inter, sans-serif', ticks: { show: false } };
  const grid = { stroke: resolved('--border'), width: 1 };
  const options: uPlot.Options = {
    ...size(),
    ms: 1,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? -1)] },
    scales: {
      x: { time: !isDaily, range: ({ data }) => timeRange(data[0], bucketMs) },
      y: { range: (_, __, max) => [0, Math.max(1, max ?? 0) * 1.1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        incrs: isDaily ? DAY_STEPS : TIME_STEPS,
        grid: { show: false },
        values: (_, times) => times.map(formatTime),
      },
      { ...axis, size: 64, grid, incrs: STEPS, values: (_, values) => values.map(format) },
    ],
    series: [
      {},
      ...lines.map(({ colour, dash }) => {
        const stroke = resolved(colour);
        const points = { show: true, size: 5, fill: stroke, filter: pointsWithValue };
        const dashes = dash.map((length) => length * devicePixelRatio);
        return { stroke, width: 2, dash: dashes, points, spanGaps: isDaily };
      }),
    ],
  };
  const plot = new uPlot(options, [[], ...lines.map(() => [])], box);
  const observer = new ResizeObserver(() => plot.setSize(size()));
  observer.observe(box);
  return {
    show: (times, values) => plot.setData([times, ...values]),
    destroy() {
      observer.disconnect();
      plot.destroy();
    },
  };
}

/** A node that has just started has few buckets. They get the right end of a short axis. */
function timeRange(times: ArrayLike<number>, bucketMs: number): [number, number] {
  const end = times[times.length - 1] ?? Date.now();
  return [end - Math.max(times.length - 1, BUCKETS_MIN) * bucketMs, end];
}

/** Values get dots, except for zeros that a line already shows. */
function pointsWithValue(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  const hasDot = (index: number) => values[index] || (values[index] === 0 && values[index - 1] == null);
  return [...values.keys()].filter(hasDot);
}
