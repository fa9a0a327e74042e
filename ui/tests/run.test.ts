// What the view of a run shows.

import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { beforeAll, expect, test } from 'vitest';
import { eventually } from '../../client/js/tests/support/waiting.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard();

const TRAINING = `
name: Train and release
id: train
title: "Train on \${{ inputs.dataset }}"
labels: { team: vision }
inputs:
  dataset: { type: string, default: street-signs, description: The folder with the samples }
  epochs: { type: integer, default: 3 }
steps:
  - id: prepare
    name: Data Preparation
    run: sleep 0.3; echo 12000 > samples.txt
    artifacts: { samples: samples.txt }
  - { id: lint, name: Lint, run: sleep 0.4 }
  - id: train
    name: Model Training
    needs: [prepare]
    retry: { limit: 3, delay: 500ms }
    env: { EPOCHS: "\${{ inputs.epochs }}" }
    run: |
      sleep 0.2
      [ "$ORC_ATTEMPT" = 1 ] && { echo "out of GPU memory" >&2; exit 137; }
      for epoch in $(seq "$EPOCHS"); do echo "epoch $epoch: loss 0.$((9 - epoch))"; sleep 0.2; done
  - { id: evaluate, name: Evaluate, needs: [train], foreach: { items: [day, night, rain] }, action: echo, with: { set: "\${{ item }}" } }
  - id: verify
    name: Verify
    needs: [evaluate, lint]
    steps:
      - { id: export, name: Export, run: sleep 0.2 }
      - id: accuracy
        name: Check accuracy
        retry: { limit: 2, delay: 300ms }
        run: echo "checking 3 test sets"; sleep 0.2; echo "accuracy 0.81 is below 0.85" >&2; exit 1
  - { id: deploy, name: Deploy, needs: [verify], run: echo deployed }
finally: [{ id: release, name: Release the GPU, action: echo }]
`;

let failed: string;

beforeAll(async () => {
  await dashboard.apply(TRAINING);
  failed = await dashboard.run({ workflow: 'train' });
  await eventually(async () => (await dashboard.statusOf(failed)) === 'failed');
});

const node = (page: Page, name: string) => page.getByRole('link', { name });
const panel = (page: Page) => page.getByTestId('step-panel');
const tab = (page: Page, name: string) =>
  page.getByRole('navigation', { name: 'Parts of the run' }).getByRole('link', { name }).click();
const focused = (page: Page) => page.locator(':focus').getAttribute('aria-label');

test('a failed run explains itself, and opens the step that failed inside a block', async () => {
  const page = await dashboard.open(`runs/${failed}`);
  await panel(page).getByRole('heading', { name: 'Check accuracy' }).waitFor();
  await panel(page).getByText('checking 3 test sets', { exact: true }).first().waitFor();
  expect(await page.getByTestId('explanation').textContent()).toMatch(
    /verify\.accuracy failed.*below 0\.85/s,
  );
  await tab(page, 'Graph and time line');
  expect(await node(page, 'Verify, failed').getAttribute('aria-current')).toBe('true');
  expect(await node(page, 'Evaluate ×3, completed').textContent()).toContain('3✓');
  expect(await page.title()).toBe('Failed · Train on street-signs · orc');
  await expectAccessible(page, 'run-failed');

  await page.keyboard.press('Escape');
  await panel(page).waitFor({ state: 'detached' });
});

test('arrow keys follow the edges, and a link keeps the selected step with its attempts', async () => {
  const page = await dashboard.open(`runs/${failed}?tab=graph&step=prepare`);
  await node(page, 'Data Preparation, completed').focus();
  for (const [key, name] of [
    ['ArrowRight', 'Model Training, completed'],
    ['ArrowRight', 'Evaluate ×3, completed'],
    ['ArrowLeft', 'Model Training, completed'],
  ]) {
    await page.keyboard.press(key);
    expect(await focused(page)).toContain(name);
  }
  await page.keyboard.press('Enter');
  await page.waitForURL('**&step=train');
  await page.reload();

  const attempts = panel(page).getByRole('table', { name: 'Attempts' }).getByRole('row');
  expect(await attempts.nth(1).textContent()).toMatch(/^1Failed.*out of GPU memory/);
  expect(await attempts.nth(2).textContent()).toMatch(/^2Completed\d/);
  expect(await panel(page).getByRole('group', { name: 'Input of the step' }).textContent()).toContain(
    'EPOCHS',
  );
  const bars = page.getByRole('list', { name: 'Steps' }).locator('[aria-current] [title]');
  const titles = await bars.evaluateAll((all) => all.map((bar) => bar.getAttribute('title')?.split(':')[0]));
  expect(titles).toEqual(['In the queue', 'Failed', 'Back-off', 'Completed']);
});

