// The recorded steps of durable functions on the page of their run.

import type { Page } from 'playwright-core';
import { describe, expect, test } from 'vitest';
import { defineFunction, TaskError } from '../../client/js/src/orchestrator/index.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { type Dashboard, PHONE, useDashboard } from './support/dashboard';
import { panelOf, runAgain, shownRunId, submit } from './support/steps';
import { newWorker } from './support/workers';

const table = (page: Page) => page.getByRole('table', { name: 'Recorded steps' });
const rowOf = (page: Page, key: string) => table(page).locator('[data-row]', { hasText: key });
const resultOf = (page: Page, key: string) => rowOf(page, key).locator('.journal-result').innerText();

/** `key: status` for each row that is rendered. */
const rows = (page: Page) =>
  table(page)
    .locator('[data-row]')
    .evaluateAll((all) =>
      all.map(({ children }) => `${children[0].textContent}: ${children[1].textContent}`),
    );

async function start(dashboard: Dashboard, durable, status = 'waiting'): Promise<string> {
  await newWorker(dashboard, {}).function(durable).start();
  return dashboard.run({ definition: durable.definition }, status);
}

async function sendSignal(page: Page, button: string, name: string): Promise<void> {
  await page.getByTestId(button).click();
  expect(await page.getByLabel('Name').inputValue()).toBe(name);
  await submit(page, `Sent the signal ${name}`);
}

