// What gets into a protected `main` on the doubles of GitHub and GitLab.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { eventually, scope, startCluster, startProgram } from "./cluster.js";
import { pathOf, runOf } from "./gitea/connect.js";
import { PULL, PUSH, connectDouble } from "./github/connected.js";
import { refusal } from "./github/server.js";
import { DEVELOPER, MAINTAINER, NO_ONE } from "./gitlab/protection.js";

const paths = ["**", "!docs/**"];
const TEST = { id: "test", run: "grep good verdict" };
const [PASS, FAIL] = [{ delay: "1ms" }, { stop: { as: "failed" } }];
/** The states in which each host shows a pull request. */
const STATES = {
  github: { untested: "blocked", unreviewed: "blocked", red: "blocked", green: "clean" },
  gitlab: { untested: "ci_must_pass", unreviewed: "not_approved", red: "ci_must_pass", green: "mergeable" },
};
/** What a merge logs while the host lags. */
const EARLY = { github: "does not show the statuses", gitlab: "reports the state `preparing`" };

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { env: { ORC_INTEGRATION_TIMEOUT: "12s" } });
  cluster.start(file, ["worker", "--allow=run,repo", "--agent=sh=sh", "--slots=8"]);
});
after(() => file.close());

describe("branch protection", () => {
  before(() => eventually("the cluster runs", () => cluster));
  describe("github", () => [testStatuses, testVerdicts, testMerge, testRefusedMerge, testGitHub].forEach((define) => define("github")));
  describe("gitlab", () => [testStatuses, testVerdicts, testMerge, testRefusedMerge, testGitLab].forEach((define) => define("gitlab")));
});

function testStatuses(kind) {
  test("a commit to the documentation does not get a broken branch merged, but a fix does", async (t) => {
    const { repository, push, shows, merge } = await protect(t, kind, PUSH, { push: { paths } }, TEST);
    await shows(await push({ verdict: "bad" }, "work"), PUSH, /^fail/);
    const pull = repository.addPull("work", "");
    assert.deepEqual(await merge(pull), [STATES[kind].red, 405]);

    await shows(await push({ "docs/a.md": "" }, "work"), PUSH, /^(fail|success)/);
    assert.deepEqual(await merge(pull), [STATES[kind].red, 405]);

    await shows(await push({ verdict: "good again" }, "work"), PUSH, /^success: Completed/);
    assert.deepEqual(await merge(pull), [STATES[kind].green, 200]);
    assert.equal(repository.git("show", "main:verdict"), "good again");
  });

  test("a pull request that changes only documentation is merged into a green branch, but not into a red one", async (t) => {
    const triggers = { push: { branches: ["main"] }, pullRequest: { paths } };
    const { host, repository, first, push, shows, merge } = await protect(t, kind, PULL, triggers, TEST);
    function open(branch) {
      repository.commit({ [`docs/${branch}.md`]: "" }, `refs/heads/${branch}`);
      return repository.addPull(branch, "");
    }
    await shows(first, PUSH, /^success/);
    const pull = open("green");
    await host.deliverPull(pull);
    await shows(pull.sha, PULL, /^success: Skipped/);
    assert.deepEqual(await merge(pull), [STATES[kind].green, 200]);

    await shows(await push({ verdict: "bad" }), PUSH, /^fail/);
    const next = open("red");
    await host.deliverPull(next);
    await shows(next.sha, PULL, /^(fail|success)/);
    assert.deepEqual(await merge(next), [STATES[kind].red, 405]);
  });
}

function testVerdicts(kind) {
  test("a pull request is passed if skipped, failed without a check, and waiting as a fork", async (t) => {
    const triggers = { push: { branches: ["main"] }, pullRequest: { paths } };
    const { host, repository, first, push, shows } = await protect(t, kind, PULL, triggers, PASS);
    async function propose(branch, fields, expected) {
      const pull = Object.assign(repository.addPull(branch, ""), fields);
      await host.deliverPull(pull);
      await eventually(`${branch} has its verdict`, async () => {
        const { items } = await cluster.call("GET", `${pathOf(repository)}/verdicts`);
        const verdict = items.find(({ ref }) => ref === `refs/pull/${pull.number}/head`);
        const files = verdict?.files.filter(({ file }) => file.endsWith(".yaml")) ?? [];
        assert.deepEqual([verdict?.status, ...files.map(({ file, status }) => `${file} ${status}`)], expected);
        return true;
      });
    }
    await shows(first, PUSH, /^success/);
    const changes = { docs: "docs/a.md", fork: "theirs", old: "ours" };
    for (const [branch, path] of Object.entries(changes)) repository.commit({ [path]: "" }, `refs/heads/${branch}`);
    await propose("docs", {}, ["passed", ".orc/ci.yaml skipped"]);
    await propose("fork", { author: "de", isFork: true }, ["waiting", ".orc/ci.yaml waiting"]);
    await push({ ".orc/new.yaml": JSON.stringify({ name: "New", triggers: { pullRequest: {} }, steps: [PASS] }) });
    await propose("old", {}, ["failed", ".orc/new.yaml missing", ".orc/ci.yaml passed"]);
  });
}

