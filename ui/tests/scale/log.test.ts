import { beforeAll, expect, test } from 'vitest';
import { useDashboard } from '../support/dashboard';
import { startLoggingRun } from '../support/log-writer';
import { LINE_COUNT, percentile, summary } from './figures';

const LINES_PER_ROUND = 50_000;

const dashboard = useDashboard(3, '--set', 'task-logs.bytes-per-run=512MiB');
let run: string;

beforeAll(async () => {
  const log = await startLoggingRun(dashboard);
  for (let written = 0; written < LINE_COUNT; written += LINES_PER_ROUND) {
    const last = Math.min(written + LINES_PER_ROUND, LINE_COUNT);
    await log.writeNumbered(written + 1, last);
    console.log(`${last} of ${LINE_COUNT} lines are written`);
  }
  await log.complete();
  run = log.run;
  expect((await dashboard.call('GET', `/runs/${run}/logs?tail=1&total=true`)).total).toBe(LINE_COUNT);
});

test('the log opens at its end within 1 s of the navigation', async () => {
  const timesMs: number[] = [];
  // Each try has an empty browser cache. Two of the three nodes must fetch the lines from another node.
  for (const node of [...dashboard.urls, ...dashboard.urls]) {
    const page = await dashboard.open(`runs/${run}?tab=logs`, { node });
    timesMs.push(await (await page.waitForFunction(timeIfVisible, `line ${LINE_COUNT}`)).jsonValue());
    console.log(await page.evaluate(timesOfLogCall));
    await page.close();
  }
  console.log(`the last of ${LINE_COUNT} lines is visible after: ${summary(timesMs)}`);
  expect(percentile(timesMs, 1)).toBeLessThanOrEqual(1000);
});

/** Runs in the page. Shows whether the time went into starting the page or into reading the log. */
function timesOfLogCall(): string {
  const call = performance.getEntriesByType('resource').find(({ name }) => name.includes('/logs?'));
  return `the log was requested after ${call?.startTime.toFixed()} ms, and took ${call?.duration.toFixed()} ms`;
}

/** Runs in the page before each frame. Returns the time since the navigation began, or else 0. */
function timeIfVisible(text: string): number {
  const line = document.querySelector('.logs-line:last-child .logs-text');
  if (line?.textContent !== text) return 0;
  const { x, y, height } = line.getBoundingClientRect();
  return line.contains(document.elementFromPoint(x + 1, y + height / 2)) ? performance.now() : 0;
}
