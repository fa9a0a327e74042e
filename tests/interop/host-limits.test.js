// The rate limits, the lag and the pages of the doubles of GitHub and GitLab.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Gitlab } from "@gitbeaker/rest";

import { eventually, scope, startCluster } from "./cluster.js";
import { pathOf, runOf, runsOf } from "./gitea/connect.js";
import { PULL, PUSH, connectDouble } from "./github/connected.js";
import { Quota } from "./github/quota.js";
import { refusal } from "./github/server.js";

const CI = { name: "CI", triggers: { push: {}, pullRequest: { paths: ["src/**"] } }, steps: [{ delay: "1ms" }] };
const AGENT = { name: "Agent", triggers: { issue: { label: "agent" } }, steps: [{ wait: { signal: "go" } }] };
const USUAL_LAG_MS = 5000;

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { env: { ORC_INTEGRATION_TIMEOUT: "12s" } });
});
after(() => file.close());

/** Connects a repository, and waits until its first status is complete. */
async function start(t, kind, files = {}) {
  await eventually("the cluster runs", () => cluster);
  const site = await connectDouble(t, cluster, kind, { ".orc/ci.yaml": CI, ...files });
  await site.shows(site.first, PUSH, /^success/);
  return site;
}

/** Waits until `count` deliveries of a ref are handled, and returns the reasons of the ignored ones, newest first. */
function ignoredReasons(repository, name, count) {
  return eventually(`${count} deliveries of ${name} are handled`, async () => {
    const { items } = await cluster.call("GET", `${pathOf(repository)}/deliveries`);
    const handled = items.filter(({ ref, result }) => ref === name && result !== "pending");
    const ignored = handled.filter(({ result }) => result === "ignored");
    return handled.length >= count && [...new Set(ignored.map(({ reason }) => reason))];
  });
}

const secondsFromNow = (seconds) => Math.ceil(Date.now() / 1000) + seconds;

for (const [kind, refused] of Object.entries({ github: 403, gitlab: 429 })) {
  describe(kind, () => {
    test("an exhausted quota delays runs and statuses, and loses none", async (t) => {
      const { host, repository, push, shows } = await start(t, kind);
      const file = { name: "CI", steps: [{ wait: { signal: "go" } }] };
      const held = await push({ ".orc/ci.yaml": JSON.stringify(file) }, "held");
      await shows(held, PUSH, /Running/);
      const refusals = () => host.requests.filter(({ status }) => status === refused).length;
      Object.assign(host.quota, { used: host.quota.limit, resetAt: secondsFromNow(6) });

      const [{ id }] = await runsOf(cluster, repository, held);
      await cluster.call("POST", `/runs/${id}/signals/go`, {});
      const pushed = [await push({ code: "1" }), await push({ code: "2" }, "work")];
      for (const sha of [held, ...pushed]) {
        await shows(sha, PUSH, /^success: Completed/);
        assert.equal((await runsOf(cluster, repository, sha)).length, 1);
      }
      // The leader reads commits and sends statuses at the same time, and each may meet the limit once.
      assert.ok([1, 2].includes(refusals()), `${refusals()} requests were refused`);
      assert.deepEqual(host.violations, []);
    });

    test("a pull request is not skipped for the files on its first page", async (t) => {
      const { host, repository, shows } = await start(t, kind);
      repository.commit({ "docs/a": "", "docs/b": "", "src/c": "" }, "refs/heads/work");
      await host.deliverPull(repository.addPull("work", ""));
      await shows(repository.pulls[0].sha, PULL, /^success: Completed/);
      assert.ok(host.requests.some(({ path, query }) => /(files|diffs)$/.test(path) && query.get("page") === "3"));
    });

    ({ github: testGitHub, gitlab: testGitLab })[kind]();
  });
}

