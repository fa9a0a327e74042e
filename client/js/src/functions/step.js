// Runs the function of a step with its retries, and records how it has ended.

import { findTaskError, isTaskError, noVerdictOf } from '../errors.js';
import { describeFailure } from '../worker/protocol.js';
import { traceOf } from '../worker/text.js';
import { digestOf } from './digest.js';
import { checked, millisOf, misuse, throughJson } from './values.js';

/** @import { RetryPolicy } from '../client/wire.js' */
/** @import { Branch, Writer } from './branch.js' */

/**
 * @typedef {object} StepOptions
 * @property {number | Omit<RetryPolicy, 'maxLost'>} [retry] The number of attempts in this process, or a policy.
 *   Default: 3, and 1 with `effects`. The pause doubles from 1 s to 1 min.
 * @property {boolean} [effects] An interrupted step is not repeated, but fails with `OUTCOME_UNKNOWN`.
 * @property {string} [key] Replaces the count of the name. Calls with keys may overlap.
 */

/** @typedef {ReturnType<typeof policyOf>} Policy */

const POLICY_FIELDS = ['limit', 'delay', 'backoff', 'maxDelay', 'jitter', 'on', 'nonRetryable'];

/**
 * @param {Branch} branch
 * @param {{ name: string, work: (...args: any[]) => unknown, args: readonly unknown[] }} step
 * @param {StepOptions} options
 */
export async function runStep(branch, { name, work, args }, options) {
  if (typeof work !== 'function')
    throw misuse(`the step ${name} needs a function, as in \`flow.step(name, send, [user])\``);
  const policy = policyOf(name, options);
  const { secrets } = branch.execution.host;
  const content = args.length > 0 ? throughJson(args, `the list of arguments of ${name}`) : undefined;
  const call = /** @type {const} */ ({
    name,
    kind: 'step',
    key: options.key,
    digest: content && digestOf(content, secrets),
    content,
    hasEffects: options.effects,
  });
  const entry = await branch.record(call, async (write, key) => {
    const run = async () => write(await attemptAll(branch, key, async () => work(...args), policy));
    const handover = branch.execution.handover(Boolean(options.effects));
    if (handover) return branch.execution.suspend(handover);
    const count = options.effects ? 'effectCount' : 'stepCount';
    branch[count]++;
    const started = options.effects ? await write({ state: 'started' }) : undefined;
    const ended = started && started.state !== 'started' ? started : await run();
    branch[count]--;
    return ended;
  });
  return entry.value ?? null;
}

/**
 * @param {Branch} branch
 * @param {string} key
 * @param {() => Promise<unknown>} work
 * @param {Policy} policy
 * @returns {Promise<Parameters<Writer>[0]>}
 */
async function attemptAll(branch, key, work, policy) {
  const { host, steps } = branch.execution;
  for (let attempt = 1; ; attempt++) {
    const running = work();
    steps.add(running);
    try {
      const result = await branch.work(running.finally(() => steps.delete(running)));
      const value = throughJson(result, `the result of ${key}`, { code: 'INVALID_OUTPUT', isStored: true });
      return { state: 'completed', value };
    } catch (thrown) {
      const { error, retryAfter } = describeFailure(thrown);
      const isPlain = isTaskError(thrown) && thrown.cause === undefined;
      const text = isPlain ? `${error.code}: ${error.message}` : traceOf(thrown);
      host.context.log(`${key} failed in attempt ${attempt}: ${text}`);
      if (!policy.hasEffects && Object.values(noVerdictOf(findTaskError(thrown))).some(Boolean))
        return branch.execution.suspend({ type: 'aborted', error: thrown });
      if (attempt >= policy.limit || !error.retryable || !policy.allows(error.code))
        return { state: 'failed', error };
      await branch.work(host.pause(retryAfter ?? policy.pauseAfter(attempt), branch.abortSignal));
    }
  }
}

/**
 * @param {string} name
 * @param {StepOptions} options
 */
function policyOf(name, { retry = {}, effects }) {
  const given =
    typeof retry === 'object' ? checked(`\`retry\` of ${name}`, retry, POLICY_FIELDS) : { limit: retry };
  const { limit = effects ? 1 : 3, backoff = 2, jitter = true, on, nonRetryable } = given;
  if (!(limit >= 1)) throw misuse(`the step ${name} has ${limit} attempts, but needs at least 1`);
  const delay = millisOf(given.delay ?? 1000, `the delay of ${name}`);
  const delayMax = millisOf(given.maxDelay ?? Math.max(delay, 60_000), `the \`maxDelay\` of ${name}`);
  return {
    limit,
    hasEffects: Boolean(effects),
    allows: (/** @type {string} */ code) => (on?.includes(code) ?? true) && !nonRetryable?.includes(code),
    pauseAfter: (/** @type {number} */ attempt) =>
      Math.min(delay * backoff ** (attempt - 1), delayMax) * (jitter ? 0.5 + Math.random() / 2 : 1),
  };
}
