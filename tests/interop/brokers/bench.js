// Measures how many durable messages a second each transport delivers and acknowledges.
//
//   ORC_BIN=target/release/orc node tests/interop/brokers/bench.js [--messages 2560] [--rounds 3]
//     [--components 8] [--nodes 1]
//
// Sending is the same for all transports, so a round fills the queues first and measures how fast they empty.
// The consumers run in this process. A lost, repeated or reordered message fails the benchmark.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { scope } from "../cluster.js";
import { TRANSPORTS, startTransport } from "./transports.js";

const defaults = { messages: "2560", rounds: "3", components: "8", nodes: "1" };
const options = Object.entries(defaults).map(([name, value]) => [name, { type: "string", default: value }]);
const { values } = parseArgs({ options: Object.fromEntries(options) });
const [messages, rounds, several, size] = Object.keys(defaults).map((name) => Number(values[name]));

const SENDERS = 64;
const ROUND_MS_MAX = 300_000;
const SETTINGS = { maxQueueSize: messages + SENDERS, messageTimeout: ROUND_MS_MAX };

const rows = [];
for (const name of TRANSPORTS) {
  await inScope(async (t) => {
    const transport = await startTransport(t, name, { components: SETTINGS, size });
    for (const window of transport.broker ? [1, 64] : [undefined]) {
      const row = { transport: window ? `${name} --window ${window}` : name };
      for (const count of [1, several]) {
        row[`${count} component(s)`] = await inScope((t) => measure(t, transport, count, window));
      }
      rows.push(row);
    }
  });
}
console.log(`Messages a second on ${size} node(s): median (least to most) of ${rounds} rounds`);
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
  const gate = { opened: undefined };
  for (const component of components) await component.consume(() => gate.opened, { batch: window });
  // A window of 1 is much slower, so its rounds are smaller.
  const perSender = Math.ceil(messages / SENDERS / (window === 1 ? 4 : 1));
  const rates = [];
  for (let round = 0; round < rounds; round++) rates.push(await playRound(components, gate, perSender));
  rates.sort((a, b) => a - b);
  return `${rates[Math.floor(rounds / 2)]} (${rates[0]} to ${rates.at(-1)})`;
}

async function playRound(components, gate, perSender) {
  let open;
  gate.opened = new Promise((resolve) => (open = resolve));
  const senders = Array.from({ length: SENDERS }, (_, sender) => sender);
  const payloads = (sender) => Array.from({ length: perSender }, (_, number) => [sender, number]);
  await Promise.all(senders.map((sender) => components[sender % components.length].send(payloads(sender))));

  const [start, total] = [performance.now(), SENDERS * perSender];
  const until = async (isDone) => {
    while (!(await isDone())) {
      assert.ok(performance.now() < start + ROUND_MS_MAX, "a queue does not empty");
      await sleep(1);
    }
  };
  open();
  await until(() => components.reduce((sum, { received }) => sum + received.length, 0) >= total);
  await Promise.all(components.map((component) => until(async () => (await component.queue()).length === 0)));
  const seconds = (performance.now() - start) / 1_000;

  const received = components.flatMap((component) => component.received.splice(0));
  for (const sender of senders) assert.deepEqual(received.filter(([from]) => from === sender), payloads(sender));
  return Math.round(total / seconds);
}
