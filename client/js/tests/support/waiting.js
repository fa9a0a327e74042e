import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const PACKAGE = fileURLToPath(new URL('../..', import.meta.url));
export const ROOT = join(PACKAGE, '../..');
/** The options of a suite. Its tests inherit the time limit. */
export const BOUNDED = { timeout: 600_000 };
const PATIENCE = 60_000;

/** Repeats `check` until it returns a true value without throwing, and returns that value. */
export async function eventually(check) {
  const deadline = performance.now() + PATIENCE;
  for (; ; await sleep(20)) {
    try {
      const result = await check();
      if (result) return result;
      throw new Error(`still false after ${PATIENCE} ms: ${check}`);
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
  }
}

/** Returns a list that receives the payloads of an event. */
export function record(emitter, name) {
  const payloads = [];
  emitter.on(name, (payload) => payloads.push(payload));
  return payloads;
}

/** Returns the first `count` items of a stream, and closes it. */
export async function take(stream, count = Number.POSITIVE_INFINITY) {
  const items = [];
  for await (const item of stream) if (items.push(item) === count) break;
  return items;
}

/** A handler that runs until the test calls `release`, or until its signal aborts. */
export function holding() {
  const hold = { started: [], reasons: [] };
  const released = new Promise((resolve) => {
    hold.release = resolve;
  });
  hold.handler = (task, { signal }) =>
    new Promise((resolve) => {
      hold.started.push(task);
      signal.addEventListener('abort', () => resolve(hold.reasons.push(signal.reason.code)));
      released.then(resolve);
    });
  return hold;
}

/** Runs a program to its end. Rejects unless it exits with 0. */
export function run(program, args, options) {
  return promisify(execFile)(program, args, { cwd: PACKAGE, timeout: 300_000, ...options });
}

/** A folder that is deleted after the test. */
export function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), 'orc-js-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}
