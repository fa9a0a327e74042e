// How the changes of a repository become runs. `PUSHES=200 BRANCHES=20` gives the test of failovers its full size.

import assert from "node:assert/strict";
import { rmSync, symlinkSync } from "node:fs";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startCourier } from "./gitea/courier.js";
import { Repository } from "./gitea/repository.js";
import { startGitea } from "./gitea/server.js";

const PUSHES = Number(process.env.PUSHES ?? 10);
const BRANCHES = Number(process.env.BRANCHES ?? 4);
const RECOVERY_WITHIN_MS = 180_000;
const CI = ".orc/ci.yaml";
const STATUS = "orc/ci.yaml (push)";
const WAITING = "name: CI\ntriggers: { push: { paths: ['src/**'] } }\nsteps: [{ id: pause, delay: 30m }]\n";
const instant = (triggers) => `name: CI\ntriggers: ${triggers}\nsteps: [{ id: pause, delay: 1ms }]\n`;

const shared = scope();
let gitea, cluster, courier, shop, nightly;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(shared), startCluster(shared)]);
  // The schedule's first minute passes during the other tests.
  const files = { ".orc/nightly.yaml": instant("{ cron: [{ schedule: '* * * * *' }] }") };
  nightly = await connectFolder("nightly", files);
  await nightly.push({ ".orc/side.yaml": files[".orc/nightly.yaml"] }, { branch: "side" });
  courier = await startCourier(shared, cluster);
  shop = await gitea.repository("shop", { [CI]: WAITING });
  await connect(cluster, shop, courier.flags);
});
after(() => shared.close());

/** Connects a bare repository on this machine. Returns its clone. */
async function connectFolder(name, files) {
  const clone = new Repository(gitea, gitea.owner, name);
  const bare = `${cluster.folder}/${name}.git`;
  await clone.git("init", "--initial-branch=main");
  await clone.git("init", "--initial-branch=main", "--bare", bare);
  await clone.git("remote", "add", "origin", bare);
  await clone.push(files);
  await clone.tag("old");
  const { code, output } = await cluster.orc(["repo", "add", bare, `--name=${clone.name}`, "--poll=1s"]);
  assert.equal(code, 0, output);
  return clone;
}

function handled(repository, sha) {
  return eventually(`the delivery of ${sha} is handled`, async () => {
    const { items } = await cluster.call("GET", `${pathOf(repository)}/deliveries`);
    return items.find((delivery) => delivery.sha === sha && delivery.result !== "pending");
  });
}

test("a polled folder runs each matching file of a new commit, but no old tag", async () => {
  const files = { [CI]: instant("{ push: {} }"), ".orc/by-hand.yaml": instant("{}") };
  const local = await connectFolder("local", files);
  const sha = await local.push({
    ".orc/lint.yaml": "name: CI\nsteps: [{ id: lint, uses: ./parts/lint.yaml }]\n",
    ".orc/parts/lint.yaml": "steps: [{ id: pause, delay: 1ms }]\n",
  });
  for (const id of (await handled(local, sha)).runs) assert.equal((await cluster.ended(id)).status, "completed");
  const { code, output } = await cluster.orc(["repo", "run", local.name, "--file=.orc/by-hand.yaml"]);
  assert.equal(code, 0, output);
  assert.deepEqual((await runsOf(cluster, local)).map(({ git }) => `${git.event} ${git.file}`).sort(), [
    "manual .orc/by-hand.yaml",
    "push .orc/ci.yaml",
    "push .orc/ci.yaml",
    "push .orc/lint.yaml",
  ]);

  const many = Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`.orc/${at}.yaml`, WAITING]));
  const refused = await cluster.ended((await runOf(cluster, local, await local.push(many))).id);
  assert.match(refused.error.message, /exceed 200 files/);
});

test("an invalid file is red with its line and column, and a commit without a file has no run", async () => {
  const broken = await shop.push({ [CI]: "name: CI\nsteps:\n  - { id: test, rum: make }\n" }, { branch: "broken" });
  const run = await cluster.ended((await runOf(cluster, shop, broken)).id);
  assert.match(run.error.message, /^\.orc\/ci\.yaml:3:17 error/);
  await shop.status(broken, STATUS, "failure");

  const empty = await shop.push({ [CI]: null }, { branch: "broken" });
  assert.match((await handled(shop, empty)).reason, /no workflow file/);
  assert.deepEqual([await runsOf(cluster, shop, empty), await shop.statuses(empty)], [[], {}]);
});

test("paths see every commit of a push, and a push without a match is skipped", async () => {
  await shop.commit({ "src/a": "1" });
  for (const text of ["1", "2", "3", "4"]) await shop.commit({ "README.md": text });
  await runOf(cluster, shop, await shop.push({ "README.md": "5" }));

  const passed = await shop.push({ [CI]: instant("{ push: { paths: ['src/**'] } }") });
  for (const { id, endedAt } of await runsOf(cluster, shop)) if (!endedAt) await cluster.request("POST", `/runs/${id}/cancel`);
  await shop.status(passed, STATUS, "success");
  const docs = await shop.push({ "README.md": "6" });
  assert.match((await shop.status(docs, STATUS, "success")).description, /Skipped/);
  assert.equal((await handled(shop, docs)).result, "ignored");
  await handled(shop, await shop.push({ [CI]: WAITING }));
});

test("paths see a file that became a link", async () => {
  await handled(shop, await shop.push({ "src/link": "a" }));
  rmSync(`${shop.folder}/src/link`);
  symlinkSync("a", `${shop.folder}/src/link`);
  await runOf(cluster, shop, await shop.push({ "README.md": "7" }));
});

