// Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.
//
// A claim is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
// taken a signal or still can. New work is in doubt while the execution has not reached
//
//   - a claim that its branch has not passed, if both have effects. The new work may be that claim under another name or
//     in another place. A claim with an explicit key counts only for counted calls and for its own key;
//   - its twin: a claim with the same name and arguments anywhere else. The claim may have moved, or got another key.
//
// Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed, or when
// `Execution.scout` has reached those behind the limit of a `map`. The effects of a race's losers are only twins, and
// only for its winner. An error can keep an overlapping call from beginning, so its claim is *excused*: it counts only
// for its twins and its own key.
//
// A claim is passed when the code has reached an entry whose `begunAfter` is at least the claim's number, and which is
// not in another branch of a fork around the claim. Work that begins before a claim gets a lower `begunAfter`, so an
// added step does not hide a renamed one in a later execution.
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
const KEEP_ORDER = 'deploy code that keeps the branches and their order';

export class Unreached {
  /** By key. @type {Map<string, Claim>} */
  claims = new Map();
  /** The prefixes of the branches that have begun and not ended. @type {Set<string>} */
  live = new Set();
  /** Whether a claim in another live branch casts no doubt, because that branch may wait for a lock. */
  trustsBranches = false;
  /** Whether the branches behind the limits have replayed. */
  hasScouted = false;
  #journal;
  /** The keys of the claims, by identity. @type {Map<string, Set<string>>} */
  #twins = new Map();
  /** The claims with effects that other branches may have to wait for, by their explicit keys. @type {Map<string, Set<string>>} */
  #effects = new Map();
  /** @type {Set<string>} */
  #excused = new Set();
  /** By the prefix of a branch. @type {Map<string, Claim[]>} */
  #below = new Map();
  /** By the sort of claim, the prefix and the lane. @type {Map<string, Lane>} */
  #lanes = new Map();
  /** The keys of the effects of losers, by their race and identity. @type {Map<string, string>} */
  #lostEffects;
  /** By the prefix and the lane, the two calls with the highest reached `begunAfter`. @type {Map<string, Map<string, number>>} */
  #passed = new Map();
  /** The number of the last failure that was read, by the prefix. @type {Map<string, number>} */
  #failed = new Map();
  /** By key. @type {Map<string, Work>} */
  #doubtful = new Map();
  /** The latest wait for each signal that the code has called. @type {Map<string, { key: string, begunAfter: number }>} */
  #lastWaits = new Map();

