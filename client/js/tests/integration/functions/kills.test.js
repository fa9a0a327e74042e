// Law 15 on three nodes. `SEED=100` runs other programs.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { FunctionTest } from '../../../src/orchestrator/index.js';
import { useCluster } from '../../support/cluster.js';
import { linesOf } from '../../support/functions.js';
import { generate, interpreter } from '../../support/programs.js';
import { BOUNDED, eventually, PACKAGE, take, temporaryFolder } from '../../support/waiting.js';

const FIRST_SEED = Number(process.env.SEED ?? 0);
const VICTIMS = ['worker', 'leader', 'worker', 'leader', 'worker'];
const PROGRAMS_PER_KILL = 5;

async function undisturbed(seed) {
  const options = { input: { seed }, calls: { echo: (input) => input }, answer: () => ({}) };
  const test = new FunctionTest(interpreter({ work() {} }), options);
  for (const name of generate(seed).signals) test.signal(name, name);
  return { seed, outputs: await test.result(), costUsd: test.costUsd, error: null };
}

describe('generated programs on three nodes', BOUNDED, () => {
  const cluster = useCluster(3, '--no-worker');

  it('give their undisturbed results through kills of the worker and the leader', async (t) => {
    const { client } = cluster;
    const file = join(temporaryFolder(t), 'steps');
    writeFileSync(file, '');
    const lines = () => readFileSync(file, 'utf8').split('\n').slice(0, -1);
    const startWorker = () =>
      spawn(process.execPath, [join(PACKAGE, 'tests/support/function-worker.js'), file], {
        env: { ...process.env, ORC_ADDR: cluster.url.join() },
        stdio: 'inherit',
      });
    let worker = startWorker();
    t.after(() => worker.kill('SIGKILL'));
    await client.workflows.apply(interpreter({}).definition);

    const runs = new Map();
    const start = async (seed) => {
      const id = await client.runs.start('generated', { inputs: { seed } });
      runs.set(seed, id);
      for (const name of generate(seed).signals) await client.runs.signal(id, name, name);
    };
    const approveAll = async () => {
      for (const { id } of await take(client.approvals.list())) await client.approvals.approve(id);
    };
    for (const [round, victim] of VICTIMS.entries()) {
      const leader = await cluster.leader();
      await approveAll();
      const before = lines().length;
      const first = FIRST_SEED + round * PROGRAMS_PER_KILL;
      const starts = Promise.all(
        Array.from({ length: PROGRAMS_PER_KILL }, (_, index) => start(first + index)),
      );
      await eventually(() => lines().length > before + 3);
      if (victim === 'leader') await cluster.kill(leader);
      else if (worker.kill('SIGKILL')) worker = await once(worker, 'close').then(startWorker);
      await starts;
    }

    for (const [seed, id] of runs) {
      const run = await eventually(async () => {
        await approveAll();
        const run = await client.runs.get(id);
        if (run.endedAt) return run;
        const [task] = await take(client.tasks.list({ runId: id, action: 'generated' }), 1);
        const journal = await client.request('GET', `/tasks/${task.id}/journal`);
        assert.fail(
          `the program ${seed} waits for ${JSON.stringify(run.waitingFor)}:\n${linesOf(journal).join('\n')}`,
        );
      });
      const { outputs, costUsd = 0, error } = run;
      assert.deepEqual({ seed, outputs, costUsd, error }, await undisturbed(seed));
    }
    const done = new Set();
    for (const line of lines()) {
      const [event, step, effects] = line.split(' ');
      assert.ok(event !== 'work' || !done.has(step), `the step ${step} (seed/number) ran again`);
      if (event === 'received' || effects) done.add(step);
    }
  });
});
