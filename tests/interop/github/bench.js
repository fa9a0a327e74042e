// Measures `orc bridge github` while most runs of the cluster have no commit, and kills it halfway.
//
//   ORC_BIN=target/release/orc node tests/interop/github/bench.js --commits 1000 --others 50

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";

import { eventually, scope, startCluster } from "../cluster.js";
import { deliver, newSha, push } from "./deliveries.js";
import { startGitHub } from "./double.js";
import { SECRET, SECRET_ENV, storeWorkflows } from "./workflows.js";

const options = { commits: { type: "string", default: "1000" }, others: { type: "string", default: "50" } };
const { commits, others } = parseArgs({ options }).values;
const MS_PER_TICK = 10;

const t = scope();
try {
  await measure();
} finally {
  await t.close();
}

async function measure() {
  const [cluster, github] = await Promise.all([startCluster(t, { env: SECRET_ENV }), startGitHub(t)]);
  await storeWorkflows(cluster);
  const start = () =>
    cluster.start(t, ["bridge", "github", `--api-url=${github.url}`], { GITHUB_TOKEN: github.token });
  let bridge = start();
  await eventually("the bridge starts", () => bridge.output.includes("Reporting"));

  const [delivered, began] = [new Map(), performance.now()];
  let processorMs = 0;
  for (let index = 0; index < Number(commits); index++) {
    if (index === Math.floor(commits / 2)) {
      processorMs += usage(bridge).processorMs;
      await bridge.kill();
      bridge = start();
    }
    const sha = newSha();
    const startOther = () => cluster.call("POST", "/runs", { workflow: "quick" });
    await Promise.all(Array.from({ length: Number(others) }, startOther));
    delivered.set(sha, performance.now());
    await deliver(cluster, "quick/git", SECRET, "push", push(`acme/shop${index % 20}`, sha));
  }
  const isGreen = (sha) => github.statuses(sha).at(-1)?.state === "success";
  await eventually("every commit is green", () => [...delivered.keys()].every(isGreen));
  assert.deepEqual(github.violations, []);

  const [runs, last] = [commits * (Number(others) + 1), usage(bridge)];
  const greens = github.requests.filter(({ body }) => body?.state === "success");
  const lags = greens.map(({ path, at }) => at - delivered.get(path.split("/").at(-1))).sort((a, b) => a - b);
  const lag = (share) => lags[Math.floor(lags.length * share)].toFixed(0);
  console.log(`${runs} runs, ${((runs * 1000) / (performance.now() - began)).toFixed(0)} a second`);
  console.log(`${commits} commits are green after ${github.state.statuses.length} requests and one kill`);
  console.log(`from delivery to green: median ${lag(0.5)} ms, 99th percentile ${lag(0.99)} ms`);
  const perRun = (((processorMs + last.processorMs) * 1000) / runs).toFixed(0);
  console.log(`bridge: ${perRun} µs of processor time a run, at most ${last.memoryMiB.toFixed(0)} MiB`);
}

function usage({ child: { pid } }) {
  const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13);
  const [, kibibytes] = readFileSync(`/proc/${pid}/status`, "utf8").match(/VmHWM:\s*(\d+)/);
  return { processorMs: (Number(user) + Number(system)) * MS_PER_TICK, memoryMiB: kibibytes / 1024 };
}
