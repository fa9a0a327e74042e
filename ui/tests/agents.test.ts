// Transcripts, changes and questions of agents. The tests act as the worker, and pack its files with git and tar.

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { afterAll, expect, test } from 'vitest';
import { eventually } from '../../client/js/tests/support/waiting.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { submit } from './support/steps';

const PULL_REQUEST = { number: 7, url: 'https://git.example.test/acme/shop/pulls/7' };
// biome-ignore lint/suspicious/noTemplateCurlyInString: an expression of a workflow
const ASK = { id: 'ask', approval: { prompt: 'Merge?', subject: '${{ steps.code.outputs.change }}' } };

const dashboard = useDashboard(1);
const folder = mkdtempSync(`${tmpdir()}/orc-agents-`);
afterAll(() => rmSync(folder, { recursive: true }));

test('a transcript shows each call with its result, and grows while the agent works', async () => {
  const { runId, store, post } = await startAgent();
  const events: object[] = [
    { type: 'prompt', text: MARKUP },
    { type: 'toolCall', id: 'a', name: 'Bash', input: { command: 'rm -f old.txt' } },
    { type: 'toolCall', id: 'b', name: 'Read', input: { file_path: 'long.txt' }, parent: 'x' },
    { type: 'toolResult', id: 'b', text: `${'line\n'.repeat(20)}the end`, isError: false },
    { type: 'toolResult', id: 'a', text: 'not allowed', isError: true },
    { type: 'answer', text: 'Round up', approved: true, by: 'ann' },
    { type: 'check', command: 'make test', exitCode: 2, text: 'expected \x1b[32m5\x1b[0m' },
  ];
  const lineOf = (event: object) => `${JSON.stringify({ at: new Date(), ...event })}\n`;
  const save = () => store('orc.transcript.1.1', events.map(lineOf).join(''));
  const page = await dashboard.open(`runs/${runId}?tab=transcript`);
  await page.getByText('No transcripts.').waitFor();
  await save();

  await expectMarkupAsText(page);
  const entry = (hasText: string) => page.getByRole('listitem').filter({ hasText });
  expect(await entry('rm -f old.txt').innerText()).toMatch(/Bash.*not allowed.*Failed/s);
  expect(await entry('make test').innerText()).toMatch(/expected 5.*Exit code 2/s);
  expect(await entry('in a subagent').innerText()).not.toContain('the end');
  await entry('long.txt').getByRole('button').click();

  events.push({ type: 'usage', costUsd: 0.06, turns: 1 });
  await save();
  await post('spending', { costUsd: 1.5 });
  await entry('$0.06 · 1 turn').waitFor();
  await page.getByText('$1.50').waitFor();
  expect(await entry('long.txt').innerText()).toContain('the end');
  await expectAccessible(page, 'transcript');
  const tabs = page.getByRole('navigation', { name: 'Parts of the run' });
  await tabs.getByRole('link', { name: 'Steps' }).click();
  await page.getByRole('list', { name: 'Steps' }).waitFor();
  await tabs.getByRole('link', { name: 'Transcript' }).waitFor();
  await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Runs' }).click();
  await page.getByRole('cell', { name: '$1.50' }).waitFor();
  await expectAccessible(page, 'runs-cost');
});

test('the export of runs has their costs, and marks a guess', async () => {
  const { runId, post } = await startAgent();
  await post('spending', { costUsd: 0.25, model: 'mine', isGuess: true });
  const page = await dashboard.open('runs');
  await page.getByRole('cell', { name: '≈ $0.25' }).waitFor();
  const [file] = await Promise.all([page.waitForEvent('download'), page.getByTestId('export-runs').click()]);
  const lines = readFileSync(await file.path(), 'utf8').split('\r\n');
  expect(lines[0]).toMatch(/,costUsd,isCostGuessed$/);
  expect(lines.find((line) => line.startsWith(runId))).toMatch(/,0\.25,true$/);
});

