// Measures durable messages a second, from the sender's first call until the cluster's queues are empty.
//
//   ORC_BIN=target/release/orc node tests/interop/brokers/bench.js [--seconds 2] [--rounds 3] [--components 8]
//
// The senders and consumers run in this process. A lost, repeated or reordered message fails the benchmark.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { scope } from "../cluster.js";
import { TRANSPORTS, startTransport } from "./transports.js";

const defaults = { seconds: "2", rounds: "3", components: "8", nodes: "1" };
const options = Object.entries(defaults).map(([name, value]) => [name, { type: "string", default: value }]);
const { values } = parseArgs({ options: Object.fromEntries(options) });
const [seconds, rounds, several, size] = Object.keys(defaults).map((name) => Number(values[name]));

const SENDERS = 64;
/** Senders pause at this backlog of all components, so that a round ends soon after they stop. */
const BACKLOG_MAX = 512;

const rows = [];
for (const name of TRANSPORTS) {
  await inScope(async (t) => {
    const transport = await startTransport(t, name, { components: { maxQueueSize: 1_000 }, size });
    for (const window of transport.broker ? [1, 64] : [undefined]) {
      const row = { transport: window ? `${name} --window ${window}` : name };
      for (const count of [1, several]) {
        row[`${count} component(s)`] = await inScope((t) => measure(t, transport, count, window));
      }
      rows.push(row);
    }
  });
}
console.log(`Messages a second, median (least to most) of ${rounds} rounds of ${seconds} s, ${size} node(s)`);
console.table(rows);

async function inScope(run) {
  const t = scope();
  try {
    return await run(t);
  } finally {
    await t.close();
  }
}

async function measure(t, transport, count, window) {
  const create = () => transport.component(t, [`--window=${window}`]);
  const components = await Promise.all(Array.from({ length: count }, create));
  for (const component of components) {
    await component.consume(() => {}, { batch: window });
    await component.send([[0, 0]]);
    await component.drained();
  }
  const rates = [];
  for (let round = 0; round < rounds; round++) rates.push(Math.round(await playRound(components)));
  rates.sort((a, b) => a - b);
  return `${rates[Math.floor(rounds / 2)]} (${rates[0]} to ${rates.at(-1)})`;
}

async function playRound(components) {
  for (const component of components) component.received.length = 0;
  const received = () => components.reduce((sum, component) => sum + component.received.length, 0);
  const [start, sent] = [performance.now(), Array(SENDERS).fill(0)];
  let total = 0;
  const send = async (_, sender) => {
    while (performance.now() < start + seconds * 1_000) {
      if (total - received() >= BACKLOG_MAX) {
        await sleep(10);
        continue;
      }
      total += 1;
      await components[sender % components.length].send([[sender, sent[sender]++]]);
    }
  };
  await Promise.all(sent.map(send));
  const deadline = performance.now() + 60_000;
  while (received() < total && performance.now() < deadline) await sleep(2);
  for (const component of components) {
    while ((await component.queue()).length > 0) assert.ok(performance.now() < deadline, "a queue is stuck");
  }
  const elapsed = performance.now() - start;

  const next = Array(SENDERS).fill(0);
  for (const [sender, number] of components.flatMap((component) => component.received)) {
    assert.equal(number, next[sender]++, `the messages of sender ${sender} are out of order`);
  }
  assert.deepEqual(next, sent);
  return (total / elapsed) * 1_000;
}
