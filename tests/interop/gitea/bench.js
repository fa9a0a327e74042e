// Measures the time from a delivery to the first script, and the memory that idle repositories add to a node.
// With --tags, it measures instead what that many tags add to the cost of a push.
// Usage: ORC_BIN=target/release/orc node tests/interop/gitea/bench.js [--pushes 30] [--repositories 1000] [--tags 40000]

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { scope, startCluster } from "../cluster.js";
import { startGitHub } from "../github/double.js";
import { Repository } from "../github/repository.js";
import { connect, runOf } from "./connect.js";
import { startCourier } from "./courier.js";
import { startGitea } from "./server.js";

const LATENCY_MS_MAX = 500;
const MEMORY_MIB_MAX = 50;
const SETTLE_MS = 30_000;
const TICK_MS = 10;
const BRANCHES = 20;

async function measureLatency(t, gitea, pushes) {
  const cluster = await startCluster(t, { size: 3 });
  cluster.start(t, ["worker", "--allow=run"]);
  const [courier, mark] = [await startCourier(t, cluster), join(cluster.folder, "started")];
  const workflow = `name: CI\nsteps:\n  - run: date +%s%3N > ${mark} && test -f file-0\n`;
  const files = Object.fromEntries(Array.from({ length: 50 }, (_, at) => [`file-${at}`, `${at}\n`.repeat(500)]));
  const repository = await gitea.repository("small", { ...files, ".orc/ci.yaml": workflow });
  await connect(cluster, repository, courier.flags);
  await cluster.ended((await runOf(cluster, repository, repository.head)).id);
  courier.isHolding = true;
  const times = [];
  for (let push = 0; push < pushes; push++) {
    const sha = await repository.push({ "file-0": `${push}` });
    const delivery = await courier.deliveryOf(sha);
    const sentAt = Date.now();
    await delivery.send();
    assert.equal((await cluster.ended((await runOf(cluster, repository, sha)).id)).status, "completed");
    times.push(Number(readFileSync(mark, "utf8")) - sentAt);
  }
  times.sort((a, b) => a - b);
  const median = times[Math.floor(pushes / 2)];
  console.log(`delivery to first script: p50 ${median} ms, longest ${times.at(-1)} ms, ${pushes} pushes`);
  return median;
}

/**
 * One repository is connected under many names. Each name has its own hook and one ended run.
 * The host is the double of GitHub, because Gitea needs over a second of processor time for each connection.
 */
async function measureMemory(t, count) {
  const [cluster, host] = await Promise.all([startCluster(t), startGitHub(t)]);
  host.repository = new Repository("acme/shop");
  host.repository.commit({ ".orc/ci.yaml": "name: CI\nsteps: [{ delay: 1ms }]\n" });
  for (let index = 0; index < BRANCHES; index++) host.repository.git("branch", `topic-${index}`);
  // Separate repositories would not list each other's hooks and statuses.
  host.intercept = (request, handle) =>
    request.method === "GET" && /\/(hooks|statuses)$/.test(request.path) ? { status: 200, body: [] } : handle(request);
  const { pid } = cluster.nodes[0].program.child;
  const before = await measureIdle(pid);
  const url = new URL("/acme/shop", host.url).href;
  let next = 0;
  const addNames = async () => {
    while (next < count) {
      if (next % 100 === 0) console.error(`connecting repository ${next + 1} of ${count}`);
      await cluster.call("POST", "/repos", { url, token: host.token, name: `idle/${next++}` });
    }
  };
  await Promise.all(Array.from({ length: 4 }, addNames));
  // Comparisons with the host are frequent after a change, and reach their idle rate only within an hour.
  const after = await measureIdle(pid);
  const added = after.mib - before.mib;
  console.log(`${count} idle repositories add ${added.toFixed(1)} MiB to ${before.mib.toFixed(1)} MiB`);
  console.log(`the node uses ${after.percent.toFixed(1)} % of a core, and ${before.percent.toFixed(1)} % without them`);
  const { output } = await cluster.orc(["runs", "list", "--status=completed", "--all", "-q"]);
  assert.equal(output.match(/^run_/gm)?.length ?? 0, count, "each connection has run its file");
  return added;
}

/** Returns the node's processor time for a push. It includes the comparisons that follow within a minute. */
async function measurePush(t, tagCount, pushes) {
  const [cluster, host] = await Promise.all([startCluster(t), startGitHub(t)]);
  const repository = (host.repository = new Repository("acme/shop"));
  const { after: first } = repository.commit({ ".orc/ci.yaml": "name: CI\nsteps: [{ delay: 1ms }]\n" });
  const tags = Array.from({ length: tagCount }, (_, at) => `${first} refs/tags/v${at}\n`);
  writeFileSync(join(repository.folder, ".git/packed-refs"), tags.join(""));
  await cluster.call("POST", "/repos", { url: new URL("/acme/shop", host.url).href, token: host.token });
  await sleep(SETTLE_MS);
  const { pid } = cluster.nodes[0].program.child;
  const before = usedMs(pid);
  for (let push = 0; push < pushes; push++) {
    // Each second push creates a branch, which the leader must confirm with the host.
    const change = repository.commit({ code: `${push}` }, push % 2 ? `refs/heads/topic-${push}` : undefined);
    await host.deliverPush(change);
    await cluster.ended((await runOf(cluster, repository, change.after)).id);
  }
  await sleep(2 * SETTLE_MS);
  const ms = (usedMs(pid) - before) / pushes;
  console.log(`with ${tagCount} tags, a push costs the node ${ms.toFixed(0)} ms, as the mean of ${pushes}`);
  return ms;
}

function usedMs(pid) {
  const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11);
  return (Number(user) + Number(system)) * TICK_MS;
}

/** Returns the resident memory and the processor use of a process, after a pause. */
async function measureIdle(pid) {
  await sleep(SETTLE_MS);
  const first = usedMs(pid);
  await sleep(SETTLE_MS);
  const [, kib] = readFileSync(`/proc/${pid}/status`, "utf8").match(/VmRSS:\s+(\d+)/);
  return { mib: Number(kib) / 1024, percent: (100 * (usedMs(pid) - first)) / SETTLE_MS };
}

const { values } = parseArgs({
  options: {
    pushes: { type: "string", default: "30" },
    repositories: { type: "string", default: "1000" },
    tags: { type: "string" },
  },
});
process.env.ORC_BIN &&= resolve(process.env.ORC_BIN);
const [all, first] = [scope(), scope()];
try {
  if (values.tags) {
    const costs = [0, Number(values.tags)].map((count) => measurePush(all, count, Number(values.pushes)));
    const [without, withTags] = await Promise.all(costs);
    assert.ok(withTags <= 2 * without, "the tags more than double the cost of a push");
  } else {
    const gitea = await startGitea(all);
    const latency = await measureLatency(first, gitea, Number(values.pushes)).finally(() => first.close());
    const memory = await measureMemory(all, Number(values.repositories));
    assert.ok(latency <= LATENCY_MS_MAX && memory <= MEMORY_MIB_MAX, "a figure exceeds its target");
  }
} finally {
  await all.close();
}
