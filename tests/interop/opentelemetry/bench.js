// Measures what exporting traces costs, and checks that every span arrives although the leader is killed.
//
//     ORC_BIN=target/release/orc node tests/interop/opentelemetry/bench.js [--runs 20000] [--clients 64]

import assert from "node:assert/strict";
import { parseArgs } from "node:util";

import protobuf from "protobufjs";

import { Client } from "../../../client/js/src/orchestrator/index.js";
import { eventually, scope, startCluster } from "../cluster.js";
import { startGate } from "./receiver.js";

const options = { runs: { type: "string", default: "20000" }, clients: { type: "string", default: "64" } };
const { values } = parseArgs({ options });
const [runCount, clientCount] = [values.runs, values.clients].map(Number);
const WORKFLOW = { name: "bench", steps: ["a", "b", "c"].map((id) => ({ id, action: "echo" })) };

// Only the fields of OTLP that lead to the ids of spans, so that decoding takes little of the machine.
const Request = protobuf
  .parse(
    `syntax = "proto3";
     message Request { repeated Resource resources = 1; }
     message Resource { repeated Scope scopes = 2; }
     message Scope { repeated Span spans = 2; }
     message Span { bytes id = 2; }`,
  )
  .root.lookupType("Request");

async function measure(title, { exports, killsLeader }) {
  const t = scope();
  try {
    const gate = await startGate(t);
    const ids = new Set();
    let received = 0;
    gate.answer = () => {
      for (const { id } of Request.decode(gate.requests.pop().body).resources[0].scopes[0].spans) {
        ids.add(Buffer.from(id).toString("hex"));
        received += 1;
      }
      return { status: 200 };
    };
    const cluster = await startCluster(t, { size: 3, settings: exports ? { "otlp.endpoint": gate.url } : {} });
    cluster.start(t, ["worker", "--slots=256"]);
    await cluster.call("POST", "/workflows", WORKFLOW);
    const [leader, client] = [await cluster.leader(), new Client({ url: cluster.env.ORC_ADDR })];

    let [started, attempts] = [0, 0];
    const began = performance.now();
    const work = async () => {
      while (started < runCount) {
        if (++started === Math.floor(runCount / 2) && killsLeader) await leader.kill();
        const run = await client.runs.wait(await client.runs.start(WORKFLOW.name));
        assert.equal(run.status, "completed");
        attempts += run.steps.reduce((sum, step) => sum + step.attempts, 0);
      }
    };
    await Promise.all(Array.from({ length: clientCount }, work));
    const ended = performance.now();
    const expected = exports ? runCount * (1 + WORKFLOW.steps.length) + attempts : 0;
    await eventually(`${expected} spans arrive`, () => ids.size >= expected, 300_000);
    assert.equal(ids.size, expected);
    const [rate, lag] = [(runCount * 1000) / (ended - began), performance.now() - ended].map(Math.round);
    console.log(`${title}: ${rate} runs/s, ${ids.size} spans, ${received - ids.size} repeated, last after ${lag} ms`);
  } finally {
    await t.close();
  }
}

await measure("without export", {});
await measure("with export", { exports: true });
await measure("with export, leader killed", { exports: true, killsLeader: true });
