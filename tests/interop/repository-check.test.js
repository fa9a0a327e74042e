// `orc repo check` on a real Gitea. Each test breaks a part of a complete set-up, and expects that part with its fix.

import assert from "node:assert/strict";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { startClaudeApi } from "./claude/api.js";
import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";
import { connect } from "./gitea/connect.js";
import { startCourier } from "./gitea/courier.js";
import { startGitea } from "./gitea/server.js";
import { startGitHub } from "./github/double.js";
import { Repository } from "./github/repository.js";
import { startGitLab } from "./gitlab/double.js";

const ISSUE = readFileSync(new URL("../../examples/agents/issue.yaml", import.meta.url), "utf8");
const TESTS = "name: CI\ntriggers: { pullRequest: {} }\n";
const FILES = {
  ".orc/issue.yaml": ISSUE,
  ".orc/ci.yaml": `${TESTS}sandbox: { hosts: [packages.example.test] }\nsteps: [{ id: test, run: make }]\n`,
};
const SCOPES = ["write:repository", "write:issue", "read:user"];

const file = scope();
let cluster, gitea, courier, repo, bot, api;

before(async () => {
  [cluster, gitea] = await Promise.all([startCluster(file), startGitea(file)]);
  [courier, repo, bot] = await Promise.all([startCourier(file, cluster), gitea.repository("shop", FILES), gitea.user("bot", SCOPES)]);
  await repo.allow(bot, "admin");
  api = await startClaudeApi(file, () => ({ status: 500 }));
  await startAgentWorker(file, "complete", { ANTHROPIC_API_KEY: "not-a-key" });
  await connect(cluster, { url: repo.url, owner: bot }, ["--agent", ...courier.flags]);
});
after(() => file.close());

test("`repo add --agent` leaves a set-up that passes every check, and starts no run", async () => {
  const { status, checks } = await check();
  assert.equal(status, "ok", JSON.stringify(checks));
  const names = "account files git grants hook key label merge sandbox tests token workers";
  assert.equal(checks.map(({ name }) => name).sort().join(" "), names);
  assert.deepEqual((await cluster.call("GET", "/runs")).items, []);
  assert.deepEqual(await repo.call("GET", "/issues?state=all"), []);
});

test("each worker tries its key only for the check, and only a rejected key fails", async (t) => {
  const count = api.triedKeys.length;
  const keys = {
    wrong: { ANTHROPIC_API_KEY: "status-401" },
    gateway: { ANTHROPIC_API_KEY: "status-404" },
    subscriber: { CLAUDE_CODE_OAUTH_TOKEN: "status-401" },
  };
  await set(t, "--grant-workers=pool=keys", "--grant-workers=");
  await Promise.all(Object.entries(keys).map(([name, key]) => startAgentWorker(t, name, key, ["--label=pool=keys"])));
  assert.equal(api.triedKeys.length, count);
  const { checks } = await finds({ key: /wrong does not work.*401.*ANTHROPIC_API_KEY/ }, { key: /gateway is unconfirmed.*404/ });
  assert.match(JSON.stringify(checks), /subscriber is unconfirmed/);
  assert.doesNotMatch(JSON.stringify(checks), /status-40/);
  assert.deepEqual(api.triedKeys.slice(count).sort(), ["Bearer status-401", "status-401", "status-404"]);
  assert.deepEqual(api.requests, []);
});

test("the fix for a grant keeps the other grants, and no wildcard grants repo.land", async (t) => {
  await set(t, "--grant-actions=http,repo.*", "--grant-actions=agent,repo.land");
  await finds({ grants: /agent, repo\.land.*orc repo set dev\/shop --grant-actions 'http,repo\.\*,agent,repo\.land'/ });
});

test("a missing label is named, and is created only on request", async () => {
  const [{ id }] = await repo.call("GET", "/labels");
  await repo.call("DELETE", `/labels/${id}`);
  await finds({ label: /no label `agent`.*--create-labels/ });
  assert.equal((await check(repo.name, "--create-labels")).status, "ok");
});

test("each missing right of the token is named", async (t) => {
  const store = (token) => orc(["repo", "repair", repo.name, "--yes"], { ORC_REPO_TOKEN: token });
  t.after(() => repo.allow(bot, "admin").then(() => store(bot.token)));
  await store(await gitea.token("dev", ["write:repository", "read:issue", "read:user"]));
  await finds({ token: /`write:issue`.*orc repo repair/ }, { account: /belongs to the owner dev/ });
  await store(bot.token);
  await repo.allow(bot, "write");
  await finds({ account: /must be an administrator/, hook: /manage the hooks/ });
  await repo.allow(bot, "read");
  await finds({ token: /write the branches and pull requests/, account: /administrator/, hook: /hooks/ }, { rules: /limits who may merge/ });
});

test("pull requests that are turned off are named", async (t) => {
  t.after(() => repo.call("PATCH", "", { has_pull_requests: true }));
  await repo.call("PATCH", "", { has_pull_requests: false });
  await finds({ token: /turned off `pulls`/, merge: /nothing lands/ });
});

