// Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.
//
// A claim is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
// taken a signal or still can. New work is in doubt while the execution has not reached
//
//   - a claim that lies ahead of it, if both have effects. The new work may be that claim under another name;
//   - its twin: a claim with the same name and arguments anywhere else. The claim may have moved.
//
// Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed. The
// exceptions are no claims, or are set aside: the losers of races, the branches behind the limit of a `map`, and
// overlapping calls that an error can keep from beginning.
//
// A claim lies ahead until its branch has read an entry whose `begunAfter` is at least the claim's number. Work that
// begins before a claim gets a lower `begunAfter`, so an added step does not hide a renamed one in a later execution.
//
// Example: the journal has `charge#0` (entries 1 and 2) and `go#0` (3, begun after 2). A new `bill#0` with effects
// before `go#0` is in doubt. Behind `go#0`, it is not, because the code has passed `charge#0` like any removed step.

import { levelsOf } from './keys.js';

/** @import { JournalEntry } from './entries.js' */
/** @import { Journal } from './journal.js' */

/**
 * @typedef {object} Claim
 * @property {string} key
 * @property {number} number Of the `started` or `waiting` entry.
 * @property {boolean} isSignal
 * @property {string} identity What twins have in common.
 */

/**
 * @typedef {object} Doubt
 * @property {string} key The recorded key.
 * @property {string} reason
 * @property {string} remedy
 * @property {'branch' | 'key'} [overlap] How the recorded call may run beside the new one.
 */

/** @typedef {Omit<Claim, 'number'>} Work */
/** @typedef {[segment: string, claims: Claim[]][]} Lane The calls of a branch, with the claims in or below them. */

/** The lanes of a branch are its explicit keys in brackets, and these two. */
const ALL = '*';
const COUNTED = '';
const KEEP_WAIT = 'deploy code that keeps the old wait';

export class Unreached {
  /** By key. @type {Map<string, Claim>} */
  claims = new Map();
  /** Whether a claim in another branch casts no doubt, because that branch may still reach it. */
  trustsBranches = false;
  #journal;
  /** The keys of the claims that are not set aside, by identity. @type {Map<string, Set<string>>} */
  #twins = new Map();
  /** By the prefix of a branch. @type {Map<string, Claim[]>} */
  #below = new Map();
  /** By the sort of claim, the prefix and the lane. @type {Map<string, Lane>} */
  #lanes = new Map();
  /** The highest `begunAfter` that was read, by the prefix and the lane. @type {Map<string, number>} */
  #passed = new Map();
  /** By key. @type {Map<string, Work>} */
  #doubtful = new Map();
  /** The latest wait for each signal that the code has called. @type {Map<string, { key: string, begunAfter: number }>} */
  #lastWaits = new Map();

  /** @param {Journal} journal As it is before the first call. */
  constructor(journal) {
    this.#journal = journal;
    /** @type {Map<string, Map<string, Claim[]>>} */
    const lanes = new Map();
    for (const claim of claimsOf(journal)) {
      this.claims.set(claim.key, claim);
      this.#twins.getOrInsert(claim.identity, new Set()).add(claim.key);
      for (const { prefix, segment } of levelsOf(claim.key)) {
        this.#below.getOrInsert(prefix, []).push(claim);
        for (const lane of [ALL, laneOf(segment)])
          lanes
            .getOrInsert(`${claim.isSignal}/${prefix}${lane}`, new Map())
            .getOrInsert(segment, [])
            .push(claim);
      }
    }
    for (const [place, calls] of lanes) this.#lanes.set(place, [...calls]);
  }

  /**
   * Notes that the code has made a recorded call.
   * @param {JournalEntry} entry
   */
  reach({ key, kind, begunAfter = 0 }) {
    if (this.claims.size === 0) return;
    this.#remove(key);
    if (kind === 'signal') this.#noteWait(key, begunAfter);
  }

  /**
   * Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
   * @param {JournalEntry} entry
   */
  read({ key, kind, state, number, begunAfter = 0 }) {
    if (this.claims.size === 0 || kind === 'race') return;
    const isFailure = state === 'failed' || state === 'cancelled';
    for (const { prefix, segment } of levelsOf(key))
      for (const lane of [ALL, isFailure ? COUNTED : laneOf(segment)])
        this.#passed.set(
          prefix + lane,
          Math.max(this.#passedIn(prefix, lane), isFailure ? number : begunAfter),
        );
  }