function testMerge(kind) {
  test("a file that runs only for pull requests is skipped only against a commit that has passed", async (t) => {
    const { host, repository, push, shows } = await protect(t, kind, PULL, { pullRequest: { paths } }, TEST);
    async function propose(branch, expected) {
      repository.commit({ [`docs/${branch}.md`]: "" }, `refs/heads/${branch}`);
      const pull = repository.addPull(branch, "");
      await host.deliverPull(pull);
      await shows(pull.sha, PULL, expected);
    }
    await propose("first", /^success: Completed/);
    await propose("second", /^success: Skipped/);
    await push({ verdict: "bad" });
    await propose("third", /^fail/);
  });

  test("repo.merge waits for the host's examination and for the required status", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS);
    site.host.lagMs = Infinity;
    const run = await approveChange(site);
    await waitsFor(run, EARLY[kind]);
    site.host.lagMs = 0;
    await waitsFor(run, `reports the state \`${STATES[kind].untested}\``);
    assert.equal(site.repository.git("rev-parse", "main"), site.first);

    const { sha } = await startTests(site);
    assert.deepEqual((await mergeStep(run)).output, { merged: true, commit: sha, number: 1 });
    assert.equal(site.repository.git("rev-parse", "main"), sha);
  });

  test("without any rule, repo.merge waits for the tests of a pull request whose delivery is late", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS);
    Object.assign(site.host, { protection: undefined, pipelineMustSucceed: false });
    const run = await approveChange(site);
    await waitsFor(run, `no result of \`${PULL}\` yet`);
    const { sha } = await startTests(site);
    assert.deepEqual((await mergeStep(run)).output, { merged: true, commit: sha, number: 1 });
  });

  test("a container tests an agent's commit without an approval", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, { ...TEST, image: "debian" });
    const run = await approveChange(site);
    const { sha } = await startTests(site);
    const { id } = await runOf(cluster, site.repository, sha);
    await eventually("the test waits for a worker with containers", async () => {
      const { steps } = await cluster.call("GET", `/runs/${id}`);
      assert.match(JSON.stringify(steps[0].waitingFor), /can start containers/);
      return true;
    });
    for (const each of [run, id]) await cluster.call("POST", `/runs/${each}/cancel`, {});
  });

  test("a container that keeps its network needs an approval to test an agent's commit", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, { ...TEST, image: "debian", sandbox: false });
    const run = await approveChange(site);
    const { sha } = await startTests(site);
    await site.shows(sha, PULL, /Waiting for approval/);
    await cluster.call("POST", `/runs/${run}/cancel`, {});
  });
}

function testRefusedMerge(kind) {
  test("repo.merge fails if the required status is red", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, FAIL);
    const run = await approveChange(site, async (id) => {
      site.host.intercept = (request, handle) => (request.method === "GET" ? refusal(502, "Bad Gateway") : handle(request));
      const { code, stdout } = await cluster.orc(["approval", "get", id]);
      site.host.intercept = undefined;
      assert.equal(code, 0);
      assert.match(stdout, /INCOMPLETE .*\+new.*orc approval approve/s, "a host that is down hides no approval");
    });
    await waitsFor(run, `reports the state \`${STATES[kind].untested}\``);
    // A failed read leaves no doubt about the merge.
    site.host.intercept = (request, handle) => (request.method === "GET" ? refusal(502, "Bad Gateway") : handle(request));
    await waitsFor(run, "Bad Gateway");
    site.host.intercept = undefined;
    await startTests(site);
    const { error, output } = await mergeStep(run);
    assert.deepEqual([error?.code, output], ["STATUS_FAILED", { merged: false }]);
    assert.ok(error.message.includes(`#1 has not passed \`${PULL}\``), error.message);
    assert.equal(site.repository.git("rev-parse", "main"), site.first);
  });

  test("repo.merge names the missing review before its time ends", async (t) => {
    const site = await protect(t, kind, PULL, { push: {} }, PASS, {}, "12s");
    const addPull = site.repository.addPull.bind(site.repository);
    site.repository.addPull = (...fields) => Object.assign(addPull(...fields), { isBlocked: true });
    const { error, output } = await mergeStep(await approveChange(site));
    assert.deepEqual([error?.code, output], ["MERGE_REFUSED", { merged: false }]);
    assert.match(error.message, new RegExp(`#1 cannot be merged yet .*\`${STATES[kind].unreviewed}\``));
  });
}

