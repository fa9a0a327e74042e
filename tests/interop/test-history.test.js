// What a run says about the results of its tests in other runs, and what a node still counts after a restart.

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { startTeam } from "./jobs/team.js";

test("a failed test is marked as flaky, or as failing on main too", async (t) => {
  const team = await startTeam(t);
  team.pool(1);
  const outage = join(team.cluster.folder, "outage");
  const tests = `const test = require("node:test"), fs = require("node:fs");
    test("pays", () => { if (fs.existsSync(${JSON.stringify(outage)})) throw new Error("no bank"); });
    test("rounds", () => { if (fs.existsSync("bug")) throw new Error("2 is not 3"); });`;
  const steps = [{ id: "test", run: "node --test" }];
  const historyOf = async (run) => (await team.cluster.call("GET", `/runs/${run}`)).testHistory;
  const ended = async (files, status) => {
    const run = await team.push(steps, { "a.test.js": tests, ...files });
    await team.assertEnds(run, status);
    return run;
  };

  writeFileSync(outage, "");
  const red = await ended({}, "failed");
  assert.equal(await historyOf(red), undefined);
  team.git("checkout", "-b", "topic");
  const topic = await ended({ bug: "" }, "failed");
  assert.deepEqual(await historyOf(topic), [{ runId: red, branch: "main", hasPassed: false, tests: ["pays"] }]);

  rmSync(outage);
  const { runId: green } = await team.cluster.call("POST", `/runs/${red}/rerun`, {});
  await team.assertEnds(green, "completed");
  assert.deepEqual(await historyOf(red), [{ runId: green, hasPassed: true, tests: ["pays"] }]);
  assert.deepEqual(await historyOf(green), [{ runId: red, hasPassed: false, tests: ["pays"] }]);
  assert.deepEqual(await historyOf(topic), [{ runId: green, branch: "main", hasPassed: true, tests: ["pays", "rounds"] }]);
  const shown = team.cluster.start(t, ["runs", "get", red]);
  await shown.exited;
  assert.match(shown.output, /flaky: pays passed on the same commit/);

  const counts = async () => {
    const { buckets } = await team.cluster.call("GET", "/activity?window=24h");
    return ["completed", "failed"].map((status) => buckets.reduce((sum, bucket) => sum + bucket[status], 0));
  };
  const [before, [node]] = [await counts(), team.cluster.nodes];
  assert.equal(before[1], 2);
  await node.kill("SIGKILL");
  await node.start();
  await team.cluster.leader();
  assert.deepEqual([await counts(), await counts()], [before, before]);
});

test("a new item of a matrix is not said to pass on main", async (t) => {
  const team = await startTeam(t);
  team.pool(1);
  const files = { "a.test.js": `require("node:test")("runs", () => { if (process.env.SYSTEM === "new") throw new Error("no"); });` };
  const steps = (system) => [{ id: "test", matrix: { system }, env: { SYSTEM: "${{ matrix.system }}" }, run: "node --test" }];
  await team.assertEnds(await team.push(steps(["old"]), files), "completed");
  team.git("checkout", "-b", "topic");
  const topic = await team.push(steps(["old", "new"]), files);
  await team.assertEnds(topic, "failed");
  const { failedStep, testHistory } = await team.cluster.call("GET", `/runs/${topic}`);
  assert.match(JSON.stringify(failedStep), /runs/);
  assert.equal(testHistory, undefined);
});
