// A node behind nginx. nginx does not repeat a POST, so it answers 502 if the node closes a pooled
// connection while a request is on its way.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { post, startNginx, startNode, startRelay } from "./servers.js";

const CLIENTS = 60;
const DELAY_MS = 5;
// The pause before each of a client's four requests. Two pauses end just as `limits.header-timeout` (5 s)
// expires. The last is longer, so a node that closes idle connections then fails on every run.
const PAUSES_MS = [0, 4_985, 4_985, 6_000];

test("240 POSTs over pooled connections get no 502", async (t) => {
  const node = await startNode(t);
  const relay = await startRelay(t, node.port, DELAY_MS);
  const nginx = await startNginx(t, relay.port);

  const statuses = {};
  const task = JSON.stringify({ name: "Through nginx", action: "echo" });
  const client = async () => {
    for (const pause of PAUSES_MS) {
      await sleep(pause);
      const { status } = await post(`${nginx.url}/api/v1/tasks`, task);
      statuses[status] = (statuses[status] ?? 0) + 1;
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));

  t.diagnostic(`statuses ${JSON.stringify(statuses)} over ${relay.connections} connections`);
  assert.deepEqual(statuses, { 201: 240 }, nginx.output);
  assert.equal(relay.closedByUpstream, 0, "the node closed pooled connections");
  assert.ok(relay.connections < 2 * CLIENTS, "nginx did not reuse its connections");
});