function testGitHub() {
  test("a commit that the API does not have yet runs once it has arrived", async (t) => {
    const { host, repository, push, shows } = await start(t, "github");
    host.lagMs = 2000;
    const sha = await push({ code: "" });
    await shows(sha, PUSH, /^success: Completed/);
    assert.ok(host.requests.some(({ url, status }) => url.href.includes(sha) && url.pathname.endsWith(".orc") && status === 404));
    assert.equal((await runsOf(cluster, repository, sha)).length, 1);
  });

  test("a server that lacks a new pull request does not close it", async (t) => {
    const { host, repository, shows } = await start(t, "github");
    repository.commit({ "src/a": "" }, "refs/heads/work");
    const pull = repository.addPull("work", "");
    await host.deliverPull(pull);
    await shows(pull.sha, PULL, /^success/);
    // Each of two further deliveries reads the pull request once.
    let reads = 0;
    host.intercept = (request, handle) =>
      request.path.endsWith("/pulls/1") && ++reads === 2 ? refusal(404, "Not Found") : handle(request);
    await Promise.all([host.deliverPull(pull), host.deliverPull(pull)]);
    assert.deepEqual(await ignoredReasons(repository, "refs/pull/1/head", 3), ["this commit was handled before"]);
    assert.ok(reads > 2);
  });

  test("a repeated removal does not cancel the runs of a branch that a server lacks", async (t) => {
    const { host, repository, shows } = await start(t, "github");
    const refsWithoutBranch = repository.listRefs();
    const removal = { ref: "refs/heads/work", after: "0".repeat(40), deleted: true };
    await host.deliverPush(removal);
    await ignoredReasons(repository, removal.ref, 1);
    const push = repository.commit({ ".orc/ci.yaml": JSON.stringify({ ...AGENT, triggers: CI.triggers }) }, removal.ref);
    await host.deliverPush(push);
    await shows(push.after, PUSH, /Running/);

    Object.assign(host, { staleRefs: refsWithoutBranch, staleListings: 1 });
    await host.deliverPush(push);
    await host.deliverPush(removal);
    assert.equal((await ignoredReasons(repository, removal.ref, 4))[0], "the ref exists again");
    assert.deepEqual((await runsOf(cluster, repository, push.after)).map(({ status }) => status), ["waiting"]);
  });

  test("a poll of a server that lags undoes no change of a branch", async (t) => {
    const { host, repository, shows } = await start(t, "github");
    await cluster.call("PATCH", pathOf(repository), { poll: "1s" });
    const [created, moved, deleted] = ["created", "moved", "deleted"].map((name) => `refs/heads/${name}`);
    const reasonsAfter = (count) =>
      Promise.all([created, moved, deleted].map((name) => ignoredReasons(repository, name, count + Number(name !== created))));
    for (const name of [moved, deleted]) await shows(repository.commit({ code: "1" }, name).after, PUSH, /^success/);
    // Changes within this time would wait, and the lag below would then exceed it.
    await sleep(USUAL_LAG_MS);
    const staleRefs = repository.listRefs();
    for (const name of [created, moved]) repository.commit({ code: "2" }, name);
    repository.git("update-ref", "-d", deleted);
    await reasonsAfter(1);

    // One answer goes to the poll, and one to the check of the changes that the poll has found.
    Object.assign(host, { staleRefs, staleListings: 2 });
    const outdated = "this commit is no longer the newest one";
    assert.deepEqual((await reasonsAfter(2)).map(([newest]) => newest), ["the ref exists again", outdated, outdated]);
  });

  test("a server that lags does not withdraw the deployment of a polled commit", async (t) => {
    const { host, repository, shows } = await start(t, "github");
    await cluster.call("PATCH", pathOf(repository), { poll: "1s" });
    assert.equal((await cluster.orc(["repo", "env", "set", repository.name, "production"])).code, 0);
    const staleRefs = repository.listRefs();
    const steps = [...AGENT.steps, { id: "deploy", environment: "production", steps: CI.steps }];
    const sha = repository.commit({ ".orc/ci.yaml": JSON.stringify({ ...CI, steps }) }).after;
    const { id } = await runOf(cluster, repository, sha);
    Object.assign(host, { staleRefs, staleListings: 2 });
    await cluster.call("POST", `/runs/${id}/signals/go`, {});
    const { description } = await shows(sha, PUSH, /^(success|failure|error)/);
    assert.match(description, /^Completed/);
    assert.deepEqual((await runsOf(cluster, repository, sha)).map(({ status }) => status), ["completed"]);
  });

  for (const source of ["hook", "poll"]) {
    test(`a server that lacks a new issue does not cancel the run that a ${source} started`, async (t) => {
      const { host, repository } = await start(t, "github", { ".orc/agent.yaml": AGENT });
      const issue = { number: 1, body: "", author: "dev", sender: "dev", at: new Date().toISOString(), comments: [] };
      // The second delivery arrives while the leader handles the first one, and reaches the other server.
      let reads = 0;
      host.intercept = async (request, handle) => {
        if (!request.path.endsWith("/issues/1")) return handle(request);
        if (++reads === 1) await host.deliverIssue(issue);
        return reads === 2 ? refusal(404, "Not Found") : handle(request);
      };
      repository.issues.push(issue);
      await (source === "hook" ? host.deliverIssue(issue) : cluster.call("PATCH", pathOf(repository), { poll: "1s" }));
      const reasons = await ignoredReasons(repository, "issues/1", 2);
      assert.deepEqual(reasons, ["the issue has no new label of a trigger from a user with write access"]);
      assert.ok(reads > 2);
      const runs = (await runsOf(cluster, repository)).filter(({ git }) => git.event === "issue");
      assert.deepEqual(runs.map(({ status }) => status), ["waiting"]);
    });
  }

  test("a list has 30 items a page, and a link to the next one", async (t) => {
    const { repository, callPulls } = await start(t, "github");
    await cluster.call("DELETE", pathOf(repository));
    for (let index = 0; index < 31; index++) repository.addPull("main", "");
    const first = await callPulls("GET", "");
    const [, next] = first.headers.get("link").match(/<([^>]+)>; rel="next"/);
    const second = await callPulls("GET", new URL(next).search);
    assert.deepEqual([first.body.length, second.body.map(({ number }) => number)], [30, [31]]);
    assert.doesNotMatch(second.headers.get("link"), /next/);
  });
}

