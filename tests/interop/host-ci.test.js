// The host's own CI outside a landing's checks, on a real Gitea with Actions: the agent's fork, verdicts, the repair of a
// red branch, and deployments. The cases are A2, A3 and A5.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { shareGitea } from "./changes/hosts.js";
import { FAILED_LOG, LAND, WITH_SECRET, propose, until, workflow } from "./changes/landings.js";
import { scope, startCluster } from "./cluster.js";
import { pathOf, runOf } from "./gitea/connect.js";
import { startRunner } from "./gitea/runner.js";

const CI_FILE = ".github/workflows/ci.yml";

const file = scope();
let cluster, connect;

before(async () => {
  [cluster, connect] = await Promise.all([startCluster(file, { access: true }), shareGitea(file, { hasActions: true })]);
  cluster.start(file, ["worker", "--allow=repo,run,echo", "--slots=8", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

async function orc(...args) {
  const { code, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return output;
}

describe("the host's own CI", { concurrency: true }, () => {
  test("the jobs of an agent's fork get no secret, and its squash lands on a moved branch", async (t) => {
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND, [CI_FILE]: workflow("CI", "[push, pull_request]", WITH_SECRET) }, "bot");
    const { repository } = host;
    await repository.call("PUT", "/actions/secrets/UPLOAD_TOKEN", { data: "a-secret-value" });
    const styles = { allow_merge_commits: false, allow_rebase: false, allow_rebase_explicit: false, allow_fast_forward_only_merge: false };
    await repository.call("PATCH", "", { has_pull_requests: true, ...styles, default_merge_style: "squash" });
    const check = async () => (await cluster.orc(["repo", "check", repository.name])).output;
    assert.match(await check(), /only for an owner.*the host's `squash`.*gives UPLOAD_TOKEN/s);
    for (let count = 0; count < 2; count++) await orc("repo", "set", repository.name, "--agent-fork=auto");
    assert.match(await check(), /agents push to the fork bot\/shop/);
    assert.match((await cluster.orc(["repo", "set", repository.name, `--agent-fork=${repository.name}`])).output, /is no fork of/);

    const runner = await startRunner(repository);
    const finishJob = async (isGreen) => {
      const task = await until("Gitea has a job", runner.take);
      assert.equal("UPLOAD_TOKEN" in task.secrets, task.context.ref === "refs/heads/main");
      await runner.finish(task, isGreen);
    };
    await finishJob(true);
    await host.push({ "after-fork": "" });
    await finishJob(true);
    const pull = await propose(host);
    const first = await pull.head();
    await finishJob(false);
    const second = await pull.head(first);
    await finishJob(true);
    const tip = await host.push({ moved: "" });
    await finishJob(true);
    await pull.approve(second);
    await finishJob(true);
    await pull.shows(/Merged as/);
    assert.equal(await host.git("log", "--format=%P", `${tip}..main`), tip);
    assert.equal(await host.git("show", "main:fix"), "1");
    const branches = await host.gitea.call("GET", `/repos/bot/${repository.name.split("/")[1]}/branches`);
    assert.deepEqual(branches.map(({ name }) => name), ["main"]);
  });

  test("a red workflow shows in the verdict, stops its deployment, and starts the repair with its failed test", async (t) => {
    const deploy = { name: "Deploy", triggers: { push: { paths: ["app"] } }, steps: [{ id: "deploy", environment: "live", run: "true" }] };
    const repair = { name: "Repair", triggers: { failure: { file: CI_FILE } }, steps: [{ id: "tell", action: "echo", with: { failure: "${{ trigger.failure }}" } }] };
    const files = { [CI_FILE]: workflow("CI", "push"), ".orc/repair.yaml": JSON.stringify(repair) };
    const host = await connect(t, cluster, files);
    const { repository } = host;
    const runner = await startRunner(repository);
    const job = () => until("Gitea has a job", runner.take);
    const shows = (status) =>
      until(`the verdict is ${status}`, async () => (await cluster.call("GET", `${pathOf(repository)}/verdicts`)).items.find((each) => each.status === status));
    await runner.finish(await job(), true);
    await shows("passed");
    await orc("repo", "set", repository.name, "--grant-actions=echo", "--poll=5s");
    assert.match((await cluster.orc(["repo", "env", "set", repository.name, "live", "--after=ci.yml"])).output, /no workflow of the host/);
    await orc("repo", "env", "set", repository.name, "live", `--after=${CI_FILE}`);

    const red = await host.push({ ".orc/deploy.yaml": JSON.stringify(deploy), app: "1" });
    const [task, held] = [await job(), await runOf(cluster, repository, red, { file: ".orc/deploy.yaml" })];
    await until("the deployment waits", async () => /environment's `after`/.test(await orc("runs", "explain", held.id)));
    await runner.finish(task, false, FAILED_LOG);
    assert.match((await cluster.ended(held.id)).error.message, /needs .github\/workflows\/ci.yml, and the host's CI has failed on this commit/);
    const [row] = (await shows("failed")).files;
    assert.deepEqual([row.file, row.failedJobs[0].name], [CI_FILE, "CI / test (push)"]);
    assert.match(await orc("repo", "verdicts", repository.name), new RegExp(`${repository.url}/actions/runs/2/jobs/0`));
    const { id } = await runOf(cluster, repository, red, { file: ".orc/repair.yaml" });
    const { failure } = (await cluster.ended(id)).steps[0].output;
    assert.deepEqual([failure.step, failure.tests.map(({ name }) => name)], ["CI / test (push)", ["refund_keeps_tax"]]);
    assert.match(failure.message, /expected 119, got 100/);

    const green = await host.push({ app: "2" });
    await runner.finish(await job(), true);
    assert.equal((await cluster.ended((await runOf(cluster, repository, green, { file: ".orc/deploy.yaml" })).id)).status, "completed");
  });

  test("a green workflow with a namesake has no verdict and stops its deployment, and each says why", async (t) => {
    const deploy = { name: "Deploy", triggers: { push: { paths: ["app"] } }, steps: [{ id: "deploy", environment: "live", run: "true" }] };
    const text = workflow("CI", "{ push: { paths: [app] } }");
    const host = await connect(t, cluster, { [CI_FILE]: text, ".github/workflows/other.yml": text }, "namesake");
    const { repository } = host;
    const runner = await startRunner(repository);
    await orc("repo", "env", "set", repository.name, "live", `--after=${CI_FILE}`);
    const sha = await host.push({ ".orc/deploy.yaml": JSON.stringify(deploy), app: "1" });
    const job = () => until("Gitea has a job", runner.take);
    // The other job keeps running, and Gitea shows no sign of it.
    await runner.finish([await job(), await job()].find(({ context }) => context.workflow === "ci.yml"), true);
    await until("the verdict is unknown", async () => {
      const { files } = (await cluster.call("GET", `${pathOf(repository)}/verdicts`)).items.find((each) => each.sha === sha);
      return files.find((row) => row.file === CI_FILE).status === "none";
    });
    const { id } = await runOf(cluster, repository, sha, { file: ".orc/deploy.yaml" });
    const error = await until("the deployment fails", async () => (await cluster.call("GET", `/runs/${id}`)).error);
    assert.match(error.message, /several jobs of the same name on this commit: give each/);
    assert.match((await cluster.orc(["repo", "check", repository.name])).output, /an environment waits for ci.yml/);
  });

  test("a script's failed test is named in the status, the error and the agent's feedback", async (t) => {
    const tests = `const test = require("node:test");
      for (let i = 0; i < 500; i++) test(i === 250 ? "refund keeps the tax" : "price " + i, () => { if (i === 250 && require("fs").existsSync("broken")) throw new Error("expected 119, got 100"); });`;
    const ci = { name: "CI", triggers: { pullRequest: {} }, steps: [{ id: "test", run: `${process.execPath} --test a.test.js` }] };
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND, ".orc/ci.yaml": JSON.stringify(ci), "a.test.js": tests });
    const pull = await propose(host, "if [ $round = 0 ]; then echo > broken; else mv broken fix; grep -c price .git/checks/*; fi");
    const red = await pull.head();
    assert.match(await pull.answer(), /^\d{3,}\n.*test refund keeps the tax failed.*expected 119, got 100/s);
    assert.match((await host.repository.statuses(red))["orc/ci.yaml (pull request)"].description, /^refund keeps the tax failed at step test/);
    const { id } = await runOf(cluster, host.repository, red);
    assert.match(await orc("runs", "explain", id), /Failed tests of test:\n +refund keeps the tax\n +Error: expected 119, got 100/);
    assert.match((await cluster.orc(["runs", "watch", id])).output, /refund keeps the tax/);
  });
});
