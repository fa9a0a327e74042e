// Generates programs of steps, forks and waits from a seed, and a function that interprets them. The result of a
// program does not depend on timing: the losers of its races never end.

import { defineFunction, TaskError } from '../../src/orchestrator/index.js';

/** Few names, so that counts matter, and all characters that keys must quote. */
const NAMES = ['a', 'b', 'a/0', 'b#0', '[é]%'];
// biome-ignore lint/suspicious/noTemplateCurlyInString: an expression of the cluster
const CALLS = { echo: { action: 'echo', with: '${{ call }}' } };

export function randomOf(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b1);
  return (count) => {
    state = (Math.imul(state, 1664525) + 1013904223) | 0;
    return Math.floor(((state >>> 0) / 2 ** 32) * count);
  };
}

/** Returns `parts`, between which the function restarts, and the `signals` that it needs, in their order. */
export function generate(seed) {
  const random = randomOf(seed);
  const signals = [];
  let count = 0;
  const some = (most, make) => Array.from({ length: 1 + random(most) }, make);
  const newSignal = () => `s${signals.push(`s${signals.length + 1}`)}`;
  const list = (place) => some(3, () => node({ ...place, depth: place.depth + 1 }));
  const step = ({ isCaught, isLoser }) => ({
    type: 'step',
    id: ++count,
    turns: random(3),
    effects: random(5) === 0,
    failure: [isCaught && 'always', 'first', !isCaught && !isLoser && 'untilRetry'][random(6)],
  });
  const loser = (place) => [
    { type: 'try', body: list({ ...place, isCaught: true, isLoser: true }) },
    { type: random(2) ? 'neverSignal' : 'neverSleep' },
  ];
  const makers = {
    step,
    keyed: (place) => ({ steps: some(3, () => step(place)) }),
    sleep: () => ({}),
    timeout: () => ({}),
    call: () => ({}),
    ask: () => ({}),
    spend: () => ({ id: ++count }),
    signal: () => ({ signal: newSignal() }),
    choice: () => ({ first: newSignal(), second: newSignal(), position: random(2) }),
    try: (place) => ({ body: list({ ...place, isCaught: true }) }),
    all: (place) => ({ branches: some(3, () => list(place)) }),
    map: (place) => ({ branches: some(3, () => list(place)), concurrency: 1 + random(2) }),
    race(place) {
      const branches = some(2, () => loser(place));
      // A loser takes this signal if it comes in time, and the function needs it after the race.
      const borrowed = place.isLoser || random(2) ? undefined : newSignal();
      if (borrowed) branches[0].unshift({ type: 'signal', signal: borrowed });
      const winner = random(branches.length + 1);
      return { branches: branches.toSpliced(winner, 0, list(place)), winner, borrowed };
    },
  };
  function node(place) {
    const types = ['step', 'step', 'step', 'keyed', 'sleep', 'timeout', 'call'];
    if (!place.isLoser) types.push('signal', 'choice', 'spend', 'ask');
    if (place.depth < 3) types.push('try', 'all', 'map', 'race', 'race');
    const type = types[random(types.length)];
    return { name: NAMES[random(NAMES.length)], ...makers[type](place), type };
  }
  return { parts: some(2, () => some(4, () => node({ depth: 1 }))), signals };
}

/**
 * The function that runs the program of its input `seed`. `world.work(step, seed)` is called in each attempt of a
 * step, and `world.received(step, seed)` when the function gets its result. While `world.isBroken`, some steps fail.
 */
export function interpreter(world, options) {
  return defineFunction(
    'generated',
    async ({ seed, part = 0, results = [] }, root) => {
      async function step(flow, node, soFar, key) {
        const value = `${node.id}:${JSON.stringify(soFar).length}`;
        let attempts = 0;
        const work = async () => {
          world.work(node, seed);
          for (let turn = 0; turn < node.turns; turn++) await new Promise(setImmediate);
          if (node.failure === 'always') throw new TaskError('PLANNED', value, { retryable: false });
          if (node.failure === 'untilRetry' && world.isBroken) throw new TaskError('BROKEN', value);
          if (node.failure === 'first' && !node.effects && attempts++ === 0) throw new Error('not yet');
          return value;
        };
        const retry = { limit: node.effects ? 1 : 2, delay: 0 };
        try {
          return await flow.step(node.name ?? 'tool', work, [soFar], { key, retry, effects: node.effects });
        } catch (error) {
          // The law makes this one exception, so the program hides it.
          if (error.code !== 'OUTCOME_UNKNOWN') throw error;
          if (node.failure === 'always') throw new TaskError('PLANNED', value);
          return value;
        } finally {
          world.received?.(node, seed);
        }
      }
      const bodies = (node, soFar) => node.branches.map((nodes) => (branch) => list(branch, nodes, soFar));
      const runners = {
        step,
        async keyed(flow, { steps }, soFar) {
          const all = await Promise.allSettled(steps.map((node) => step(flow, node, soFar, `k/${node.id}`)));
          const failed = all.find(({ reason }) => reason);
          if (failed) throw failed.reason;
          return all.map(({ value }) => value);
        },
        sleep: (flow, { name }) => flow.sleep(name, 5),
        timeout: async (flow) => (await flow.signal('never', { timeout: 5 })) === undefined,
        call: (flow, _, soFar) => flow.call('echo', { size: JSON.stringify(soFar).length }),
        ask: async (flow, { name }) => (await flow.ask({ prompt: name, kind: 'permission' })).approved,
        spend(flow, { name, id }) {
          world.spends?.add(id);
          return flow.map(name, [0.01, 0.02], (branch, usd) => branch.spend(usd));
        },
        signal: (flow, { signal }) => flow.signal(signal),
        neverSignal: (flow) => flow.signal('never'),
        neverSleep: (flow) => flow.sleep('never', '300d'),
        async choice(flow, { name, first, second, position }) {
          const waits = [second]
            .toSpliced(position, 0, first)
            .map((signal) => (branch) => branch.signal(signal));
          return [await flow.race(name, waits), await flow.signal(second)];
        },
        try: (flow, { body }, soFar) =>
          list(flow, body, soFar).catch((error) => {
            if (error.code !== 'PLANNED') throw error;
            return `caught ${error.message}`;
          }),
        all: (flow, node, soFar) => flow.all(node.name, bodies(node, soFar)),
        map: (flow, { name, branches, concurrency }, soFar) =>
          flow.map(name, branches, (branch, nodes) => list(branch, nodes, soFar), { concurrency }),
        async race(flow, node, soFar) {
          const result = await flow.race(node.name, bodies(node, soFar));
          return [result, node.borrowed && (await flow.signal(node.borrowed))];
        },
      };
      async function list(flow, nodes, before) {
        const values = [];
        for (const node of nodes)
          values.push(await runners[node.type](flow, node, [before.length, ...values]));
        return values;
      }
      const { parts } = generate(seed);
      const all = [...results, await list(root, parts[part], results)];
      return part + 1 < parts.length
        ? root.restart({ seed, part: part + 1, results: all })
        : { results: all };
    },
    { calls: CALLS, ...options },
  );
}
