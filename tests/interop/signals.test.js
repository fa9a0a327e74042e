// Signals that outlast the run of their key, and signals from hooks.

import assert from "node:assert/strict";
import { test } from "node:test";

import { startCluster } from "./cluster.js";

test("a signal that a run leaves does not start its old inputs after a newer run", async (t) => {
  const cluster = await startCluster(t);
  const definition = {
    name: "Deploy",
    inputs: { version: "string" },
    concurrency: { group: "live", onConflict: "skipOutdated" },
    steps: [{ wait: { signal: "deploy" } }, { wait: { signal: "done" } }],
  };
  const deploy = async (version) => {
    const run = { definition, dedupe: version, inputs: { version } };
    return (await cluster.call("POST", "/signals/deploy", { run, data: version })).runId;
  };
  const [older, , newer] = [await deploy("v1"), await deploy("v1"), await deploy("v2")];
  for (const runId of [older, newer]) {
    await cluster.call("POST", `/runs/${runId}/signals/done`, {});
    await cluster.ended(runId);
  }
  assert.equal((await cluster.call("GET", "/runs")).items.length, 2);
  const { items } = await cluster.call("GET", "/events?since=0&types=workflow.signalNotTaken");
  assert.deepEqual(
    items.map((event) => event.data.data),
    ["v1"],
  );
});

/** Stores a workflow that takes the signal `go` of a hook and then `end`. Its runs share a group. */
async function startHooked(t) {
  const cluster = await startCluster(t, { env: { ORC_SECRET_HOOK: "secret" } });
  await cluster.call("POST", "/workflows", {
    name: "hooked",
    triggers: { webhook: [{ id: "go", secret: "HOOK", signal: "go" }] },
    concurrency: { group: "all" },
    steps: [{ wait: { signal: "go" } }, { wait: { signal: "end" } }],
  });
  return {
    cluster,
    start: async () => (await cluster.call("POST", "/runs", { workflow: "hooked" })).runId,
    deliver: (body) =>
      cluster.request("POST", "/hooks/hooked/go", body, { "x-gitlab-token": "secret", "x-delivery-id": "one" }),
    async fill(runId) {
      for (let count = 0; count < 100; count++) await cluster.call("POST", `/runs/${runId}/signals/other`, {});
    },
    async received(runId) {
      const { items } = await cluster.call("GET", `/events?since=0&run=${runId}&types=workflow.signalled`);
      return items.map((event) => event.data.data);
    },
  };
}

test("a queued run with a full mailbox does not keep a hook's signal from the run ahead of it", async (t) => {
  const { start, deliver, fill, received } = await startHooked(t);
  const [active, queued] = [await start(), await start()];
  await fill(queued);
  for (let count = 0; count < 2; count++) assert.equal((await deliver({ paid: true })).status, 429);
  assert.deepEqual(await received(active), [{ paid: true }]);
});

test("the repetition of a delivery that failed halfway signals no run twice, and a further one signals none", async (t) => {
  const { cluster, start, deliver, fill, received } = await startHooked(t);
  const [full, queued] = [await start(), await start()];
  await cluster.call("POST", `/runs/${full}/signals/go`, {});
  await fill(full);
  assert.equal((await deliver({ paid: true })).status, 429);
  await cluster.call("POST", `/runs/${full}/signals/end`, {});
  await cluster.ended(full);
  assert.equal((await deliver({ paid: true })).status, 200);
  assert.deepEqual(await received(queued), [{ paid: true }]);
  const later = await start();
  assert.equal((await deliver({ paid: true })).status, 200);
  assert.deepEqual(await received(later), []);
});

for (const [receiver, bytes] of Object.entries({ "a run": 2 << 20, "a signal": 300_000 })) {
  test(`the signal of a delivery that is too large for ${receiver} names the fields that it lacks`, async (t) => {
    const { start, deliver, received } = await startHooked(t);
    const runId = await start();
    assert.equal((await deliver({ id: 7, failures: ["x".repeat(bytes)] })).status, 200);
    assert.deepEqual(await received(runId), [{ id: 7, "orc.omitted": ["failures"] }]);
  });
}

test("a signal or a cancellation for a debounced run does not pass for delivered", async (t) => {
  const cluster = await startCluster(t, { env: { ORC_SECRET_HOOK: "secret" } });
  const hooks = [
    { id: "start", debounce: "10m" },
    { id: "go", signal: "go" },
    { id: "stop", cancel: true },
  ];
  await cluster.call("POST", "/workflows", {
    name: "hooked",
    triggers: { webhook: hooks.map((hook) => ({ ...hook, secret: "HOOK" })) },
    concurrency: { group: "order-${{ trigger.body.id }}" },
    steps: [{ wait: { signal: "go" } }],
  });
  const deliver = async (hook, id) =>
    (await cluster.request("POST", `/hooks/hooked/${hook}`, { id }, { "x-gitlab-token": "secret" })).status;
  assert.equal(await deliver("start", 7), 202);
  assert.deepEqual([await deliver("go", 8), await deliver("go", 7), await deliver("stop", 7)], [200, 409, 409]);
});