function testGitHub(kind) {
  test("allowMovedBase does not pass the rule that a branch must be up to date", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS, { allowMovedBase: true });
    site.host.protection.strict = true;
    const run = await approveChange(site);
    const moved = await site.push({ other: "" });
    const pull = await startTests(site);
    await site.shows(pull.sha, PULL, /^success/);
    await waitsFor(run, "reports the state `behind`");
    assert.deepEqual(await site.merge(pull), ["behind", 405]);

    site.host.protection.strict = false;
    const { output } = await mergeStep(run);
    assert.deepEqual(site.repository.parents(output.commit), [moved, pull.sha]);
  });

  test("a failed check of GitHub Actions prevents the merge", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS);
    const run = await approveChange(site);
    const check = { id: 1, name: "build", status: "completed", conclusion: "failure" };
    site.host.state.checks.push({ ...check, repository: site.repository.name, head_sha: site.repository.pulls[0].sha });
    assert.match((await mergeStep(run)).error.message, /has not passed `build`/);
  });

  test("git pushes only a green commit, and never by force", async (t) => {
    const site = await protect(t, kind, PUSH, { push: {} }, TEST);
    const [red, green] = [await site.push({ verdict: "bad" }, "red"), await site.push({ code: "" }, "green")];
    await Promise.all([site.shows(red, PUSH, /^fail/), site.shows(green, PUSH, /^success/)]);
    assert.match(await gitPush(t, site, red), /GH006.*\(push\)" is failing.*protected branch hook declined/s);
    site.host.protection.requiresPullRequest = true;
    assert.match(await gitPush(t, site, green), /through a pull request/);
    site.host.protection.requiresPullRequest = false;
    await gitPush(t, site, green);
    assert.match(await gitPush(t, site, site.first), /Cannot force-push/);
    assert.equal(site.repository.git("rev-parse", "main"), green);
  });
}

function testGitLab(kind) {
  test("where no role may push, a fast-forward waits with the host's words, and the host merges otherwise", async (t) => {
    for (const method of ["fastForward", "squash", undefined]) {
      const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS, { method });
      site.host.protection.push = NO_ONE;
      const run = await approveChange(site);
      const { sha } = await startTests(site);
      if (method !== "fastForward") assert.notEqual((await mergeStep(run)).output.commit, sha);
      else await waitsFor(run, "to main (pre-receive hook declined: GitLab: You are not allowed to push code");
      assert.equal(site.repository.typeOf("main:new"), method === "fastForward" ? undefined : "blob");
    }
  });

  test("repo.merge names the missing role if the token may not merge", async (t) => {
    const site = await protect(t, kind, PULL, { pullRequest: {} }, PASS, { method: "merge" });
    site.host.role = DEVELOPER;
    const run = await approveChange(site);
    await startTests(site);
    await eventually("GitLab refuses the merge", () => site.host.requests.some(({ status }) => status === 401));
    const { error, output } = await mergeStep(run, 10_000);
    assert.deepEqual([error.code, output], ["HOST_REFUSED", { merged: false }]);
    assert.match(error.message, /role .*merge into main/);
  });

  test("a developer's status on a protected branch is reported, holds up no other, and arrives with the role", async (t) => {
    const { host, repository, first, push, shows } = await protect(t, kind, PUSH, { push: {} }, PASS);
    await shows(first, PUSH, /^success/);
    host.role = DEVELOPER;
    const sha = await push({ code: "" });
    assert.match(await statusFailure(repository), /403 Forbidden/);
    await shows(await push({ code: "other" }, "work"), PUSH, /^success/);
    assert.deepEqual(host.statuses(sha), []);
    host.role = MAINTAINER;
    await shows(sha, PUSH, /^success/);
  });

  test("git pushes only with the role, and never by force", async (t) => {
    const site = await protect(t, kind, PUSH, { push: {} }, PASS);
    const sha = await site.push({ code: "" }, "work");
    site.host.role = DEVELOPER;
    assert.match(await gitPush(t, site, sha), /not allowed to push code.*pre-receive hook declined/s);
    site.host.role = MAINTAINER;
    await gitPush(t, site, sha);
    assert.match(await gitPush(t, site, site.first), /not allowed to force push/);
    assert.equal(site.repository.git("rev-parse", "main"), sha);
  });
}

