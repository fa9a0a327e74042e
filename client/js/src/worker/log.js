import { after } from '../time.js';
import { wellFormed } from './protocol.js';

/** @import { Outlet } from './outlet.js' */
/** @import { AttemptRef } from './protocol.js' */

const BATCH_DELAY = 50;
const LINE_LENGTH_MAX = 16 * 1024;
const END_LENGTH = 2048;
/** Even if every character needs an escape, a batch of this length fits into a frame. */
const BATCH_LENGTH = 64 * 1024;
/** What the JSON of a line adds to its text. */
const LINE_OVERHEAD = 64;
const BACKLOG_MAX = 8 << 20;

/** Sends the log lines of an attempt in batches. Lines that the session cannot take are counted and dropped. */
export class AttemptLog {
  #outlet;
  #attempt;
  /** @type {{ stream: string, at: number, text: string }[]} */
  #lines = [];
  #length = 0;
  #dropped = 0;
  /** @type {(() => void) | undefined} */
  #cancelTimer;

  /**
   * @param {Outlet} outlet
   * @param {AttemptRef} attempt
   */
  constructor(outlet, attempt) {
    this.#outlet = outlet;
    this.#attempt = attempt;
  }

  /** @param {string} text */
  write(text) {
    const lines = text.replace(/\r?\n$/, '').split(/\r?\n/);
    for (const line of lines.flatMap(shorten)) {
      if (this.#length >= BATCH_LENGTH) this.#flushUnlessCongested();
      if (this.#length >= BATCH_LENGTH) this.#dropped++;
      else this.#add('stdout', wellFormed(line, line.length));
    }
    this.#cancelTimer ??= after(BATCH_DELAY, () => {
      this.#cancelTimer = undefined;
      this.#flushUnlessCongested();
    });
  }

  /** Without a session, the lines stay for the next call. */
  flush() {
    if (!this.#outlet.link || this.#lines.length === 0) return;
    if (this.#dropped > 0)
      this.#add('system', `${this.#dropped} lines were dropped: the node was out of reach or slow`);
    this.#outlet.send({ type: 'log', ...this.#attempt, lines: this.#lines.splice(0) });
    this.#length = this.#dropped = 0;
  }

  #flushUnlessCongested() {
    if ((this.#outlet.link?.backlog ?? 0) < BACKLOG_MAX) this.flush();
  }

  /**
   * @param {string} stream
   * @param {string} text
   */
  #add(stream, text) {
    this.#lines.push({ stream, at: Date.now() + this.#outlet.clockOffset, text });
    this.#length += text.length + LINE_OVERHEAD;
  }
}

/**
 * Returns a line, or its beginning and its end. The node counts bytes, and shortens the remaining long lines.
 * @param {string} line
 */
function shorten(line) {
  if (line.length <= LINE_LENGTH_MAX) return [line];
  const { read } = new TextEncoder().encodeInto(line, new Uint8Array(LINE_LENGTH_MAX));
  return [`${line.slice(0, read)}…`, `…${line.slice(-END_LENGTH)}`];
}
