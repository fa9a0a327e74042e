import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { startLoggingRun } from './support/log-writer';

const dashboard = useDashboard();

/** The texts of the lines that are inside the box, top to bottom. */
function visibleLines(page: Page): Promise<string[]> {
  return page.getByRole('log').evaluate((box) => {
    const { top, bottom } = box.getBoundingClientRect();
    const isInside = (line: Element) => {
      const { y, height } = line.getBoundingClientRect();
      return y + height / 2 > top && y + height / 2 < bottom;
    };
    return [...box.querySelectorAll('.logs-text')].filter(isInside).map((line) => line.textContent ?? '');
  });
}

const firstLine = async (page: Page) => (await visibleLines(page))[0];
const lastLine = async (page: Page) => (await visibleLines(page)).at(-1);

const numberOf = (page: Page, text: string) =>
  page
    .locator('.logs-line', { has: page.getByText(text, { exact: true }) })
    .locator('.logs-number')
    .textContent();

/** Scrolls by a number of lines, in steps that the loaded lines allow. */
async function scrollLines(page: Page, lines: number): Promise<void> {
  await page.getByRole('log').evaluate(async (box, pixels) => {
    const deadline = Date.now() + 60_000;
    for (let left = pixels; left !== 0 && Date.now() < deadline;) {
      const before = box.scrollTop;
      box.scrollTop += left;
      left -= box.scrollTop - before;
      await new Promise(requestAnimationFrame);
    }
  }, lines * 20);
}

test('a log of three nodes opens at its end, and pages both ways without losing a line', async () => {
  const log = await startLoggingRun(dashboard);
  for (const [index, node] of dashboard.urls.entries()) {
    await log.writeNumbered(index * 2000 + 1, index * 2000 + 2000, node);
  }
  await log.complete();
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expect.poll(() => lastLine(page)).toBe('line 6000');

  await expect.poll(() => numberOf(page, 'line 6000')).toBe('6000');

  await scrollLines(page, -5000);
  await expect.poll(() => lastLine(page)).toBe('line 1000');
  expect(await numberOf(page, 'line 1000')).toBe('1000');
  expect(await page.getByTestId('log-follow').isChecked()).toBe(false);
  expect(await page.getByRole('log').evaluate((box) => box.scrollHeight / 20)).toBeLessThanOrEqual(3000);
  expect(await page.locator('.logs-line').count()).toBeLessThan(100);
  await scrollLines(page, 4900);
  await expect.poll(() => lastLine(page)).toBe('line 5900');

  await page.getByTestId('log-start').click();
  await expect.poll(() => firstLine(page)).toBe('line 1');
  await scrollLines(page, 4500);
  await expect.poll(() => firstLine(page)).toBe('line 4501');
  expect(await numberOf(page, 'line 4501')).toBe('4501');
  await scrollLines(page, -4400);
  await expect.poll(() => firstLine(page)).toBe('line 101');
  await page.getByTestId('log-end').click();
  await expect.poll(() => lastLine(page)).toBe('line 6000');

  const [file] = await Promise.all([page.waitForEvent('download'), page.getByTestId('log-download').click()]);
  const expected = Array.from({ length: 6000 }, (_, index) => `line ${index + 1}\n`);
  expect(await readFile(await file.path(), 'utf8')).toBe(expected.join(''));
});

test('wrapped lines keep their place while pages load, and wide characters do not hide the end', async () => {
  const log = await startLoggingRun(dashboard);
  await log.write(Array.from({ length: 700 }, (_, index) => `${index} `.padEnd(200, '.')));
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expect.poll(() => lastLine(page)).toMatch(/^699 /);
  await scrollLines(page, -2 * 600);
  await expect.poll(() => lastLine(page)).toMatch(/^99 /);
  await log.write([...Array(40).fill('語\t'.repeat(60)), 'the end']);
  await page.getByTestId('log-end').click();
  await expect.poll(() => lastLine(page)).toBe('the end');
  expect(await page.getByTestId('log-follow').isChecked()).toBe(true);
});

test('a search counts the lines of the whole log, and survives a reload', async () => {
  const log = await startLoggingRun(dashboard);
  await log.writeNumbered(1, 3000);
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await page.getByLabel('Search the log').fill('line 1');
  await page.getByText('1,111 matching lines').waitFor();
  await page.reload();
  await page.getByText('1,111 matching lines').waitFor();
  await expect.poll(() => lastLine(page)).toBe('line 1999');
  expect(await page.locator('mark').last().textContent()).toBe('line 1');
  await page.getByLabel('Search the log').fill('absent');
  await page.getByText('No line contains this text').waitFor();
});