describe('with access off', () => {
  const dashboard = useDashboard(1);

  test('each step and wait has a row, and a person can end the waits', async () => {
    const body = async (_, flow) => {
      await flow.step('charge', () => ({ id: 'ch_1' }), { effects: true });
      await flow.race('quote', [(one) => one.sleep('limit', '1h'), (one) => one.step('price', () => 7)]);
      await flow.call('pack');
      await flow.all('ship', [
        (one) => one.signal('shipped'),
        (one) => one.ask({ prompt: 'Refund?', kind: 'permission' }),
        (one) => one.ask({ prompt: 'Insure?', kind: 'permission' }),
        (one) => one.sleep('remind', '30d'),
      ]);
    };
    const id = await start(dashboard, defineFunction('order', body, { calls: { pack: { action: 'echo' } } }));
    const page = await dashboard.open(`runs/${id}`);
    await expect
      .poll(() => rows(page))
      .toEqual([
        'charge#0: Completed',
        'quote#0 › 0 › limit#0: Dropped',
        'quote#0 › 1 › price#0: Completed',
        'quote#0: Completed',
        'pack#0: Completed',
        'ship#0 › 0 › shipped#0: Waiting',
        'ship#0 › 1 › ask#0: Waiting',
        'ship#0 › 2 › ask#0: Waiting',
        'ship#0 › 3 › remind#0: Waiting',
      ]);
    expect(await resultOf(page, 'charge#0')).toBe('{"id":"ch_1"}');
    expect(await resultOf(page, 'remind#0')).toMatch(/^ends in (29|30) d$/);
    expect(await resultOf(page, 'Race')).toBe('Branch 1 won');
    await expectAccessible(page, 'function');

    await rowOf(page, '2 › ask#0').getByRole('link', { name: 'Show the question' }).click();
    await panelOf(page, 'Recorded step').getByText('Insure?').waitFor();
    await expectAccessible(page, 'function-question');
    await panelOf(page, 'Recorded step').getByTestId('approve').click();
    await page.getByRole('dialog').locator('[name=by]').fill('ann');
    await submit(page, 'Allowed by ann');
    await rowOf(page, 'shipped#0').getByRole('link').click();
    await sendSignal(page, 'journal-signal', 'shipped');
    await expect
      .poll(async () => (await rows(page)).slice(5, 8).map((row) => row.split(': ')[1]))
      .toEqual(['Completed', 'Waiting', 'Completed']);

    await rowOf(page, 'pack#0').getByRole('link', { name: 'Child run' }).click();
    await page.getByRole('heading', { name: 'pack · order' }).waitFor();
    await page.getByText('Call 1 of main').waitFor();

    const phone = await dashboard.open(`runs/${id}?step=main&entry=1`, PHONE);
    await panelOf(phone, 'Recorded step').getByText('ch_1').waitFor();
    await expectAccessible(phone, 'function-phone');
  });

  test('the page of a function offers the approval of its call, and then its signal', async () => {
    const body = async (_, flow) => {
      await flow.call('gate');
      await flow.signal('go');
    };
    const calls = { gate: { approval: { prompt: 'Deploy?' } } };
    const page = await dashboard.open(
      `runs/${await start(dashboard, defineFunction('gated', body, { calls }))}`,
    );
    await page.getByTestId('approve').click();
    await page.getByRole('dialog').locator('[name=by]').fill('ann');
    await submit(page, 'Approved by ann');
    await page.getByTestId('explanation').getByText('go#0').first().waitFor();
    await sendSignal(page, 'signal', 'go');
    await expect.poll(() => rows(page)).toEqual(['gate#0: Completed', 'go#0: Completed']);
    expect(await page.getByTestId('step-panel').textContent()).not.toContain('Queue wait');
    await page.getByRole('link', { name: 'Children' }).click();
    await page.getByRole('link', { name: 'Call 1 of main' }).waitFor();
  });

  test('a retry marks the steps of the earlier run, and keys, results and errors stay text', async () => {
    let isSoldOut = true;
    const durable = defineFunction('retried', async (_, flow) => {
      await flow.step(MARKUP, () => MARKUP);
      await flow.step('ship', () => {
        if (isSoldOut) throw new TaskError('NO_STOCK', MARKUP, { retryable: false });
      });
    });
    const id = await start(dashboard, durable, 'failed');
    const page = await dashboard.open(`runs/${id}?step=main&entry=2`);
    await expect.poll(() => rows(page)).toEqual([`${MARKUP}#0: Completed`, 'ship#0: Failed']);
    expect(await resultOf(page, 'ship#0')).toBe(`NO_STOCK: ${MARKUP}`);
    await panelOf(page, 'Recorded step').getByText(MARKUP).waitFor();
    await expectMarkupAsText(page);
    isSoldOut = false;
    await runAgain(page, 'retry');
    await shownRunId(page, id);
    await expect.poll(() => rows(page)).toEqual([`${MARKUP}#0: Completed`, 'ship#0: Completed']);
    expect(await resultOf(page, MARKUP)).toBe(`Earlier run "${MARKUP}"`);
    expect(await resultOf(page, 'ship#0')).toBe('');
  });

  test('a step that a cancellation interrupts has an unknown outcome', async () => {
    const charge = () => new Promise(() => {});
    const durable = defineFunction('cut', (_, flow) => flow.step('charge', charge, { effects: true }));
    await newWorker(dashboard, {}).function(durable).start();
    const steps = [{ id: 'main', action: 'cut' }];
    const id = await dashboard.run({ definition: { name: 'cut', steps } });
    const page = await dashboard.open(`runs/${id}`);
    await expect.poll(() => rows(page)).toEqual(['charge#0: Running']);
    await dashboard.call('POST', `/runs/${id}/terminate`, {});
    await expect.poll(() => rows(page)).toEqual(['charge#0: Unknown']);
  });

  test('a long journal opens at its end, follows it, and begins again after a restart', async () => {
    const durable = defineFunction('long', async ({ isSecond }, flow) => {
      if (!isSecond) await flow.map('rows', Array(3000).keys(), (one, row) => one.step('copy', () => row));
      await flow.signal('more');
      await flow.step('sum', () => 1);
      await flow.signal('again');
      await flow.restart({ isSecond: true });
    });
    const id = await start(dashboard, durable);
    const page = await dashboard.open(`runs/${id}`);
    await page.getByText('The list begins at entry 2,802.').waitFor();
    await expect.poll(async () => (await rows(page)).at(-1)).toBe('more#0: Waiting');
    expect((await rows(page)).length).toBeLessThan(50);

    const asked: number[] = [];
    page.on('request', (request) => {
      const after = /\/journal\?after=(\d+)/.exec(request.url())?.[1];
      if (after) asked.push(Number(after));
    });
    await dashboard.client.runs.signal(id, 'more');
    await expect.poll(async () => (await rows(page)).at(-1)).toBe('again#0: Waiting');
    expect(Math.min(...asked)).toBe(3001);

    await page.getByTestId('journal-earlier').click();
    await page.getByText('The list begins at entry 1,802.').waitFor();
    await rowOf(page, '› 2800 ›').waitFor();
    await page.reload();
    await page.getByText('The list begins at entry 1,802.').waitFor();

    await dashboard.client.runs.signal(id, 'again');
    await expect.poll(() => rows(page)).toEqual(['restart#0: Completed', 'more#0: Waiting']);
    expect(await page.getByTestId('journal-earlier').count()).toBe(0);
  });

  test('a lost journal is explained without an alarm', async () => {
    const durable = defineFunction('lost', (_, flow) => flow.step('charge', () => 1));
    const page = await dashboard.open('runs');
    const json = { code: 'JOURNAL_LOST', status: 410, detail: 'entries have been deleted' };
    await page.route('**/journal?*', (route) => route.fulfill({ status: 410, json }));
    await page.goto(`${page.url()}/${await start(dashboard, durable, 'completed')}`);
    await panelOf(page, 'Journal').getByRole('status').getByText('have been deleted').waitFor();
  });
});

describe('with access on', () => {
  const dashboard = useDashboard(1, '--access', 'on');

  test('a token for one workflow reads the journal of its run', async () => {
    const durable = defineFunction('mail', (_, flow) => flow.signal('stop'));
    await newWorker(dashboard, {}).function(durable).start();
    await dashboard.call('POST', '/workflows', durable.definition);
    const id = await dashboard.run({ workflow: 'mail' }, 'waiting');
    const token = await dashboard.token({ name: 'ann', roles: ['viewer'], workflows: ['mail'] });
    const page = await dashboard.open(`runs/${id}`, { token });
    await panelOf(page, 'Journal').getByText('stop').first().waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });
});
