// An agent's work survives the loss of its worker after Gitea has pruned the run's commit.

import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { test } from "node:test";

import { eventually, startCluster, temporaryFolder } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

function keeps({ dataDir }, sha) {
  const folder = `${dataDir}/mirrors`;
  return existsSync(folder) && readdirSync(folder).some((name) => existsSync(`${folder}/${name}/refs/kept/${sha}`));
}

for (const depth of [1, 0]) {
  test(`a checkpoint at depth ${depth} is restored after the host has pruned its commit`, async (t) => {
    const settings = { "cluster.components.disconnectGrace": "1s" };
    const [gitea, cluster] = await Promise.all([startGitea(t), startCluster(t, { size: 3, access: true, settings })]);
    const env = { ORC_TOKEN: await cluster.token("worker") };
    const start = (name) =>
      cluster.start(t, ["worker", "--allow=run", `--agent=editor=echo ${name} | tee work`, `--workspaces=${temporaryFolder()}`], env);
    const worker = start("one");
    const shop = await gitea.repository("shop");
    await connect(cluster, shop, ["--grant-actions=run,agent"]);
    const steps = [
      { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } },
      { id: "wait", approval: { prompt: "Continue?" } },
      { id: "test", run: "git fsck >&2; git rev-parse HEAD; cat untouched work" },
    ];
    const workflow = JSON.stringify({ name: "CI", checkout: { depth }, steps });
    const sha = await shop.push({ untouched: "old\n", ".orc/ci.yaml": workflow });
    const { id } = await runOf(cluster, shop, sha);
    const approval = await eventually("the run waits", async () => (await cluster.call("GET", "/approvals")).items[0]);
    await eventually("all nodes keep the commit", () => cluster.nodes.every((node) => keeps(node, sha)));

    await shop.git("push", "--force", "origin", "HEAD~:main");
    gitea.prune(shop.name);
    assert.equal((await gitea.request("GET", `/repos/${shop.name}/git/commits/${sha}`)).status, 404);
    await worker.kill();
    start("two");
    await cluster.call("POST", `/approvals/${approval.id}/approve`, {});

    const run = await cluster.ended(id);
    assert.equal(run.status, "completed", run.error?.message);
    assert.equal(run.steps.at(-1).output.stdout.trim(), `${sha}\nold\none`);
  });
}
