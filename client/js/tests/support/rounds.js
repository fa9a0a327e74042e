// Runs a file of tests/listings unchanged, many times in this process, and counts the rounds that fail.

import assert from 'node:assert/strict';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Transport } from '../../src/client/transport.js';
import { SystemOrchestrator } from '../../src/orchestrator/index.js';
import { LISTINGS } from './listing.js';
import { eventually, PACKAGE, temporaryFolder } from './waiting.js';

export const ROUNDS = Number(process.env.ROUNDS || 2);
const SEED = Number(process.env.SEED || 1);
const DELAY_MAX = 30;
/** A failed round can take a minute. */
const FAILURES_MAX = 10;
const PROGRESS_ROUNDS = 100;

/** The free variables of each import of a listing, by its URL. */
const variablesByUrl = new Map();
globalThis.roundVariables = variablesByUrl;
let roundCount = 0;

/** The rounds of one listing, with or without delays. */
export class Series {
  /** The warnings of all rounds since the last one began. */
  warnings = [];
  #t;
  #name;
  #isDelayed;
  #random = SEED;
  #folder;
  #file;

  /** With `isDelayed`, each handler and each request of the library first waits for a random time. */
  constructor(t, name, isDelayed) {
    [this.#t, this.#name, this.#isDelayed] = [t, name, isDelayed];
    this.#folder = temporaryFolder(t);
    symlinkSync(join(PACKAGE, 'src'), join(this.#folder, 'src'));
    // The mocks of node:test would record every call.
    this.#replace(console, 'warn', (text) => this.warnings.push(text));
    if (!isDelayed) return;
    const [series, { call }] = [this, Transport.prototype];
    this.#replace(Transport.prototype, 'call', async function (...values) {
      await series.#delay();
      return call.apply(this, values);
    });
  }

  /** An orchestrator for all rounds, with these task handlers. */
  async start(handlers = {}) {
    const orchestrator = new SystemOrchestrator();
    for (const [action, handler] of Object.entries(handlers))
      orchestrator.registerTask(action, this.handler(handler));
    this.#t.after(() => orchestrator.shutdown());
    await orchestrator.initialize();
    return orchestrator;
  }

  handler(handle) {
    return this.#isDelayed ? (...values) => this.#delay().then(() => handle(...values)) : handle;
  }

  /** Plays all rounds, `width` of them at a time. */
  async repeat(width, play) {
    const failures = [];
    const began = performance.now();
    let [begunCount, endedCount] = [0, 0];
    const figures = () =>
      `${this.#t.name}: ${endedCount} rounds, ${failures.length} failed, seed ${SEED}, ` +
      `${Math.round((performance.now() - began) / 1000)} s`;
    const lane = async () => {
      while (begunCount < ROUNDS && failures.length < FAILURES_MAX) {
        const [number, round] = [++begunCount, new Round(this)];
        this.warnings.length = 0;
        try {
          await play(round).finally(() => round.end());
        } catch (error) {
          failures.push(error);
          console.error(`${this.#t.name}: round ${number} printed`, round.lines, 'and failed:', error);
        }
        if (++endedCount % PROGRESS_ROUNDS === 0) console.error(figures());
      }
    };
    await Promise.all(Array.from({ length: width }, lane));
    this.#t.diagnostic(figures());
    if (failures.length > 0) throw new Error(figures(), { cause: failures[0] });
    assert.ok(endedCount > 0, 'ROUNDS is a positive number');
  }

  /** Imports the listing with its free variables, and returns the constants that it declares. */
  async import(id, variables) {
    this.#file ??= this.#write(Object.keys(variables));
    // Node evaluates a module once for each URL.
    const url = `${pathToFileURL(this.#file)}?${id}`;
    variablesByUrl.set(url, variables);
    return import(url).finally(() => variablesByUrl.delete(url));
  }

  #write(names) {
    const listing = sourceOf(this.#name);
    const constants = Array.from(listing.matchAll(/^const (\w+)/gm), ([, name]) => name);
    const header = `const { ${names} } = globalThis.roundVariables.get(import.meta.url);`;
    const file = join(this.#folder, 'listing.mjs');
    writeFileSync(file, `${header}\n${listing}\nexport { ${constants} };\n`);
    return file;
  }

  #delay() {
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) >>> 0;
    return sleep((this.#random / 2 ** 32) * DELAY_MAX);
  }

  #replace(object, name, value) {
    const original = object[name];
    object[name] = value;
    this.#t.after(() => Object.assign(object, { [name]: original }));
  }
}

/** The code of a listing, or of the program that a listing such as `node example.js` starts. */
function sourceOf(name) {
  const listing = readFileSync(join(LISTINGS, name), 'utf8');
  const [, program] = listing.match(/^node (\S+)$/m) ?? [];
  if (!program) return listing;
  return readFileSync(join(PACKAGE, program), 'utf8').replace(
    " from '../",
    ` from './${dirname(program)}/../`,
  );
}

class Round {
  /** Unique in this process. */
  id = `round-${++roundCount}`;
  /** What the listing has printed. */
  lines = [];
  #series;
  #cleanups = [];

  constructor(series) {
    this.#series = series;
  }

  run(variables = {}) {
    return this.#series.import(this.id, { ...variables, console: { log: (line) => this.lines.push(line) } });
  }

  /** Starts an orchestrator that ends with this round. */
  async start(orchestrator) {
    this.after(() => orchestrator.shutdown());
    await orchestrator.initialize();
    return orchestrator;
  }

  /** Stands in for a shared orchestrator, and removes the listing's listeners after this round. */
  listeningTo(orchestrator) {
    return {
      on: (name, listener) => {
        orchestrator.on(name, listener);
        this.after(() => orchestrator.off(name, listener));
      },
    };
  }

  /** Waits until the listing has printed exactly these lines. */
  async expectLines(...lines) {
    await eventually(() => this.lines.length >= lines.length);
    assert.deepEqual(this.lines, lines);
  }

  /** Waits for `count` lines that contain one of `marks`, and returns them. The others belong to other rounds. */
  async ownLines(marks, count) {
    const own = () => this.lines.filter((line) => marks.some((mark) => line.includes(mark)));
    await eventually(() => own().length >= count);
    return own();
  }

  after(cleanup) {
    this.#cleanups.push(cleanup);
  }

  async end() {
    await Promise.all(this.#cleanups.splice(0).map((cleanup) => cleanup()));
  }
}

/** Connects a component and drops its connection, as the death of its process would. */
export async function connectAndDie(url, id) {
  const transport = new Transport({ url });
  const request = { method: 'GET', target: `/api/v1/components/${id}/connect`, headers: {}, isUpgrade: true };
  const { socket } = await transport.open(0, request, AbortSignal.timeout(60_000));
  socket.send(JSON.stringify({ type: 'hello', kind: 'worker', capabilities: [], slots: 1, held: [] }));
  await socket.listen(() => socket.destroy());
  await transport.close();
}
