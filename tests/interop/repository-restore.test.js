// A restored cluster does not know what was deployed after its backup.

import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { eventually, startCluster } from "./cluster.js";
import { runOf, runsOf } from "./gitea/connect.js";
import { Repository } from "./github/repository.js";

test("a restored cluster holds its deployments, and finds tags in the order of their commits", async (t) => {
  const [cluster, repository] = [await startCluster(t), new Repository("shop")];
  const [[node], backup, log] = [cluster.nodes, join(cluster.folder, "orc.backup"), join(cluster.folder, "deployed")];
  const orc = async (...args) => {
    const { code, output } = await cluster.orc(args);
    assert.equal(code, 0, output);
    return output;
  };
  const steps = [{ id: "deploy", environment: "production", run: `echo $ORC_GIT_TAG >> ${log}` }];
  repository.commit({ ".orc/ci.yaml": JSON.stringify({ name: "CI", triggers: { push: { tags: ["v*"] } }, steps }) });
  async function release(tag) {
    const { after: sha } = repository.commit({ tag });
    repository.git("tag", tag, sha);
    assert.equal((await cluster.ended((await runOf(cluster, repository, sha)).id)).status, "completed");
  }
  cluster.start(t, ["worker", "--allow=run"]);
  await orc("repo", "add", repository.folder, "--name=shop", "--poll=1s", "--tags=v*");
  await orc("repo", "env", "set", "shop", "production");
  await release("v1");
  await orc("cluster", "backup", backup);
  for (const tag of ["v2-beta", "v2"]) await release(tag);

  await node.kill("SIGTERM");
  rmSync(node.dataDir, { recursive: true });
  await orc("cluster", "restore", backup, `--data-dir=${node.dataDir}`, "--node-id=1");
  rmSync(join(node.dataDir, "cluster.pem"), { force: true });
  await node.start();
  const requests = await eventually("both tags ask", async () => {
    const { items } = await cluster.call("GET", "/approvals");
    return items.length === 2 && items;
  });
  assert.match(requests[0].request.prompt, /was restored/);
  assert.deepEqual((await runsOf(cluster, repository)).map(({ git }) => git.tag), ["v2", "v2-beta", "v1"]);
  assert.match(await orc("repo", "env", "list", "shop"), /held/);
  for (const { id } of requests) await cluster.call("POST", `/approvals/${id}/reject`, { by: "ann" });
  const rejected = await cluster.ended((await runsOf(cluster, repository))[0].id);
  assert.doesNotMatch(await orc("runs", "explain", rejected.id), /reproduce/);
  await orc("repo", "env", "set", "shop", "production", "--release");
  await release("v3");
  assert.equal(readFileSync(log, "utf8"), "v1\nv2-beta\nv2\nv3\n");
});
