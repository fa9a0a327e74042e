// Draws a chart with uPlot. This module is loaded only when it is needed.

import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import type { ChartProps } from './Chart';

export interface Plot {
  show: (buckets: ChartProps['buckets']) => void;
  destroy: () => void;
}

/** The steps of the value axis. They are whole numbers, because runs and milliseconds are. */
const STEPS = Array.from(
  { length: 30 },
  (_, index) => ([1, 2, 5][index % 3] ?? 1) * 10 ** Math.floor(index / 3),
);

/** `onPoint` receives the index of the bucket under the pointer, or -1. */
export function createPlot(
  box: HTMLElement,
  {
    lines,
    spanMs,
    format,
    formatTime,
  }: Pick<ChartProps, 'lines' | 'spanMs' | 'format'> & { formatTime: (at: number) => string },
  onPoint: (index: number) => void,
): Plot {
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
      x: { range: ({ data }) => spanUpTo(data[0][data[0].length - 1] ?? Date.now(), spanMs) },
      y: { range: (_, __, max) => [0, Math.max(1, max ?? 0) * 1.1] },
    },
    axes: [
      { ...axis, size: 24, space: 70, grid: { show: false }, values: (_, times) => times.map(formatTime) },
      { ...axis, size: 64, grid, incrs: STEPS, values: (_, values) => values.map(format) },
    ],
    series: [
      {},
      ...lines.map(({ colour, dash }) => {
        const stroke = resolved(colour);
        const points = { show: true, size: 5, fill: stroke, filter: pointsWithValue };
        return { stroke, width: 2, dash: dash.map((length) => length * devicePixelRatio), points };
      }),
    ],
  };
  const plot = new uPlot(options, [[], ...lines.map(() => [])], box);
  const observer = new ResizeObserver(() => plot.setSize(size()));
  observer.observe(box);
  return {
    show(buckets) {
      const values = lines.map(({ field }) => buckets.map((bucket) => bucket[field] ?? null));
      plot.setData([buckets.map(({ at }) => Date.parse(at)), ...values]);
    },
    destroy() {
      observer.disconnect();
      plot.destroy();
    },
  };
}

function spanUpTo(end: number, spanMs: number): [number, number] {
  return [end - spanMs, end];
}

/** A value without neighbours has no line, so values get dots. Zeros get none, to keep the axis clear. */
function pointsWithValue(plot: uPlot, series: number): number[] {
  return Array.from(plot.data[series] ?? []).flatMap((value, index) => (value ? [index] : []));
}