  /**
   * The `begunAfter` of a new call.
   * @param {string} key
   */
  begunAfter(key) {
    const { seen, stopping } = this.#journal;
    if (this.claims.size === 0 || stopping !== undefined) return seen;
    return Math.min(...[false, true].map((isSignal) => this.#ahead(key, isSignal)?.passed ?? seen));
  }

  /** @param {string} prefix Of a branch that waits for its turn in a `map`. */
  setAside(prefix) {
    for (const { key, identity } of this.#below.get(prefix) ?? []) this.#twins.get(identity)?.delete(key);
  }

  /** @param {string} prefix Of a branch that begins. */
  takeUp(prefix) {
    for (const { key, identity } of this.#below.get(prefix) ?? [])
      if (this.claims.has(key)) this.#twins.get(identity)?.add(key);
  }

  /**
   * Gives up the claims of a branch that has lost, or those of overlapping calls that an error may have ended.
   * @param {string} prefix
   */
  forget(prefix, { keyedOnly = false } = {}) {
    for (const { key } of this.#below.get(prefix) ?? [])
      if (!keyedOnly || key.includes(']', prefix.length)) this.#remove(key);
  }

  /**
   * Notes a new wait or step with effects, and returns the doubt about it.
   * @param {string} key
   * @param {{ kind: string, digest?: string }} call
   * @returns {Doubt | undefined}
   */
  begin(key, call) {
    const { kind } = call;
    for (const { prefix, segment } of kind === 'step' || key.includes(']')
      ? []
      : levelsOf(key).slice(0, -1)) {
      const race = this.#journal.last(prefix + segment);
      if (!race || race.earlier) continue;
      const reason = `was won by a branch without the new wait ${key}, which would have no rival`;
      return { key: race.key, reason, remedy: 'deploy code that keeps the branches and their order' };
    }
    if (this.claims.size === 0 || !['step', 'call', 'signal'].includes(kind)) return undefined;
    if (kind === 'signal') this.#noteWait(key, Number.POSITIVE_INFINITY);
    const work = workOf(key, call);
    const doubt = this.#doubtAbout(work);
    if (doubt) this.#doubtful.set(key, work);
    return doubt;
  }

  /** The oldest doubt that has not ended. */
  doubt() {
    for (const work of this.#doubtful.values()) {
      const doubt = this.#doubtAbout(work);
      if (doubt) return doubt;
      this.#doubtful.delete(work.key);
    }
    return undefined;
  }

  /**
   * Must be called before the function parks, and with `isFinal` before it returns or restarts.
   * @param {{ isFinal: boolean }} options
   * @returns {Doubt | undefined}
   */
  lostSignal({ isFinal }) {
    if (this.#journal.stopping !== undefined) return undefined;
    for (const claim of this.claims.values()) {
      const { key, number } = claim;
      if (!claim.isSignal || this.#isAside(claim)) continue;
      // A function can park before an overlapping call has begun.
      if (isFinal ? this.#journal.last(key)?.state !== 'completed' : key.includes(']')) continue;
      const later = this.#lastWaits.get(nameOf(key));
      if (later && later.begunAfter >= number && overlapOf(key, later.key)) return moved(key, later.key);
      if (isFinal && number > this.#passedIn('', ALL))
        return { key, reason: 'is no longer reached, so its signal would be lost', remedy: KEEP_WAIT };
    }
    return undefined;
  }

  /**
   * The index yields the last claim that lies ahead, but a renamed step is the first.
   * @param {Doubt} doubt
   */
  earliest(doubt) {
    const [work] = this.#doubtful.values();
    const ahead = work && !work.isSignal && this.#ahead(work.key, false);
    if (!ahead) return doubt;
    for (const { key, number, isSignal } of this.claims.values())
      if (!isSignal && number > ahead.passed && !overlapOf(key, work.key)) return { ...doubt, key };
    return doubt;
  }

  /**
   * @param {Work} work
   * @returns {Doubt | undefined}
   */
  #doubtAbout({ key, isSignal, identity }) {
    if (isSignal && this.#journal.stopping !== undefined) return undefined;
    const [twin] = this.#twins.get(identity) ?? [];
    const old = (isSignal ? undefined : this.#ahead(key, false)?.claim.key) ?? twin;
    if (old === undefined || (this.trustsBranches && overlapOf(old, key) === 'branch')) return undefined;
    if (isSignal) return moved(old, key);
    const reason = `has had its effects and is not reached, so the new ${key} might repeat them`;
    const remedy = 'deploy code that keeps the old key and adds new effects only behind it';
    return { key: old, reason, remedy, overlap: overlapOf(old, key) };
  }

  /**
   * A claim that cannot run beside this call, with the number that its branch has passed.
   * @param {string} key
   * @param {boolean} isSignal
   */
  #ahead(key, isSignal) {
    for (const { prefix, segment, position } of levelsOf(key).reverse()) {
      const own = laneOf(segment);
      for (const lane of own ? [COUNTED, own] : [ALL]) {
        const passed = Math.max(this.#passedIn(prefix, COUNTED), this.#passedIn(prefix, lane || ALL));
        const calls = this.#lanes.get(`${isSignal}/${prefix}${lane}`) ?? [];
        const claim = this.#lastClaim(calls, position === undefined ? undefined : segment);
        if (claim && claim.number > passed && !this.#isAside(claim)) return { claim, passed };
      }
    }
    return undefined;
  }

  /**
   * Discards the reached claims that it meets, so all searches together take linear time.
   * @param {Lane} calls
   * @param {string | undefined} openFork
   */
  #lastClaim(calls, openFork) {
    for (let index = calls.length - 1; index >= 0; index--) {
      const [segment, claims] = calls[index];
      while (claims.length > 0 && !this.claims.has(claims[claims.length - 1].key)) claims.pop();
      if (claims.length === 0) calls.splice(index, 1);
      else if (segment !== openFork) return claims.at(-1);
    }
    return undefined;
  }

  /**
   * @param {string} prefix
   * @param {string} lane
   */
  #passedIn(prefix, lane) {
    return this.#passed.get(prefix + lane) ?? 0;
  }

  /** @param {Claim} claim */
  #isAside({ key, identity }) {
    return !this.#twins.get(identity)?.has(key);
  }

  /**
   * @param {string} key
   * @param {number} begunAfter
   */
  #noteWait(key, begunAfter) {
    const name = nameOf(key);
    if (begunAfter >= (this.#lastWaits.get(name)?.begunAfter ?? 0))
      this.#lastWaits.set(name, { key, begunAfter });
  }

  /** @param {string} key */
  #remove(key) {
    const claim = this.claims.get(key);
    if (claim) this.#twins.get(claim.identity)?.delete(key);
    this.claims.delete(key);
  }
}

/**
 * @param {string} old
 * @param {string} key
 * @returns {Doubt}
 */
function moved(old, key) {
  const reason = `is no longer reached, so the new wait ${key} would miss its signal`;
  return { key: old, reason, remedy: KEEP_WAIT, overlap: overlapOf(old, key) };
}

/** @param {Journal} journal */
function* claimsOf(journal) {
  if (journal.begun.size === 0) return;
  const interruptible = besideFailures([...journal.lastEntries()]);
  for (const [key, number] of journal.begun) {
    const entry = journal.last(key);
    if (!entry || interruptible.has(key) || journal.isLost(key)) continue;
    if (entry.kind !== 'signal' || entry.state === 'waiting' || entry.state === 'completed')
      yield { ...workOf(key, entry), number };
  }
}

/**
 * The keys of the calls that overlap with a failed one. A replay throws at once, so the code may not begin them.
 * @param {JournalEntry[]} entries
 */
function besideFailures(entries) {
  if (!entries.some(({ key, error }) => error && key.includes(']'))) return new Set();
  /** How many entries with counted keys each branch has had. @type {Map<string, number>} */
  const counted = new Map();
  const groups = entries.map(({ key }) =>
    levelsOf(key).flatMap(({ prefix, segment }) => {
      const count = counted.get(prefix) ?? 0;
      if (laneOf(segment)) return [`${prefix}${count}`];
      counted.set(prefix, count + 1);
      return [];
    }),
  );
  const failed = new Set(groups.filter((_, at) => entries[at].error).flat());
  return new Set(
    entries.filter((_, at) => groups[at].some((group) => failed.has(group))).map(({ key }) => key),
  );
}

/**
 * @param {string} key
 * @param {{ kind: string, digest?: string }} call
 * @returns {Work}
 */
function workOf(key, { kind, digest = '' }) {
  if (kind === 'signal') return { key, isSignal: true, identity: nameOf(key) };
  const explicitKeys = levelsOf(key).map(({ segment }) => laneOf(segment));
  return { key, isSignal: false, identity: `${nameOf(key)}/${digest}/${explicitKeys.join('')}` };
}

/**
 * @param {string} old
 * @param {string} key
 * @returns {Doubt['overlap']}
 */
function overlapOf(old, key) {
  const [ones, others] = [old.split('/'), key.split('/')];
  const index = others.findIndex((segment, at) => at < ones.length && segment !== ones[at]);
  if (index % 2 === 1) return 'branch';
  return index >= 0 && laneOf(others[index]) ? 'key' : undefined;
}

/** @param {string} key */
function nameOf(key) {
  return key.slice(key.lastIndexOf('/') + 1).split(/[#[]/, 1)[0];
}

/** @param {string} segment */
function laneOf(segment) {
  return segment.endsWith(']') ? segment.slice(segment.indexOf('[')) : COUNTED;
}
