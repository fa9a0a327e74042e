// A landing beside the host's own CI, with no file of tests in `.orc/`: on a real Gitea with Actions, and on the double
// of GitHub. The cases are G1, A1, A4, O2 and O3.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { HOSTS, MERGE, shareGitea } from "./changes/hosts.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { startRunner } from "./gitea/runner.js";

const LAND = readFileSync(new URL("changes/land.yaml", import.meta.url), "utf8");
const workflow = (name, on) => `name: ${name}\non: ${on}\njobs:\n  test:\n    runs-on: ubuntu-latest\n    steps:\n      - run: "true"\n`;
const CI = { ".github/workflows/ci.yml": workflow("CI", "pull_request") };
const ignoring = (...ignore) => LAND.replace("with: {", `with: { checks: ${JSON.stringify({ ignore })},`);

const file = scope();
let [cluster, count] = [undefined, 0];

before(async () => {
  cluster = await startCluster(file, { access: true });
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

const until = (what, probe) => eventually(what, probe, 180_000, 300);

/** The agent's pull request for a new issue. Each of its rounds adds a commit. */
async function propose(host) {
  const issue = await host.open("echo $round > fix");
  const { number } = await until("it has a pull request", async () => (await host.pulls()).find(({ branch }) => branch.includes(`issue-${issue}-`)));
  const read = () => host.pull(number);
  return {
    number,
    head: (earlier) => until("it has a new head", async () => (await read()).sha !== earlier && (await read()).sha),
    approve: (commit) => host.review(number, "ann", false, { commit }),
    shows: (state) => until(`it shows ${state}`, async () => assert.match((await read()).body, state) ?? true),
    merged: () => until("it is merged", () => host.isMerged(number)),
    answer: () => until("the agent answers", async () => (await host.pullComments(number))[0]?.body),
  };
}

async function onGitHub(t, files) {
  const host = await HOSTS.github(t, cluster, { ".orc/land.yaml": LAND, ...files }, `hub/shop${count++}`);
  host.repository.issues.length = 100;
  t.after(() => assert.deepEqual(host.double.violations.filter((text) => !/^POST \S+\/(issues|pulls): /.test(text)), []));
  /** A whole run with one job. */
  const run = (sha, name, conclusion, event) => {
    const started = host.double.startRun(sha, name, event);
    started.job("build", conclusion);
    started.end(conclusion);
  };
  return { host, run, github: host.double, pull: await propose(host) };
}

describe("the checks of a landing", { concurrency: true }, () => {
  test("on Gitea, a workflow tests each round, and a commit that skips it does not land", async (t) => {
    const connect = await shareGitea(t, { hasActions: true });
    const others = { ".github/workflows/welcome.yml": workflow("Welcome", "{ pull_request: { types: [opened] } }") };
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, ...CI, ...others });
    const [runner, pull] = [await startRunner(host.repository), await propose(host)];
    const job = () => until("Gitea has a job", runner.take);
    const first = await pull.head();
    for (const task of [await job(), await job()]) await runner.finish(task, task.context.workflow !== "ci.yml");
    assert.match(await pull.answer(), /fails `CI \/ test \(pull_request\)`\. /);
    const task = await job();
    await pull.approve(await pull.head(first));
    await pull.shows(/no result of `CI \/ test/);
    await runner.finish(task, true);
    await pull.merged();

    await host.push({});
    await host.repository.commit({ broken: "" }, { branch: "topic", message: "Break it [skip ci]" });
    await host.repository.git("push", "origin", "topic");
    const sha = await host.git("rev-parse", "topic");
    await host.setStatus(sha, "success");
    const number = await host.repository.pullRequest("topic");
    await host.say(number, "ann", "/orc merge");
    await until("it waits", async () => (await host.pullComments(number)).some(({ body }) => /no result of `ci.yml` yet.*skip ci/.test(body)));
    assert.equal(await host.isMerged(number), false);
    await host.repository.call("PATCH", "", { has_actions: false });
    await until("it lands without Actions", () => host.isMerged(number));
  });

  test("a system that failed the last round must test the next one, until the default branch waives it", async (t) => {
    const { host, run, pull } = await onGitHub(t, CI);
    const first = await pull.head();
    host.setStatus(first, "error");
    const second = await pull.head(first);
    run(second, "ci.yml", "success");
    await pull.approve(second);
    await pull.shows(/no result of `other` yet, which an earlier commit had/);
    host.push({ ".orc/land.yaml": ignoring("oth*") });
    run(await pull.head(second), "ci.yml", "success");
    await pull.merged();
  });

  test("a workflow must begin and end, and one for reviews or a disabled one is not awaited", async (t) => {
    const others = {
      ".github/workflows/mention.yml": workflow("Mention", "pull_request_review"),
      ".github/workflows/old.yml": workflow("Old", "pull_request"),
    };
    const { host, run, github, pull } = await onGitHub(t, { ...CI, ...others });
    github.disabledWorkflows.push("old.yml");
    const first = await pull.head();
    run(first, "mention.yml", "skipped", "pull_request_review");
    await pull.approve(first);
    await pull.shows(/no result of `ci.yml` yet\. The host does not start/);
    const late = github.startRun(first, "ci.yml");
    late.job("build", "success");
    await pull.shows(/no result of `ci.yml` yet\.\n/);
    host.push({ moved: "" });
    late.end("success");
    run(await pull.head(first), "ci.yml", "success");
    await pull.merged();
  });

  test("a red job is seen behind a green one of the same name, and behind a hundred others", async (t) => {
    const { github, pull } = await onGitHub(t, {});
    const head = await pull.head();
    github.hidden.push("actions");
    const [many, backend, docs] = ["many.yml", "backend.yml", "docs.yml"].map((name) => github.startRun(head, name));
    for (let item = 0; item < 100; item++) many.job(`item ${item}`, "success");
    backend.job("build", "failure");
    docs.job("build", "success");
    assert.match(await pull.answer(), /fails `build`/);
  });

  test("an ignored red job starts no round, and does not prevent the merge", async (t) => {
    const { run, pull, host } = await onGitHub(t, { ...CI, ".orc/land.yaml": ignoring("other") });
    const head = await pull.head();
    host.setStatus(head, "failure");
    run(head, "ci.yml", "success");
    await pull.approve(head);
    await pull.merged();
    assert.equal(host.git("rev-parse", "main"), head);
  });

  test("the host's queue gets nothing from a token that cannot read checks", async (t) => {
    const { host, github, pull } = await onGitHub(t, {});
    Object.assign(github, { hidden: ["checks", "actions"], mergeQueue: new Set(), protection: { contexts: ["other"] } });
    const head = await pull.head();
    github.startRun(head, "ci.yml").job("test", "failure");
    host.setStatus(head, "success");
    await pull.approve(head);
    await pull.shows(/the token cannot read its checks/);
    assert.equal(github.mergeQueue.size, 0);
    assert.match((await cluster.orc(["repo", "check", host.repository.name])).output, /cannot read check runs/);
  });
});
