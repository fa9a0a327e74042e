// When the runs of a repository start, and how they deploy, against a real Gitea.
// The steps wait for signals, so that the tests decide the order and need no worker.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

const FILE = `
name: CI
triggers: { push: {}, pullRequest: {} }
steps:
  - { id: test, wait: { signal: tested } }
  - { id: deploy, environment: production, steps: [{ id: upload, wait: { signal: uploaded } }] }
finally: [{ id: clean, delay: 1ms }]
`;

const t = scope();
let gitea, cluster, repo;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(t), startCluster(t)]);
  repo = await gitea.repository("shop", { ".orc/ci.yaml": FILE });
  await connect(cluster, repo);
  await orc("repo", "env", "set", repo.name, "production", "--approvers=release");
  assert.match(await orc("repo", "env", "set", repo.name, "production", "--branches=main"), /from main, after the approval of release/);
});

after(() => t.close());

async function orc(...args) {
  const { code, stdout, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return stdout;
}

const read = (id) => cluster.call("GET", `/runs/${id}`);
const idOf = async (sha, wanted) => (await runOf(cluster, repo, sha, wanted)).id;
const signal = (id, name) => cluster.call("POST", `/runs/${id}/signals/${name}`);
const waitsFor = (id, reason) => eventually(`${id} waits for ${reason}`, async () => (await read(id)).waitingFor?.reason === reason);
const production = async () => JSON.parse(await orc("repo", "env", "list", repo.name, "--output=json")).items[0];

/** Answers the only open request, and returns the status of the call. */
async function answer(id, verdict, by = "release") {
  await waitsFor(id, "approval");
  const [run, { items }] = [await read(id), await cluster.call("GET", "/approvals")];
  const shown = run.steps.find((step) => step.approvalId).approvalId;
  assert.deepEqual(items.map((item) => [item.id, item.request.sha]), [[shown, run.git.sha]]);
  return (await cluster.request("POST", `/approvals/${shown}/${verdict}`, { by })).status;
}

async function passTests(id) {
  await signal(id, "tested");
  return id;
}

async function assertRefused(id) {
  assert.equal((await cluster.ended(await passTests(id))).error.code, "ENVIRONMENT_REFUSED");
}

test("the default branch starts at once and queues, and only its newest commit deploys", async () => {
  const oldSha = repo.head;
  const [older, newer] = [await idOf(oldSha), await idOf(await repo.push({}))];
  await waitsFor(older, "signal");
  await waitsFor(newer, "concurrency");
  await waitsFor(await passTests(older), "approval");
  await passTests(newer);
  assert.equal((await cluster.ended(older)).conclusion, "gated");

  assert.equal(await answer(newer, "approve", "dev"), 403);
  assert.equal(await answer(newer, "approve"), 200);
  await waitsFor(newer, "signal");
  const { deployed, latest } = await production();
  assert.deepEqual([deployed, latest.status, latest.runId], [undefined, "running", newer]);
  await signal(newer, "uploaded");
  await repo.status(repo.head, "orc/ci.yaml (push)", "success");
  await cluster.nodes[0].kill("SIGTERM");
  await cluster.nodes[0].start();
  assert.equal((await production()).deployed.sha, repo.head);

  await cluster.call("POST", `/runs/${older}/rerun`);
  const refused = await cluster.ended(await passTests(await idOf(oldSha)));
  assert.equal(refused.error.code, "DEPLOYMENT_OUTDATED");
  await orc("runs", "retry", refused.id, "--force");
  const forced = await idOf(oldSha);
  assert.equal(await answer(forced, "approve"), 200);
  await signal(forced, "uploaded");
  await cluster.ended(forced);
  assert.equal((await production()).deployed.sha, oldSha);
});

test("a side branch and its pull request start at once, and a new commit cancels their runs but not its tag's", async () => {
  const sha = await repo.push({}, { branch: "side" });
  await repo.tag("v1");
  const causes = [{ branch: "side" }, { pr: await repo.pullRequest("side") }];
  const [tag, ...older] = await Promise.all([{ tag: "v1" }, ...causes].map((cause) => idOf(sha, cause)));
  for (const id of [tag, ...older]) await waitsFor(id, "signal");

  await repo.push({}, { branch: "side" });
  for (const id of older) assert.equal((await cluster.ended(id)).status, "cancelled");
  for (const cause of causes) await assertRefused(await idOf(repo.head, cause));
  await assertRefused(tag);
});

test("each commit of a fork needs an approval, unless its sender may write", async () => {
  const user = await gitea.user("ann");
  const fork = await repo.fork(user);
  await fork.push({ note: "1" });
  await repo.pullRequest("main", { from: fork });
  const approved = await idOf(fork.head);
  await repo.status(fork.head, "orc/approval (pull request)", "pending");
  assert.equal(await answer(approved, "approve"), 200);
  assert.equal((await cluster.ended(approved)).status, "completed");
  await repo.status(fork.head, "orc/ci.yaml (pull request)", "pending");
  await assertRefused(await idOf(fork.head, { file: ".orc/ci.yaml" }));

  const replaced = await idOf(await fork.push({ note: "2" }));
  await waitsFor(replaced, "approval");
  const rejected = await idOf(await fork.push({ note: "3" }));
  assert.equal(await answer(rejected, "reject"), 200);
  for (const [code, id] of Object.entries({ CANCELLED: replaced, APPROVAL_REJECTED: rejected })) {
    const run = await cluster.ended(id);
    assert.deepEqual([run.error.code, run.startedAt ?? null, run.handlers ?? []], [code, null, []]);
  }
  await orc("runs", "retry", rejected);
  await waitsFor(await idOf(fork.head), "approval");

  await repo.allow(user, "write");
  await waitsFor(await idOf(await fork.push({ note: "4" })), "signal");
  assert.deepEqual((await cluster.call("GET", "/approvals")).items, []);
});

test("a removed environment takes no deployment", async () => {
  await orc("repo", "env", "remove", repo.name, "production", "--yes");
  assert.equal(await production(), undefined);
  const { error } = await cluster.ended(await passTests(await idOf(await repo.push({}))));
  assert.match(error.message, /orc repo env set dev\/shop production/);
});
