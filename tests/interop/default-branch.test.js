// Renames the default branch at the worst moments of a change. Only a double can act between two reads of a node, so
// these tests use GitHub's. landing.test.js renames a branch of the real Gitea.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { beforeRequest, HOSTS, MERGE } from "./changes/hosts.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { pathOf, runsOf } from "./gitea/connect.js";

const WITHIN_MS = 120_000;
/** The time between the two steps of a slow rename. */
const GAP_MS = 2_000;
const read = (name) => readFileSync(new URL(`changes/${name}`, import.meta.url), "utf8");

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { access: true });
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

const until = (what, probe) => eventually(what, probe, WITHIN_MS);

/** Connects a repository with one workflow file. `rename` takes both steps of a rename, and `announce` sends its hook. */
async function connect(t, workflow) {
  await until("the cluster runs", () => cluster);
  const host = await HOSTS.github(t, cluster, { ".orc/file.yaml": workflow }, `hub/${t.name.replace(/\W+/g, "-").slice(0, 80)}`);
  const { repository, double } = host;
  // No issue may have the number of a pull request.
  repository.issues.length = 100;
  double.quota.limit = 1_000_000;
  const rename = () => [repository.renameDefaultBranch("trunk"), repository.retarget("trunk")];
  const announce = async () => {
    const tip = host.git("rev-parse", "trunk");
    await double.deliverPush({ ref: "refs/heads/trunk", before: "0".repeat(40), after: tip });
    await until("the leader has the new name", async () => (await cluster.call("GET", pathOf(repository))).defaultBranch === "trunk");
  };
  return { ...host, rename, announce };
}

const runOf = (host) => until("a run starts", async () => (await runsOf(cluster, host.repository))[0]?.id);

/** Waits for a condition, which a failed run would never meet. */
async function awaitInRun(run, what, probe) {
  const { error, found } = await until(what, async () => {
    const [found, { error }] = [await probe(), await cluster.call("GET", `/runs/${run}`)];
    return (found || error) && { error, found };
  });
  assert.equal(error?.message, undefined);
  return found;
}

async function outputOf(run, step) {
  await awaitInRun(run, "the run ends", async () => (await cluster.call("GET", `/runs/${run}`)).status === "completed");
  return (await cluster.call("GET", `/runs/${run}/steps/${step}`)).output;
}

/** Renames the branch before a request. Its hook comes only after the node's call has ended. */
async function renameBefore(host, pattern) {
  await beforeRequest(host, pattern, host.rename);
  await sleep(GAP_MS);
  await host.announce();
}

describe("a rename of the default branch", { concurrency: true, timeout: 3 * WITHIN_MS }, () => {
  describe("repo.land", { concurrency: 2 }, testLandings);
  describe("repo.pull_request and repo.merge", { concurrency: 2 }, testApprovals);
});