test('the tab of the change appears with a change, and says why it cannot show one', async () => {
  const { runId, store } = await startAgent();
  await store('report', 'no change\n');
  const page = await dashboard.open(`runs/${runId}?tab=change`);
  await page.getByText('No change.').waitFor();
  const tabs = page.getByRole('navigation', { name: 'Parts of the run' });
  await tabs.getByRole('link', { name: 'Input and output' }).click();
  await tabs.getByRole('link', { name: 'Change' }).waitFor({ state: 'detached' });

  const { id } = await store('orc.change', 'no patch\n');
  await tabs.getByRole('link', { name: 'Change' }).click();
  await page.getByText('the change cannot be shown').waitFor();
  await store('orc.change', patchOf({ code: 'a\n' }, { code: 'b\n' }));
  await page.getByText('1 file +1 −1').waitFor();
  await page.goto(new URL(`?tab=change&change=${id}`, page.url()).href);
  await page.getByText('The run no longer has this change.').waitFor();

  const items = [{ id, name: 'orc.change', step: 'code', expired: true }];
  await page.route(/\/runs\/\w+\/artifacts/, (route) => route.fulfill({ json: { items } }));
  await page.getByText('This change was deleted').waitFor();
});

test('an approval shows all 2,000 lines of its change, and its decision carries the digest', async () => {
  const rows = (word: string) => Array.from({ length: 1000 }, (_, row) => `${word} ${row + 1}\n`).join('');
  const runId = await propose(patchOf({ prices: rows('old') }, { prices: rows('new'), logo: '\0' }));
  const page = await dashboard.open('');
  await page.getByTestId('review').waitFor();
  expect(await page.getByTestId('approve').count()).toBe(0);
  await page.getByTestId('review').click();

  const subject = page.getByTestId('subject');
  await subject
    .getByText('$0.48 (a guess: an answer broke off, or orc worker --model-prices lacks a price)')
    .waitFor();
  await page.getByText(/a guess, because the worker has no price for mine/).waitFor({ state: 'attached' });
  expect(await subject.locator('.diff-line').count()).toBe(2000);
  expect(await subject.innerText()).toMatch(
    /2 files \+1,000 −1,000.*Passed on try 2\s+make test.*local\.env.*binary files: logo.*old 1000.*new 1000/s,
  );
  expect(await subject.getByText('#7').getAttribute('href')).toBe(PULL_REQUEST.url);
  const digest = await subject.locator('dt:text("Digest") + dd code').getAttribute('title');
  await page.getByTestId('approve').click();
  await submit(page, 'Approved by');
  expect((await dashboard.call('GET', `/runs/${runId}`)).steps[1].output).toMatchObject({
    approved: true,
    digest,
  });
});

test('a change is only text, also on a phone', async () => {
  const patch = patchOf({ code: 'a\n' }, { code: `${MARKUP}\nadmin\u202e\n` });
  const runId = await propose(patch, { number: 7, url: 'javascript:alert(1)' });
  const page = await dashboard.open(`runs/${runId}`);
  await expectMarkupAsText(page);
  await page.getByText('admin⟨U+202E⟩').waitFor();
  expect(await page.getByText('#7').getAttribute('href')).toBeNull();
  await expectAccessible(page, 'change');
  await page.setViewportSize(PHONE.viewport);
  await expectAccessible(page, 'change-phone');
});

test('an approval shows the statuses and reviews of its commit as text, and works without its host', async () => {
  const runId = await propose(patchOf({ code: 'a\n' }, { code: 'b\n' }));
  const page = await dashboard.open('');
  let readiness: object = {
    statuses: [{ name: MARKUP, state: 'failure' }],
    reviews: [{ author: 'ann', approved: false, isOutdated: true }],
  };
  await page.route(/readiness=true/, (route) => route.fulfill({ json: { readiness } }));
  await page.goto(new URL(`runs/${runId}`, page.url()).href);
  await page.getByText('by ann (at another commit)').waitFor();
  expect(await page.getByTestId('readiness').innerText()).toMatch(/Failure.*Changes requested/s);
  await expectMarkupAsText(page);

  readiness = { statuses: [], reviews: [], incomplete: 'the host is too slow' };
  await page.reload();
  await page.getByText('the host is too slow').waitFor();
  expect(await page.getByTestId('readiness').innerText()).not.toContain('None');
  await page.getByTestId('approve').click();
  await submit(page, 'Approved by');
});

