// Runs several branches: all of them to their ends, or as a race.

import { nextTurn } from '../worker/turns.js';
import { Branch, never } from './branch.js';
import { prefixOf } from './keys.js';

/** @import { Result } from './branch.js' */

/** @typedef {(branch: Branch) => unknown} Code */
/** @typedef {{ name: string, key?: string, codes: Code[] }} Fork */

/**
 * Returns the values of all branches. After a failure the others still run, so that timing decides nothing.
 * @param {Branch} parent
 * @param {Fork} fork
 * @param {number} concurrency
 */
export function runAll(parent, { name, key, codes }, concurrency) {
  return parent.open({ name, key, kind: 'fork' }, async (fork) => {
    const { hasThrown } = parent;
    /** @type {Result[]} */
    const results = new Array(codes.length);
    const { execution } = parent;
    let next = 0;
    const runLane = async () => {
      while (next < codes.length) {
        const position = next++;
        const branch = branchOf(parent, fork, position, hasThrown);
        results[position] = await branch.run(codes[position]);
        join(parent, branch);
      }
    };
    const lanes = Array.from({ length: Math.floor(Math.min(concurrency, codes.length)) }, runLane);
    const liftLimit = () => {
      const { unreached } = execution;
      const last = codes.findLastIndex((_, position) => unreached.hasClaims(prefixOf(fork, position)));
      if (last < next || parent.isStopped) return false;
      while (next <= last) lanes.push(runLane());
      return true;
    };
    if (execution.isScouting) liftLimit();
    execution.limits.add(liftLimit);
    // The list may grow meanwhile.
    for (const lane of lanes) await lane;
    execution.limits.delete(liftLimit);
    return results.map(unwrap);
  });
}

/**
 * Returns the position and the value of the first branch that ends.
 * @param {Branch} parent
 * @param {Fork} fork
 */
export function runRace(parent, { name, key, codes }) {
  return parent.open({ name, key, kind: 'race' }, async (fork, recorded) => {
    if (!recorded) return decide(parent, fork, codes);
    const position = parent.accept(recorded).value ?? 0;
    if (position >= codes.length) {
      parent.diverge(fork, `was won by branch ${position}, which it no longer has`);
      return never();
    }
    const winner = branchOf(parent, fork, position, parent.hasThrown);
    const result = await winner.run(codes[position]);
    join(parent, winner);
    return { position, value: unwrap(result) };
  });
}

/**
 * @param {Branch} parent
 * @param {string} key
 * @param {Code[]} codes
 */
async function decide(parent, key, codes) {
  const { journal, unreached } = parent.execution;
  const begunAfter = journal.seen;
  const branches = codes.map((_, position) => branchOf(parent, key, position, parent.hasThrown));
  /** @type {{ position: number, result: Result }[]} */
  const ended = [];
  const run = async (/** @type {Code} */ code, /** @type {number} */ position) => {
    const result = await branches[position].run(code);
    ended.push({ position, result });
  };
  await Promise.race(codes.map(run));
  // The results that have already arrived may end further branches.
  for (const branch of branches) branch.isLosing = true;
  await parent.work(nextTurn());
  if (parent.execution.suspension) return never();

  const rank = (/** @type {number} */ position) => branches[position].lastResult;
  ended.sort((one, other) => rank(one.position) - rank(other.position) || one.position - other.position);
  const [{ position, result }] = ended;
  const losers = branches.toSpliced(position, 1);
  for (const loser of losers) {
    loser.stop();
    unreached.forget(loser.prefix);
  }
  if (unreached.doubt()) await parent.outlastDoubts();
  const drop = () => losers.flatMap(({ prefix }) => journal.waitsBelow(prefix));
  parent.accept(
    await parent.write({ key, kind: 'race', state: 'completed', begunAfter, value: position }, drop),
  );
  join(parent, branches[position]);
  return { position, value: unwrap(result) };
}

/**
 * @param {Branch} parent
 * @param {string} fork
 * @param {number} position
 * @param {boolean} hasThrown Whether the parent had thrown a cancellation before the fork.
 */
function branchOf(parent, fork, position, hasThrown) {
  return Object.assign(new Branch(parent.execution, { parent, fork, position }), { hasThrown });
}

/**
 * @param {Branch} parent
 * @param {Branch} branch
 */
function join(parent, branch) {
  parent.hasThrown ||= branch.hasThrown;
  parent.lastResult = Math.max(parent.lastResult, branch.lastResult);
}

/** @param {Result} result */
function unwrap(result) {
  if (result.type === 'threw') throw result.error;
  return result.value;
}