test('the viewer follows new lines only while Follow is on', async () => {
  const log = await startLoggingRun(dashboard);
  const page = await dashboard.open(`tasks?task=${log.task}&part=log`);
  await page.getByText('No lines yet').waitFor();
  await log.writeNumbered(1, 100);
  await expect.poll(() => lastLine(page)).toBe('line 100');
  await log.writeNumbered(101, 2000);
  await expect.poll(() => lastLine(page)).toBe('line 2000');

  await page.getByTestId('log-follow').uncheck();
  await log.writeNumbered(2001, 2050);
  await page.getByText('line 2001').waitFor();
  expect(await lastLine(page)).toBe('line 2000');
  await page.getByTestId('log-follow').check();
  await expect.poll(() => lastLine(page)).toBe('line 2050');
});

test('colours, errors, markup and long lines are all readable', async () => {
  const log = await startLoggingRun(dashboard);
  await log.write([
    '\x1b[1mLoading 48,000 samples\x1b[0m',
    `features: ${'0.25 '.repeat(400)}the end`,
    ...[1, 2, 3, 4].map((epoch) => `epoch ${epoch}/4  loss ${(0.9 / epoch).toFixed(3)}  \x1b[32mok\x1b[0m`),
    { stream: 'stderr', text: '\x1b[33mwarning:\x1b[0m the learning rate is high' },
    MARKUP,
  ]);
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expectMarkupAsText(page);
  const warning = page.locator('.logs-line', { hasText: 'learning rate' });
  expect(await warning.textContent()).toMatch(/err\[train\]warning: the learning rate is high$/);
  expect(await warning.locator('.tone-warn').textContent()).toBe('warning:');
  await expectAccessible(page, 'logs');
  const overhang = await page.getByText('the end').evaluate((text) => {
    const box = text.closest('[role=log]') as Element;
    return text.getBoundingClientRect().right - box.getBoundingClientRect().right;
  });
  expect(overhang).toBeLessThanOrEqual(0);

  const phone = await dashboard.open(`runs/${log.run}?tab=logs`, PHONE);
  await expectMarkupAsText(phone);
  await expectAccessible(phone, 'logs-phone');
});

test('folds open with a key, keep the line numbers, and hide no hit of a search', async () => {
  const log = await startLoggingRun(dashboard);
  await log.write([
    ...['::group::Script', 'make', '::endgroup::'].map((text) => ({ stream: 'system', text })),
    `::group::${MARKUP}`,
    'added 12 packages',
    { stream: 'stderr', text: '##[endgroup]' },
    '10%\r50%\r100%',
    '##[group]Test',
    '::warning file=a.py,line=3::slow',
  ]);
  const page = await dashboard.open(`runs/${log.run}?step=train`);
  const [before, after] = [
    ['Script', 'make', MARKUP],
    ['100%', 'Test', 'Warning: a.py:3: slow'],
  ];
  await expect.poll(() => visibleLines(page)).toEqual([...before, ...after]);
  await expectMarkupAsText(page);
  expect(await numberOf(page, '100%')).toBe('7');
  const fold = page.getByRole('button', { name: MARKUP });
  await fold.press('Enter');
  await expect.poll(() => visibleLines(page)).toEqual([...before, 'added 12 packages', ...after]);
  await fold.press('Enter');
  await expect.poll(() => visibleLines(page)).toEqual([...before, ...after]);

  await log.write(['::endgroup::', 'done']);
  await expect.poll(() => visibleLines(page)).toEqual([...before, ...after, 'done']);
  await page.getByTestId('log-end').click();
  await expect.poll(() => visibleLines(page)).toEqual([...before, '100%', 'Test', 'done']);
  await page.getByLabel('Search the log').fill('packages');
  await expect.poll(() => visibleLines(page)).toEqual(['added 12 packages']);
});

test('a log that is nearly all folds stops loading at a limit, and continues on request', async () => {
  const log = await startLoggingRun(dashboard);
  for (let part = 1; part <= 55; part++) {
    await log.write([`::group::part ${part}`, ...Array(398).fill('hidden'), '::endgroup::']);
  }
  await log.complete();
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await page.getByTestId('log-earlier').waitFor();
  await expect.poll(() => lastLine(page)).toBe('part 55');
  expect(await page.getByRole('log').evaluate((box) => box.scrollHeight / 20)).toBe(50);
  await expect.poll(() => numberOf(page, 'part 55')).toBe('21601');
  await page.getByTestId('log-earlier').click();
  await page.getByRole('button', { name: 'part 55' }).waitFor({ state: 'detached' });
  await page.getByRole('log').evaluate((box) => box.scrollTo(0, 99 * 20));
  await expect.poll(() => firstLine(page)).toBe('part 5');
});

