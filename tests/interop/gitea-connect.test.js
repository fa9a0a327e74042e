// `orc repo` against a real Gitea: connecting, the messages for the usual mistakes, repairing and removing.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";
import { refusal, serve } from "./github/server.js";

const FILES = { ".orc/ci.yaml": "{ name: CI, labels: { repo: other }, steps: [{ id: test, run: ls .orc }] }" };

const shared = scope();
let gitea, cluster, shop;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(shared), startCluster(shared)]);
  cluster.start(shared, ["worker", "--allow=run"]);
  shop = await gitea.repository("shop", FILES);
});
after(shared.close);

async function orc(...args) {
  const { code, stdout, output } = await cluster.orc([...args, "--output=json"]);
  assert.equal(code, 0, output);
  return JSON.parse(stdout);
}

/** Connects the shared repository for the time of one test. */
async function connectShop(t, flags) {
  t.after(() => cluster.request("DELETE", pathOf(shop)));
  return connect(cluster, shop, flags);
}

test("one command creates the hook and runs the default branch, and another removes it", async (t) => {
  const output = await connectShop(t, ["--tags=v*", "--grant-actions=http,agent"]);
  const first = await runOf(cluster, shop, shop.head);
  assert.ok(output.includes(first.id) && !output.includes("warning"), output);
  await shop.status(shop.head, "orc/ci.yaml (push)", "success");

  const again = await cluster.orc(["repo", "add", shop.url], { ORC_REPO_TOKEN: shop.owner.token });
  assert.match(again.output, /connected already/);
  const repo = await orc("repo", "set", shop.name, "--grant-actions=", "--grant-messages");
  assert.deepEqual([repo.host, repo.tags, repo.grants.actions, repo.grants.messages], ["gitea", ["v*"], [], true]);
  const hooks = (await shop.call("GET", "/hooks")).map((hook) => hook.config.url);
  assert.deepEqual(hooks, [repo.hookUrl]);

  // A comma and a semicolon are separators in other filters.
  const branch = "a,b;c";
  const sha = await shop.push({}, { branch, message: "Clear \u001b[2J the screen" });
  const side = await runOf(cluster, shop, sha);
  assert.deepEqual([side.git.trust, side.git.commitUrl], ["branch", `${shop.url}/commit/${sha}`]);
  const definition = { name: "Other", steps: [{ wait: 1 }] };
  await cluster.call("POST", "/runs", { definition, labels: { repo: shop.name, branch } });
  const { items } = await orc("runs", "list", "--repo", shop.name, "--branch", branch);
  assert.deepEqual([items.length, items[0].id], [1, side.id]);
  const shown = (await cluster.orc(["runs", "get", side.id])).stdout;
  assert.ok(shown.includes(`${branch} at ${sha.slice(0, 7)} by dev`) && !shown.includes("\u001b"), shown);
  assert.ok((await orc("repo", "deliveries", shop.name)).items.some(({ runs }) => runs.includes(side.id)));
  assert.equal((await runsOf(cluster, shop)).length, 2, "the test of the hook starts no run");

  for (const path of ["/repos", "/events?limit=500", `/runs/${first.id}`]) {
    assert.ok(!JSON.stringify(await cluster.call("GET", path)).includes(shop.owner.token), path);
  }
  assert.deepEqual((await orc("repo", "remove", shop.name, "--yes")).warnings, []);
  assert.deepEqual([await shop.call("GET", "/hooks"), (await orc("repo", "list")).items], [[], []]);
});

test("a wrong token, a missing permission and a wrong setting name their fix, and leave nothing", async () => {
  const writer = await gitea.user("writer");
  await shop.allow(writer, "write");
  for (const [token, flags, message] of [
    ["0123456789".repeat(4), [], /rejected the token[^]*ORC_REPO_TOKEN/],
    [await gitea.token("dev", ["read:repository"]), [], /write:repository/],
    [writer.token, [], /admin/],
    [shop.owner.token, ["--grant-state=a..b"], /not a pattern/],
    [shop.owner.token, ["--notify=chat"], /https:\/\//],
  ]) {
    const { code, output } = await cluster.orc(["repo", "add", shop.url, ...flags], { ORC_REPO_TOKEN: token });
    assert.match(output, message);
    assert.ok(code !== 0 && !output.includes(token), output);
  }
  assert.deepEqual([await shop.call("GET", "/hooks"), (await orc("repo", "list")).items], [[], []]);
});

test("an unreachable hook gets a warning with the fix, and a repair replaces the hook", async (t) => {
  const proxy = await serve(t, "", () => refusal(502, "no upstream"));
  const output = await connectShop(t, [`--hook-base=${proxy.url}`]);
  assert.match(output, /did not reach[^]*orc repo repair dev\/shop --hook-base[^]*--poll 1m[^]*ALLOWED_HOST_LIST/);

  assert.deepEqual((await orc("repo", "repair", shop.name, `--hook-base=${cluster.url}`)).warnings, []);
  const hooks = await shop.call("GET", "/hooks");
  assert.equal(hooks.length, 1);
  await shop.call("DELETE", `/hooks/${hooks[0].id}`);
  assert.deepEqual((await orc("repo", "repair", shop.name)).warnings, []);
  await runOf(cluster, shop, await shop.push({}));
});

test("a repository is connected while Gitea still handles its first push", async (t) => {
  let isEmpty = true;
  const api = await serve(shared, "/api/v1", ({ method, path, url, body }) => {
    if (!isEmpty || !path.endsWith("/pulls")) return gitea.request(method, path + url.search, body);
    isEmpty = false;
    return refusal(404, "not found");
  });
  await connectShop(t, ["--host=gitea", `--api-url=${api.url}`, "--poll=1h"]);
  assert.ok(!isEmpty);
});

test("a repeated call connects and runs once", async (t) => {
  t.after(() => cluster.request("DELETE", pathOf(shop)));
  const twice = async (path, body) => {
    const send = () => cluster.call("POST", path, body, { "idempotency-key": path });
    return [await send(), await send()];
  };
  // The scope that the manual names must suffice.
  const added = await twice("/repos", { url: shop.url, token: await gitea.token("dev", ["write:repository"]) });
  const started = await twice(`${pathOf(shop)}/runs`, { ref: "main" });
  for (const [first, second] of [added.map((report) => report.delivery), started]) {
    assert.deepEqual([first.runs.length, second.runs], [1, first.runs]);
  }
  assert.equal((await cluster.request("POST", `${pathOf(shop)}/runs`, { ref: "missing" })).status, 404);
});

test("two overlapping calls leave one hook that works", async (t) => {
  t.after(() => cluster.request("DELETE", pathOf(shop)));
  const add = async () => (await cluster.request("POST", "/repos", { url: shop.url, token: shop.owner.token })).status;
  assert.deepEqual((await Promise.all([add(), add()])).sort(), [201, 409]);
  assert.equal((await shop.call("GET", "/hooks")).length, 1);
  const sha = await shop.push({});
  await eventually("the hook delivers the push", async () => {
    const { items } = await cluster.call("GET", `${pathOf(shop)}/deliveries`);
    return items.some((delivery) => delivery.sha === sha && delivery.source === "hook");
  });
});
