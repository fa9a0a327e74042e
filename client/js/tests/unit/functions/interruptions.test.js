// Law 15: interruptions change no result. `SEED=7` runs one program, and `PROGRAMS=1000` more of them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { detachedContext } from '../../../src/functions/dry-run.js';
import { execute } from '../../../src/functions/execution.js';
import { MemoryJournal } from '../../../src/functions/testing/memory-journal.js';
import { FunctionTest } from '../../../src/orchestrator/index.js';
import { generate, interpreter } from '../../support/programs.js';
import { BOUNDED } from '../../support/waiting.js';

const { SEED, PROGRAMS = 15 } = process.env;
const SEEDS = SEED ? [Number(SEED)] : Array.from({ length: Number(PROGRAMS) }, (_, seed) => seed);

/** What happens to a request that changes the cluster. `send` delivers it. */
const FAULTS = {
  'the worker is killed before a request arrives': ({ kill }) => kill(),
  'the worker is killed before the answer arrives': ({ send, kill }) => send().then(kill),
  'an answer is lost, and the request is repeated': ({ send }) => send().then(send),
  'the run is retried': ({ send, kill, retry }) => send().then(retry).then(kill),
};

/** Runs a program to its end. `faultAt(count, isWrite)` gives the fault of each request. */
async function simulate(seed, faultAt = () => undefined, isBroken = false) {
  const journal = new MemoryJournal({ now: 0, calls: ['echo'] });
  const signals = [...generate(seed).signals];
  const [recorded, begun, violations] = [new Set(), new Set(), []];
  let [requests, costUsd, wasRetried] = [0, 0, false];
  const world = {
    isBroken,
    spends: new Set(),
    work({ id, effects }) {
      if (recorded.has(id) || (effects && begun.has(id) && !wasRetried)) violations.push(id);
      begun.add(id);
    },
  };
  const noteRecords = ({ entries = [] }) => {
    for (const { kind, value, error } of entries) {
      // A retry repeats a failure that nothing depends on.
      const text = error?.code === 'PLANNED' && !wasRetried ? error.message : value;
      if (kind === 'step' && typeof text === 'string') recorded.add(Number.parseInt(text, 10));
    }
  };
  const retry = () => {
    wasRetried = true;
    for (const { error } of journal.entries) if (error) recorded.delete(Number.parseInt(error.message, 10));
    journal.retry();
  };
  const { body } = interpreter(world);
  // Half of the programs get their signals early.
  if (seed % 2 === 0) for (const name of signals.splice(0)) journal.signal(name, name);
  for (let executions = 0; executions < 1000; executions++) {
    const attempt = new AbortController();
    const costBefore = costUsd;
    const kill = () => {
      attempt.abort();
      throw new Error('killed');
    };
    const disturb = async (send, isWrite) => (faultAt(requests++, isWrite) ?? send)({ send, kill, retry });
    const host = {
      task: { payload: { seed } },
      context: detachedContext({ signal: attempt.signal }),
      hasEntries: journal.length > 0,
      sync: (request, signal) =>
        request.entries
          ? disturb(() => journal.sync(request).finally(() => noteRecords(request)), true)
          : journal.sync(request, signal),
      spend: (total) =>
        disturb(async () => {
          costUsd = Math.max(costUsd, costBefore + total);
          return { stepUsd: costUsd, budgets: [] };
        }),
      pause: async () => {},
      now: () => journal.now,
      draining: AbortSignal.abort(),
    };
    const outcome = await execute(host, body);
    assert.deepEqual(violations, [], 'recorded steps ran again');
    if (attempt.signal.aborted) continue;
    if (outcome.type === 'returned') {
      assert.equal(journal.waits.size, 0, 'waits stay open');
      assert.equal(costUsd.toFixed(2), (world.spends.size * 0.03).toFixed(2), 'the cost');
      const left = [...journal.mailbox.map(({ name }) => name), ...signals];
      return { result: JSON.stringify([outcome.value, left]), requests };
    }
    if (outcome.error?.code === 'BROKEN' && world.isBroken) {
      world.isBroken = false;
      retry();
    } else if (outcome.type !== 'parked') throw outcome.error ?? new Error(outcome.message);
    else if (outcome.seen === journal.length) endOneWait(journal, signals);
  }
  assert.fail('the program does not end');
}

function endOneWait(journal, signals) {
  const wait = [...journal.waits.values()].findLast(({ request }) => ['call', 'ask'].includes(request.kind));
  if (wait) return journal.end(wait, { state: 'completed', value: wait.request.value ?? { approved: true } });
  for (const { length } = journal; signals.length > 0;) {
    journal.signal(signals[0], signals.shift());
    if (journal.length > length) return;
  }
  assert.ok(journal.nextTimer < 86_400_000, 'the program waits for ever');
  journal.skipTo(journal.nextTimer);
}

async function forEachProgram(check) {
  for (const seed of SEEDS) {
    try {
      await check(seed, await simulate(seed));
    } catch (cause) {
      throw new Error(`SEED=${seed}: ${cause.message}`, { cause });
    }
  }
}

describe('generated programs give their undisturbed result', BOUNDED, () => {
  for (const [name, fault] of Object.entries(FAULTS)) {
    it(`${name}, at each request in turn`, () =>
      forEachProgram(async (seed, { result, requests }) => {
        for (let at = 0; at < requests; at++) {
          const disturbed = await simulate(seed, (count) => (count === at ? fault : undefined));
          assert.equal(disturbed.result, result, `at request ${at}`);
        }
      }));
  }

  it('the worker is killed after each write', () =>
    forEachProgram(async (seed, { result }) => {
      const fault = FAULTS['the worker is killed before the answer arrives'];
      assert.equal((await simulate(seed, (_, isWrite) => (isWrite ? fault : undefined))).result, result);
    }));

  it('steps fail until the run is retried', () =>
    forEachProgram(async (seed, { result }) => {
      assert.equal((await simulate(seed, undefined, true)).result, result);
    }));

  it('the test kit finds them deterministic', () =>
    forEachProgram(async (seed, { result }) => {
      const options = { input: { seed }, calls: { echo: (input) => input }, answer: () => ({}) };
      const test = new FunctionTest(interpreter({ work() {} }), options);
      for (const name of generate(seed).signals) test.signal(name, name);
      assert.deepEqual(await test.result(), JSON.parse(result)[0]);
    }));
});