test('a change that cannot be shown can only be rejected', async () => {
  const page = await dashboard.open(`runs/${await propose('no patch\n')}`);
  await page.getByText('the change cannot be shown').waitFor();
  expect(await page.getByTestId('approve').getAttribute('aria-disabled')).toBe('true');
  await page.getByTestId('reject').click();
  await submit(page, 'Rejected by');
});

test('a person answers a question, and denies a call', async () => {
  const { runId, post } = await startAgent();
  const question = { prompt: 'Which version?', options: ['1.0.1', '2.0.0'] };
  await post('questions', { question });
  const page = await dashboard.open(`runs/${runId}`);
  await page.getByRole('button', { name: 'Answer' }).click();
  await page.getByRole('button', { name: '2.0.0' }).click();
  await expectAccessible(page, 'question');
  await submit(page, 'Answered by');
  expect((await post('questions', { question })).answer).toMatchObject({ approved: true, comment: '2.0.0' });

  const permission = { kind: 'permission', prompt: 'Allow this call?', details: { command: MARKUP } };
  await post('questions', { question: permission });
  await expectMarkupAsText(page);
  await page.getByRole('button', { name: 'Deny' }).click();
  await submit(page, 'Denied by');
  expect((await post('questions', { question: permission })).answer).toMatchObject({ approved: false });
});

/** Starts a run, and takes the task of its first step. */
async function startAgent() {
  const action = `code-${crypto.randomUUID()}`;
  await dashboard.call('PUT', `/components/${action}`, { type: 'worker', capabilities: [action] });
  const runId = await dashboard.run({ definition: { name: 'Fix', steps: [{ id: 'code', action }, ASK] } });
  const { taskId, token } = await eventually(
    async () => (await dashboard.call('POST', `/components/${action}/poll`, { wait: 1000 })).tasks[0],
  );
  const post = (call: string, body: object) =>
    dashboard.call('POST', `/tasks/${taskId}/${call}`, { token, ...body });
  const store = async (name: string, content: string) => {
    writeFileSync(`${folder}/${name}`, content);
    const url = `${dashboard.urls[0]}/api/v1/tasks/${taskId}/artifacts?token=${token}&name=${name}`;
    const body = execFileSync('tar', ['--format=ustar', '-cf', '-', name], { cwd: folder, encoding: 'utf8' });
    const response = await fetch(url, {
      method: 'POST',
      body,
      headers: { 'content-type': 'application/octet-stream' },
    });
    expect(response.status).toBeLessThan(300);
    const { id, sha256, bytes } = await response.json();
    return { id, sha256, bytes };
  };
  return { runId, post, store };
}

/** Returns a run that waits for the approval of this patch. */
async function propose(text: string, pullRequest = PULL_REQUEST): Promise<string> {
  const { runId, post, store } = await startAgent();
  const [patch, check] = [await store('change.patch', text), { command: 'make test', passed: true, runs: 2 }];
  const change = {
    base: 'a'.repeat(40),
    tree: 'b'.repeat(40),
    patch,
    ignored: ['local.env'],
    check,
    pullRequest,
  };
  await post('spending', { costUsd: 0.48, model: 'mine', isGuess: true });
  await post('complete', { output: { change } });
  return runId;
}

function patchOf(...versions: Record<string, string>[]): string {
  const cwd = mkdtempSync(`${folder}/git-`);
  const git = (...args: string[]) =>
    execFileSync('git', args, { cwd, env: { PATH: process.env.PATH }, encoding: 'utf8' });
  git('init', '--initial-branch=main');
  const trees = versions.map((files) => {
    for (const [name, content] of Object.entries(files)) writeFileSync(`${cwd}/${name}`, content);
    git('add', '--all');
    return git('write-tree').trim();
  });
  return git('diff', '--binary', ...trees);
}
