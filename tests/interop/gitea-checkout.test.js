// The worker's part of a repository's run, against a real Gitea and with access on.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";
import { connect, pathOf, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

const shared = scope();
let gitea, cluster, shop;

before(async () => {
  [gitea, cluster] = await Promise.all([startGitea(shared), startCluster(shared, { access: true })]);
  cluster.start(shared, ["worker", "--allow=run,repo", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
  shop = await gitea.repository("shop");
  await connect(cluster, shop);
});
after(shared.close);

/** Pushes a workflow together with other files, and returns its ended run. */
async function run(workflow, files = {}, status = "completed") {
  const sha = await shop.push({ ...files, ".orc/ci.yaml": JSON.stringify({ name: "CI", ...workflow }) });
  const report = await cluster.ended((await runOf(cluster, shop, sha)).id);
  assert.equal(report.status, status, JSON.stringify(report));
  return report;
}

const reverse = (text) => [...text].reverse().join("");
const printed = (report) => report.steps.map((step) => step.output.stdout.trim());

test("a private commit is checked out once at depth 1, and scripts find no credential", async () => {
  const steps = [
    { run: "git log --format=%H; git branch --show-current; echo changed >README.md" },
    { run: "cat README.md" },
    { run: "cat README.md", workspace: false },
    // The reversal keeps a leaked token from being redacted.
    { run: "(env; cat .git/config) | rev; ! GIT_TERMINAL_PROMPT=0 git ls-remote >/dev/null 2>&1" },
  ];
  const [head, kept, own, reversed] = printed(await run({ steps }));
  assert.deepEqual([head, kept, own], [`${shop.head}\nmain`, "changed", "shop"]);
  const found = reverse(reversed);
  assert.ok(found.includes(`url = ${shop.url}.git`), found);
  assert.ok(!found.includes(shop.owner.token) && !/authorization|orct_/i.test(found), found);
});

test("a matrix downloads a commit once, and the next commit costs only its change", async () => {
  const steps = [{ matrix: { item: [1, 2, 3, 4, 5, 6, 7, 8] }, workspace: false, run: "git fsck; test -s noise" }];
  const noise = randomBytes(100_000).toString("hex");
  for (const [content, expected] of [
    [noise, 1],
    [`${noise}\nmore`, 0],
  ]) {
    const { id } = await run({ steps }, { noise: content });
    const { stdout } = await cluster.orc(["runs", "logs", id]);
    const sizes = [...stdout.matchAll(/Fetched (\d+) bytes/g)].map((found) => Number(found[1]));
    assert.deepEqual([sizes.length, sizes.filter((bytes) => bytes > 5_000).length], [8, expected], stdout);
  }
});

test("a cache neither replaces a file of the commit nor brings back a deleted one", async () => {
  const cache = { key: "all", paths: ["**"], relocatable: true };
  await run({ steps: [{ cache, run: "echo built | tee src/c src/d" }] }, { "src/a": "old\n", "src/b": "old\n" });
  const files = { "src/a": "new\n", "src/b": null, "src/c": "added\n" };
  const report = await run({ steps: [{ cache, run: "cat src/*; git rev-parse HEAD" }] }, files);
  assert.deepEqual(printed(report), [`new\nadded\nbuilt\n${shop.head}`]);
});

test("a failed test is named in the run, its error, its explanation and the status", async () => {
  const xml = '<testsuite><testcase name="adds &lt;b>"><failure message="1 is not 2"/></testcase></testsuite>';
  const reports = { junit: "*.xml" };
  const steps = [
    { id: "lint", run: "echo '<testsuite' >lint.xml", reports },
    { id: "test", matrix: { os: ["a"] }, run: "cp result junit.xml; false", reports },
  ];
  const report = await run({ steps }, { result: xml }, "failed");
  assert.equal(report.steps[0].status, "completed", "a malformed report changes no verdict");
  assert.deepEqual(report.failedStep.tests.failures, [{ name: "adds <b>", message: "1 is not 2" }]);
  assert.match(report.error.message, /test adds <b> failed; exit code 1/);
  assert.match((await cluster.orc(["runs", "explain", report.id])).stdout, /\(1 of 1\):\s+adds <b>\s+1 is not 2/);
  assert.match((await shop.status(shop.head, "orc/ci.yaml (push)", "failure")).description, /adds <b>/);
});

test("history, large files and submodules are fetched on request, but submodules get no token", async () => {
  const library = await gitea.repository("library");
  await shop.git("submodule", "add", "../library.git");
  await shop.tag("v1");
  const oid = createHash("sha256").update("big ").digest("hex");
  const upload = { method: "PUT", headers: { authorization: gitea.authorization(shop.owner) }, body: "big " };
  assert.ok((await fetch(`${shop.url}.git/info/lfs/objects/${oid}/4`, upload)).ok);
  const files = {
    ".gitattributes": "*.bin filter=lfs\n",
    "a.bin": `version https://git-lfs.github.com/spec/v1\noid sha256:${oid}\nsize 4\n`,
  };
  const workflow = {
    checkout: { depth: 0, lfs: true, submodules: true },
    steps: [{ run: "git status --short; git describe --abbrev=0; cat a.bin library/README.md" }],
  };
  assert.match((await run(workflow, files, "failed")).error.message, /A private one needs `orc repo set REPO --grant-submodules/);
  await library.call("PATCH", "", { private: false });
  assert.deepEqual(printed(await run(workflow)), ["v1\nbig library"]);
});

test("a grant opens private submodules to the repository's runs, but not to forks", async () => {
  const [store, outer, inner, kim] = await Promise.all([
    ...["store", "lib-outer", "lib-inner"].map((name) => gitea.repository(name)),
    gitea.user("kim"),
  ]);
  /** Records a submodule without cloning it. */
  async function link(repository, path, url, sha) {
    mkdirSync(`${repository.folder}/${path}`);
    await repository.git("update-index", "--add", "--cacheinfo", `160000,${sha},${path}`);
    await repository.push({ ".gitmodules": `[submodule "${path}"]\npath = ${path}\nurl = ${url}\n` });
  }
  await link(outer, "inner", `ssh://git@${new URL(gitea.url).host}/dev/Lib-Inner.git`, inner.head);
  await link(store, "outer", "../lib-outer.git", outer.head);
  await inner.push({ "README.md": "newer" });
  await store.allow(kim, "write");
  await connect(cluster, store, ["--grant-submodules=dev/other"]);
  const grant = (pattern) => cluster.orc(["repo", "set", store.name, `--grant-submodules=${pattern}`]);
  const steps = [
    { run: "git status --short; cat outer/README.md outer/inner/README.md" },
    { run: "(env; find .git -name config -exec cat {} +) | rev" },
  ];
  const file = (fields) => ({ ".orc/ci.yaml": JSON.stringify({ name: "CI", checkout: { submodules: true }, steps, ...fields }) });
  const endOf = async (sha) => cluster.ended((await runOf(cluster, store, sha)).id);
  assert.match((await endOf(await store.push(file()))).error.message, /--grant-submodules/);

  assert.match((await grant("dev/../lib")).output, /is not a pattern/);
  assert.equal((await grant("dev/lib-*")).code, 0);
  assert.deepEqual((await cluster.call("GET", pathOf(store))).grants.submodules, ["dev/lib-*"]);
  const report = await endOf(await store.push(file()));
  assert.equal(report.status, "completed", JSON.stringify(report));
  const [files, reversed] = printed(report);
  assert.equal(files, "lib-outerlib-inner");
  assert.ok(!reverse(reversed).includes(store.owner.token) && !/authorization/i.test(reverse(reversed)));

  // The test takes the place of a worker for forks, and asks the node for the submodule all the same.
  const labels = { "orc.setup": "1", "orc.container": "true", "orc.script": "2", "orc.checkout": "1", "orc.forks": "true", pool: "own" };
  await cluster.call("PUT", "/components/own", { capabilities: ["run"], labels, slots: 1 });
  const fork = await store.fork(kim);
  await fork.push(file({ steps: [{ run: "true", image: "debian", workspace: false, labels: { pool: "own" } }] }));
  await store.pullRequest("main", { from: fork });
  const poll = async () => (await cluster.call("POST", "/components/own/poll", { wait: 0 })).tasks[0];
  const { taskId, token, setup } = await eventually("the fork's task arrives", poll);
  assert.doesNotMatch(JSON.stringify(setup), /dev\/lib-/);
  const request = { token, submodule: outer.name, uploadPack: "0014command=ls-refs\n0000" };
  const refused = await cluster.request("POST", `/tasks/${taskId}/checkout`, request);
  assert.equal(refused.status, 403, refused.text);
  assert.match(refused.text, /a fork may not/);
  await cluster.call("POST", `/tasks/${taskId}/complete`, { token, output: {} });
  await cluster.call("DELETE", "/components/own");
});

test("an agent's change begins at the merge with the target, and its run may not push it", async () => {
  const agent = { provider: "sh", prompt: "test -e target && echo new >agent; echo Done", change: true };
  const steps = [
    { run: "touch script; git add .; git -c user.name=a -c user.email=a@example.test commit -qm script; git rev-parse HEAD~" },
    { id: "code", agent, sandbox: false },
    { id: "alone", agent, sandbox: false, workspace: false },
    { id: "pr", action: "repo.pull_request", with: { change: "${{ steps.code.outputs.change }}", title: "Fix" } },
  ];
  const workflow = { name: "CI", triggers: { pullRequest: {} }, checkout: { merge: true }, steps };
  const app = await gitea.repository("app", { ".orc/ci.yaml": JSON.stringify(workflow) });
  await connect(cluster, app, ["--grant-actions=agent,repo.*"]);
  const head = await app.push({ head: "" }, { branch: "topic" });
  await app.push({ target: "" });
  await app.pullRequest("topic");
  const report = await cluster.ended((await runOf(cluster, app, head)).id);
  const step = (id) => cluster.call("GET", `/runs/${report.id}/steps/${id}`);
  assert.equal((await step("pr")).error?.code, "NOT_GRANTED", JSON.stringify(report));
  const merge = report.steps[0].output.stdout.trim();
  for (const [id, paths] of Object.entries({ code: ["agent", "script"], alone: ["agent"] })) {
    const { base, files } = (await step(id)).output.change;
    assert.deepEqual([base, files.map(({ path }) => path)], [merge, paths]);
  }
});

test("an agent's folder moves with its merge and submodules, to a worker that cannot merge", (t) => moveFolder(t, { lfs: false }));
test("a checkpoint stores LFS files, because the nodes keep none", (t) => moveFolder(t, { lfs: true }));

async function moveFolder(t, { lfs }) {
  const [app, part] = await Promise.all(["moving", "part"].map((name) => gitea.repository(`${name}-${lfs}`)));
  await app.git("submodule", "add", `../part-${lfs}.git`, "part");
  const large = randomBytes(300_000);
  const oid = createHash("sha256").update(large).digest("hex");
  const upload = { method: "PUT", headers: { authorization: gitea.authorization(app.owner) }, body: large };
  assert.ok((await fetch(`${app.url}.git/info/lfs/objects/${oid}/${large.length}`, upload)).ok);
  const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${oid}\nsize ${large.length}\n`;
  const labels = { pool: `moving-${lfs}` };
  const state = "for f in . part; do git -C $f fsck; git -C $f status -s; git -C $f log --oneline; done; cksum *.* part/*";
  const prompt = `echo new | tee b.bin >>part/README.md; (${state}) >.git/state; echo Done`;
  const steps = [
    { labels, sandbox: false, agent: { provider: "sh", prompt } },
    { approval: { prompt: "Move?" } },
    { id: "check", labels, run: `(${state}) | diff - .git/state; wc -c <a.bin; cat b.bin both.txt` },
  ];
  const workflow = { name: "CI", triggers: { pullRequest: {} }, checkout: { merge: true, lfs, submodules: true }, steps };
  const files = { ".gitattributes": "*.bin filter=lfs\n*.txt eol=crlf\n", "a.bin": pointer, "b.bin": pointer, "both.txt": "1\n2\n3\n" };
  await app.push({ ...files, ".orc/ci.yaml": JSON.stringify(workflow) });
  await connect(cluster, app, ["--grant-actions=agent", `--grant-submodules=${part.name}`]);
  const head = await app.push({ "both.txt": "head\n2\n3\n" }, { branch: "topic" });
  await app.push({ "both.txt": "1\n2\ntarget\n", "target.hex": large.toString("hex") });
  const flags = ["worker", "--allow=run", "--agent=sh=sh", `--label=pool=${labels.pool}`, "--one-job"];
  const start = (env) => cluster.start(t, [...flags, `--workspaces=${temporaryFolder()}`], env);
  const first = start();
  await app.pullRequest("topic");
  const { id } = await runOf(cluster, app, head);
  await eventually("the first worker exits", () => first.child.exitCode === 0);
  const bin = temporaryFolder();
  writeFileSync(`${bin}/git`, '#!/bin/sh\ncase "$*" in *" merge "*) exit 1; esac\nPATH=${PATH#*:} exec git "$@"', { mode: 0o755 });
  start({ PATH: `${bin}:${process.env.PATH}` });
  const approval = await eventually("it asks", async () => (await cluster.call("GET", "/approvals")).items[0]);
  await cluster.orc(["approval", "approve", approval.id]);

  const report = await cluster.ended(id);
  const { length } = lfs ? large : pointer;
  assert.equal(report.steps[2].output?.stdout.trim(), `${length}\nnew\nhead\r\n2\r\ntarget`, JSON.stringify(report));
  const { items } = await cluster.call("GET", `/events?run=${id}&since=0&types=artifact.stored`);
  const sizes = items.filter(({ data }) => data.checkpoint).map(({ data }) => data.bytes);
  assert.equal(sizes.reduce((sum, size) => sum + size) >= large.length, lfs, `${sizes}`);
}

test("a worker of the release gets no task that needs a checkout or confinement", async () => {
  // The last three labels can be set by hand. The libraries send no label that their program does not set.
  const labels = { "orc.setup": "1", "orc.container": "true", "orc.script": "2", "orc.forks": "true", pool: "old" };
  await cluster.call("PUT", "/components/old", { capabilities: ["run"], labels, slots: 2 });
  const poll = async () => (await cluster.call("POST", "/components/old/poll", { wait: 0 })).tasks;
  const steps = [{ run: "true", image: "debian", workspace: false, labels: { pool: "old" } }];
  const file = (checkout) => ({ ".orc/ci.yaml": JSON.stringify({ name: "CI", checkout, steps }) });
  const [blog, bob] = await Promise.all([gitea.repository("blog", file(true)), gitea.user("bob")]);
  await blog.allow(bob, "write");
  await connect(cluster, blog);
  const fork = await blog.fork(bob);
  await fork.push(file(false));
  await blog.pullRequest("main", { from: fork });
  for (const sha of [blog.head, fork.head]) {
    const { id } = await runOf(cluster, blog, sha);
    const isReady = async () => (await cluster.call("GET", `/runs/${id}`)).steps[0].status === "ready";
    await eventually("its task waits", isReady);
  }
  const plain = await runOf(cluster, blog, await blog.push(file(false), { branch: "plain" }));
  const task = await eventually("the task without a checkout arrives", async () => (await poll())[0]);
  assert.equal(task.runId, plain.id, "the older tasks would come first");
});

test("a sandbox serves a fork in place of a container", async (t) => {
  const worker = cluster.start(t, ["worker", "--allow=run", "--allow-forks", "--env=MARK=of-the-worker"]);
  const [wiki, eve] = await Promise.all([gitea.repository("wiki"), gitea.user("eve")]);
  await wiki.allow(eve, "write");
  await connect(cluster, wiki);
  const steps = [{ run: 'echo "$PWD $(cat README.md)$MARK$ORC_TOKEN"' }];
  const workflow = JSON.stringify({ name: "CI", sandbox: true, permissions: {}, steps });
  const fork = await wiki.fork(eve);
  const sha = await fork.push({ "README.md": "forked", ".orc/ci.yaml": workflow });
  await wiki.pullRequest("main", { from: fork });
  assert.deepEqual(printed(await cluster.ended((await runOf(cluster, wiki, sha)).id)), ["/workspace forked"]);
  await worker.kill("SIGTERM");
});

const { ORC_TEST_IMAGE: image, DOCKER_HOST, CI } = process.env;
const skip = !image && CI !== "true" && "needs the engine of tools/with_docker.sh";

test("the container of a fork gets its commit, and nothing of the worker", { skip }, async (t) => {
  const folder = temporaryFolder();
  writeFileSync(`${folder}/config.json`, JSON.stringify({ proxies: { default: { httpProxy: "of-the-worker" } } }));
  const flags = ["--allow=container", "--allow-forks", "--env=MARK=of-the-worker", `--workdir=${folder}`];
  cluster.start(t, ["worker", ...flags], { DOCKER_HOST, DOCKER_CONFIG: folder });
  const [site, ann] = await Promise.all([gitea.repository("site"), gitea.user("ann")]);
  await site.allow(ann, "write");
  await connect(cluster, site);
  const script = `ls; cat README.md; env | grep -e of-the-worker -e ^ORC_TOKEN= || :
    grep -e CapBnd -e NoNewPrivs /proc/self/status; grep -c 127.0.0.11 /etc/resolv.conf`;
  const workflow = { name: "CI", steps: [{ image, workspace: false, run: script }] };
  const fork = await site.fork(ann);
  const sha = await fork.push({ "README.md": "forked\n", ".orc/ci.yaml": JSON.stringify(workflow) });
  await site.pullRequest("main", { from: fork });
  const report = await cluster.ended((await runOf(cluster, site, sha)).id);
  assert.equal(report.status, "completed", JSON.stringify(report));
  // Only a container outside the default network has Docker's own name server.
  assert.deepEqual(printed(report), ["README.md\nforked\nCapBnd:\t00000000000004eb\nNoNewPrivs:\t1\n1"]);
});
