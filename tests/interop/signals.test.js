// Signals that outlast the run of their key.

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
