// Ordinary use of git against a real Gitea: green means tested, and production moves only forward.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster, startProgram, temporaryFolder } from "./cluster.js";
import { connect, pathOf, runOf, runsOf } from "./gitea/connect.js";
import { Repository } from "./gitea/repository.js";
import { startGitea } from "./gitea/server.js";

const CI = ".orc/ci.yaml";
const [PUSH, PULL] = ["orc/ci.yaml (push)", "orc/ci.yaml (pull request)"];
const TEST = { id: "test", run: "grep good verdict" };
const file = (triggers, steps, fields) => JSON.stringify({ name: "CI", triggers, steps, ...fields });

const shared = scope();
let gitea, cluster;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(shared), startCluster(shared)]);
  cluster.start(shared, ["worker", "--allow=run", "--slots=4"]);
});
after(() => shared.close());

async function orc(...args) {
  const { code, stdout, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return stdout.trim();
}

async function connected(name, files, flags) {
  const repository = await gitea.repository(name, { verdict: "good", ...files });
  await connect(cluster, repository, flags);
  return repository;
}

const endOf = async (repository, sha, wanted) => cluster.ended((await runOf(cluster, repository, sha, wanted)).id);
const signal = (run, name) => cluster.call("POST", `/runs/${run.id}/signals/${name}`, {});

function handled(repository, sha) {
  return eventually(`the delivery of ${sha} is handled`, async () => {
    const { items } = await cluster.call("GET", `${pathOf(repository)}/deliveries`);
    return items.find((delivery) => delivery.sha === sha && delivery.result !== "pending");
  });
}

/** A repository whose runs wait for the signal `tested` if the commit's message is `slow`, and then deploy. */
async function deploying(name, push) {
  const log = join(temporaryFolder(), "deployed");
  const steps = [
    { id: "test", steps: [{ if: "git.message == 'slow'", wait: { signal: "tested" } }, { if: "always()", delay: "1ms" }] },
    { id: "deploy", environment: "production", run: `cat version >> ${log}` },
  ];
  const repository = await connected(name, {}, ["--tags=v*"]);
  await orc("repo", "env", "set", repository.name, "production");
  const commit = (version, message = version) => repository.commit({ [CI]: file({ push }, steps), version: `${version} ` }, { message });
  return { repository, commit, deployed: () => (existsSync(log) ? readFileSync(log, "utf8").trim() : "") };
}

test("a commit to the documentation does not turn a broken branch green", async () => {
  const paths = { paths: ["**", "!docs"] };
  const shop = await connected("docs", { [CI]: file({ push: paths, pullRequest: paths }, [TEST]) });
  await shop.call("POST", "/branch_protections", {
    ...{ rule_name: "main", enable_push: true },
    ...{ enable_status_check: true, status_check_contexts: [PUSH] },
  });
  await shop.status(shop.head, PUSH, "success");
  for (const text of ["1", "2"]) {
    assert.equal((await shop.status(await shop.push({ "docs/a": text }), PUSH, "success")).description, "Skipped");
  }
  await shop.status(await shop.push({ verdict: "bad" }, { branch: "topic" }), PUSH, "failure");
  await shop.status(await shop.push({ "docs/a": "3" }, { branch: "topic" }), PUSH, "failure");
  const merge = `/repos/${shop.name}/pulls/${await shop.pullRequest("topic")}/merge`;
  await eventually("Gitea refuses the merge", async () => /status check/.test((await gitea.request("POST", merge, { Do: "merge" })).text));

  const unrun = await shop.push({ verdict: "broken" }, { message: "Raise the version\n\n[skip ci]" });
  assert.match((await handled(shop, unrun)).reason, /asks for no run/);
  await shop.status(await shop.push({ "docs/a": "4" }), PUSH, "failure");
  assert.deepEqual(await shop.statuses(unrun), {});
  const onRedMain = await shop.push({ "docs/b": "" }, { branch: "words" });
  await shop.pullRequest("words");
  await shop.status(onRedMain, PULL, "failure");
});

test("a pull request is skipped only against a commit of its target that has passed", async () => {
  const paths = { paths: ["**", "!docs"] };
  const shop = await connected("bases", { [CI]: file({ push: { branches: ["main"], ...paths }, pullRequest: paths }, [TEST]) });
  await shop.status(shop.head, PUSH, "success");
  const early = await shop.push({ "docs/a": "" }, { branch: "early" });
  await shop.status(await shop.push({ verdict: "good again" }), PUSH, "success");
  await handled(shop, await shop.push({ verdict: "bad" }, { message: "Untested [skip ci]" }));
  const late = await shop.push({ "docs/b": "" }, { branch: "late" });
  for (const branch of ["early", "late"]) await shop.pullRequest(branch);
  assert.equal((await shop.status(early, PULL, "success")).description, "Skipped");
  await shop.status(late, PULL, "failure");
});

test("paths see a moved submodule, and steps see the changes since the last success", async () => {
  const steps = [{ id: "web", condition: "git.changed == null || !('web/broken' in git.changed)", onFalse: "fail" }];
  const files = { [CI]: file({ push: { paths: ["vendor/lib/**/*.c", "web"] } }, steps), ".gitmodules": "[submodule \"lib\"]\n\tpath = vendor/lib\n" };
  const shop = await connected("modules", files);
  const first = shop.head;
  await shop.status(first, PUSH, "success");
  await shop.git("update-index", "--add", "--cacheinfo", `160000,${first},vendor/lib`);
  await shop.git("commit", "--message", "Move the submodule");
  await shop.git("push", "origin", "HEAD");
  const moved = await endOf(shop, await shop.git("rev-parse", "HEAD"));
  assert.deepEqual([moved.trigger.git.changed, moved.trigger.git.before], [["vendor/lib"], first]);
  await shop.git("reset", "--hard");
  assert.equal((await endOf(shop, await shop.push({ "web/broken": "" }))).status, "failed");
});

test("a run by hand does not replace the status of a push", async () => {
  const steps = [{ ...TEST, if: "git.event == 'push' && !inputs.quick" }];
  const inputs = { quick: { type: "boolean", default: false }, version: { type: "string", default: "" } };
  const shop = await connected("manual", { verdict: "bad", [CI]: file({ push: {} }, steps, { inputs }) });
  const first = shop.head;
  await shop.status(first, PUSH, "failure");
  const run = async (...flags) => cluster.ended(await orc("repo", "run", shop.name, "--quiet", ...flags));
  assert.equal((await run()).status, "failed");
  const quick = await run(`--file=${CI}`, "-i", "quick=true", "-i", "version=3.10");
  assert.deepEqual([quick.status, quick.inputs], ["completed", { quick: true, version: "3.10" }]);

  const side = await shop.push({}, { branch: "side" });
  await shop.status(await shop.push({ verdict: "good" }), PUSH, "success");
  assert.equal((await run(`--commit=${first}`)).git.sha, first);
  assert.match((await cluster.orc(["repo", "run", shop.name, `--commit=${side}`])).output, /does not contain the commit/);
  assert.equal((await shop.statuses(first))[PUSH].status, "failure");
});

test("a pull request is tested with its target, and is told about a file that it lacks", async () => {
  const shop = await connected("target", {});
  await shop.push({ caller: "" }, { branch: "old" });
  const steps = [{ id: "test", env: { HEAD: "${{ git.head }}" }, run: 'test "$HEAD" = new && ! (test -f caller && test -f renamed)' }];
  await shop.push({ [CI]: file({ pullRequest: {} }, steps, { checkout: { merge: true } }) });
  const [old, fresh] = [await shop.git("rev-parse", "old"), await shop.push({ caller: "" }, { branch: "new" })];
  await shop.pullRequest("old");
  assert.match((await shop.status(old, PULL, "failure")).description, /update this branch/);
  await shop.pullRequest("new");
  await shop.status(fresh, PULL, "success");
  await shop.push({ renamed: "" });
  assert.match((await shop.status(await shop.push({ other: "" }, { branch: "new" }), PULL, "failure")).description, /at step test/);
});

test("tags deploy forward, in whatever order they arrive and finish", async () => {
  const { repository, commit, deployed } = await deploying("tags", { tags: ["v*"] });
  const [forgotten, nine, ten] = [await commit("0.1"), await commit("1.9"), await commit("1.10", "slow")];
  await repository.tag("v1.10", ten);
  const slow = await runOf(cluster, repository, ten);
  await repository.tag("v1.9", nine);
  await endOf(repository, nine);
  await signal(slow, "tested");
  assert.equal((await cluster.ended(slow.id)).status, "completed");

  await repository.tag("v0.1", forgotten);
  const refused = await endOf(repository, forgotten);
  assert.match(refused.error.message, /has the later commit .* --force/);
  assert.equal(deployed(), "1.9 1.10");
  await cluster.ended(await orc("runs", "retry", refused.id, "--force", "--quiet"));
  assert.equal(deployed(), "1.9 1.10 0.1");
});

test("a withdrawn commit is not deployed, and a rollback holds until a new commit", async () => {
  const { repository, commit, deployed } = await deploying("back", {});
  const push = async (sha, ref = "main") => repository.git("push", "--force", "origin", `${sha}:refs/heads/${ref}`);
  const good = await commit("good");
  await push(good);
  const first = await endOf(repository, good);
  const accident = await commit("accident", "slow");
  await push(accident);
  await repository.tag("v2", accident);
  const [ofMain, ofTag] = await Promise.all([{ branch: "main" }, { tag: "v2" }].map((ref) => runOf(cluster, repository, accident, ref)));
  await repository.git("push", "origin", ":refs/tags/v2");
  assert.equal((await cluster.ended(ofTag.id)).status, "cancelled");
  await push(good);
  await eventually("the forced push has its run", async () => (await runsOf(cluster, repository, good)).length === 2);
  await signal(ofMain, "tested");
  assert.equal((await cluster.ended(ofMain.id)).conclusion, "gated");
  await endOf(repository, good);
  assert.equal(deployed(), "good good");

  await repository.git("reset", "--hard", good);
  const bad = await commit("bad");
  await push(bad);
  await endOf(repository, bad);
  await cluster.ended(await orc("runs", "rerun", first.id, "--force", "--quiet"));
  await repository.tag("v3", bad);
  assert.equal((await endOf(repository, bad, { tag: "v3" })).conclusion, "gated");
  const fixed = await commit("fixed");
  await push(fixed);
  await endOf(repository, fixed);
  await push(good);
  await eventually("the forced push is deployed", () => deployed() === "good good bad good fixed good");
});

test("a commit that changes no watched path does not end a rollback", async () => {
  const { repository, commit, deployed } = await deploying("held", { paths: ["version"] });
  const runs = [];
  for (const version of ["good", "bad"]) {
    const sha = await commit(version);
    await repository.git("push", "origin", "main");
    runs.push(await endOf(repository, sha));
  }
  await cluster.ended(await orc("runs", "rerun", runs[0].id, "--force", "--quiet"));
  assert.equal((await repository.status(await repository.push({ "docs/a": "" }), PUSH, "success")).description, "Skipped");
  assert.equal(deployed(), "good bad good");
});

test("the items of a matrix keep their time limits while they wait for a slot", async () => {
  // Four slots take 12 s for these items.
  const items = { id: "test", matrix: { n: Array.from({ length: 24 }, (_, n) => n) }, timeout: "9s", steps: [{ run: "sleep 2" }] };
  const shop = await connected("busy", { [CI]: file({ push: {} }, [items]) });
  assert.equal((await endOf(shop, shop.head)).status, "completed");
});

test("a backport does not move production back, unless a person asks for it", async () => {
  const { repository, commit, deployed } = await deploying("backport", { tags: ["v*"] });
  const release = async (name, sha) => repository.tag(name, sha).then(() => endOf(repository, sha));
  await release("v1.9.0", await commit("1.9.0"));
  const backport = await repository.commit({ version: "1.9.1 " }, { branch: "release" });
  const ten = await commit("1.10.0");
  await repository.git("push", "origin", "main", "release");
  await release("v1.10.0", ten);
  assert.match((await release("v1.9.1", backport)).error.message, /of refs\/tags\/v1.10.0, which refs\/tags\/v1.9.1 lacks/);
  assert.equal(deployed(), "1.9.0 1.10.0");

  await cluster.ended(await orc("repo", "run", repository.name, "--ref=v1.9.1", "--quiet"));
  const next = await commit("1.10.1");
  await repository.git("push", "origin", "main");
  await release("v1.10.1", next);
  assert.equal(deployed(), "1.9.0 1.10.0 1.9.1 1.10.1");
});

test("a deployment that waits for a worker ends with its tag, and does not outdate an earlier commit", async (t) => {
  const log = join(temporaryFolder(), "deployed");
  const shop = await connected("waiting", {}, ["--tags=v*"]);
  await orc("repo", "env", "set", shop.name, "production");
  const steps = [{ id: "deploy", environment: "production", labels: { pool: "late" }, run: `cat version >> ${log}` }];
  const [right, wrong] = [await shop.commit({ [CI]: file({ push: { tags: ["v*"] } }, steps), version: "1" }), await shop.commit({ version: "2" })];
  await shop.tag("v2", wrong);
  await eventually("the deployment has its turn", async () => JSON.stringify(await cluster.call("GET", `${pathOf(shop)}/environments`)).includes(wrong));
  await shop.git("push", "origin", ":refs/tags/v2");
  assert.equal((await endOf(shop, wrong)).steps[0].status, "skipped");

  cluster.start(t, ["worker", "--allow=run", "--name=late", "--label=pool=late"]);
  await shop.tag("v1", right);
  assert.equal((await endOf(shop, right)).status, "completed");
  assert.equal(readFileSync(log, "utf8"), "1");
});

test("a deployment whose matrix waits for workers ends with its tag", async () => {
  const shop = await connected("regions", {}, ["--tags=v*"]);
  await orc("repo", "env", "set", shop.name, "production");
  const each = { id: "deploy", matrix: { region: ["east", "west"] }, labels: { pool: "never" }, run: "true" };
  const steps = [{ id: "all", environment: "production", steps: [each] }];
  const sha = await shop.commit({ [CI]: file({ push: { tags: ["v*"] } }, steps) });
  const hasTurn = async () => JSON.stringify(await cluster.call("GET", `${pathOf(shop)}/environments`)).includes(sha);
  await shop.tag("v1", sha);
  await eventually("the deployment has its turn", hasTurn);
  await shop.git("push", "origin", ":refs/tags/v1");
  assert.equal((await endOf(shop, sha)).steps[0].status, "skipped");
  assert.equal(await hasTurn(), false);
});

test("an environment has all parts of the commit that it lists, after a rollback and after a hotfix", async () => {
  const target = temporaryFolder();
  const part = (id) => ({ id, if: `git.changed == null || '${id}' in git.changed`, environment: "production", run: `cp ${id} ${target}` });
  const shop = await connected("parts", { web: "0", api: "0" });
  await orc("repo", "env", "set", shop.name, "production", "--branches=main,hotfix");
  const deploy = async (files, options) => endOf(shop, await shop.push(files, options));
  const live = () => ["web", "api"].map((name) => readFileSync(join(target, name), "utf8")).join(" ");
  await deploy({ [CI]: file({ push: {} }, ["web", "api"].map(part).map((step) => ({ ...step, needs: [] }))) });
  const good = await deploy({ web: "1" });
  assert.deepEqual(good.trigger.git.changed, ["web"]);
  await deploy({ api: "broken" });
  assert.match((await cluster.orc(["runs", "rerun", good.id, "--from-step=web", "--force"])).output, /only a part of its commit/);
  await cluster.ended(await orc("runs", "rerun", good.id, "--force", "--quiet"));
  assert.equal(live(), "1 0");

  await shop.git("branch", "hotfix", good.git.sha);
  await deploy({ api: "2" });
  await deploy({ web: "fixed" }, { branch: "hotfix" });
  await cluster.ended(await orc("repo", "run", shop.name, "--ref=hotfix", "--quiet"));
  assert.equal(live(), "fixed 0");
  await deploy({ web: "fixed" });
  assert.equal(live(), "fixed 2");
});

test("a run that was superseded before its tests is no base for a skip", async () => {
  const steps = [{ id: "stage", if: "git.pr == null", environment: "staging", run: "true" }, { ...TEST, if: "success() || git.pr != null" }];
  const shop = await connected("superseded", {});
  await orc("repo", "env", "set", shop.name, "staging", "--approvers=ann");
  const first = await shop.push({ verdict: "bad", [CI]: file({ push: { branches: ["main"] }, pullRequest: { paths: ["verdict"] } }, steps) });
  await eventually("the run asks", async () => (await runOf(cluster, shop, first)).status === "waiting");
  const words = await shop.push({ "docs/a": "" }, { branch: "words" });
  await shop.push({ other: "" });
  assert.equal((await endOf(shop, first)).conclusion, "gated");
  await shop.pullRequest("words");
  await shop.status(words, PULL, "failure");
});

test("a closed pull request and a deleted tag no longer keep their commit red", async () => {
  const steps = [{ id: "right", condition: "git.tag == null && git.base != 'wrong'", onFalse: "fail" }];
  const shop = await connected("mistakes", { [CI]: file({ push: { branches: ["main"], tags: ["*"], paths: ["**", "!docs"] }, pullRequest: {} }, steps) });
  const main = shop.head;
  await shop.status(main, PUSH, "success");
  await shop.tag("typo", main);
  await shop.status(main, PUSH, "failure");
  await shop.git("push", "origin", ":refs/tags/typo");
  await shop.status(main, PUSH, "success");

  const skipped = await shop.push({ "docs/a": "" });
  await shop.status(skipped, PUSH, "success");
  await shop.tag("moved", skipped);
  await shop.status(skipped, PUSH, "failure");
  await shop.git("push", "--force", "origin", `${main}:refs/tags/moved`);
  assert.equal((await shop.status(skipped, PUSH, "success")).description, "Skipped");

  await shop.push({}, { branch: "wrong" });
  const sha = await shop.push({ feature: "" }, { branch: "topic" });
  const mistake = await shop.pullRequest("topic", { base: "wrong" });
  await shop.status(sha, PULL, "failure");
  await shop.call("PATCH", `/pulls/${mistake}`, { state: "closed" });
  await shop.pullRequest("topic");
  await shop.status(sha, PULL, "success");
});

test("a merge is tested with the target's file, unless the pull request changes it", async () => {
  const merging = (...steps) => ({ [CI]: file({ pullRequest: {} }, steps, { checkout: { merge: true } }) });
  const shop = await connected("files", merging(TEST));
  const sloppy = await shop.push({ untidy: "" }, { branch: "sloppy" });
  const own = await shop.push({ untidy: "", [CI]: `${merging({ ...TEST, id: "own" })[CI]}\n` }, { branch: "own" });
  await shop.push(merging(TEST, { id: "lint", run: "test ! -e untidy" }));
  for (const branch of ["sloppy", "own"]) await shop.pullRequest(branch);
  assert.match((await shop.status(sloppy, PULL, "failure")).description, /at step lint/);
  assert.deepEqual((await endOf(shop, own)).steps.map(({ id }) => id), ["own"]);

  await shop.git("switch", "sloppy");
  const args = ["runs", "reproduce", (await runOf(cluster, shop, sloppy)).id, "--step=test"];
  const local = startProgram(shared, process.env.ORC_BIN, args, { env: { HOME: cluster.folder, ...cluster.env }, cwd: shop.folder });
  await local.exited;
  assert.ok(local.output.includes(`git merge ${await shop.git("rev-parse", "main")}`), local.output);
});

test("a stacked pull request is tested again as soon as its target is merged and deleted", async () => {
  const shop = await connected("stack", { [CI]: file({ pullRequest: {} }, [{ condition: "git.base == 'lower'", onFalse: "fail" }]) });
  await shop.push({ lower: "" }, { branch: "lower" });
  await shop.git("branch", "upper", "lower");
  const upper = await shop.push({ upper: "" }, { branch: "upper" });
  const [lower] = [await shop.pullRequest("lower"), await shop.pullRequest("upper", { base: "lower" })];
  await shop.status(upper, PULL, "success");
  await eventually("Gitea merges", () => shop.call("POST", `/pulls/${lower}/merge`, { Do: "merge", delete_branch_after_merge: true }).then(() => true));
  await shop.status(upper, PULL, "failure");
  const { items } = await cluster.call("GET", `${pathOf(shop)}/deliveries`);
  const [found, deleted] = [items.find(({ sha }) => sha === upper), items.find(({ ref }) => ref === "refs/heads/lower")];
  // A comparison waits 10 s for a hook before it reports a change.
  assert.ok(new Date(found.receivedAt) - new Date(deleted.receivedAt) < 10_000, JSON.stringify(items));
});

test("a run has the next number of its file, and its retry keeps it", async () => {
  const shop = await connected("numbers", { [CI]: file({ push: {} }, [{ env: { N: "${{ run.number }}" }, run: 'echo "build $N"; false' }]) });
  const runs = [await endOf(shop, shop.head), await endOf(shop, await shop.push({}))];
  runs.push(await cluster.ended(await orc("runs", "retry", runs[0].id, "--quiet")));
  assert.deepEqual(runs.map((run) => run.labels.number), ["1", "2", "1"]);
  assert.match(await orc("runs", "logs", runs[2].id), /build 1$/m);
});

test("a commit that no worker can take says so, and does not hold up its fix", async () => {
  const shop = await connected("blocked", { [CI]: file({ push: {} }, [{ ...TEST, image: "debian" }]) });
  const blocked = shop.head;
  await shop.status(await shop.push({ [CI]: file({ push: {} }, [TEST]) }), PUSH, "success");
  await eventually("the status names the worker", async () => /worker.*containers/.test((await shop.statuses(blocked))[PUSH].description));
});

test("a call gets only the secrets that it lists", async () => {
  const steps = (name) => [{ id: "use", env: { VALUE: `\${{ secrets.${name} }}` }, run: 'test -n "$VALUE"' }];
  const shop = await connected("calls", {}, ["--grant-workflows=uses-*"]);
  for (const name of ["CHAT", "SIGNING"]) {
    const setting = cluster.start(shared, ["secret", "set", name, `--repo=${shop.name}`]);
    setting.child.stdin.end(`value of ${name}`);
    assert.equal(await setting.exited, 0, setting.output);
    await cluster.call("POST", "/workflows", { name: `uses-${name.toLowerCase()}`, secrets: [name], steps: steps(name) });
  }
  for (const [workflow, status] of [["uses-chat", "completed"], ["uses-signing", "failed"]]) {
    const sha = await shop.push({ [CI]: file({ push: {} }, [{ id: "call", workflow, secrets: ["CHAT"] }]) });
    assert.equal((await endOf(shop, sha)).status, status);
  }
});

test("a repository with SHA-256 ids is tested and deployed", async () => {
  await gitea.call("POST", "/user/repos", { name: "long", private: true, default_branch: "main", object_format_name: "sha256" });
  const long = new Repository(gitea, gitea.owner, "long");
  await long.git("init", "--initial-branch=main", "--object-format=sha256");
  await long.git("remote", "add", "origin", long.url);
  await long.push({ verdict: "good" });
  await eventually("Gitea has the commit", async () => !(await long.call("GET", "")).empty);
  await connect(cluster, long);
  await orc("repo", "env", "set", long.name, "production");
  for (const text of ["1", "2"]) {
    await long.status(await long.push({ text, [CI]: file({ push: {} }, [{ ...TEST, environment: "production" }]) }), PUSH, "success");
  }
});
