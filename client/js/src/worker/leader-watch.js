// Decides when a worker leaves its session for the leader.

import { sleep, TimeLimit } from '../time.js';

/** @import { Leader, LeaderFinder } from '../client/leader.js' */

/**
 * @typedef {object} WatchedSession
 * @property {{ silence: number, ping: () => void }} link
 * @property {number} position
 * @property {string} node The name of the session's node.
 * @property {() => boolean} prefersToStay Whether a move would harm work in flight.
 * @property {number} stayUntil Before this time, only a node that is not ready is left.
 * @property {(leader: Leader) => void} move
 */

const PING_AFTER = 1000;
/** Less than `PING_AFTER`, or the time since a prompt pong would count as silence. */
const PONG_TIMEOUT = 500;
const PAUSE_MIN = 250;
const PAUSE_MAX = 30_000;

/** Searches while the node of one session is a follower, or is silent. */
export class LeaderWatch {
  #finder;
  #session;
  #life = new AbortController();
  /** Aborts when there is a new reason to search. */
  #alarm = new AbortController();
  #isAtFollower = false;
  #isSilent = false;

  /**
   * @param {LeaderFinder} finder
   * @param {WatchedSession} session
   */
  constructor(finder, session) {
    this.#finder = finder;
    this.#session = session;
    this.#searchWhenNeeded();
    this.#watchSilence();
  }

  onNotLeader() {
    this.#isAtFollower = true;
    this.#alarm.abort();
  }

  stop() {
    this.#life.abort();
  }

  async #searchWhenNeeded() {
    const { signal } = this.#life;
    const isNeeded = () => this.#isAtFollower || this.#isSilent;
    for (let pause = PAUSE_MIN; !signal.aborted;) {
      const either = new TimeLimit(Number.POSITIVE_INFINITY, signal, this.#alarm.signal);
      await sleep(isNeeded() ? pause : Number.POSITIVE_INFINITY, either.signal);
      either.release();
      pause = this.#alarm.signal.aborted ? PAUSE_MIN : Math.min(2 * pause, PAUSE_MAX);
      this.#alarm = new AbortController();
      if (isNeeded() && !signal.aborted) await this.#search();
    }
  }

  async #search() {
    const { position, node, prefersToStay, stayUntil, move } = this.#session;
    const { signal } = this.#life;
    const isReluctant = () => prefersToStay() || performance.now() < stayUntil;
    const { leader, unready } = await this.#finder.find(signal, isReluctant() ? position : undefined);
    if (!leader || signal.aborted) return;
    // Two addresses may lead to the same node.
    const isElsewhere = leader.position !== position && leader.name !== node;
    if (isElsewhere && (!isReluctant() || unready.has(position))) {
      this.stop();
      return move(leader);
    }
    const isPostponed = isElsewhere && !prefersToStay();
    if (!isPostponed && !this.#alarm.signal.aborted) this.#isAtFollower = false;
  }

  /** A frozen leader sends no `not_leader`. */
  async #watchSilence() {
    const { link } = this.#session;
    const { signal } = this.#life;
    while (!signal.aborted) {
      if (link.silence < PING_AFTER) {
        this.#isSilent = false;
        await sleep(PING_AFTER - link.silence, signal);
        continue;
      }
      link.ping();
      await sleep(PONG_TIMEOUT, signal);
      if (link.silence < PING_AFTER || this.#isSilent) continue;
      this.#isSilent = true;
      this.#alarm.abort();
    }
  }
}
