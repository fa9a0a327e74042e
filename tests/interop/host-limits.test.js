// The rate limits, the lag and the pages of the doubles of GitHub and GitLab.
// The simulation has the cases that depend on the time of an outdated answer: `make git-cases`.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { Gitlab } from "@gitbeaker/rest";

import { eventually, scope, startCluster } from "./cluster.js";
import { pathOf, runsOf } from "./gitea/connect.js";
import { PULL, PUSH, connectDouble } from "./github/connected.js";
import { Quota } from "./github/quota.js";
import { refusal } from "./github/server.js";

const CI = { name: "CI", triggers: { push: {}, pullRequest: { paths: ["src/**"] } }, steps: [{ delay: "1ms" }] };
const AGENT = { name: "Agent", triggers: { issue: { label: "agent" } }, steps: [{ wait: { signal: "go" } }] };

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

  test("a pull request or an issue that the host answers with 404 counts as closed", async (t) => {
    const { host, repository } = await start(t, "github", { ".orc/agent.yaml": AGENT });
    const issue = { number: 2, body: "", author: "dev", sender: "dev", at: new Date().toISOString(), comments: [] };
    host.intercept = (request, handle) =>
      /(pulls\/1|issues\/2)$/.test(request.path) ? refusal(404, "Not Found") : handle(request);
    repository.commit({ "src/a": "" }, "refs/heads/work");
    await Promise.all([host.deliverPull(repository.addPull("work", "")), host.deliverIssue(issue)]);
    assert.deepEqual(await ignoredReasons(repository, "refs/pull/1/head", 1), ["the pull request is closed"]);
    assert.deepEqual(await ignoredReasons(repository, "issues/2", 1), ["the issue is closed"]);
  });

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