test('only web addresses become links', async () => {
  const log = await startLoggingRun(dashboard);
  await log.write([
    'Local: (\x1b[36mhttp://localhost:\x1b[1m5173\x1b[0m/).',
    'javascript:alert(1) \x1b]8;;javascript:alert(2)\x07click\x1b]8;;\x07 https://bank.test@a.test',
  ]);
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expect.poll(() => lastLine(page)).toBe('javascript:alert(1) click https://bank.test@a.test');
  expect(await firstLine(page)).toBe('Local: (http://localhost:5173/).');
  const link = page.locator('.logs-text').getByRole('link');
  expect(await link.getAttribute('href')).toBe('http://localhost:5173/');
  expect(await link.getAttribute('rel')).toBe('noopener noreferrer');
});

test('a node that does not answer is named, and its lines appear when it is back', async () => {
  const log = await startLoggingRun(dashboard);
  const { url } = await dashboard.cluster.leader();
  const [id, follower] = [...dashboard.cluster.nodes].find(([, node]) => node.url === url[1]);
  await log.write(['from the leader'], url[0]);
  await log.write(['from a follower'], follower.url);
  const resume = () => void process.kill(follower.pid, 'SIGCONT');
  onTestFinished(resume);
  process.kill(follower.pid, 'SIGSTOP');
  const page = await dashboard.open(`runs/${log.run}?tab=logs`, { node: url[0] });
  await page.getByText(`${id} did not answer`).waitFor();
  // The follower may have stored its line just before it froze.
  expect(await firstLine(page)).toBe('from the leader');
  resume();
  await expect.poll(() => visibleLines(page)).toEqual(['from the leader', 'from a follower']);
  await page.getByText('did not answer').waitFor({ state: 'detached' });
});

test('a failed run names the innermost step with its last lines, and a step that passed late', async () => {
  const steps = [
    { id: 'lint', action: 'check' },
    { id: 'pytest', action: 'check', retry: 1 },
  ];
  const run = await dashboard.run({
    definition: { name: 'Checks', steps: [{ id: 'tests', foreach: { items: ['3.11'] }, steps }] },
  });
  await dashboard.call('PUT', '/components/checker', { capabilities: ['check'], slots: 1, ttl: '10m' });
  const note = { stream: 'system', text: 'Stored an artifact' };
  for (const [index, result] of ['fail', 'complete', 'fail'].entries()) {
    const { tasks } = await dashboard.poll('checker');
    const [{ taskId, token }] = tasks;
    await fetch(`${dashboard.urls[0]}/api/v1/tasks/${taskId}/logs?token=${token}`, {
      method: 'POST',
      headers: { 'content-type': 'application/x-ndjson' },
      body: [{ text: `${index} ${MARKUP}` }, { text: '::endgroup::' }, ...Array(30).fill(note)]
        .map((line) => JSON.stringify(line))
        .join('\n'),
    });
    const error = result === 'fail' ? { code: 'EXIT_1', message: 'exit code 1', retryable: true } : undefined;
    await dashboard.call('POST', `/tasks/${taskId}/${result}`, { token, error });
  }
  const page = await dashboard.open(`runs/${run}`, PHONE);
  expect(await page.getByTestId('last-lines').textContent()).toBe(
    `Last lines of tests[3.11].pytest2 ${MARKUP}`,
  );
  await page.getByText('tests[3.11].lint passed only on attempt 2').waitFor();
  await expectAccessible(page, 'run-last-lines');
});

test('the number of a line links to it, also far into a log', async () => {
  const log = await startLoggingRun(dashboard);
  await log.writeNumbered(1, 5600);
  await log.complete();
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expect.poll(() => numberOf(page, 'line 5600')).toBe('5600');
  await scrollLines(page, -200);
  await page.getByRole('link', { name: '5395', exact: true }).click();
  const marked = page.locator('.logs-line[aria-current] .logs-text');
  expect(await marked.textContent()).toBe('line 5395');
  await page.reload();
  await expect.poll(() => firstLine(page)).toBe('line 5392');
  expect(await marked.textContent()).toBe('line 5395');
  await scrollLines(page, -600);
  await expect.poll(() => numberOf(page, 'line 4792')).toBe('4792');
  await page.goto(page.url().replace('-5395', '-9000'));
  await expect.poll(() => lastLine(page)).toBe('line 5600');
});

test('a scroll event that arrives after the log has left the page throws nothing', async () => {
  const log = await startLoggingRun(dashboard);
  await log.writeNumbered(1, 100);
  await log.complete();
  const page = await dashboard.open(`runs/${log.run}?tab=logs`);
  await expect.poll(() => lastLine(page)).toBe('line 100');
  const box = await page.getByRole('log').elementHandle();
  await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Runs' }).click();
  await page.getByRole('log').waitFor({ state: 'detached' });
  const errors = await box?.evaluate((element) => {
    const messages: string[] = [];
    addEventListener('error', ({ message }) => messages.push(message));
    element.dispatchEvent(new Event('scroll'));
    return messages;
  });
  expect(errors).toEqual([]);
});
