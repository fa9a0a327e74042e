// Real workers and scripts through an outage of the cluster, and through a kill of the worker.

import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually, startCluster } from "./cluster.js";
import { descendants } from "./servers.js";

const settings = { "cluster.components.disconnectGrace": "2s" };

/** Returns a cluster whose scripts append their lines to the file in `$TARGET`. */
async function startSite(t) {
  const cluster = await startCluster(t, { settings });
  const target = join(cluster.folder, "target");
  return {
    cluster,
    lines: () => (existsSync(target) ? readFileSync(target, "utf8").trim().split("\n") : []),
    startWorker: (...flags) => cluster.start(t, ["worker", "--allow=run", ...flags]),
    async start(fields) {
      const definition = { name: "Deploy", env: { TARGET: target }, ...fields };
      return (await cluster.call("POST", "/runs", { definition })).runId;
    },
  };
}

test("a script that ends during an outage keeps its artifact, and the run keeps its time", async (t) => {
  const { cluster, lines, start, startWorker } = await startSite(t);
  startWorker();
  const build = "echo begin >>$TARGET; until test -e $TARGET.down; do sleep 0.1; done; date >built";
  const steps = [
    { id: "build", run: build, timeout: "10s", retry: 1, artifacts: { built: "built" } },
    { id: "deploy", run: "sleep 4; test -s built; echo deployed >>$TARGET", files: ["build.built"], effects: true },
  ];
  const runId = await start({ timeout: "20s", steps });
  await eventually("the script has begun", () => lines().length > 0);
  await cluster.nodes[0].kill();
  writeFileSync(join(cluster.folder, "target.down"), "");
  await sleep(21_000); // longer than both time limits
  await cluster.nodes[0].start();
  const run = await cluster.ended(runId);
  assert.deepEqual([run.status, lines()], ["completed", ["begin", "deployed"]], JSON.stringify(run.error));
});

test("only a worker on the same disk ends the wait for a deployment, and it first ends the script", async (t) => {
  const { cluster, lines, start, startWorker } = await startSite(t);
  const disk = `--workspaces=${join(cluster.folder, "first")}`;
  const worker = startWorker("--name=deployer", disk);
  const deploy = (run) => start({ concurrency: { group: "live" }, steps: [{ run, effects: true }] });
  const first = await deploy("echo $$ >>$TARGET; sleep 300");
  await eventually("the script has begun", () => lines().length > 0);
  // The second deployment fails if the first script is still running.
  const second = await deploy('! grep -qs "^State:.[RS]" /proc/$(cat $TARGET)/status');
  const isWatchdog = (pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("orc-watchdog");
  for (const pid of descendants(worker.child.pid).filter(isWatchdog)) process.kill(pid, "SIGKILL");
  await worker.kill();

  const replacement = startWorker("--name=deployer", `--workspaces=${join(cluster.folder, "second")}`);
  await eventually("the run names the replacement", async () => {
    const { waitingFor } = await cluster.call("GET", `/runs/${first}`);
    return waitingFor.detail.includes("was replaced");
  });
  await eventually("the doctor names the command", async () => {
    return (await cluster.orc(["doctor"])).output.includes(`orc runs release ${first}`);
  });
  assert.equal((await cluster.call("GET", `/runs/${second}`)).status, "queued");

  await replacement.kill();
  startWorker("--name=deployer", disk);
  assert.equal((await cluster.ended(first)).error.code, "OUTCOME_UNKNOWN");
  assert.equal((await cluster.ended(second)).status, "completed");
});