test('items and cleanup steps lead to their runs, and these lead back', async () => {
  const page = await dashboard.open(`runs/${failed}?step=evaluate`);
  await panel(page).getByLabel('Status of the items').selectOption('Failed');
  await panel(page).getByText('No item has this status.').waitFor();
  await panel(page).getByLabel('Status of the items').selectOption('Completed');
  await panel(page).getByRole('link', { name: 'night' }).waitFor();
  await expectAccessible(page, 'run-items');
  await panel(page).getByRole('link', { name: 'night' }).click();
  await page.getByRole('heading', { name: 'night · Train on street-signs' }).waitFor();
  expect(await page.getByTestId('run-again').getAttribute('title')).toContain('repeat its parent');
  await page.getByTitle(failed).click();
  await panel(page).getByRole('heading', { name: 'Evaluate ×3' }).waitFor();
  await tab(page, 'Children');
  await page.getByRole('table', { name: 'Child runs' }).getByRole('link', { name: 'Finally' }).click();
  await node(page, 'Release the GPU, completed').waitFor();
});

test('the tabs show the log, the events, the definition of that time, and the artifacts', async () => {
  await dashboard.apply(TRAINING.replace('echo deployed', 'echo changed'));
  const page = await dashboard.open(`runs/${failed}?tab=logs`);
  await page.getByText('epoch 3: loss 0.6').waitFor();
  await tab(page, 'Events');
  await page.getByRole('cell', { name: 'workflow.failed' }).waitFor();
  await expectAccessible(page, 'run-events');
  await tab(page, 'Definition');
  expect(await page.getByRole('group', { name: 'Definition' }).textContent()).toContain('echo deployed');
  await tab(page, 'Input and output');
  expect(await page.getByRole('group', { name: 'Inputs' }).textContent()).toContain('"epochs": 3');
  const downloading = page.waitForEvent('download');
  await page.getByRole('link', { name: 'samples' }).click();
  const [artifact] = (await dashboard.call('GET', `/runs/${failed}/artifacts`)).items;
  expect((await readFile(await (await downloading).path())).length).toBe(artifact.bytes);
  await expectAccessible(page, 'run-data');
});

test('a phone shows the error and a list of steps', async () => {
  const page = await dashboard.open(`runs/${failed}`, PHONE);
  await page.getByTestId('explanation').getByText('below 0.85').first().waitFor();
  expect(await page.getByRole('group', { name: 'Graph of the steps' }).count()).toBe(0);
  await expectAccessible(page, 'run-phone');
  await page.getByRole('list', { name: 'Steps' }).getByRole('link', { name: 'Check accuracy' }).tap();
  const heading = panel(page).getByRole('heading', { name: 'Check accuracy' });
  await expect.poll(async () => (await heading.boundingBox())?.y).toSatisfy((y: number) => y >= 0 && y < 800);
  await panel(page).getByText('checking 3 test sets', { exact: true }).first().waitFor();
  await expectAccessible(page, 'run-step-phone');
});

test('a queued run shows its plan and its reason, and its nodes stay in place while it runs', async () => {
  await dashboard.apply(`
name: nightly
concurrency: { limit: 1 }
steps: [{ id: go, wait: { signal: go } }, { id: report, action: echo }]`);
  const first = await dashboard.run({ workflow: 'nightly' }, 'waiting');
  const second = await dashboard.run({ workflow: 'nightly' }, 'queued');
  const page = await dashboard.open(`runs/${second}`);
  expect(await page.getByTestId('explanation').textContent()).toMatch(/group|limit/);
  const place = await node(page, 'report, pending').getAttribute('style');
  for (const id of [second, first]) await dashboard.call('POST', `/runs/${id}/signals/go`, {});
  expect(await node(page, 'report, completed').getAttribute('style')).toBe(place);
  await page.getByTestId('explanation').waitFor({ state: 'detached' });
});

test('a graph is drawn even if dagre cannot be loaded', async () => {
  const page = await dashboard.open('nothing');
  await page.route('**/dagre.js', (route) => route.abort());
  const refused = page.waitForEvent('requestfailed', (request) => request.url().endsWith('dagre.js'));
  await page.goto(`${dashboard.urls[0]}/ui/runs/${failed}?tab=graph`);
  await refused;
  const left = async (name: string) => (await node(page, name).boundingBox())?.x ?? 0;
  expect(await left('Model Training, completed')).toBeGreaterThan(await left('Data Preparation, completed'));
});