test("a late delivery neither cancels the newer run nor hides its changes, and a forced push runs", async (t) => {
  const branch = "late";
  await handled(shop, await shop.push({}, { branch }));
  courier.isHolding = true;
  t.after(() => (courier.isHolding = false));
  const older = await shop.push({ "src/b": "1" }, { branch });
  const newer = await shop.push({ "README.md": "late" }, { branch });
  const [first, second] = [await courier.deliveryOf(older), await courier.deliveryOf(newer)];
  assert.equal((await second.send(`${second.body} `)).status, 401);
  for (const delivery of [second, second, first]) assert.equal((await delivery.send()).status, 202);
  assert.match((await handled(shop, older)).reason, /no longer the newest/);
  assert.deepEqual((await runsOf(cluster, shop, newer)).map((run) => Boolean(run.endedAt)), [false]);

  courier.isHolding = false;
  await shop.git("reset", "--hard", "HEAD~2");
  const forced = await shop.commit({ "README.md": "forced" }, { branch });
  await shop.git("push", "--force", "origin", "HEAD");
  await runOf(cluster, shop, forced);
});

test("a host that does not answer delays no other", async (t) => {
  const local = await connectFolder("prompt", { [CI]: instant("{ push: {} }") });
  const sha = await shop.push({ "src/c": "1" }, { branch: "stalled" });
  const delivery = await courier.deliveryOf(sha);
  await handled(shop, sha);
  gitea.program.child.kill("SIGSTOP");
  t.after(() => gitea.program.child.kill("SIGCONT"));
  const waiting = cluster.call("POST", `${pathOf(shop)}/runs`, { ref: "refs/pull/1/head" });
  const isPending = async () => (await cluster.call("GET", pathOf(shop))).lastDelivery.result === "pending";
  await eventually("the request waits for Gitea", isPending);
  await runOf(cluster, local, await local.push({}));
  assert.equal((await delivery.send()).status, 202, "a node needs no host to answer a delivery");
  assert.ok(await isPending());
  gitea.program.child.kill("SIGCONT");
  await waiting;
});

test("a skipped pull request runs once it targets another branch", async () => {
  const triggers = "{ push: {}, pullRequest: { paths: ['src/**'] } }";
  await shop.status(await shop.push({ [CI]: instant(triggers), "src/e": "1" }, { branch: "lower" }), STATUS, "success");
  await shop.git("branch", "upper");
  const sha = await shop.push({ "README.md": "upper" }, { branch: "upper" });
  const pr = await shop.pullRequest("upper", { base: "lower" });
  assert.equal((await shop.status(sha, "orc/ci.yaml (pull request)", "success")).description, "Skipped");
  await shop.call("PATCH", `/pulls/${pr}`, { base: "main" });
  await runOf(cluster, shop, sha, { pr, base: "main" });
});

test("the trust follows a change of the default branch", async () => {
  await shop.call("POST", "/branches", { new_branch_name: "trunk", old_ref_name: "main" });
  await shop.call("PATCH", "", { default_branch: "trunk" });
  for (const [branch, trust] of Object.entries({ main: "branch", trunk: "trusted" })) {
    const run = await runOf(cluster, shop, await shop.push({ "src/d": branch }, { branch }));
    assert.equal(run.git.trust, trust);
  }
});

test("the last commit of each branch has one run and its status, through failovers and an outage", async (t) => {
  const nodes = await startCluster(t, { size: 3 });
  nodes.start(t, ["worker", "--allow=run"]);
  const lossy = await startCourier(t, nodes);
  const files = { [CI]: "name: CI\nsteps: [{ id: test, run: grep -q success verdict }]\n", verdict: "success" };
  const busy = await gitea.repository("busy", files);
  await connect(nodes, busy, lossy.flags);

  const last = new Map();
  const [outage, ...failovers] = [0.5, 0.2, 0.6, 0.8].map((share) => Math.floor(share * PUSHES));
  let killed;
  for (let push = 0; push < PUSHES; push++) {
    const [branch, verdict] = [`topic-${push % BRANCHES}`, push % 3 === 0 ? "failure" : "success"];
    lossy.isHolding = push % 7 === 3 || push === PUSHES - 1;
    last.set(branch, { verdict, sha: await busy.push({ verdict }, { branch, message: `Push ${push}` }) });
    await killed?.start();
    killed = failovers.includes(push) ? await nodes.leader() : undefined;
    await killed?.kill();
    if (push === outage) await gitea.stop().then(() => gitea.start());
  }

  for (const [branch, { sha, verdict }] of last) {
    const hasVerdict = async () => assert.equal((await busy.statuses(sha))[STATUS]?.status, verdict) ?? true;
    await eventually(`${branch} is a ${verdict}`, hasVerdict, RECOVERY_WITHIN_MS);
  }
  const runs = await runsOf(nodes, busy);
  const shas = new Set(runs.map(({ git }) => git.sha));
  assert.equal(shas.size, runs.length, "no commit has two runs");
  for (const { sha } of last.values()) assert.ok(shas.has(sha));
  const { items } = await nodes.call("GET", `${pathOf(busy)}/deliveries`);
  assert.equal(items.find(({ sha, result }) => sha === busy.head && result === "started").source, "poll");
});

test("schedules come only from the default branch", async () => {
  const first = async () => (await runsOf(cluster, nightly)).at(-1);
  const run = await eventually("the schedule starts a run", first, RECOVERY_WITHIN_MS);
  assert.equal((await cluster.ended(run.id)).status, "completed");
  for (const { git } of await runsOf(cluster, nightly)) {
    assert.deepEqual([git.event, git.branch, git.file], ["schedule", "main", ".orc/nightly.yaml"]);
  }
});
