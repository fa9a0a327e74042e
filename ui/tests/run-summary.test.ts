// The summaries of scripts, and a failed job as a whole.

import { expect, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard(1);

const WRITE_SUMMARY = `printf 'summary<<END\\n%s\\nEND\\n' "$TEXT" >> "$ORC_OUTPUT"`;

const REPORT = `## Tests

| suite | passed | failed |
|---|--:|--:|
| \`cart\` | 41 | **1** |
| \`tax\` | 18 | 0 |

See the [full report](https://ci.example.test/reports/7).`;

const TEST = `${WRITE_SUMMARY}
printf '::group::Install\\nadded 212 packages\\n::endgroup::\\n'
printf '::group::Test\\ncart: 41 passed, 1 failed\\n'
echo '::error file=cart.py,line=31::expected 19.99, got 19.989'
printf '::endgroup::\\n::warning::coverage fell to 81%%\\n'
echo 'Report: https://ci.example.test/reports/7'
exit 1`;

test('a failed job shows its summary, folds, errors and links, also on a phone', async () => {
  const steps = [
    { id: 'lint', name: 'Lint', env: { TEXT: '- [x] 31 files checked' }, run: WRITE_SUMMARY },
    { id: 'test', name: 'Test', retry: 1, env: { TEXT: REPORT }, run: TEST },
  ];
  const id = await dashboard.run({ definition: { name: 'Check the shop', steps } }, 'failed');
  const page = await dashboard.open(`runs/${id}`);
  const panel = page.getByTestId('step-panel');
  await panel.getByTestId('summary').getByRole('cell', { name: '41' }).waitFor();
  await panel.getByRole('button', { name: 'Install', expanded: false }).waitFor();
  expect(await panel.locator('[data-kind=error] .logs-text').textContent()).toBe(
    'Error: cart.py:31: expected 19.99, got 19.989',
  );
  await page.getByRole('heading', { name: 'Summary of Lint' }).waitFor();
  const banner = await page.getByTestId('explanation').textContent();
  expect(banner).toContain('Error: cart.py:31: expected 19.99');
  expect(banner).not.toContain('::');
  await expectAccessible(page, 'failed-job');
  await page.keyboard.press('Escape');
  await page.getByRole('heading', { name: 'Summary of Test' }).waitFor();
  await expectAccessible(page, 'run-summaries');

  const phone = await dashboard.open(`runs/${id}`, PHONE);
  await phone.getByTestId('last-lines').getByText('Warning: coverage fell to 81%').waitFor();
  await expectAccessible(phone, 'failed-job-phone');
  await phone.getByRole('list', { name: 'Steps' }).getByRole('link', { name: 'Test' }).tap();
  await phone.getByRole('button', { name: 'Install' }).tap();
  await phone.getByRole('log').getByText('added 212 packages', { exact: true }).waitFor();
  await expectAccessible(phone, 'failed-job-step-phone');
});

test('a summary adds no HTML, loads no image, and links only to the web', async () => {
  const text = `${MARKUP}\n\n[run](javascript:alert(1)) ![plot](https://images.example.test/p.png)`;
  const steps = [
    { id: 'each', foreach: { items: ['eu'] }, env: { TEXT: text }, run: WRITE_SUMMARY },
    { id: 'other', action: 'echo', with: { summary: 'not of a script' } },
  ];
  const id = await dashboard.run({ definition: { name: 'Report', steps } }, 'completed');
  const page = await dashboard.open(`runs/${id}`);
  await page.getByRole('heading', { name: 'Summary of each ×1 › eu' }).waitFor();
  await expectMarkupAsText(page);
  const summary = page.getByTestId('summary');
  expect(await summary.textContent()).toBe(`${MARKUP}[run](javascript:alert(1)) plot`);
  expect(await summary.locator('a').getAttribute('href')).toBe('https://images.example.test/p.png');
  expect(await summary.locator('img').count()).toBe(0);
});
