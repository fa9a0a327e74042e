// The secrets and verdicts of a repository stay with its own commits, against a real Gitea.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

const USE_KEY = { id: "use", env: { KEY: "${{ secrets.KEY }}" }, run: 'test "$KEY" = dummy-value' };

const PULL = "orc/ci.yaml (pull request)";

/** PULL_REQUESTS=100 sets the number of large pull requests. */
const PULL_REQUESTS = Number(process.env.PULL_REQUESTS ?? 3);

const suite = scope();
let gitea, cluster;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(suite), startCluster(suite)]);
  cluster.start(suite, ["worker", "--allow=run", "--slots=4"]);
});
after(() => suite.close());

const file = (fields) => ({ ".orc/ci.yaml": JSON.stringify({ name: "CI", ...fields }) });
const ended = async (repo, sha, wanted) => cluster.ended((await runOf(cluster, repo, sha, wanted)).id);

async function orc(...args) {
  const { code, stdout, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return stdout;
}

async function connected(name, files, flags) {
  const repo = await gitea.repository(name, files);
  await connect(cluster, repo, flags);
  return repo;
}

async function setKey(repo, ...flags) {
  const program = cluster.start(suite, ["secret", "set", "KEY", `--repo=${repo.name}`, ...flags]);
  program.child.stdin.end("dummy-value");
  assert.equal(await program.exited, 0, program.output);
}

test("a branch that a pattern excludes does not deploy", async () => {
  const steps = [{ ...USE_KEY, environment: "production" }];
  const repo = await connected("patterns", file({ triggers: { push: { branches: ["release/**"] } }, steps }));
  const set = ["repo", "env", "set", repo.name, "production"];
  assert.match((await cluster.orc([...set, "--branches=v[0-9"])).output, /`v\[0-9` is not a pattern/);
  await orc(...set, "--branches={hotfix,release}/*,!release/draft-*");
  await setKey(repo, "--environment=production");

  assert.equal((await ended(repo, await repo.push({}, { branch: "release/1" }))).status, "completed");
  assert.equal((await ended(repo, await repo.push({}, { branch: "release/draft-x" }))).error.code, "ENVIRONMENT_REFUSED");
});

test("a tag without its secret is advised to become trusted, which is enough", async () => {
  const repo = await connected("release", file({ triggers: { push: { tags: ["v*"] } }, steps: [USE_KEY] }));
  await setKey(repo);
  await repo.tag("v1");
  const { message } = (await ended(repo, repo.head)).error;
  assert.match(message, /orc repo set dev\/release --tags/);
  assert.doesNotMatch(message, /--branches/);

  await orc("repo", "set", repo.name, "--tags=v[0-9]*");
  await orc("repo", "run", repo.name, "--ref=v1", "--watch");
});

test("a caller's inputs and variables do not turn a commit green", async () => {
  const env = { VALUES: "${{ inputs.suite }} ${{ vars.mode }}" };
  const steps = [{ id: "go", wait: { signal: "go" } }, { id: "test", env, run: 'test "$VALUES" != "all strict"' }];
  const inputs = { suite: { type: "string", default: "all" } };
  const repo = await connected("values", file({ inputs, vars: { mode: "strict" }, steps }));
  const { id } = await runOf(cluster, repo, repo.head);
  assert.match((await cluster.orc(["runs", "set", id, "mode=lax"])).output, /variables of a commit's run cannot be changed/);
  await orc("runs", "signal", id, "go");
  assert.equal((await cluster.ended(id)).error.code, "EXIT_1");

  assert.match((await cluster.orc(["runs", "rerun", id, "-i", "suite=smoke"])).output, /inputs of a commit's run cannot be changed/);
  await orc("runs", "rerun", id, "-i", "suite=all");
});

test("a member of a team that may write code needs no approval, and a member of another team does", async () => {
  const repo = await gitea.repository("teams", file({ steps: [{ id: "pause", delay: "1ms" }] }));
  await gitea.call("POST", "/orgs", { username: "guild" });
  await repo.transfer("guild");
  await connect(cluster, repo);
  for (const [access, status] of [["write", "completed"], ["read", "waiting"]]) {
    const user = await gitea.user(`may-${access}`);
    const units_map = { "repo.code": access, "repo.pulls": "write", "repo.wiki": "none" };
    const { id } = await gitea.call("POST", "/orgs/guild/teams", { name: access, units_map, includes_all_repositories: true });
    await gitea.call("PUT", `/teams/${id}/members/${user.name}`);
    const fork = await repo.fork(user);
    const sha = await fork.push({ note: access });
    await repo.pullRequest("main", { from: fork });
    await eventually(`its run is ${status}`, async () => (await runOf(cluster, repo, sha)).status === status);
  }
});

test("a team counts without a token of the organization's owner, and the check names each hidden team", async () => {
  const steps = [{ id: "pause", delay: "1ms" }];
  const repo = await gitea.repository("crews", file({ triggers: { comment: { command: "/go" } }, steps }));
  await repo.push({ note: "" }, { branch: "topic" });
  await gitea.call("POST", "/orgs", { username: "yard" });
  await repo.transfer("yard");
  const bot = await gitea.user("bot", ["write:repository", "write:issue", "read:user", "read:organization"]);
  const member = await gitea.user("member");
  await repo.allow(bot, "admin");
  const units_map = { "repo.code": "write", "repo.pulls": "write", "repo.issues": "read" };
  const team = (name) => gitea.call("POST", "/orgs/yard/teams", { name, units_map, includes_all_repositories: true });
  const join = ({ id }, { name }) => gitea.call("PUT", `/teams/${id}/members/${name}`);
  const [apps, web] = [await team("apps"), await team("web")];
  await connect(cluster, { url: repo.url, owner: bot });
  const check = async () => (await cluster.orc(["repo", "check", repo.name])).output;
  assert.match(await check(), /cannot see the members of `apps`, `web`, so/);

  for (const user of [bot, member]) await join(web, user);
  assert.match(await check(), /cannot see the members of `apps`, so/);
  await repo.call("POST", `/issues/${await repo.pullRequest("topic")}/comments`, { body: "/go" }, member);
  await runOf(cluster, repo, undefined, { event: "comment" });
  await join(apps, bot);
  assert.match(await check(), /orc acts as bot/);
});

test("a renamed repository keeps its secrets, also for a run that has started before", async () => {
  const repo = await connected("old", file({ steps: [{ id: "go", wait: { signal: "go" } }, USE_KEY] }));
  const [known, { id }] = [{ name: repo.name }, await runOf(cluster, repo, repo.head)];
  await setKey(repo);
  await repo.rename("new");
  await orc("runs", "signal", id, "go");
  assert.equal((await cluster.ended(id)).error?.message, undefined);

  await repo.status(await repo.push(file({ steps: [USE_KEY] })), "orc/ci.yaml (push)", "success");
  assert.equal((await cluster.call("GET", pathOf(known))).url, repo.url);
  await orc("repo", "repair", known.name);
});

test("a renamed repository is connected a second time only with a name", async () => {
  const repo = await connected("once");
  await repo.rename("twice");
  await assert.rejects(connect(cluster, repo), /dev\/twice is connected already as dev\/once/);
  assert.equal((await repo.call("GET", "/hooks")).length, 1);
  await connect(cluster, repo, ["--name=second"]);
});

for (const fate of ["renamed", "deleted"]) {
  test(`the next owner of a ${fate} repository's name gets no run`, async () => {
    const repo = await connected(fate, undefined, ["--poll=1s"]);
    const known = { name: repo.name };
    await setKey(repo);
    // The node must not see the name while it is free.
    await cluster.nodes[0].kill("SIGTERM");
    await (fate === "renamed" ? repo.rename("elsewhere") : repo.call("DELETE", ""));
    const stranger = await gitea.repository(fate, file({ steps: [USE_KEY] }));
    await cluster.nodes[0].start();

    if (fate === "renamed") {
      const sha = await repo.push(file({ name: "Own", steps: [USE_KEY] }));
      assert.equal((await ended(known, sha)).status, "completed");
    } else {
      await eventually("the status names the repository", async () => {
        const { integrations } = await cluster.call("GET", "/status");
        return /is deleted/.test(integrations.find(({ name }) => name === `repo/${known.name}`).error);
      });
      for (const command of ["run", "repair"]) {
        assert.match((await cluster.orc(["repo", command, known.name])).output, /is deleted/);
      }
    }
    assert.deepEqual(await runsOf(cluster, known, stranger.head), []);
  });
}

test("a pull request is not skipped by the `paths` of an old file", async () => {
  const steps = [{ id: "test", run: "test ! -e lib/broken" }];
  const repo = await connected("stale", file({ triggers: { pullRequest: { paths: ["src/**"] } }, steps }));
  const sha = await repo.push({ "lib/broken": "" }, { branch: "stale" });
  await repo.push(file({ triggers: { pullRequest: {} }, steps }));
  await repo.pullRequest("stale");
  await repo.status(sha, PULL, "failure");
});

test("a change of a workflow, or of a file that it uses, is not skipped", async () => {
  const part = (run) => ({ "ci/part.yaml": JSON.stringify({ steps: [{ id: "test", run }] }) });
  const own = (name) => file({ name, triggers: { push: { paths: ["src/**"] } }, steps: [{ id: "part", uses: "../ci/part.yaml" }] });
  const repo = await connected("changed", { ...own("One"), ...part("true") });
  for (const files of [part("false"), own("Two")]) await repo.status(await repo.push(files), "orc/ci.yaml (push)", "failure");
});

test("a stranger's change that no file watches is skipped without an approval, but only for that target", async () => {
  const repo = await connected("skipped", file({ triggers: { pullRequest: { paths: ["src/**"] } }, steps: [{ run: "true" }] }));
  const tested = await repo.push({ "docs/first": "" }, { branch: "first" });
  await repo.pullRequest("first");
  assert.match((await repo.status(tested, PULL, "success")).description, /^Completed/, "no commit has passed before");
  const fork = await repo.fork(await gitea.user("writer-of-docs"));
  const sha = await fork.push({ "docs/a": "" });
  const number = await repo.pullRequest("main", { from: fork });
  assert.match((await repo.status(sha, PULL, "success")).description, /^Skipped/);
  assert.deepEqual(await runsOf(cluster, repo, sha), []);

  await repo.push(file({ triggers: { pullRequest: {} }, steps: [{ run: "true" }] }), { branch: "strict" });
  await repo.call("PATCH", `/pulls/${number}`, { base: "strict" });
  assert.equal((await repo.status(sha, PULL, "pending")).description, "Waiting for approval");

  await cluster.call("POST", `/runs/${(await runOf(cluster, repo, sha)).id}/cancel`, {});
  assert.match((await repo.status(sha, PULL, "error")).description, /^Not approved/);
  // A skip for another target would also turn the unapproved pull request green.
  await repo.pullRequest("main", { from: fork });
  await repo.status(sha, PULL, "pending");
});

test("unapproved pull requests take little memory, and an approved one has a budget", async (t) => {
  const repo = await connected("flooded", file({ steps: [{ run: "true" }] }));
  const fork = await repo.fork(await gitea.user("stranger"));
  const status = () => readFileSync(`/proc/${cluster.nodes[0].program.child.pid}/status`, "utf8");
  const usedMib = () => Number(status().match(/RssAnon:\s+(\d+)/)[1]) / 1024;
  const large = (name) => `name: ${name}\nsandbox: true\nenv: {A: ${"x".repeat(9000)}}\nsteps: [&s {run: "true"}${", *s".repeat(279)}]\n`;
  const before = usedMib();
  for (let count = 0; count < PULL_REQUESTS; count++) {
    const files = Array.from({ length: 166 }, (_, index) => [`.orc/w${index}.yaml`, large(`w${count}-${index}`)]);
    const sha = await fork.push(Object.fromEntries(files), { branch: `large-${count}` });
    await repo.pullRequest(`large-${count}`, { from: fork });
    await runOf(cluster, repo, sha);
  }
  t.diagnostic(`${PULL_REQUESTS} pull requests added ${(usedMib() - before).toFixed(1)} MiB`);
  assert.ok(usedMib() - before < 20);

  const runs = await runsOf(cluster, repo, fork.head);
  assert.equal(runs.length, 1);
  const { steps } = await cluster.call("GET", `/runs/${runs[0].id}`);
  await orc("approval", "approve", steps[0].approvalId);
  assert.match((await ended(repo, fork.head, { file: ".orc" })).error.message, /exceed 64 MiB/);
});
