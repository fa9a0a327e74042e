// Results and workflows of the host's own CI that are easy to miss or to confuse: on a real Gitea with Actions, and on
// the double of GitHub.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { MERGE, shareGitea } from "./changes/hosts.js";
import { CI, LAND, WITH_SECRET, connectGitHub, propose, until, workflow } from "./changes/landings.js";
import { scope, startCluster } from "./cluster.js";
import { pathOf, runsOf } from "./gitea/connect.js";
import { startRunner } from "./gitea/runner.js";

const EDITS = workflow("CI", "{ pull_request: { types: [opened, edited] } }");
const TITLE = `  title:\n    runs-on: ubuntu-latest\n    steps: [{ run: "true" }]\n`;
const NEEDS_TITLE = "    needs: title\n";
const mergeWith = (checks) => ({ ".orc/merge.yaml": JSON.stringify({ ...JSON.parse(MERGE), steps: [{ action: "repo.land", with: { checks } }] }) });

const file = scope();
let cluster, connect;

before(async () => {
  [cluster, connect] = await Promise.all([startCluster(file, { access: true }), shareGitea(file, { hasActions: true })]);
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

/** A person's pull request on Gitea. */
async function offer(t, files, { account, message, change = { "src/a": "" } } = {}) {
  const host = await connect(t, cluster, { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, ...files }, account);
  const { repository } = host;
  const runner = await startRunner(repository);
  const sha = await repository.push(change, { branch: "topic", message });
  const number = await repository.pullRequest("topic");
  const answers = async () => (await host.comments(number)).map(({ body }) => body).join("\n");
  const job = () => until("Gitea has a job", runner.take);
  return {
    ...{ host, sha, number, runner, job },
    /** The next two jobs, in the order of their runs. */
    jobs: async () => [await job(), await job()].sort((one, other) => one.context.run_number - other.context.run_number),
    edit: () => repository.call("PATCH", `/pulls/${number}`, { title: "A better title" }),
    /** Gives the command. Gitea may show an ended job as pending once more, so a wait can precede the `expected` answer. */
    async land(expected) {
      await host.say(number, "ann", "/orc merge");
      const answer = await until("the command has its answer", async () => {
        const text = await answers();
        assert.ok(expected.test(text) || /not merged|Merged as/.test(text), text);
        return text;
      });
      assert.match(answer, expected);
    },
    verdict: async () => (await cluster.call("GET", `${pathOf(repository)}/verdicts`)).items.find((each) => each.ref === `refs/pull/${number}/head`),
    check: async () => (await cluster.orc(["repo", "check", repository.name])).output,
  };
}

/** Two runs are at work on `test` and the ignored `title`. `finish` takes the run's number, the job and its result. */
async function offerTwice(t, account, name) {
  const files = { ".gitea/workflows/ci.yml": EDITS + TITLE, ...mergeWith({ ignore: ["CI / title *"] }) };
  const pull = await offer(t, files, { account: account.replace("bot", name), change: { [name]: account } });
  await pull.edit();
  const tasks = [...(await pull.jobs()), ...(await pull.jobs())];
  const find = (run, job) => tasks.find(({ context }) => Number(context.run_number) === run && context.job === job);
  return { ...pull, finish: (run, job, isGreen) => pull.runner.finish(find(run, job), isGreen) };
}

/** Approves the agent's pull request on GitHub, and returns the first state that no missing review explains. */
async function approve(host, pull) {
  await pull.approve(await pull.head());
  const isDecided = ({ state }) => /Merged as|reports the state `(?!unknown)|fails|without a verdict/.test(state);
  return until("the landing decides", () => (isDecided(host.pull(pull.number)) ? host.pull(pull.number).state : host.pullComments(pull.number)[0]?.body));
}

describe("the results of a landing", { concurrency: 3 }, () => {
  test("a workflow in a subfolder is not replaced by its namesake, and its secrets are found", async (t) => {
    const pull = await offer(t, {
      ".gitea/workflows/api/ci.yml": workflow("Api", "pull_request", WITH_SECRET),
      ".gitea/workflows/web/ci.yml": workflow("Web", "pull_request"),
    });
    for (const [place, task] of (await pull.jobs()).entries()) await pull.runner.finish(task, place > 0);
    await pull.land(/not merged, because it fails `(Api|Web) \/ test/);
    assert.match(await pull.check(), /api\/ci.yml gives UPLOAD_TOKEN/);
  });

  for (const [account, event] of [["bot", "pull_request"], ["dev", "push"]]) {
    test(`a red workflow for ${event} is not hidden by a green one of the same name`, async (t) => {
      const text = workflow("CI", `{ ${event}: { paths: ["src/**"] } }`);
      const pull = await offer(t, { ".gitea/workflows/a.yml": text, ".gitea/workflows/b.yml": text }, { account });
      for (const [place, task] of (await pull.jobs()).entries()) await pull.runner.finish(task, place > 0);
      await pull.land(/not merged, because it fails `a.yml`/);
    });

    test(`a job whose need has failed does not land if an edit skips it again, with the token of ${account}`, async (t) => {
      const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + NEEDS_TITLE + TITLE }, { account: account.replace("bot", "needer") });
      await pull.runner.finish(await pull.job(), false);
      await pull.host.repository.status(pull.sha, "CI / test (pull_request)", "skipped");
      await pull.edit();
      for (const result of [true, null]) await pull.runner.finish(await pull.job(), result);
      await pull.land(/`CI \/ test \(pull_request\)` has ended without a verdict/);
    });

    test(`a job without needs may be skipped by a red run and by its replacement, with the token of ${account}`, async (t) => {
      const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + TITLE }, { account: account.replace("bot", "skipper") });
      for (const task of await pull.jobs()) await pull.runner.finish(task, task.context.job === "title" ? false : null);
      await pull.edit();
      for (const task of await pull.jobs()) await pull.runner.finish(task, task.context.job === "title" || null);
      await pull.land(/Merged as/);
    });
  }

  test("workflows of the same name are named as the cause of the wait, and by the check", async (t) => {
    const text = workflow("CI", "pull_request");
    const pull = await offer(t, { ".gitea/workflows/a.yml": text, ".gitea/workflows/b.yml": text }, { account: "namesake" });
    for (const task of await pull.jobs()) await pull.runner.finish(task, true);
    await pull.land(/cannot tell whether `a.yml` has passed/);
    assert.match(await pull.check(), /share a name in a.yml, b.yml/);
    await until("the verdict names the cause", async () => /several jobs of the same name/.test((await pull.verdict()).reason));
  });

  test("a run that skips a red job does not make it green on Gitea", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + TITLE });
    for (const task of await pull.jobs()) await pull.runner.finish(task, false);
    await pull.edit();
    for (const task of await pull.jobs()) await pull.runner.finish(task, task.context.job === "title" || null);
    await pull.land(/not merged, because it fails `CI \/ test \(pull_request\)`\. /);
  });

  test("a run that skips a cancelled job does not replace it on Gitea", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + TITLE });
    for (const task of await pull.jobs()) await (task.context.job === "title" ? pull.runner.finish(task, true) : pull.runner.cancel(task));
    await pull.edit();
    for (const task of await pull.jobs()) await pull.runner.finish(task, task.context.job === "title" || null);
    await pull.land(/`CI \/ test \(pull_request\)` has ended without a verdict/);
  });

  test("a job that fails after a later run has skipped it stops the merge, and shows in the verdict", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + TITLE });
    const slow = await pull.jobs();
    await pull.edit();
    for (const task of await pull.jobs()) await pull.runner.finish(task, task.context.job === "title" || null);
    for (const task of slow) await pull.runner.finish(task, task.context.job === "title");
    await pull.land(/not merged, because it fails `CI \/ test \(pull_request\)`\. /);
    await until("the verdict is red", async () => (await pull.verdict()).status === "failed");
  });

  test("a late pass of an older run does not hide the failure of a newer one", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS }, { account: "late" });
    const slow = await pull.job();
    await pull.edit();
    await pull.runner.finish(await pull.job(), false);
    await pull.runner.finish(slow, true);
    await pull.land(/not merged, because it fails `CI \/ test/);
  });

  test("an older pass does not count while a newer run is at work", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS }, { account: "busy" });
    await pull.edit();
    const [older, newer] = await pull.jobs();
    await pull.runner.finish(older, true);
    await pull.land(/no result of `CI \/ test/);
    await pull.runner.finish(newer, true);
    await until("it is merged", () => pull.host.isMerged(pull.number));
  });

  test("a run of a deleted account does not hide a newer run at work", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS }, { account: "stays" });
    const { gitea, repository } = pull.host;
    await pull.runner.finish(await pull.job(), true);
    const user = await gitea.user("leaves");
    await repository.allow(user, "write");
    await repository.call("PATCH", `/pulls/${pull.number}`, { title: "Another title" }, user);
    await pull.runner.finish(await pull.job(), true);
    await gitea.call("DELETE", "/admin/users/leaves");
    await pull.edit();
    await repository.call("PATCH", `/pulls/${pull.number}`, { title: "The last title" });
    const [older, newer] = await pull.jobs();
    await pull.runner.finish(older, true);
    await pull.land(/no result of `CI \/ test/);
    await pull.runner.finish(newer, true);
    await until("it is merged", () => pull.host.isMerged(pull.number));
  });

  test("an older pass does not count while a newer run waits for a runner", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + TITLE }, { account: "queued" });
    const [{ repository }, [first, second]] = [pull.host, await pull.jobs()];
    const name = `CI / ${first.context.job} (pull_request)`;
    await pull.runner.finish(first, true);
    await pull.edit();
    await until("the newer run has a status", async () => {
      const statuses = await repository.call("GET", `/commits/${pull.sha}/statuses`);
      return statuses.some((status) => status.context === name && status.target_url.includes("/runs/2/"));
    });
    // Gitea then writes the pass of the first job again.
    await pull.runner.finish(second, true);
    await repository.status(pull.sha, name, "success");
    await pull.land(/no result of `CI \/ /);
  });

  for (const account of ["bot", "dev"]) {
    test(`a job that has failed stops the merge before it has a status, with the token of ${account}`, async (t) => {
      const pull = await offerTwice(t, account, "early");
      await pull.finish(1, "title", true);
      await pull.finish(2, "title", false);
      pull.host.gitea.withholdFailures(pull.sha);
      await pull.finish(1, "test", true);
      await pull.finish(2, "test", false);
      await pull.land(/not merged, because it fails `CI \/ test/);
    });

    test(`an ignored job that fails in two runs at once does not stop the merge, with the token of ${account}`, async (t) => {
      const pull = await offerTwice(t, account, "twice");
      for (const run of [1, 2]) await pull.finish(run, "title", false);
      for (const run of [2, 1]) await pull.finish(run, "test", true);
      await pull.land(/Merged as/);
    });
  }

  test("a job that two runs skip for its need is not awaited", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS + NEEDS_TITLE + TITLE }, { account: "chain" });
    await pull.edit();
    const [older, newer] = await pull.jobs();
    await pull.runner.finish(newer, null);
    await pull.host.repository.status(pull.sha, "CI / test (pull_request)", "skipped");
    await pull.runner.finish(older, null);
    await pull.host.setStatus(pull.sha, "success");
    await pull.land(/Merged as/);
  });

  test("a required job that passes in two runs at once is not awaited", async (t) => {
    const pull = await offer(t, { ".gitea/workflows/ci.yml": EDITS, ...mergeWith({ require: ["CI / test *"] }) });
    await pull.edit();
    for (const task of await pull.jobs()) await pull.runner.finish(task, true);
    await pull.land(/Merged as/);
  });

  test("a red status is found beyond the first page of Gitea's statuses", async (t) => {
    const { host, sha, land } = await offer(t, {});
    await host.setStatus(sha, "failure");
    for (let count = 0; count < 50; count++) await host.repository.call("POST", `/statuses/${sha}`, { context: "noise", state: "success" });
    assert.equal((await host.repository.call("GET", `/commits/${sha}/statuses?limit=100&page=1`)).length, 50);
    await land(/not merged, because it fails `other`/);
  });

  test("a system that links to Actions on another host must test the next round too", async (t) => {
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND }, "mirror");
    const pull = await propose(host);
    const first = await pull.head();
    await host.repository.call("POST", `/statuses/${first}`, { context: "mirror", state: "failure", target_url: "https://mirror.test/a/b/actions/runs/7" });
    const second = await pull.head(first);
    await host.setStatus(second, "success");
    await pull.approve(second);
    await pull.shows(/no result of `mirror`|Merged as/);
    assert.equal(await host.isMerged(pull.number), false);
  });

  test("an invalid workflow is named as a cause of the wait", async (t) => {
    const path = ".gitea/workflows/ci.yml";
    const pull = await offer(t, { [path]: workflow("CI", "pull_request") }, { change: { [path]: "on: [" } });
    await pull.land(/no result of `ci.yml` yet\. .*file is invalid/);
  });

  for (const [need, expected] of [["title", /`test` has ended without a verdict/], ["docs", /Merged as/]]) {
    test(`on GitHub, a failure of title and two skips of a job that needs ${need} give ${expected.source}`, async (t) => {
      const text = EDITS + NEEDS_TITLE.replace("title", need) + TITLE + TITLE.replace("title", "docs");
      const { host, github } = await connectGitHub(t, cluster, { ".github/workflows/ci.yml": text });
      const pull = await propose(host);
      const head = await pull.head();
      for (const conclusion of ["failure", "success"]) {
        const run = github.startRun(head, "ci.yml");
        for (const [name, result] of Object.entries({ title: conclusion, docs: "success", test: "skipped" })) run.job(name, result);
        run.end(conclusion);
      }
      assert.match(await approve(host, pull), expected);
    });
  }

  test("a run that skips a red job does not make it green on GitHub", async (t) => {
    const { host, github } = await connectGitHub(t, cluster, CI);
    const pull = await propose(host);
    const head = await pull.head();
    for (const [title, result, conclusion] of [["failure", "failure", "failure"], ["success", "skipped", "success"]]) {
      const run = github.startRun(head, "ci.yml");
      run.job("title", title);
      run.job("test", result);
      run.end(conclusion);
    }
    assert.match(await approve(host, pull), /fails `test`\. /);
  });

  test("a cancelled run that another has replaced does not stop the merge", async (t) => {
    const { host, github, run } = await connectGitHub(t, cluster, CI);
    const pull = await propose(host);
    const head = await pull.head();
    const replaced = github.startRun(head, "ci.yml");
    replaced.job("build (${{ matrix.os }})", "cancelled");
    replaced.end("cancelled");
    run(head, "ci.yml", "success");
    assert.match(await approve(host, pull), /Merged as/);
  });

  test("a commit that skips a workflow with matching paths does not land", async (t) => {
    const files = { ".gitea/workflows/ci.yml": workflow("CI", `{ pull_request: { paths-ignore: ["docs/**", "**.md"] } }`) };
    const pull = await offer(t, files, { message: "Break it [skip ci]" });
    await pull.host.setStatus(pull.sha, "success");
    await pull.land(/no result of `ci.yml` yet/);
  });

  test("a title and an answer do not turn off the tests of the default branch", async (t) => {
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND.replace("with: {", `with: { method: squash, title: "Fix [skip ci]",`) });
    const pull = await propose(host, "echo > fix; echo '[skip actions]'");
    const head = await pull.head();
    await host.setStatus(head, "success");
    await pull.approve(head);
    await pull.merged();
    assert.match(await host.git("log", "-1", "--format=%B", "main"), /Fix \[\u2060skip ci/);
    assert.match((await host.pull(pull.number)).body, /\[\u2060skip actions/);
  });

  test("the secrets of a workflow for reviews or new branches are found", async (t) => {
    const events = ["create", "pull_request_review", "pull_request_review_comment"];
    const pull = await offer(t, Object.fromEntries(events.map((event) => [`.gitea/workflows/${event}.yml`, workflow(event, event, WITH_SECRET)])));
    const report = await pull.check();
    for (const event of events) assert.match(report, new RegExp(`/${event}.yml gives UPLOAD_TOKEN`));
  });

  test("a draft is not pushed to the default branch", async (t) => {
    const { host, run } = await connectGitHub(t, cluster, CI);
    const pull = await propose(host);
    const own = Object.assign(host.repository.pulls[pull.number - 1], { isDraft: true });
    run(await pull.head(), "ci.yml", "success");
    assert.match(await approve(host, pull), /reports the state `draft`/);
    own.isDraft = false;
    await pull.merged();
  });

  test("a landing does not ignore the checks that another one of its file ignores", async (t) => {
    const other = `  - { id: docs, if: "false", action: repo.land, with: { change: "\${{ steps.work.outputs.code.change }}", branch: docs, checks: { ignore: [other] } } }\n`;
    const { host, run } = await connectGitHub(t, cluster, { ...CI, ".orc/land.yaml": LAND + other });
    const pull = await propose(host);
    const head = await pull.head();
    run(head, "ci.yml", "success");
    host.setStatus(head, "failure");
    assert.match(await approve(host, pull), /fails `other`/);
  });

  test("a pull request with an open dependency says so, and is no outage of Gitea", async (t) => {
    const { host, sha, number, land } = await offer(t, {}, { account: "merger" });
    const [owner, repo] = host.repository.name.split("/");
    const blocker = await host.repository.call("POST", "/issues", { title: "First" });
    await host.repository.call("POST", `/issues/${number}/dependencies`, { index: blocker.number, owner, repo });
    await host.setStatus(sha, "success");
    await land(/waits, because it depends on #2, which is open/);
  });

  test("a fork that conflicts with the default branch is named as the cause of the wait", async (t) => {
    const host = await connect(t, cluster, { ".orc/land.yaml": LAND }, "forker");
    const { repository } = host;
    await cluster.orc(["repo", "set", repository.name, "--agent-fork=auto"]);
    await host.gitea.call("POST", `/repos/forker/${repository.name.split("/")[1]}/contents/clash`, { content: btoa("fork") });
    await host.push({ clash: "upstream" });
    await host.open("echo > fix");
    const { id } = await until("the issue has a run", async () => (await runsOf(cluster, repository)).find(({ labels }) => labels.issue));
    const reason = await until("it waits", async () => (await cluster.orc(["runs", "logs", id])).output.match(/Waiting for the host.*/)?.[0]);
    assert.match(reason, /the fork forker\/\S+ does not follow main/);
  });
});
