// The driver of the JavaScript library. ../README.md describes its protocol.

import { EventEmitter, on } from 'node:events';
import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, OrcError, TaskError, Worker } from '../../../client/js/src/orchestrator/index.js';

let client;
const waits = new EventEmitter();
const ends = on(waits, 'end');

const operations = {
  connect({ nodes, token, tokenFile, ca, timeout }) {
    client = new Client({ url: nodes, token, tokenFile, ca, timeout });
  },
  async set({ key, value, ifVersion, idempotencyKey }) {
    return { version: (await client.state.set(key, value, { ifVersion, idempotencyKey })).version };
  },
  async get({ key }) {
    const entry = await client.state.get(key);
    return entry && { value: entry.value, version: entry.version };
  },
  start: ({ workflow, inputs, idempotencyKey }) => client.runs.start(workflow, { inputs, idempotencyKey }),
  schedule: ({ name, action, payload, idempotencyKey }) =>
    client.tasks.schedule({ name, action, payload }, { idempotencyKey }),
  waitRun: async ({ id }) => (await client.runs.wait(id)).status,
  waitTask: async ({ id }) => (await client.tasks.wait(id)).status,
  beginWaits({ ids }) {
    for (const id of ids) {
      client.tasks.wait(id).then(
        ({ status }) => waits.emit('end', id, status),
        ({ code }) => waits.emit('end', id, code),
      );
    }
  },
  nextEnd: async () => (await ends.next()).value,
  cancelRun: ({ id }) => client.runs.cancel(id),
  cancelTask: ({ id }) => client.tasks.cancel(id),
  send: ({ component, type, payload }) => client.components.send(component, type, payload),
  async events({ types, since, count }) {
    const stream = await client.events.stream({ types, since });
    await writeItems(stream, count, ({ seq, type, data }) => ({ seq, type, data }));
  },
  async watch({ pattern, since, count }) {
    const stream = await client.state.watch(pattern, { since });
    await writeItems(stream, count, ({ key, version, newValue = null }) => ({
      key,
      version,
      value: newValue,
    }));
  },
};

async function serveRequests() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    try {
      write({ ok: (await operations[request.op](request)) ?? null });
    } catch (error) {
      writeError(error);
    }
  }
}

async function work(id, slots) {
  await new Worker(new Client(), { id, slots, labels: { worker: id } })
    .task('echo', ({ payload }) => payload)
    .task('fail', ({ payload: { code, message, retryable } }) => {
      throw new TaskError(code, message, { retryable });
    })
    .task('crash', () => {
      throw new Error('crash');
    })
    .task('nan', () => [Number.NaN])
    .task('unique', ({ payload }) => new Set(payload))
    .task('hang', () => new Promise(() => {}))
    .task('block', ({ payload }) => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, payload);
      return payload;
    })
    .task('hold', hold)
    .onMessage('echo', ({ payload }) => payload)
    .run();
}

async function hold({ id, payload }, { signal, heartbeat }) {
  write({ started: id });
  while (!signal.aborted) {
    if (existsSync(payload.until)) {
      write({ released: id });
      return 'released';
    }
    if (!payload.silent) heartbeat();
    await sleep(20);
  }
  write({ cancelled: id });
}

async function writeItems(stream, count, show) {
  let written = 0;
  for await (const item of stream) {
    write({ item: show(item) });
    if (++written >= count) return;
  }
}

function writeError(error) {
  if (!(error instanceof OrcError)) throw error;
  const { code, status = null, detail, hint = null, requestId = null, retryable } = error;
  write({ error: { code, status, detail, hint, requestId, retryable } });
}

function write(line) {
  console.log(JSON.stringify(line));
}

const [mode, id, slots] = process.argv.slice(2);
await (mode === 'worker' ? work(id, Number(slots)) : serveRequests()).catch((error) => {
  writeError(error);
  process.exitCode = 1;
});
