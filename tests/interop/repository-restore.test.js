// A restored cluster does not know the work after its backup.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { HOSTS, MERGE } from "./changes/hosts.js";
import { eventually, startCluster } from "./cluster.js";
import { pathOf, runOf, runsOf } from "./gitea/connect.js";
import { connectDouble, PULL, PUSH } from "./github/connected.js";
import { Repository } from "./github/repository.js";

/** `restore` replaces the cluster with the state of the last `backUp`. */
async function setUp(t) {
  const cluster = await startCluster(t);
  const [[node], backup] = [cluster.nodes, join(cluster.folder, "orc.backup")];
  async function orc(...args) {
    const { code, output } = await cluster.orc(args);
    assert.equal(code, 0, output);
    return output;
  }
  async function restore() {
    await node.kill("SIGTERM");
    rmSync(node.dataDir, { recursive: true });
    const output = await orc("cluster", "restore", backup, `--data-dir=${node.dataDir}`, "--node-id=1");
    rmSync(join(node.dataDir, "cluster.pem"), { force: true });
    await node.start();
    return output;
  }
  return { cluster, orc, restore, backUp: () => orc("cluster", "backup", backup) };
}

test("a restored cluster holds its deployments, and finds tags in the order of their commits", async (t) => {
  const { cluster, orc, backUp, restore } = await setUp(t);
  const [repository, log] = [new Repository("shop"), join(cluster.folder, "deployed")];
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
  await backUp();
  for (const tag of ["v2-beta", "v2"]) await release(tag);

  await restore();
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

const REVIEW = { action: "repo.review", with: { summary: "Fine" } };
const onMain = (name, step) => ({ name, triggers: { push: { branches: ["main"] } }, steps: [step] });
const FILES = {
  ".orc/ci.yaml": onMain("CI", { id: "deploy", environment: "production", run: "true" }),
  ".orc/lint.yaml": onMain("Lint", { run: "false" }),
  ".orc/repair.yaml": { name: "Repair", triggers: { failure: { file: ".orc/lint.yaml" } }, steps: [{ run: "true" }] },
  ".orc/review.yaml": { name: "Review", triggers: { review: {}, comment: { command: "/review" } }, steps: [REVIEW] },
  ".orc/issue.yaml": { name: "Issue", triggers: { issue: { label: "agent" } }, steps: [{ delay: "1h" }, { action: "repo.land", with: { change: "${{ trigger.issue.body }}" } }] },
};

test("a restored cluster repeats no work of an agent, and keeps a deployed commit green", async (t) => {
  const { cluster, orc, backUp, restore } = await setUp(t);
  cluster.start(t, ["worker", "--allow=repo,run", "--allow-forks"]);
  const { host, repository, push, shows } = await connectDouble(t, cluster, "github", { a: "" }, ["--grant-actions=repo.*,repo.land"]);
  repository.writers.push("ann");
  // No issue may have the number of a pull request.
  repository.issues.length = 10;
  const reactions = async () => (await runsOf(cluster, repository)).map(({ git }) => git.event).filter((event) => event !== "push");
  const hasStarted = (...events) => eventually(`${events} have started`, async () => assert.deepEqual((await reactions()).sort(), events) ?? true);
  const says = ({ comments }, pattern) => eventually(`a comment says ${pattern}`, () => comments.some(({ body }) => pattern.test(body)), 60_000);
  async function request(branch) {
    const issue = { number: repository.issues.length + 1, body: "", author: "ann", sender: "ann", at: new Date().toISOString(), comments: [] };
    repository.issues.push(issue);
    await push({ branch }, branch);
    const pull = repository.addPull(branch, "");
    const command = repository.addPullComment(pull.number, `/review ${pull.sha}`, "ann");
    const deliver = () => Promise.all([host.deliverIssue(issue), host.deliverPull(pull), host.deliverComment(pull.number, command)]);
    await deliver();
    return { issue, pull, deliver };
  }
  async function reject() {
    const { id } = await eventually("a deployment asks", async () => (await cluster.call("GET", "/approvals")).items[0]);
    await cluster.call("POST", `/approvals/${id}/reject`, { by: "ann" });
  }
  await orc("repo", "env", "set", repository.name, "production");
  await backUp();
  const texts = Object.entries(FILES).map(([path, file]) => [path, JSON.stringify(file)]);
  const change = repository.commit(Object.fromEntries(texts));
  await host.deliverPush(change);
  await shows(change.after, PUSH, /^success/);
  await shows(change.after, "orc/lint.yaml (push)", /^failure/);
  const { issue, pull, deliver } = await request("early");
  await hasStarted("comment", "failure", "issue", "review");
  await says(issue, /Running/);
  await eventually("both reviews are posted", () => pull.reviews.length === 2);

  await restore();
  await eventually("the cluster answers", () => runsOf(cluster, repository));
  await host.deliverPush(change);
  await reject();
  await deliver();
  await shows(change.after, PUSH, /^success: Completed before a restore$/);
  await says(issue, /^@ann Nothing has started.*restored.*label `agent`/);
  await says(pull, /^@ann Nothing has started.*restored/);
  await says(issue, /was lost in a restore/);
  assert.deepEqual(await reactions(), []);

  await push({ a: "new" }, "orc-agent/one");
  const sha = await push({ a: "newer" });
  await reject();
  await shows(sha, PUSH, /^failure: Rejected at step deploy$/);
  await request("late");
  await hasStarted("comment", "failure", "issue", "review");
  assert.doesNotMatch((await cluster.request("GET", `${pathOf(repository)}/verdicts`)).text, /orc-agent/);
  assert.deepEqual(host.violations, []);
});

/** A file whose agent adds a line to `log`. */
const paying = (log, triggers) => ({ name: "Agent", triggers, steps: [{ sandbox: false, agent: { provider: "sh", prompt: `echo >> ${log}` } }] });
const requestsOf = (cluster, count) =>
  eventually(`${count} runs ask`, async () => {
    const { items } = await cluster.call("GET", "/approvals");
    return items.length === count && items;
  });

// These tests mostly wait for the clock.
describe("the work of lost runs", { concurrency: true }, () => {
  test("a restored cluster asks before it repeats the agent of a push or pull request", async (t) => {
    const { cluster, orc, backUp, restore } = await setUp(t);
    const [plain, log] = [new Repository("plain"), join(cluster.folder, "paid")];
    const agent = JSON.stringify(paying(log, { push: { branches: ["main"] }, pullRequest: {} }));
    const completes = async ({ after }) => assert.equal((await cluster.ended((await runOf(cluster, plain, after)).id)).status, "completed");
    cluster.start(t, ["worker", "--allow=run", "--agent=sh=sh"]);
    plain.commit({ a: "" });
    await orc("repo", "add", plain.folder, "--name=plain", "--poll=1s", "--grant-actions=agent");
    const { host, repository, push, shows } = await connectDouble(t, cluster, "github", { a: "" }, ["--grant-actions=agent"]);
    await backUp();
    const change = repository.commit({ ".orc/ci.yaml": agent, ".orc/lint.yaml": JSON.stringify(onMain("Lint", { run: "true" })) });
    await push({ a: "topic" }, "topic");
    const pull = repository.addPull("topic", "");
    const deliver = () => Promise.all([host.deliverPush(change), host.deliverPull(pull)]);
    const bothShow = (pattern) => Promise.all([shows(change.after, PUSH, pattern), shows(pull.sha, PULL, pattern)]);
    await deliver();
    await bothShow(/^success/);
    const lost = plain.commit({ ".orc/ci.yaml": agent });
    await completes(lost);

    await restore();
    await eventually("the cluster answers", () => runsOf(cluster, repository));
    await deliver();
    for (const { id, request } of await requestsOf(cluster, 3)) {
      assert.match(request.prompt, /ci\.yaml.*was restored/);
      await cluster.call("POST", `/approvals/${id}/${request.repo === "plain" ? "approve" : "reject"}`, { by: "ann" });
    }
    await shows(change.after, PUSH, /^success: Completed before a restore$/);
    // The lost run may have tested another target.
    await shows(pull.sha, PULL, /^failure: Rejected/);
    await completes(lost);
    assert.equal(readFileSync(log).length, 4);
    await shows(await push({ a: "new" }), PUSH, /^success/);
    await completes(plain.commit({ a: "new" }));
  });

  test("live runs and the runs that they trigger pause before they repeat effects", async (t) => {
    const { cluster, orc, backUp, restore } = await setUp(t);
    const [shop, site, log] = [new Repository("shop"), new Repository("site"), join(cluster.folder, "done")];
    const writes = (word, more) => ({ run: `echo ${word} >> ${log}`, ...more });
    const done = () => readFileSync(log, "utf8").trim().split("\n").sort();
    const settled = () =>
      eventually("all runs have paused or completed", async () => {
        const { items } = await cluster.call("GET", "/runs");
        return items.length === 7 && items.every(({ status }) => ["paused", "completed"].includes(status)) && items;
      });
    for (const workflow of [
      { name: "plain", steps: [writes("plain")] },
      { name: "live", steps: [writes("live", { effects: true })] },
      { name: "later", steps: [{ run: "true" }, writes("later", { effects: true })] },
      { name: "after", triggers: { workflow: [{ name: "plain" }] }, steps: [writes("after", { effects: true })] },
      paying(`${log} agent`, { event: [{ type: "step.completed", filter: "trigger.event.data.stepId == 'lint'" }] }),
    ]) {
      const file = join(cluster.folder, `${workflow.name.toLowerCase()}.json`);
      writeFileSync(file, JSON.stringify(workflow));
      await orc("workflow", "apply", file);
    }
    for (const [name, repository] of Object.entries({ shop, site })) {
      repository.commit({ a: "" });
      await orc("repo", "add", repository.folder, `--name=${name}`, "--poll=1s");
    }
    await orc("repo", "env", "set", "shop", "production");
    shop.commit({ ".orc/ci.yaml": JSON.stringify(onMain("CI", writes("deploy", { environment: "production" }))) });
    for (const workflow of ["plain", "live", "later"]) await cluster.call("POST", "/runs", { workflow });
    await eventually("the deployment has begun", async () => (await cluster.call("GET", "/repos/shop/environments")).items[0].latest);
    await backUp();
    site.commit({ ".orc/ci.yaml": JSON.stringify(onMain("Lint", { id: "lint", run: "true" })) });

    await restore();
    cluster.start(t, ["worker", "--allow=run", "--agent=sh=sh"]);
    const paused = (await settled()).filter(({ status }) => status === "paused");
    assert.deepEqual(done(), ["plain"]);
    assert.match(await orc("runs", "explain", paused[0].id), /before a restore/);
    for (const { id } of paused) await orc("runs", "resume", id);
    await settled();
    assert.deepEqual(done(), ["after", "agent", "deploy", "later", "live", "plain"]);
  });

  test("the events of a backup that had no run yet start paused runs", async (t) => {
    const { cluster, backUp, restore } = await setUp(t);
    const triggers = { event: [{ type: "state.changed", filter: "trigger.event.data.key == 'last'" }] };
    await cluster.call("POST", "/workflows", { name: "publish", triggers, steps: [{ run: "true", effects: true }] });
    // The leader is still busy with the earlier keys during the backup.
    const keys = [...Array(999).keys()].map((index) => `key${index}`).concat("last");
    await cluster.call("POST", "/state/txn", { ops: keys.map((key) => ({ op: "set", key, value: 1 })) });
    await backUp();
    await restore();
    const run = await eventually("the run starts", async () => (await cluster.call("GET", "/runs")).items[0]);
    assert.equal(run.status, "paused");
  });

  test("a cancelled run explains that its cleanup is paused", async (t) => {
    const { cluster, orc, backUp, restore } = await setUp(t);
    const definition = { name: "slow", steps: [{ delay: "1h" }], finally: [{ run: "true", effects: true }] };
    const { runId } = await cluster.call("POST", "/runs", { definition });
    await backUp();
    await restore();
    await orc("runs", "cancel", runId);
    const explained = async () => (await orc("runs", "explain", runId)).match(/`finally` is paused: resume or terminate (\w+)/);
    await orc("runs", "terminate", (await eventually("the cleanup pauses", explained))[1]);
    assert.equal((await cluster.ended(runId)).status, "cancelled");
  });

  test("a restored cluster asks before it repeats work that has left no status", async (t) => {
    const { cluster, backUp, restore } = await setUp(t);
    const log = join(cluster.folder, "paid");
    cluster.start(t, ["worker", "--allow=run", "--agent=sh=sh"]);
    const { host, push, shows } = await connectDouble(t, cluster, "github", { a: "" }, ["--grant-actions=agent", "--poll=1s"]);
    await backUp();
    // To the restored cluster, this commit looks like one whose statuses the host has refused.
    await cluster.nodes[0].kill("SIGTERM");
    host.repository.commit({
      ".orc/ci.yaml": JSON.stringify(paying(log, { push: { branches: ["main"] } })),
      ".orc/lint.yaml": JSON.stringify(FILES[".orc/lint.yaml"]),
      ".orc/publish.yaml": JSON.stringify(onMain("Publish", { run: "true", effects: true })),
      ".orc/repair.yaml": JSON.stringify(paying(log, FILES[".orc/repair.yaml"].triggers)),
    });

    await restore();
    await eventually("all files have runs", async () => (await runsOf(cluster, host.repository)).length === 4);
    const { items } = await cluster.call("GET", "/approvals");
    assert.deepEqual(items.map(({ request }) => request.file).sort(), [".orc/ci.yaml", ".orc/publish.yaml", ".orc/repair.yaml"]);
    for (const { id } of items) await cluster.call("POST", `/approvals/${id}/reject`, { by: "ann" });
    await shows(await push({ a: "new" }), PUSH, /^success/);
  });

  test("landings leave the host's queue after a restore without the old key", async (t) => {
    const { cluster, backUp, restore } = await setUp(t);
    const worker = cluster.start(t, ["worker", "--allow=repo"]);
    const host = await HOSTS.github(t, cluster, { ".orc/merge.yaml": MERGE });
    const { mergeQueue, token } = Object.assign(host.double, { mergeQueue: new Set(), protection: { contexts: ["other"] } });
    const shows = (pattern, number) =>
      eventually(`#${number} says ${pattern}`, () => host.pullComments(number).some(({ body }) => pattern.test(body)), 60_000);
    async function handOver(branch) {
      const sha = host.push({ [branch]: "" }, branch);
      host.setStatus(sha, "success");
      const { number } = host.repository.addPull(branch, "");
      await host.double.deliverComment(number, host.say(number, "ann", `/orc merge ${sha}`));
      await shows(/in the host's merge queue/, number);
    }
    await handOver("cancelled");
    const [known] = await runsOf(cluster, host.repository);
    await backUp();
    await handOver("lost");
    await worker.kill();

    copyFileSync(await cluster.newKey(), cluster.keyFile);
    assert.match(await restore(), /the host may merge them/);
    await eventually("the cluster answers", () => runsOf(cluster, host.repository));
    await cluster.call("POST", `/runs/${known.id}/cancel`, {});
    const { code, output } = await cluster.orc(["repo", "repair", host.repository.name, "--yes"], { ORC_REPO_TOKEN: token });
    assert.equal(code, 0, output);
    for (const number of [2, 1]) {
      await shows(/no longer follows/, number);
      assert.ok(!mergeQueue.has(number), `#${number} is still queued`);
    }
  });

  test("a restore does not show a pull request's success for its earlier target", async (t) => {
    const { cluster, backUp, restore } = await setUp(t);
    const worker = cluster.start(t, ["worker", "--allow=run"]);
    const ci = { name: "CI", triggers: { pullRequest: {} }, steps: [{ run: "true" }] };
    const { host, repository, push, shows } = await connectDouble(t, cluster, "github", { ".orc/ci.yaml": ci });
    await push({ a: "" }, "release");
    await push({ b: "" }, "topic");
    const pull = repository.addPull("topic", "");
    await host.deliverPull(pull);
    await shows(pull.sha, PULL, /^success/);
    await worker.kill();
    await backUp();
    await host.deliverPull(Object.assign(pull, { target: "release" }));
    await shows(pull.sha, PULL, /^pending/);
    const before = host.statuses(pull.sha).length;

    await restore();
    await eventually("the new target has a run", async () => (await runsOf(cluster, repository)).length === 2);
    await shows(pull.sha, PULL, /^pending/);
    assert.ok(host.statuses(pull.sha).slice(before).every(({ state }) => state !== "success"));
  });

  test("a restored cluster holds the agent of a past scheduled time, but not that of the next one", async (t) => {
    const { cluster, orc, backUp, restore } = await setUp(t);
    const repository = new Repository("shop");
    const cron = [{ schedule: "* * * * *", overlap: "skip" }];
    repository.commit({ ".orc/ci.yaml": JSON.stringify(paying(join(cluster.folder, "paid"), { cron })) });
    /** The statuses of the runs that began after `since`, oldest first, once one has completed. */
    const newRuns = (since) =>
      eventually("a new run completes", async () => {
        const runs = (await runsOf(cluster, repository)).filter(({ createdAt }) => Date.parse(createdAt) > since);
        const statuses = runs.map(({ status }) => status).reverse();
        return statuses.includes("completed") && statuses;
      });
    cluster.start(t, ["worker", "--allow=run", "--agent=sh=sh"]);
    await orc("repo", "add", repository.folder, "--name=shop", "--poll=1s", "--grant-actions=agent");
    await eventually("the schedule is read", async () => (await cluster.call("GET", "/repos/shop")).schedules);
    const isIdle = async () => (await runsOf(cluster, repository)).every(({ status }) => status === "completed");
    await eventually("no run is due or active", async () => new Date().getSeconds() > 2 && new Date().getSeconds() < 45 && isIdle());
    await backUp();
    const since = Date.now();
    await newRuns(since);

    await restore();
    assert.equal((await newRuns(since))[0], "cancelled");
  });

  test("a pull request says that its landing was lost in a restore", async (t) => {
    const { cluster, backUp, restore } = await setUp(t);
    cluster.start(t, ["worker", "--allow=repo,run", "--agent=sh=sh"]);
    const host = await HOSTS.github(t, cluster, {
      ".orc/land.yaml": readFileSync(new URL("changes/land.yaml", import.meta.url), "utf8"),
      ".orc/merge.yaml": MERGE,
    });
    host.repository.issues.length = 10;
    const shows = (pattern, number) =>
      eventually(`#${number} says ${pattern}`, () => [{ body: host.pull(number).state }, ...host.pullComments(number)].some(({ body }) => pattern.test(body)), 60_000);
    await host.open("echo > kept");
    await shows(/waits, because/, 1);
    await backUp();
    await host.open("echo > lost");
    await shows(/waits, because/, 2);
    const sha = host.push({ a: "" }, "topic");
    host.setStatus(sha, "pending");
    host.repository.addPull("topic", "");
    await host.double.deliverComment(3, host.say(3, "ann", `/orc merge ${sha}`));
    await shows(/waits, because/, 3);

    await restore();
    for (const number of [2, 3]) await shows(/no longer follows this pull request: it was lost in a restore/, number);
    assert.match(host.pull(1).state, /waits, because/);
  });
});