function testLandings() {
  async function propose(t, prepare = () => {}) {
    const host = await connect(t, read("land.yaml"));
    const prepared = prepare(host);
    await host.open("echo new > file");
    const run = await runOf(host);
    const waits = () => /needs a writer's approving review/.test(host.pull(1).state);
    await Promise.all([prepared, awaitInRun(run, "the pull request waits", waits)]);
    return { host, run };
  }

  async function assertLands({ host, run }) {
    const { sha } = host.pull(1);
    host.setStatus(sha, "success");
    host.review(1, "ann", false);
    assert.equal((await outputOf(run, "work")).land.commit, sha);
    assert.deepEqual([host.git("rev-parse", "trunk"), host.pulls().length], [sha, 1]);
  }

  test("a rename before the pull request opens only delays it", async (t) => {
    await assertLands(await propose(t, (host) => renameBefore(host, /^POST .*\/pulls$/)));
  });

  test("a rename between the reads of branches and pull requests only delays the landing", async (t) => {
    const landing = await propose(t);
    await renameBefore(landing.host, /^GET .*\/pulls$/);
    await assertLands(landing);
  });

  test("the pull request may move before the branch", async (t) => {
    const { host, run } = await propose(t);
    await beforeRequest(host, /^GET .*\/pulls$/, () => host.repository.retarget("trunk"));
    await sleep(GAP_MS);
    host.rename();
    await host.announce();
    await assertLands({ host, run });
  });

  test("the pull request may move after the branch", async (t) => {
    const { host, run } = await propose(t);
    host.repository.renameDefaultBranch("trunk");
    // The node searches the closed pull requests once it has found no open one for the new name.
    await Promise.all([beforeRequest(host, /^GET .*\/pulls$/, () => sleep(GAP_MS), "head"), host.announce()]);
    host.repository.retarget("trunk");
    await assertLands({ host, run });
  });

  test("a pull request that keeps another target fails the landing", async (t) => {
    const { host, run } = await propose(t);
    host.repository.retarget("release");
    await assert.rejects(outputOf(run, "work"), /#1 does not target main: set that target/);
  });

  test("a merge just before the rename ends the landing", async (t) => {
    const { host, run } = await propose(t);
    await beforeRequest(host, /^GET .*\/issues\/101$/, () => [host.mergePull(1), host.rename()]);
    await host.announce();
    assert.equal((await outputOf(run, "work")).land.commit, host.git("rev-parse", "trunk"));
    assert.equal(host.pulls().length, 1);
  });

  test("a command does not deny a merge just before the rename", async (t) => {
    const host = await connect(t, MERGE);
    const sha = host.push({ file: "" }, "topic");
    host.repository.addPull("topic", "");
    host.setStatus(sha, "pending");
    await host.double.deliverComment(1, host.say(1, "ann", `/orc merge ${sha}`));
    const run = await runOf(host);
    await awaitInRun(run, "the command waits", () => host.pullComments(1).some(({ body }) => body.includes("waits")));
    await beforeRequest(host, /^GET .*\/pulls\/1$/, () => [host.mergePull(1), host.rename()]);
    await host.announce();
    await awaitInRun(run, "the run ends", async () => (await cluster.call("GET", `/runs/${run}`)).status === "completed");
    assert.match(host.pullComments(1).at(-1).body, new RegExp(`Merged as ${host.git("rev-parse", "trunk")}`));
  });
}

function testApprovals() {
  /** The commits of two tests must differ, because they identify the approvals. */
  async function start(host) {
    await host.open(`echo ${host.repository.name} > file`);
    return runOf(host);
  }

  /** Answers the next approval of the repository's run, after `act`. */
  async function decide(host, run, verdict, act = () => {}) {
    const isOwn = ({ request }) => request.subject?.commit === host.pull(1).sha;
    const { id, digest } = await awaitInRun(run, "the run asks", async () => (await cluster.call("GET", "/approvals")).items.find(isOwn));
    const answer = () => cluster.call("POST", `/approvals/${id}/${verdict}`, { digest, comment: "echo more >> file" });
    await Promise.all([act(), answer()]);
  }

  async function assertMerges(host, run, method = null) {
    await cluster.call("POST", `/runs/${run}/signals/merge`, { allowMovedBase: false, method });
    assert.deepEqual(await outputOf(run, "merge"), { merged: true, commit: host.git("rev-parse", "trunk"), number: 1 });
    assert.equal(host.pulls().length, 1);
  }

  test("a rename before the first round opens its pull request only delays it", async (t) => {
    const host = await connect(t, read("agent.yaml"));
    const [, run] = await Promise.all([renameBefore(host, /^POST .*\/pulls$/), start(host)]);
    await decide(host, run, "approve");
    await assertMerges(host, run);
  });

  test("a second round finds its pull request under the new name", async (t) => {
    const host = await connect(t, read("agent.yaml"));
    const run = await start(host);
    await decide(host, run, "reject", () => renameBefore(host, /^GET .*\/pulls$/));
    await decide(host, run, "approve");
    await assertMerges(host, run);
    assert.match(host.git("show", "trunk:file"), /more$/);
  });

  for (const [moment, pattern, method] of [
    ["the read of the pull request", /^GET .*\/pulls\/1$/, null],
    ["a fast-forward", /^GET .*\/issues\/101$/, null],
    ["the host's merge", /^PUT .*\/merge$/, "merge"],
  ]) {
    test(`a rename just before ${moment} only delays the merge`, async (t) => {
      const host = await connect(t, read("agent.yaml"));
      const run = await start(host);
      await decide(host, run, "approve");
      await Promise.all([renameBefore(host, pattern), assertMerges(host, run, method)]);
    });
  }

  test("a moved head is reported before another target", async (t) => {
    const host = await connect(t, read("agent.yaml"));
    const run = await start(host);
    await decide(host, run, "approve");
    host.repository.retarget("release");
    host.push({ unseen: "" }, host.branchOf(1));
    await cluster.call("POST", `/runs/${run}/signals/merge`, { allowMovedBase: false, method: null });
    const error = await until("the merge fails", async () => (await cluster.call("GET", `/runs/${run}/steps/merge`)).error);
    assert.equal(error.code, "HEAD_MOVED");
  });

  test("the step finds a merge from before the rename", async (t) => {
    const host = await connect(t, read("agent.yaml"));
    const run = await start(host);
    await decide(host, run, "approve");
    host.mergePull(1);
    host.rename();
    await host.announce();
    await assertMerges(host, run);
  });
}