test("a host that could merge an untested push is named with its setting", async (t) => {
  const allow = (isAllowed) => repo.call("PATCH", "", { has_pull_requests: true, allow_fast_forward_only_merge: isAllowed });
  t.after(() => repo.call("DELETE", "/branch_protections/ma*").then(() => repo.push(FILES)));
  await allow(false);
  await finds({}, { merge: /the host's `merge`, which could take in a push.*`Fast-forward only`/ });
  await allow(true);
  await repo.push({ ".orc/issue.yaml": ISSUE.replace("with: {", "with: { method: squash,") });
  await repo.call("POST", "/branch_protections", { rule_name: "ma*", enable_push: true, block_on_outdated_branch: true });
  await finds({}, { merge: /the host's `squash`, which could take in a push.*`Disable Push`/ });
  await repo.call("PATCH", "/branch_protections/ma*", { enable_push: false });
  await finds({});
});

test("a hook that has stopped delivering or is deleted fails, unless the repository is polled", async (t) => {
  courier.isHolding = true;
  await finds({ hook: /did not reach.*--poll/s });
  courier.isHolding = false;
  const [{ id }] = await repo.call("GET", "/hooks");
  await repo.call("DELETE", `/hooks/${id}`);
  await finds({ hook: /deleted.*orc repo repair dev\/shop/ });
  await set(t, "--poll=1m", "--poll=0");
  await finds({});
  await orc(["repo", "repair", repo.name, "--yes"]);
});

test("the files of the default branch must be valid, land, and test an agent's commit", async (t) => {
  t.after(() => repo.push(FILES));
  await repo.push({ ".orc/ci.yaml": `${TESTS}steps: [{ id: test, run: make, sandbox: false }]\n` });
  await finds({ tests: /step `test` of \.orc\/ci\.yaml cannot run for an agent's commit/ }, { tests: /no network/ });
  await repo.push({ ".orc/ci.yaml": "name: CI\nsteps: 1\n" });
  await finds({ files: /ci\.yaml is invalid.*orc validate/s, tests: /never lands/ });
  await repo.push({ ".orc/ci.yaml": null, ".orc/issue.yaml": null });
  await finds({ files: /no valid file of main uses it.*orc init --agent/ });
});

test("a hook of an earlier release is named until it is repaired", async () => {
  const [{ id }] = await repo.call("GET", "/hooks");
  await repo.call("PATCH", `/hooks/${id}`, { events: ["push", "delete", "pull_request_only", "pull_request_sync"] });
  await finds({}, { hook: /sends no comments.*orc repo repair dev\/shop/ });
  await orc(["repo", "repair", repo.name, "--yes"]);
  await finds({});
});

test("a review needs its grant and a worker that consents, and no grant allows it other actions", async (t) => {
  t.after(() => repo.push({ ".orc/review.yaml": null }));
  const steps = "[{ run: make }, { action: repo.review, with: { summary: Good } }, { id: read, action: repo.get_issue }]";
  await repo.push({ ".orc/review.yaml": `name: Review\ntriggers: { review: {} }\nsteps: ${steps}\n` });
  await set(t, "--grant-workers=pool=shy", "--grant-workers=");
  await startAgentWorker(t, "shy", { ANTHROPIC_API_KEY: "not-a-key" }, ["--label=pool=shy", "--label=orc.agent.commits=false"]);
  const { checks } = await finds({ grants: /--grant-actions 'agent,repo\.land,repo\.review'/, workers: /can run \.orc\/review\.yaml/ });
  assert.match(JSON.stringify(checks), /step `read` cannot run: a run of the trigger `review`/);
});

test("a queue for people's pull requests demands no sandbox of their tests", async (t) => {
  t.after(() => repo.push(FILES));
  await repo.push({
    ".orc/issue.yaml": "name: Queue\ntriggers: { comment: { command: /orc merge } }\nsteps: [{ action: repo.land }]\n",
    ".orc/ci.yaml": `${TESTS}steps: [{ id: test, run: make, sandbox: false }]\n`,
  });
  await finds({});
});

test("missing workers are named, and so is each part that a worker lacks", async (t) => {
  await set(t, "--grant-workers=pool=bare", "--grant-workers=");
  await finds({ workers: /--label pool=bare/ });
  const oldGit = programs({ git: "echo git version 2.30.2" });
  await startWorker(t, "bare", ["--allow=agent,repo,run", "--label=pool=bare"], { PATH: oldGit });
  await finds({ git: /bare has git 2\.30\.2.*2\.38/, workers: /one worker with all of these labels.*orc\.sandbox=true/ });

  const PATH = programs({}, ["bwrap", "git", "perl", "sh", "prlimit"]);
  await startWorker(t, "keyless", ["--allow=agent,repo,run", "--label=pool=keyless", "--label=orc.agent.commits=false"], { PATH });
  await set(t, "--grant-workers=pool=keyless", "--grant-workers=");
  const { checks } = await finds({ key: /keyless has no key.*ANTHROPIC_API_KEY/, workers: /`claude` on its PATH/ });
  assert.match(JSON.stringify(checks), /can run \.orc\/ci\.yaml for an agent's commit/);
});

test("a cluster without workers or sandboxes is named, and so is a plain repository", async (t) => {
  const empty = await startCluster(t);
  const { code, output } = await empty.orc(["repo", "add", repo.folder, "--name=plain", "--poll=1m", "--agent"]);
  assert.equal(code, 1, output);
  assert.match(output, /plain git repository lacks/);
  assert.match(output, /offers `repo\.land`\s+fix: orc worker --allow repo.*orc repo check plain/s);
  empty.start(t, ["worker", "--allow=agent,run"], { PATH: programs({}, ["git"]) });
  await eventually("the sandbox is named", async () =>
    /sandbox .*\s+fix: .*install bubblewrap/.test((await empty.orc(["repo", "check", "plain"])).stdout),
  );
});

for (const [name, start] of Object.entries({ "hub/shop": startGitHub, "lab/web/shop": startGitLab })) {
  test(`the double of ${name} passes the checks, and gets the label once`, async (t) => {
    const double = await start(t);
    double.repository = new Repository(name);
    double.repository.commit(FILES);
    await connect(cluster, { url: new URL(`/${name}`, double.url).href, owner: double }, ["--agent", "--poll=1m"]);
    // A push would pass by the merge commit of GitLab's default method.
    assert.equal((await check(name, "--create-labels")).status, start === startGitHub ? "ok" : "warning");
    assert.deepEqual([double.repository.labels, double.repository.pulls], [["agent"], []]);
    const merge = async () => (await check(name)).checks.find((each) => each.name === "merge");
    double.protection = { contexts: ["other"], push: Infinity };
    assert.match((await merge()).fix, start === startGitHub ? /up to date before merging/ : /semi-linear/);
    [double.protection.strict, double.mergeMethod] = [true, "rebase_merge"];
    assert.equal((await merge()).status, "ok");
    if (start === startGitHub) {
      const rules = async (text) => (await check(name)).checks.filter((each) => each.name === "rules" && text.test(each.message));
      const named = async () => (await rules(/sign-offs/)).map(({ message }) => message.split("`")[1]);
      assert.equal((await rules(/such as DCO would show only on an open pull request/)).length, 1);
      double.repository.commit({ other: "1" }, "refs/heads/topic");
      const { sha } = double.repository.addPull("topic", "");
      const app = { id: 1, repository: name, head_sha: sha, check_suite: { id: 1 } };
      double.state.checks.push({ ...app, name: "DCO", status: "completed", conclusion: "action_required" });
      assert.deepEqual(await named(), ["DCO"]);
      double.protection.contexts.push("license/cla");
      double.repository.commit({ ".github/semantic.yml": "titleOnly: true\n" });
      assert.deepEqual(await named(), [".github/semantic.yml", "DCO", "license/cla"]);
    }
    // The requests that test the token's rights are incomplete on purpose.
    assert.deepEqual(double.violations.filter((text) => !/^POST \S+\/(issues|pulls): /.test(text)), []);
  });
}

async function orc(args, env) {
  const { code, output } = await cluster.orc(args, env);
  assert.equal(code, 0, output);
}

async function set(t, flag, undo) {
  t.after(() => orc(["repo", "set", repo.name, undo]));
  await orc(["repo", "set", repo.name, flag]);
}

async function check(name = repo.name, ...flags) {
  const { code, stdout, output } = await cluster.orc(["repo", "check", name, "-o", "json", ...flags]);
  assert.ok(stdout, output);
  const report = JSON.parse(stdout);
  assert.equal(code, report.status === "error" ? 1 : 0, output);
  return report;
}

/** Exactly these checks must fail or warn. Each pattern describes a message together with its fix. */
async function finds(error, warning = {}) {
  const report = await check();
  for (const [status, expected] of Object.entries({ error, warning })) {
    const [found, all] = [report.checks.filter((each) => each.status === status), JSON.stringify(report)];
    assert.deepEqual(new Set(found.map(({ name }) => name)), new Set(Object.keys(expected)), all);
    for (const [name, pattern] of Object.entries(expected)) {
      assert.ok(found.some((each) => each.name === name && pattern.test(`${each.message} ${each.fix}`)), `${pattern} in ${all}`);
    }
  }
  return report;
}

/** A folder for the `PATH` with these scripts, and with links to these programs of the machine. */
function programs(scripts, links = []) {
  const folder = temporaryFolder();
  for (const [name, script] of Object.entries(scripts)) writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  for (const name of links) symlinkSync(`/usr/bin/${name}`, join(folder, name));
  return folder;
}

function startAgentWorker(t, name, key, flags = []) {
  const env = { ...key, ANTHROPIC_BASE_URL: api.url, PATH: `${programs({ claude: "" })}:${process.env.PATH}` };
  return startWorker(t, name, ["--allow=agent,repo,run", ...flags], env);
}

async function startWorker(t, name, flags, env) {
  const worker = cluster.start(t, ["worker", `--name=${name}`, ...flags], env);
  await eventually(`${name} is connected`, () => worker.output.includes("Connected to"));
}
