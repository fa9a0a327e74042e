// A landing beside the host's own CI, with no file of tests in `.orc/`: on a real Gitea with Actions, and on the double
// of GitHub. The cases are G1, A1, A4, O2 and O3.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { MERGE, shareGitea } from "./changes/hosts.js";
import { CI, LAND, connectGitHub, propose, until, workflow } from "./changes/landings.js";
import { scope, startCluster } from "./cluster.js";
import { startRunner } from "./gitea/runner.js";

const ignoring = (...ignore) => LAND.replace("with: {", `with: { checks: ${JSON.stringify({ ignore })},`);

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { access: true });
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

const onGitHub = async (t, files) => {
  const site = await connectGitHub(t, cluster, files);
  return { ...site, pull: await propose(site.host) };
};

describe("the checks of a landing", { concurrency: true }, () => {
  test("on Gitea and without an owner's token, a workflow tests each round, and a commit that skips it does not land", async (t) => {
    const connect = await shareGitea(t, { hasActions: true });
    const others = { ".github/workflows/welcome.yml": workflow("Welcome", "{ pull_request: { types: [opened] } }") };
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, ...CI, ...others }, "bot");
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

  test("the default branch waives a check that has ended without a verdict", async (t) => {
    const { host, run, github, pull } = await onGitHub(t, CI);
    const { checks } = github.state;
    const judge = (sha) => {
      const own = { id: checks.length + 1, repository: host.repository.name, head_sha: sha, check_suite: { id: 1 } };
      checks.push({ ...own, name: "DCO", status: "completed", conclusion: "action_required" });
      run(sha, "ci.yml", "success");
    };
    const first = await pull.head();
    judge(first);
    await pull.approve(first);
    await pull.shows(/`DCO` has ended without a verdict/);
    host.push({ ".orc/land.yaml": ignoring("DCO") });
    judge(await pull.head(first));
    await pull.merged();
    assert.deepEqual(host.pullComments(pull.number), []);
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