test('a graph of 500 steps shows the selected step, fits its box, and follows the keys', async () => {
  // 25 stages of 20 steps, each of which needs two steps of the stage before.
  const steps = Array.from({ length: 500 }, (_, index) => {
    const needs = index < 20 ? [] : [index - 20, index - 20 - (index % 20) + ((index + 1) % 20)];
    return { id: `part_${index}`, needs: needs.map((need) => `part_${need}`), wait: '1h' };
  });
  const id = await dashboard.run({ definition: { name: 'Build all packages', steps } });
  const page = await dashboard.open(`runs/${id}?tab=children&step=part_437`);
  await page.getByText('No child runs').waitFor();
  // On a busy machine, the time on the clock says little.
  const browser = await page.context().newCDPSession(page);
  await browser.send('Performance.enable', { timeDomain: 'threadTicks' });
  const drawMs = await page.evaluate(async () => {
    const start = performance.now();
    document.querySelector<HTMLElement>('.tabs a[href*=graph]')?.click();
    while (!document.querySelector('[data-node]')) await new Promise(requestAnimationFrame);
    await new Promise(requestAnimationFrame);
    return Math.round(performance.now() - start);
  });
  const { metrics } = await browser.send('Performance.getMetrics');
  const busyMs = Math.round(
    1000 * (metrics.find(({ name }) => name === 'TaskDuration')?.value ?? Number.NaN),
  );
  console.log(`500 steps were drawn in ${drawMs} ms, with ${busyMs} ms of processor time in the page`);

  const graph = page.getByRole('group', { name: 'Graph of the steps' });
  const visibleSteps = () =>
    graph.evaluate((box) => {
      const { left, right, top, bottom } = box.getBoundingClientRect();
      return [...box.querySelectorAll<HTMLElement>('[data-node]')].flatMap((step) => {
        const at = step.getBoundingClientRect();
        return at.left >= left && at.right <= right && at.top >= top && at.bottom <= bottom
          ? step.dataset.node
          : [];
      });
    });
  await expect.poll(visibleSteps).toContain('part_437');
  expect((await visibleSteps()).length).toBeLessThan(100);
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/run-500-steps.png` });
  await page.getByRole('button', { name: 'Fit' }).click();
  await expect.poll(visibleSteps).toHaveLength(500);
  await page.getByRole('button', { name: 'Full size' }).click();
  await expect.poll(visibleSteps).toContain('part_437');
  await graph.locator('[aria-current]').press('ArrowRight');
  expect(await focused(page)).toMatch(/^part_45[67], pending$/);
  await page.locator('li[data-row] a', { hasText: /^part_3$/ }).click();
  await expect.poll(visibleSteps).toContain('part_3');
  await dashboard.call('POST', `/runs/${id}/terminate`);
});

test('markup in names, inputs, errors and logs stays text', async () => {
  const steps = [
    { id: 'each', name: MARKUP, foreach: { items: [MARKUP] }, action: 'echo', with: { text: MARKUP } },
    { name: MARKUP, id: 'fail', retry: 1, env: { TEXT: MARKUP }, run: 'echo "$TEXT" >&2; exit 1' },
  ];
  const definition = { name: MARKUP, id: 'markup', labels: { note: MARKUP }, steps };
  const id = await dashboard.run({ definition, inputs: { text: MARKUP } }, 'failed');
  const page = await dashboard.open(`runs/${id}`);
  await panel(page).getByRole('group', { name: 'Input of the step' }).getByText(MARKUP).waitFor();
  await expectMarkupAsText(page);
  await tab(page, 'Graph and time line');
  await node(page, `${MARKUP} ×1, completed`).click();
  await panel(page).getByRole('table', { name: 'Items' }).getByText(MARKUP).waitFor();
  await expectMarkupAsText(page);
  for (const name of ['Logs', 'Events', 'Input and output', 'Definition', 'Children']) {
    await tab(page, name);
    await page.locator('.tabs ~ *').getByText(MARKUP).filter({ visible: true }).first().waitFor();
    await expectMarkupAsText(page);
  }
});

test('a run has only the tabs that show something', async () => {
  const tabs = (page: Page) =>
    page.getByRole('navigation', { name: 'Parts of the run' }).getByRole('link').allTextContents();
  const steps = [
    { id: 'go', wait: { signal: 'go' } },
    { id: 'greet', run: 'echo hello' },
  ];
  const id = await dashboard.run({ definition: { name: 'Greet', steps } }, 'waiting');
  const page = await dashboard.open(`runs/${id}`);
  await expect.poll(() => tabs(page)).toEqual(['Steps', 'Graph and time line', 'Events', 'Definition']);
  await dashboard.call('POST', `/runs/${id}/signals/go`, {});
  await expect.poll(() => tabs(page)).toContain('Logs');

  const full = await dashboard.open(`runs/${failed}`, PHONE);
  await expect
    .poll(() => tabs(full))
    .toEqual(['Steps', 'Logs', 'Events', 'Input and output', 'Definition', 'Children']);
});

test('the warnings of a run are shown as text', async () => {
  const page = await dashboard.open('nothing');
  await page.route(
    ({ pathname }) => pathname === `/api/v1/runs/${failed}`,
    async (route) => {
      const response = await route.fetch();
      const warnings = [`\`${MARKUP}\` is never set`, 'the second warning'];
      await route.fulfill({ response, json: { ...(await response.json()), warnings } });
    },
  );
  await page.goto(`${dashboard.urls[0]}/ui/runs/${failed}`);
  await expectMarkupAsText(page);
  await page.getByTestId('warnings').getByText('1 more warning').click();
  await page.getByText('the second warning').waitFor();
  await expectAccessible(page, 'run-warnings');
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

test('an unknown run or step says so', async () => {
  const page = await dashboard.open(`runs/${failed}?step=nothing`);
  await panel(page).getByText('no such step').waitFor();
  await page.goto(`${dashboard.urls[0]}/ui/runs/run_00000000000000000000000000`);
  await page.getByRole('alert').getByText('run_00000000000000000000000000').waitFor();
});