function testGitLab() {
  test("a merge request is not skipped while GitLab lists none of its files", async (t) => {
    const { host, repository, shows } = await start(t, "gitlab");
    host.lagMs = Infinity;
    repository.commit({ "docs/a": "" }, "refs/heads/work");
    await host.deliverPull(repository.addPull("work", ""));
    await shows(repository.pulls[0].sha, PULL, /^success: Completed/);
  });

  test("polls leave the last tenth of a minute's quota to statuses", (t) => checkReserve(t, new Quota(2000, 60)));

  test("polls leave the last tenth of an hour's quota to statuses", (t) => checkReserve(t, new Quota(7200, 3600)));

  test("the client Gitbeaker follows the pages of the double", async (t) => {
    const { host, repository } = await start(t, "gitlab");
    await cluster.call("DELETE", pathOf(repository));
    for (let index = 0; index < 21; index++) repository.addPull("main", "");
    const { MergeRequests } = new Gitlab({ host: new URL(host.url).origin, token: host.token });
    const { data, paginationInfo } = await MergeRequests.all({ projectId: repository.name, showExpanded: true });
    assert.equal(new Set(data.map(({ iid }) => iid)).size, 21);
    assert.deepEqual([paginationInfo.perPage, paginationInfo.totalPages, paginationInfo.current], [20, 2, 2]);
  });
}

async function checkReserve(t, quota) {
  const { host, repository, shows } = await start(t, "gitlab");
  const isPoll = ({ path, query }) => path.endsWith("/merge_requests") && query.has("order_by");
  const polls = () => host.requests.filter(isPoll).length;
  const commit = (code) => shows(repository.commit({ code }).after, PUSH, /^success/);
  await cluster.call("PATCH", pathOf(repository), { poll: "1s" });
  host.quota = Object.assign(quota, { used: 0.85 * quota.limit, resetAt: secondsFromNow(60) });
  await commit("1");
  const early = polls();
  await commit("2");
  assert.ok(polls() > early);

  quota.used = 0.91 * quota.limit;
  await commit("3");
  const late = polls();
  await commit("4");
  assert.equal(polls(), late, `polls go on with ${quota.remaining} of ${quota.limit} requests left`);
}
