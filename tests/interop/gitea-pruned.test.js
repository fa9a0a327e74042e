// An agent's work survives the loss of its worker after Gitea has pruned the run's commit.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { eventually, startCluster, temporaryFolder } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

function keeps({ dataDir }, sha) {
  const folder = `${dataDir}/mirrors`;
  return existsSync(folder) && readdirSync(folder).some((name) => existsSync(`${folder}/${name}/refs/kept/${name}/${sha}`));
}

for (const depth of [1, 0]) {
  test(`a checkpoint at depth ${depth} is restored by a node that has missed its pruned commit`, async (t) => {
    const settings = { "cluster.components.disconnectGrace": "1s" };
    const [gitea, cluster] = await Promise.all([startGitea(t), startCluster(t, { size: 3, access: true, settings })]);
    const [first, second, third] = cluster.nodes;
    const [token, gate] = [await cluster.token("worker"), temporaryFolder()];
    const start = (name, node) =>
      cluster.start(t, ["worker", "--allow=run", `--agent=editor=echo ${name} | tee work`, `--workspaces=${temporaryFolder()}`], {
        ORC_TOKEN: token,
        ORC_ADDR: node.url,
      });
    const worker = start("one", first);
    const shop = await gitea.repository("shop");
    await connect(cluster, shop, ["--grant-actions=run,agent"]);
    const steps = [
      { id: "prepare", sandbox: false, run: `touch ${gate}/reached; timeout 60 sh -c "until test -e ${gate}/open; do sleep 0.1; done"` },
      { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } },
      { id: "wait", approval: { prompt: "Continue?" } },
      { id: "test", run: "git fsck >&2; git rev-parse HEAD; cat untouched work" },
    ];
    const workflow = JSON.stringify({ name: "CI", checkout: { depth }, steps });
    await third.kill();
    const large = randomBytes(200_000).toString("hex");
    const sha = await shop.push({ untouched: "old\n", large, ".orc/ci.yaml": workflow });
    const { id } = await runOf(cluster, shop, sha);
    await eventually("the commit is checked out", () => existsSync(`${gate}/reached`));
    assert.ok(keeps(first, sha), "the checkout keeps the commit");

    await shop.git("push", "--force", "origin", "HEAD~:main");
    gitea.prune(shop.name);
    assert.equal((await gitea.request("GET", `/repos/${shop.name}/git/commits/${sha}`)).status, 404);
    writeFileSync(`${gate}/open`, "");
    const approval = await eventually("the run waits", async () => (await cluster.call("GET", "/approvals")).items[0]);
    await third.start();
    await eventually("all nodes keep the commit", () => cluster.nodes.every((node) => keeps(node, sha)));

    if (depth === 0) await shop.rename("store");
    await worker.kill();
    for (const { dataDir } of [first, second]) renameSync(`${dataDir}/mirrors`, `${temporaryFolder()}/mirrors`);
    start("two", second);
    await cluster.call("POST", `/approvals/${approval.id}/approve`, {});

    const run = await cluster.ended(id);
    assert.equal(run.status, "completed", run.error?.message);
    assert.equal(run.steps.at(-1).output.stdout.trim(), `${sha}\nold\none`);
  });
}
