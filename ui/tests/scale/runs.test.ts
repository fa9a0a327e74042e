import { beforeAll, expect, test } from 'vitest';
import { eventually } from '../../../client/js/tests/support/waiting.js';
import { useDashboard } from '../support/dashboard';
import { percentile, RUN_COUNT, summary } from './figures';

const RUNS_PER_ROUND = 500;
const FRAME_MS = 1000 / 60;
/** A screen of rows a second, and a fast flick of the wheel. */
const ROWS_PER_SECOND = [25, 100];
const SCROLL_MS = 10_000;

const dashboard = useDashboard();

beforeAll(async () => {
  // These runs need no worker, which would limit the rate.
  const names = ['training', 'checks', 'deploy', 'report'];
  for (const name of names) {
    await dashboard.apply(`{ name: ${name}, labels: { team: ${name} }, steps: [{ condition: "1 == 1" }] }`);
  }
  for (let started = 0; started < RUN_COUNT;) {
    const length = Math.min(RUNS_PER_ROUND, RUN_COUNT - started);
    await Promise.all(
      Array.from({ length }, (_, index) => dashboard.run({ workflow: names[index % names.length] })),
    );
    started += length;
    const completed = async () => (await dashboard.call('GET', '/runs?status=completed&limit=1')).total;
    await eventually(async () => (await completed()) === started);
    if (started % 5000 === 0 || started === RUN_COUNT)
      console.log(`${started} of ${RUN_COUNT} runs have ended`);
  }
});

test.each(['', '&status=completed', '&workflow=deploy', '&label=team:deploy', '&sort=-endedAt'])(
  'the first page of /runs?limit=100%s takes at most 100 ms (p95)',
  async (filter) => {
    const timesMs: number[] = [];
    while (timesMs.length < 150) {
      const node = dashboard.urls[timesMs.length % dashboard.urls.length];
      const startedAt = performance.now();
      const { items } = await (await fetch(`${node}/api/v1/runs?limit=100${filter}`)).json();
      timesMs.push(performance.now() - startedAt);
      expect(items).toHaveLength(100);
    }
    console.log(`first page${filter} of ${RUN_COUNT} runs: ${summary(timesMs)}`);
    expect(percentile(timesMs, 0.95)).toBeLessThanOrEqual(100);
  },
);

test.each(ROWS_PER_SECOND)('the list scrolls %d rows a second at 60 frames a second', async (rows) => {
  const speed = (rows * 36) / 1000;
  const page = await dashboard.open('runs');
  expect(await page.getByRole('table').getAttribute('aria-rowcount')).toBe(`${RUN_COUNT + 1}`);
  const distance = Math.min(SCROLL_MS * speed, (RUN_COUNT - 50) * 36);
  const { gapsMs, stalled } = await page
    .getByRole('group', { name: 'Runs' })
    .evaluate(scroll, { distance, speed });

  const dropped = gapsMs.reduce((sum, gap) => sum + Math.max(0, Math.round(gap / FRAME_MS) - 1), 0);
  const rate = (1000 * gapsMs.length) / gapsMs.reduce((sum, gap) => sum + gap);
  console.log(`scrolling ${Math.round(distance / 36)} rows: ${rate.toFixed(1)} frames a second`);
  console.log(`gaps between frames: ${summary(gapsMs)}; ${dropped} dropped; ${stalled} waited for rows`);
  const lastRow = Number(await page.getByRole('row').last().getAttribute('aria-rowindex'));
  expect(lastRow).toBeGreaterThan(distance / 36);
  expect(percentile(gapsMs, 0.95)).toBeLessThan(1.5 * FRAME_MS);
  expect(dropped + stalled).toBeLessThanOrEqual(0.03 * gapsMs.length);
});

/** Runs in the page. A frame counts as stalled if it reaches the end of the loaded rows. */
async function scroll(box: Element, { distance, speed }: { distance: number; speed: number }) {
  const nextFrame = () => new Promise<number>(requestAnimationFrame);
  await document.fonts.ready;
  const gapsMs: number[] = [];
  const startedAt = await nextFrame();
  let stalled = 0;
  for (let last = startedAt; box.scrollTop < distance && last - startedAt < 120_000;) {
    const now = await nextFrame();
    const wanted = Math.ceil(Math.min(box.scrollTop + (now - last) * speed, distance));
    box.scrollTop = wanted;
    if (box.scrollTop < wanted) stalled++;
    gapsMs.push(now - last);
    last = now;
  }
  return { gapsMs, stalled };
}
