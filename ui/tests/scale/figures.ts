// Sizes and statistics of the scale tests.

export const RUN_COUNT = Number(process.env.SCALE_RUNS ?? 100_000);
export const LINE_COUNT = Number(process.env.SCALE_LINES ?? 1_000_000);

/** The value that `share` of the samples do not exceed. */
export function percentile(samples: number[], share: number): number {
  return samples.toSorted((a, b) => a - b)[Math.ceil(share * samples.length) - 1];
}

export function summary(samplesMs: number[]): string {
  const at = (share: number) => `${percentile(samplesMs, share).toFixed(1)} ms`;
  return `median ${at(0.5)}, p95 ${at(0.95)}, longest ${at(1)} (${samplesMs.length} samples)`;
}
