// An agent's work survives the loss of its worker after Gitea has pruned the run's commit.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { eventually, startCluster, temporaryFolder } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

function keeps({ dataDir }, sha) {
  const folder = `${dataDir}/mirrors/.`;
  return existsSync(folder) && readdirSync(folder).some((name) => existsSync(`${folder}/${name}/refs/kept/${name}/${sha}`));
}

/** Deletes a node's copies, and puts a file in their way. */
function blockCopies({ dataDir }) {
  if (existsSync(`${dataDir}/mirrors`)) renameSync(`${dataDir}/mirrors`, `${temporaryFolder()}/mirrors`);
  writeFileSync(`${dataDir}/mirrors`, "");
}

const unblockCopies = ({ dataDir }) => rmSync(`${dataDir}/mirrors`);

/** Returns a job that waits after its agent's checkpoint. The host has pruned its commit since the checkout. */
async function prunedJob(t, depth, beforePush) {
  const settings = { "cluster.components.disconnectGrace": "1s" };
  const [gitea, cluster] = await Promise.all([startGitea(t), startCluster(t, { size: 3, access: true, settings })]);
  const [token, gate] = [await cluster.token("worker"), temporaryFolder()];
  const start = (name, node) =>
    cluster.start(t, ["worker", "--allow=run", `--agent=editor=echo ${name} | tee work`, `--workspaces=${temporaryFolder()}`], {
      ORC_TOKEN: token,
      ORC_ADDR: node.url,
    });
  const worker = start("one", cluster.nodes[0]);
  const shop = await gitea.repository("shop");
  await connect(cluster, shop, ["--grant-actions=run,agent"]);
  const steps = [
    { id: "prepare", sandbox: false, run: `touch ${gate}/reached; timeout 60 sh -c "until test -e ${gate}/open; do sleep 0.1; done"` },
    { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } },
    { id: "wait", approval: { prompt: "Continue?" } },
    { id: "test", run: "git fsck >&2; git rev-parse HEAD; cat untouched work" },
  ];
  const workflow = JSON.stringify({ name: "CI", checkout: { depth }, steps });
  await beforePush(cluster.nodes);
  const large = randomBytes(200_000).toString("hex");
  const sha = await shop.push({ untouched: "old\n", large, ".orc/ci.yaml": workflow });
  const { id } = await runOf(cluster, shop, sha);
  await eventually("the commit is checked out", () => existsSync(`${gate}/reached`));
  const holders = cluster.nodes.map((node) => keeps(node, sha));

  await shop.git("push", "--force", "origin", "HEAD~:main");
  gitea.prune(shop.name);
  assert.equal((await gitea.request("GET", `/repos/${shop.name}/git/commits/${sha}`)).status, 404);
  writeFileSync(`${gate}/open`, "");
  const approval = await eventually("the run waits", async () => (await cluster.call("GET", "/approvals")).items[0]);

  async function finishOnAnotherWorker() {
    await worker.kill();
    start("two", cluster.nodes[1]);
    await cluster.call("POST", `/approvals/${approval.id}/approve`, {});
    const run = await cluster.ended(id);
    assert.equal(run.status, "completed", run.error?.message);
    assert.equal(run.steps.at(-1).output.stdout.trim(), `${sha}\nold\none`);
  }
  return { cluster, shop, sha, holders, finishOnAnotherWorker };
}

for (const depth of [1, 0]) {
  test(`a node that has missed a pruned commit gets it, and passes it on for a checkpoint at depth ${depth}`, async (t) => {
    const { cluster, shop, sha, holders, finishOnAnotherWorker } = await prunedJob(t, depth, (nodes) => nodes[2].kill());
    assert.deepEqual(holders, [true, true, false]);
    await cluster.nodes[2].start();
    await eventually("the third node keeps the commit", () => keeps(cluster.nodes[2], sha));

    if (depth === 0) await shop.rename("store");
    const others = cluster.nodes.slice(0, 2);
    others.forEach(blockCopies);
    const removeThird = () => cluster.orc(["cluster", "remove", "node-3", "--yes"]);
    assert.match((await removeThird()).output, new RegExp(`needs the commit ${sha}`));
    others.forEach(unblockCopies);
    await finishOnAnotherWorker();
    const removal = await removeThird();
    assert.equal(removal.code, 0, removal.output);
  });
}

test("a checkpoint holds the commit's files if only one node could keep the commit", async (t) => {
  const { cluster, holders, finishOnAnotherWorker } = await prunedJob(t, 1, (nodes) => nodes.slice(1).forEach(blockCopies));
  assert.deepEqual(holders, [true, false, false]);
  blockCopies(cluster.nodes[0]);
  await finishOnAnotherWorker();
});
