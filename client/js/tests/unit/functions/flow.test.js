import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { digestOf } from '../../../src/functions/digest.js';
import { defineFunction, FunctionTest, StepError, TaskError } from '../../../src/orchestrator/index.js';
import { linesOf, testOf } from '../../support/functions.js';
import { BOUNDED } from '../../support/waiting.js';

const one = () => 1;
const failing = (code) => () => {
  throw new TaskError(code, 'as planned', { retryable: false });
};
const codeOf = ({ code }) => code;

describe('steps', BOUNDED, () => {
  it('keys are paths of quoted names', async () => {
    const test = testOf(async (_, flow) => {
      await flow.step('mail', one);
      await flow.sleep('mail', 1);
      await flow.step('tool', one, { key: 'c/7' });
      await flow.map('%/#[]', [0], (branch) => branch.all('x', [one, (inner) => inner.step('mail', one)]));
    });
    await test.result();
    assert.deepEqual(
      [...new Set(test.entries.map(({ key }) => key))],
      ['mail#0', 'mail#1', 'tool[c%2F7]', '%25%2F%23%5B%5D#0/0/x#0/1/mail#0'],
    );
  });

  it('a digest is the SHA-256 of JSON with sorted keys', () => {
    for (let length = 0; length < 140; length++) {
      const text = 'é'.repeat(length % 3) + 'x'.repeat(length);
      const expected = createHash('sha256').update(`[{"10":1,"9":2,"a":"${text}","b":null}]`).digest('hex');
      assert.equal(digestOf([{ b: null, a: text, 9: 2, 10: 1 }]), expected.slice(0, 32));
    }
  });

  it('the first execution gets a result as a replay does', async () => {
    const results = [];
    const value = { at: new Date(0), set: new Set([1]), gone: undefined, half: 'a\ud800\\ud800' };
    await testOf(async (_, flow) => {
      results.push([await flow.step('value', () => value), await flow.step('nothing', () => {})]);
    }).result();
    const expected = [{ at: '1970-01-01T00:00:00.000Z', set: [1], half: 'a\ufffd\\ud800' }, null];
    for (const result of results) assert.deepEqual(result, expected);
  });

  for (const [name, options, error, attempts] of [
    ['three times by default', {}, new Error('down'), 3],
    ['once with effects', { effects: true }, new Error('down'), 1],
    ['once after a final error', {}, new TaskError('NO', 'down', { retryable: false }), 1],
    ['as often as it allows', { retry: 5, effects: true }, new TaskError('NO', 'down'), 5],
    [
      'once for a code in `nonRetryable`',
      { retry: { nonRetryable: ['NO'] } },
      new TaskError('NO', 'down'),
      1,
    ],
    ['once for a code outside `on`', { retry: { on: ['OTHER'] } }, new TaskError('NO', 'down'), 1],
  ]) {
    it(`a failing step runs ${name}`, async (t) => {
      const work = t.mock.fn(() => Promise.reject(error));
      const test = testOf((_, flow) => flow.step('fetch', work, options));
      const code = error.code ?? 'HANDLER_ERROR';
      await assert.rejects(test.result(), { code, message: 'down', key: 'fetch#0', retryable: false });
      assert.ok(test.error instanceof StepError);
      assert.equal(work.mock.callCount(), attempts);
      assert.match(test.logs.at(-1), new RegExp(`^fetch#0 failed in attempt ${attempts}: .*down`));
    });
  }

  it('the pause between attempts grows up to its limit', async () => {
    const retry = { limit: 5, delay: '1m', backoff: 3, maxDelay: '10m', jitter: false };
    const test = testOf((_, flow) => flow.step('fetch', () => Promise.reject(new Error('down')), { retry }));
    await test.run();
    assert.equal(test.now.getTime(), (1 + 3 + 9 + 10) * 60_000);
  });

  it('an interrupted step with effects is not repeated', async (t) => {
    const charge = t.mock.fn(() => test.cancel());
    const test = testOf((_, flow) => flow.step('charge', charge, { effects: true }), { cancelGrace: 0 });
    await test.run();
    test.retry();
    await assert.rejects(test.result(), { code: 'OUTCOME_UNKNOWN', message: /charge#0/ });
    assert.equal(charge.mock.callCount(), 1);
  });

  it('large results of parallel steps are split into several writes', async () => {
    const text = 'é'.repeat(100_000);
    const test = testOf(
      async (_, flow) => {
        const texts = await flow.map('large', Array(12), (branch) => branch.step('text', () => text));
        const ones = await flow.map('many', Array(600), (branch) => branch.step('one', one));
        return [texts.length, ones.length];
      },
      {},
      { quick: true },
    );
    assert.deepEqual(await test.result(), [12, 600]);
  });
});

describe('forks', BOUNDED, () => {
  it('`all` ends each branch, and throws the error of the first', async () => {
    const test = testOf((_, flow) =>
      flow.all('both', [
        (branch) => branch.sleep('first', '1h').then(() => branch.step('late', failing('LATE'))),
        (branch) => branch.step('early', failing('EARLY')),
      ]),
    );
    await assert.rejects(test.result(), { code: 'LATE' });
  });

  it('`all` keeps the names of its branches', async () => {
    const test = testOf((_, flow) => flow.all('both', { a: (branch) => branch.step('a', one), b: () => 2 }));
    assert.deepEqual(await test.result(), { a: 1, b: 2 });
  });

  it('`map` runs at most `concurrency` branches', async () => {
    const nap = (branch, item, index) => branch.sleep('nap', '1h').then(() => item + index);
    const test = testOf((_, flow) => flow.map('naps', 'abcde', nap, { concurrency: 2 }));
    assert.deepEqual(await test.result(), ['a0', 'b1', 'c2', 'd3', 'e4']);
    assert.equal(test.now.getTime(), 3 * 3_600_000);
  });

  it('a timer wins against a running step, whose signal aborts', async () => {
    let reason;
    const slow = async (signal) => {
      await test.skip('1h');
      await once(signal, 'abort');
      reason = signal.reason.code;
    };
    const test = testOf((_, flow) =>
      flow.race('limit', {
        work: (branch) => branch.step('slow', () => slow(branch.abortSignal)),
        late: (branch) => branch.sleep('limit', '1h'),
      }),
    );
    assert.deepEqual([await test.result(), reason], [{ winner: 'late' }, 'CANCELLED']);
    assert.ok(!linesOf(test).some((line) => line.includes('slow')));
  });

  it('a loser begins no step with a signal that it must return', async (t) => {
    const handle = t.mock.fn();
    const test = testOf(async (_, flow) => {
      const { winner } = await flow.race('next', {
        a: (branch) => branch.signal('a').then(() => branch.step('handle', handle)),
        b: (branch) => branch.signal('b'),
      });
      return [winner, await flow.signal('a')];
    });
    test.signal('a', 1);
    test.signal('b');
    assert.deepEqual([await test.result(), handle.mock.callCount()], [['b', { data: 1 }], 0]);
  });

  it('a branch that awaits something unrecorded keeps the function from parking', async () => {
    const test = testOf((_, flow) =>
      flow.all('both', [
        (branch) => branch.signal('go'),
        (branch) => sleep(5).then(() => branch.step('s', one)),
      ]),
    );
    await test.run();
    assert.equal(linesOf(test).at(-1), 'both#0/1/s#0 completed');
  });
});

describe('waits', BOUNDED, () => {
  it('a timeout differs from a signal without data', async () => {
    const test = testOf(async (_, flow) => {
      const wait = async () => (await flow.signal('go', { timeout: '1h30m' })) ?? 'timeout';
      return [await wait(), await wait()];
    });
    test.signal('go');
    assert.deepEqual([await test.result(), test.now.getTime()], [[{ data: null }, 'timeout'], 5_400_000]);
  });

  it('neither `catch` nor `finally` sees a wait or a divergence', async () => {
    const seen = [];
    const version = (text) =>
      defineFunction('test', async (_, flow) => {
        try {
          await flow.step('write', one, [text]);
          await flow.signal('go');
        } catch (error) {
          seen.push(error);
        } finally {
          seen.push('finally');
        }
      });
    const test = new FunctionTest(version('old'));
    await test.run();
    test.deploy(version('new'));
    test.signal('go');
    await assert.rejects(test.result(), { code: 'JOURNAL_DIVERGED', message: /^write#0 / });
    assert.deepEqual([test.status, seen], ['paused', []]);
    test.deploy(version('old'));
    await test.result();
  });

  it('calls and questions wait for the test, unless they have stubs', async () => {
    const body = async (_, flow) => [
      await flow.call('double', { number: 2 }),
      await flow.call('broken').catch(codeOf),
      await flow.call('slow', { a: 1 }),
      await flow.ask({ prompt: 'Which?' }),
      await flow.ask({ prompt: 'Sure?', timeout: '2d' }),
    ];
    const calls = { double: ({ number }) => number * 2, broken: failing('EXIT_1') };
    const test = testOf(body, { calls: { double: {}, broken: {}, slow: {} } }, { calls });
    await assert.rejects(test.result(), { code: 'USAGE', message: /waits at slow#0/ });
    assert.deepEqual(test.waits, [{ key: 'slow#0', kind: 'call', input: { a: 1 } }]);
    test.endCall('slow', 'done');
    await test.run();
    test.answer({ comment: 'this' });
    assert.deepEqual(await test.result(), [
      ...[4, 'EXIT_1', 'done'],
      { approved: true, timedOut: false, comment: 'this' },
      { approved: false, timedOut: true },
    ]);
    assert.equal(test.now.getTime(), 2 * 86_400_000);
  });

  it('a call that the run lacks pauses it', async () => {
    const test = testOf((_, flow) => flow.call('added').catch(codeOf));
    await test.run();
    assert.equal(test.status, 'paused');
    assert.match(test.error.message, /^added#0 is not in the `calls`/);
  });

  it('a wait beyond a limit fails, and the others go on', async () => {
    const ask = (branch) => branch.ask({ prompt: 'Yes?' }).then(({ timedOut }) => timedOut, codeOf);
    const test = testOf((_, flow) => flow.map('asks', Array(33), ask));
    assert.deepEqual(await test.result(), [...Array(32).fill(true), 'LIMIT_EXCEEDED']);
  });

  it('`spend` charges once, and throws when the budget is used up', async () => {
    const body = async (_, flow) => {
      for (;;) await flow.spend(0.4).then(() => flow.sleep('pause', 1));
    };
    const test = testOf(body, { workflow: { budget: { run: 1 } } });
    await assert.rejects(test.result(), { code: 'BUDGET_EXCEEDED', key: 'budget#2' });
    test.retry();
    await assert.rejects(test.result(), { code: 'BUDGET_EXCEEDED', key: 'budget#2' });
    assert.equal(test.costUsd, 1.2);
  });
});

describe('changed code', BOUNDED, () => {
  const race = (count) => (flow) => flow.race('x', [(b) => b.signal('never'), one].slice(0, count));
  for (const [name, before, after, isDivergent] of [
    ['other arguments', (flow) => flow.step('x', one, [1]), (flow) => flow.step('x', one, [2]), true],
    ['another kind', (flow) => flow.step('x', one), (flow) => flow.sleep('x', 1), true],
    ['a race that became a fork', race(2), (flow) => flow.all('x', []), true],
    ['a race without its winner', race(2), race(1), true],
    [
      'another order of fields',
      (f) => f.step('x', one, [{ a: 1, b: 2 }]),
      (f) => f.step('x', one, [{ b: 2, a: 1 }]),
    ],
    ['a new name', (flow) => flow.step('x', one, [1]), (flow) => flow.step('y', one, [2])],
    ['another duration', (flow) => flow.sleep('x', 0), (flow) => flow.sleep('x', '1d')],
  ]) {
    it(`${name} ${isDivergent ? 'pauses' : 'does not pause'} the run`, async () => {
      const version = (code) => defineFunction('test', (_, flow) => code(flow).then(() => flow.signal('go')));
      const test = new FunctionTest(version(before));
      await test.run();
      test.deploy(version(after));
      test.signal('go');
      if (isDivergent) await assert.rejects(test.result(), { code: 'JOURNAL_DIVERGED', message: /^x#0 / });
      else await test.result();
    });
  }
});

describe('a retry of the run', BOUNDED, () => {
  const ignore = () => {};
  for (const [name, body, repeated] of [
    ['repeats only the failed step', (flow, { ok, bad }) => ok(flow).then(() => bad(flow)), ['bad']],
    [
      'keeps a failure that further work has handled',
      (flow, { ok, bad }) => bad(flow).catch((error) => ok(flow).then(() => Promise.reject(error))),
      [],
    ],
    [
      'repeats a failure beside later work of another branch',
      (flow, { ok, bad }) => flow.map('x', [bad, ok], (branch, step) => step(branch), { concurrency: 1 }),
      ['bad'],
    ],
    [
      'keeps a failure in a branch that work after the fork has handled',
      (flow, { ok, bad }) =>
        flow
          .all('x', [bad])
          .catch(ignore)
          .then(() => ok(flow))
          .then(failing('END')),
      [],
    ],
    ['repeats the failed winner of a race', (flow, { bad }) => flow.race('x', [bad]), ['bad']],
  ]) {
    it(name, async () => {
      const ran = [];
      const stepOf = (step, work) => (flow) => flow.step(step, () => work(ran.push(step)));
      const test = testOf((_, flow) =>
        body(flow, { ok: stepOf('ok', one), bad: stepOf('bad', failing('BAD')) }),
      );
      await test.run();
      ran.length = 0;
      test.retry();
      await test.run();
      assert.deepEqual(ran, repeated);
    });
  }
});

describe('cancelling', BOUNDED, () => {
  const withCleanup = (work) => async (_, flow) => {
    try {
      await flow.step('book', one);
      await work(flow);
    } finally {
      await flow.sleep('settle', '1s');
      await flow.step('refund', one);
    }
  };
  const cleanup = ['settle#0 waiting', 'settle#0 completed', 'refund#0 completed'];

  it('with a `cancelGrace` of 0, the function ends at once', async () => {
    const test = testOf(
      withCleanup((flow) => flow.signal('go')),
      { cancelGrace: 0 },
    );
    await test.run();
    test.cancel();
    await assert.rejects(test.result(), { code: 'CANCELLED' });
    assert.equal(linesOf(test).at(-1), 'go#0 waiting');
  });

  it('each branch throws once, and may then clean up', async () => {
    const wait = (branch) => branch.signal('go').finally(() => branch.step('undo', one));
    const body = withCleanup((flow) => flow.map('x', [0, 1], wait, { concurrency: 1 }));
    const test = testOf(body);
    await test.run();
    test.cancel();
    await assert.rejects(test.result(), { code: 'CANCELLED' });
    assert.deepEqual(linesOf(test).slice(2), [
      ...[0, 1].flatMap((at) => [`x#0/${at}/go#0 cancelled`, `x#0/${at}/undo#0 completed`]),
      ...cleanup,
    ]);
  });

  for (const [name, next] of Object.entries({
    mail: (flow) => flow.step('mail', assert.fail),
    restart: (flow) => flow.restart({}),
  })) {
    it(`a running step ends, and the next call throws: ${name}`, async () => {
      const body = withCleanup((flow) => flow.step('slow', () => test.cancel()).then(() => next(flow)));
      const test = testOf(body, { cancelGrace: '1m' });
      await assert.rejects(test.result(), { code: 'CANCELLED' });
      assert.deepEqual(linesOf(test).slice(1), ['slow#0 completed', `${name}#0 cancelled`, ...cleanup]);
    });
  }

  it('cleanup ends with `cancelGrace`', async () => {
    const test = testOf(
      withCleanup((flow) => flow.signal('go')),
      { cancelGrace: 500 },
    );
    await test.run();
    test.cancel();
    await assert.rejects(test.result(), { code: 'CANCELLED' });
    assert.equal(linesOf(test).at(-1), 'settle#0 waiting');
  });
});