  /** @param {Journal} journal As it is before the first call. */
  constructor(journal) {
    this.#journal = journal;
    this.#lostEffects = new Map(lostEffectsOf(journal));
    /** @type {Map<string, Map<string, Claim[]>>} */
    const lanes = new Map();
    for (const claim of claimsOf(journal)) {
      this.claims.set(claim.key, claim);
      this.#twins.getOrInsert(claim.identity, new Set()).add(claim.key);
      if (!claim.isSignal) this.#effects.getOrInsert(explicitKeysOf(claim.key), new Set()).add(claim.key);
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
    if (this.claims.size > 0) for (const key of besideFailures([...journal.lastEntries()])) this.#excuse(key);
  }

  /** Keeps for the next execution what a scouting one has reached. */
  beginAgain() {
    [this.trustsBranches, this.hasScouted] = [false, true];
    this.live.clear();
    this.#doubtful.clear();
  }

  /**
   * Notes that the code has made a recorded call.
   * @param {JournalEntry} entry
   */
  reach({ key, kind, begunAfter = 0 }) {
    if (this.claims.size === 0) return;
    this.claims.delete(key);
    if (kind !== 'race') this.#pass(key, begunAfter);
    if (kind === 'signal') this.#noteWait(key, begunAfter);
  }

  /**
   * Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
   * @param {JournalEntry} entry
   */
  read({ key, kind, state, number, begunAfter = 0 }) {
    if (this.claims.size === 0 || kind === 'race') return;
    const isFailure = state === 'failed' || state === 'cancelled';
    this.#pass(key, isFailure ? number : begunAfter);
    for (const { prefix } of isFailure ? levelsOf(key) : [])
      this.#failed.set(prefix, Math.max(this.#failed.get(prefix) ?? 0, number));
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

  /**
   * Whether the journal has claims in or below a branch.
   * @param {string} prefix
   */
  hasClaims(prefix) {
    return this.#below.has(prefix);
  }

  /**
   * Gives up the claims of a branch that has lost a race, or may wait for a lock.
   * @param {string} prefix
   */
  forget(prefix) {
    for (const { key } of this.#below.get(prefix) ?? []) this.claims.delete(key);
  }

  /**
   * Notes an error that may have ended the overlapping calls of a branch.
   * @param {string} prefix
   */
  excuseOverlaps(prefix) {
    for (const { key } of this.#below.get(prefix) ?? [])
      if (key.includes(']', prefix.length)) this.#excuse(key);
  }

  /**
   * Notes a new wait or step with effects, and returns the doubt about it.
   * @param {string} key
   * @param {{ kind: string, digest?: string }} call
   * @returns {Doubt | undefined}
   */
  begin(key, call) {
    const { kind } = call;
    const work = workOf(key, call);
    for (const { prefix, segment } of levelsOf(key).slice(0, -1)) {
      const fork = prefix + segment;
      const old = (kind === 'step' || kind === 'call') && this.#lostEffects.get(`${fork}/${work.identity}`);
      if (old) {
        const reason = `has had its effects in a loser, so the new ${key} might repeat them`;
        return { key: old, reason, remedy: KEEP_ORDER };
      }
      const race = this.#journal.last(fork);
      if (!race || race.earlier || kind === 'step' || key.includes(']', fork.length)) continue;
      const reason = `was won by a branch without the new wait ${key}, which would have no rival`;
      return { key: fork, reason, remedy: KEEP_ORDER };
    }
    if (this.claims.size === 0 || !['step', 'call', 'signal'].includes(kind)) return undefined;
    if (kind === 'signal') this.#noteWait(key, Number.POSITIVE_INFINITY);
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
      if (!claim.isSignal) continue;
      // A function can park before an overlapping call has begun.
      if (isFinal ? this.#journal.last(key)?.state !== 'completed' : key.includes(']')) continue;
      const later = this.#lastWaits.get(nameOf(key));
      if (later && later.begunAfter >= number && overlapOf(key, later.key)) return moved(key, later.key);
      if (isFinal && !this.#isPassed(claim))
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
    if (!work || work.isSignal || !this.#ahead(work.key, false)) return doubt;
    for (const claim of this.claims.values()) {
      const { key, isSignal } = claim;
      if (!(isSignal || this.#isPassed(claim) || this.#excused.has(key) || overlapOf(key, work.key)))
        return { ...doubt, key };
    }
    return doubt;
  }

  /**
   * @param {Work} work
   * @returns {Doubt | undefined}
   */
  #doubtAbout(work) {
    const { key, isSignal } = work;
    if (isSignal && this.#journal.stopping !== undefined) return undefined;
    const old = (isSignal ? undefined : this.#ahead(key, false)?.claim.key) ?? this.#elsewhere(work);
    if (old === undefined) return undefined;
    if (isSignal) return moved(old, key);
    const reason = `has had its effects and is not reached, so the new ${key} might repeat them`;
    return doubtOf(
      old,
      key,
      reason,
      'deploy code that keeps the old key and adds new effects only behind it',
    );
  }

  /**
   * A twin, or a claim that another branch has not passed. Discards the others that it meets.
   * @param {Work} work
   */
  #elsewhere({ key, isSignal, identity }) {
    const twins = this.#twins.get(identity);
    const effects = isSignal ? [] : [this.#effects.get(''), this.#effects.get(explicitKeysOf(key))];
    for (const keys of [twins, ...effects])
      for (const old of keys ?? []) {
        const [claim, branch] = [this.claims.get(old), branchApart(old, key)];
        const isTrusted = this.trustsBranches && branch !== undefined && this.live.has(branch);
        if (claim && !isTrusted && (keys === twins || (branch && this.#isDue(claim, branch)))) return old;
        keys?.delete(old);
      }
    return undefined;
  }

  /**
   * @param {Claim} claim
   * @param {string} branch
   */
  #isDue(claim, branch) {
    return !this.#excused.has(claim.key) && !this.#isPassed(claim, branch, true);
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
        const found = this.#lastClaim(prefix, lane, isSignal, position === undefined ? undefined : segment);
        if (!found) continue;
        const passed = this.#passedBeside(prefix, found.segment, lane.endsWith(']'));
        return { claim: found.claim, passed: Math.max(passed, this.#failed.get(prefix) ?? 0) };
      }
    }
    return undefined;
  }

  /**
   * Discards the reached and passed claims that it meets, so all searches together take linear time.
   * @param {string} prefix
   * @param {string} lane
   * @param {boolean} isSignal
   * @param {string | undefined} openFork
   */
  #lastClaim(prefix, lane, isSignal, openFork) {
    const calls = this.#lanes.get(`${isSignal}/${prefix}${lane}`) ?? [];
    const isOwnKey = lane.endsWith(']');
    const counts = (/** @type {Claim} */ claim) =>
      this.claims.has(claim.key) &&
      (isOwnKey || !this.#excused.has(claim.key)) &&
      !this.#isPassed(claim, prefix, isOwnKey);
    for (let index = calls.length - 1; index >= 0; index--) {
      const [segment, claims] = calls[index];
      while (claims.length > 0 && !counts(claims[claims.length - 1])) claims.pop();
      if (claims.length === 0) calls.splice(index, 1);
      else if (segment !== openFork) return { segment, claim: claims[claims.length - 1] };
    }
    return undefined;
  }

  /**
   * @param {Claim} claim
   * @param {string} [branch] Only the entries in or below it count.
   * @param {boolean} [isOwnKey]
   */
  #isPassed({ key, number }, branch = '', isOwnKey = false) {
    return levelsOf(key).some(
      ({ prefix, segment }) =>
        prefix.length >= branch.length && this.#passedBeside(prefix, segment, isOwnKey) >= number,
    );
  }

  /**
   * The highest `begunAfter` of a branch's other calls.
   * @param {string} prefix
   * @param {string} segment
   * @param {boolean} isOwnKey Whether calls with other explicit keys do not count.
   */
  #passedBeside(prefix, segment, isOwnKey) {
    const own = laneOf(segment);
    let passed = 0;
    for (const lane of isOwnKey && own ? [COUNTED, own] : [ALL])
      for (const [call, number] of this.#passed.get(prefix + lane) ?? [])
        if (call !== segment) passed = Math.max(passed, number);
    return passed;
  }

  /**
   * @param {string} key
   * @param {number} number
   */
  #pass(key, number) {
    for (const { prefix, segment } of levelsOf(key))
      for (const lane of [ALL, laneOf(segment)]) {
        const calls = this.#passed.getOrInsert(prefix + lane, new Map());
        calls.set(segment, Math.max(calls.get(segment) ?? 0, number));
        if (calls.size > 2)
          calls.delete([...calls].reduce((one, other) => (other[1] < one[1] ? other : one))[0]);
      }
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
  #excuse(key) {
    this.#excused.add(key);
    if (this.claims.get(key)?.isSignal) this.claims.delete(key);
  }
}

/**
 * @param {string} old
 * @param {string} key
 * @returns {Doubt}
 */
function moved(old, key) {
  const reason = `is no longer reached, so the new wait ${key} would miss its signal`;
  return doubtOf(old, key, reason, KEEP_WAIT);
}

/**
 * @param {string} old
 * @param {string} key
 * @param {string} reason
 * @param {string} remedy
 * @returns {Doubt}
 */
function doubtOf(old, key, reason, remedy) {
  const overlap = overlapOf(old, key);
  return {
    key: old,
    reason,
    remedy: overlap === 'key' ? `${remedy}, with no lock around these calls` : remedy,
    overlap,
  };
}

/** @param {Journal} journal */
function* claimsOf(journal) {
  for (const [key, number] of journal.begun) {
    const entry = journal.last(key);
    if (!entry || journal.racesLostBy(key).length > 0) continue;
    if (entry.kind !== 'signal' || entry.state === 'waiting' || entry.state === 'completed')
      yield { ...workOf(key, entry), number };
  }
}

/**
 * The effects of losers by their race and identity, unless a retry lets the winner go on.
 * @param {Journal} journal
 * @returns {Generator<[string, string]>}
 */
function* lostEffectsOf(journal) {
  for (const key of journal.begun.keys()) {
    const entry = journal.last(key);
    if (!entry || entry.kind === 'signal') continue;
    for (const race of journal.racesLostBy(key))
      if (!journal.mayContinue(race)) yield [`${race.key}/${workOf(key, entry).identity}`, key];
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
  return { key, isSignal: false, identity: `${nameOf(key)}/${digest}` };
}

/** @param {string} key */
function explicitKeysOf(key) {
  return levelsOf(key)
    .map(({ segment }) => laneOf(segment))
    .join('');
}

/**
 * The prefix of the branch with `old`, if the keys are in different branches of one fork.
 * @param {string} old
 * @param {string} key
 */
function branchApart(old, key) {
  const [ones, others] = [old.split('/'), key.split('/')];
  const index = ones.findIndex((segment, at) => at < others.length && segment !== others[at]);
  return index % 2 === 1 ? `${ones.slice(0, index + 1).join('/')}/` : undefined;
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