/** Connects a repository whose `main` requires the status `context` of a file with one step. */
async function protect(t, kind, context, triggers, step, mergeOptions = {}, timeout = "5m") {
  const files = { ".orc/ci.yaml": { name: "CI", triggers, steps: [step] }, ".orc/agent.yaml": agent(mergeOptions, timeout) };
  const site = await connectDouble(t, cluster, kind, { ...files, verdict: "good" }, ["--grant-actions=agent,repo.*"]);
  const rules = {
    github: { protection: { contexts: [context] } },
    gitlab: { protection: { push: MAINTAINER, merge: MAINTAINER }, pipelineMustSucceed: true },
  };
  Object.assign(site.host, rules[kind]);
  /** Merges as a person does. Returns the state that the host showed, and the status of its answer. */
  async function merge({ number, sha }) {
    const { body } = await site.callPulls("GET", `/${number}`);
    const { status } = await site.callPulls("PUT", `/${number}/merge`, { sha });
    return [body.mergeable_state ?? body.detailed_merge_status, status];
  }
  return { ...site, merge };
}

function agent(mergeOptions, timeout) {
  const steps = [
    { id: "code", sandbox: false, agent: { provider: "sh", prompt: "echo new > new; echo Done", change: true } },
    { id: "pr", action: "repo.pull_request", with: { change: "${{ steps.code.outputs.change }}", title: "New" } },
    { id: "review", approval: { prompt: "Merge?", subject: "${{ steps.pr.outputs.change }}" } },
    { id: "merge", action: "repo.merge", retry: 1, timeout, with: { approval: "${{ steps.review.outputs }}", ...mergeOptions } },
  ];
  return { name: "Agent", triggers: { issue: { label: "agent" } }, steps };
}

/** Opens an issue, approves the agent's change, and returns the id of its run. */
async function approveChange({ host, repository, first }, inspect) {
  repository.hidesPulls = true;
  repository.issues.push({ number: 1, body: "", author: "dev", sender: "dev", at: new Date().toISOString(), comments: [] });
  await host.deliverIssue(repository.issues[0]);
  const { id } = await runOf(cluster, repository, first, { file: ".orc/agent.yaml" });
  await approve(id, inspect);
  return id;
}

/** Delivers the agent's pull request, which starts its tests, and returns that request. */
async function startTests({ host, repository }) {
  const [pull] = repository.pulls;
  repository.hidesPulls = false;
  await host.deliverPull(pull);
  return pull;
}

async function approve(run, inspect) {
  const find = async () => (await cluster.call("GET", "/approvals")).items.find(({ runId }) => runId === run);
  const { id, digest } = await eventually(`${run} asks`, find);
  await inspect?.(id);
  await cluster.call("POST", `/approvals/${id}/approve`, { digest, by: "ann" });
}

function waitsFor(run, cause) {
  return eventually(`the merge waits, because the host ${cause}`, async () => {
    const { text } = await cluster.request("GET", `/runs/${run}/logs?step=merge`);
    assert.ok(text.includes(cause), text);
    return true;
  });
}

async function mergeStep(run, withinMs = 120_000) {
  await eventually(`${run} ends`, async () => (await cluster.call("GET", `/runs/${run}/wait?timeout=5000`)).endedAt, withinMs);
  return cluster.call("GET", `/runs/${run}/steps/merge`);
}

function statusFailure({ name }) {
  return eventually("the cluster reports the failure", async () => {
    const { integrations } = await cluster.call("GET", "/status");
    return integrations.find((each) => each.name === `statuses/${name}`)?.error;
  });
}

/** Sets `main` to a commit with the program `git`, and returns its output. */
async function gitPush(t, { host, repository, url }, sha) {
  const header = `http.extraHeader=Authorization: Basic ${btoa(`dev:${host.token}`)}`;
  const args = ["-c", header, "push", `${url}.git`, `+${sha}:refs/heads/main`];
  const git = startProgram(t, "git", args, { cwd: repository.folder, env: { GIT_CONFIG_NOSYSTEM: "1" } });
  await git.exited;
  return git.output;
}
