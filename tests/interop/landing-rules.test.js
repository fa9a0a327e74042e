// A landing under the settings, rules and tokens of an established repository, on the double of GitHub. The cases are
// G2, G4, O1, O4, O5, O6 and O9, and the agent's fork.

import assert from "node:assert/strict";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { CI, FAILED_LOG, LAND, WITH_SECRET, connectGitHub, follow, propose, until, workflow } from "./changes/landings.js";
import { scope, startCluster } from "./cluster.js";
import { runsOf } from "./gitea/connect.js";
import { startGitHub } from "./github/double.js";
import { Repository } from "./github/repository.js";

const ON_BOTH = { ".github/workflows/ci.yml": workflow("CI", "[push, pull_request]") };
const REPAIRED = "if [ $round = 0 ]; then echo > broken; else rm -f broken; fi; echo > fix";

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { access: true });
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

/** Runs `ci.yml` for each new head. It fails on a tree with the file `broken`. */
function testHeads(t, { host, run }) {
  const tested = new Set();
  const timer = setInterval(() => {
    for (const { sha } of host.pulls().filter((pull) => !tested.has(pull.sha))) {
      tested.add(sha);
      run(sha, "ci.yml", host.repository.file(sha, "broken") ? "failure" : "success");
    }
  }, 200);
  t.after(() => clearInterval(timer));
}

async function ended({ repository }) {
  const { id } = await until("the issue has a run", async () => (await runsOf(cluster, repository)).find(({ labels }) => labels.issue));
  return cluster.ended(id);
}

describe("the repository's way to merge", { concurrency: true }, () => {
  const strict = { contexts: ["build"], strict: true, requiresPullRequest: true };
  const ways = {
    "only squashes": [{ settings: { allow_merge_commit: false, allow_rebase_merge: false } }, /the host's `squash`, which could take in/],
    "only rebases": [{ settings: { allow_merge_commit: false, allow_squash_merge: false }, protection: strict }, /the host's `rebase`, and must be up to date/],
    "a ruleset for squashes": [{ rulesets: [{ type: "pull_request", parameters: rulesOfReviews(["squash"]) }] }, /the host's `squash`/],
    "a linear history": [{ protection: { ...strict, isLinear: true } }, /the host's `squash`, and must be up to date/],
    "a linear history that the token cannot see": [{ protection: { ...strict, isLinear: true, isHidden: true } }, /a rule that the token cannot read/],
  };
  for (const [name, [rules, finding]] of Object.entries(ways)) {
    test(`with ${name}, a red round and a moved target leave one commit`, async (t) => {
      const site = await connectGitHub(t, cluster, CI);
      const { host, github } = site;
      Object.assign(github, rules);
      assert.match(await site.check(), finding);
      testHeads(t, site);
      const pull = await propose(host, REPAIRED);
      const red = await pull.head();
      await pull.answer();
      const head = await pull.head(red);
      const tip = host.push({ moved: "" });
      await pull.approve(head);
      assert.equal((await ended(host)).status, "completed");
      assert.equal(host.git("log", "--format=%P", `${tip}..main`), tip);
      assert.equal(host.git("diff", "--name-only", tip, "main"), "fix");
      assert.deepEqual(github.requests.filter(({ method, path }) => method === "PATCH" && path.includes("/pulls/")), [], "an edit restarts workflows");
    });
  }

  test("each rule and scope that hinders a landing is named", async (t) => {
    const { github, check } = await connectGitHub(t, cluster, CI);
    const reviews = { type: "pull_request", parameters: { ...rulesOfReviews(["merge"]), require_last_push_approval: true } };
    Object.assign(github, { scopes: ["repo"], settings: { allow_merge_commit: false }, rulesets: [{ type: "required_signatures" }, reviews] });
    const report = await check();
    for (const finding of [/ci.yml tests each commit/, /needs signed commits/, /may end an approval/, /refuses every method/, /lacks the scope `workflow`/]) {
      assert.match(report, finding);
    }
  });

  test("a token without the scope for workflows pushes after a workflow has changed", async (t) => {
    const site = await connectGitHub(t, cluster, CI);
    const { host } = site;
    const hook = join(host.repository.folder, ".git/hooks/pre-receive");
    writeFileSync(hook, `#!/bin/sh\nread old new ref\ncase $new in 00000000*) ;; *) git diff --quiet main $new -- .github ;; esac\n`);
    chmodSync(hook, 0o755);
    testHeads(t, site);
    const clone = host.repository.folder;
    const proposed = propose(host, `touch ${clone}/begun; for _ in $(seq 600); do [ -e ${clone}/moved ] && break; sleep 0.1; done; echo > fix`);
    await until("the agent has begun", () => host.git("status", "--short", "begun"));
    const tip = host.push({ ".github/workflows/ci.yml": workflow("New", "pull_request"), moved: "" });
    const pull = await proposed;
    await pull.approve(await pull.head());
    await pull.merged();
    assert.deepEqual([host.git("diff", "--name-only", tip, "main"), host.pullComments(pull.number)], ["fix", []]);
  });

  test("an app gets a new token at once when its old one is revoked", async (t) => {
    const github = await startGitHub(t);
    const repository = (github.repository = new Repository("hub/app"));
    repository.commit({ ".orc/ci.yaml": "name: CI\nsteps: [{ run: 'true' }]\n" });
    const key = join(cluster.folder, "app.pem");
    writeFileSync(key, github.app.key("pkcs1"));
    const added = await cluster.orc(["repo", "add", new URL("/hub/app", github.url).href, `--app-id=${github.app.id}`, `--app-key=${key}`]);
    assert.equal(added.code, 0, added.output);
    for (const name of ["first", "second"]) {
      const change = repository.commit({ [name]: "" });
      await github.deliverPush(change);
      await until("the commit is green", () => github.statuses(change.after).at(-1)?.state === "success");
      github.state.tokens.clear();
    }
    assert.equal((await cluster.orc(["repo", "check", "hub/app"])).code, 0);
  });
});

function rulesOfReviews(allowed_merge_methods) {
  const off = ["dismiss_stale_reviews_on_push", "require_code_owner_review", "require_last_push_approval", "required_review_thread_resolution"];
  return { ...Object.fromEntries(off.map((name) => [name, false])), required_approving_review_count: 0, allowed_merge_methods };
}

describe("the cause of a red check", { concurrency: true }, () => {
  test("the agent gets the failed test, the summary, the annotations and the log as a file", async (t) => {
    const { host, run } = await connectGitHub(t, cluster, ON_BOTH);
    const pull = await propose(host, "echo $round > fix; cat .git/checks/* | wc -l");
    const details = { log: FAILED_LOG, output: { title: "One failure", summary: "See the log" }, annotations: [{ path: "src/lib.rs", start_line: 9, message: "Wrong tax" }] };
    const head = await pull.head();
    for (const event of ["push", "pull_request"]) run(head, "ci.yml", "failure", event, details);
    const answer = await pull.answer();
    assert.match(answer, /One failure\nSee the log.*- refund_keeps_tax: .*expected 119, got 100.*- src\/lib.rs:9: Wrong tax/s);
    assert.equal(answer.match(/From its log, which is the file .git\/checks\//g).length, 1);
    assert.match(answer, new RegExp(`^${FAILED_LOG.length}\\n`));
    assert.equal(host.git("diff", "--name-only", "main", await pull.head(head)), "fix");
  });

  test("a log is withheld while the agent's commits get secrets, and a fork ends that", async (t) => {
    const { host, run, github, check } = await connectGitHub(t, cluster, { ".github/workflows/ci.yml": workflow("CI", "pull_request", WITH_SECRET) });
    assert.match(await check(), /ci.yml gives UPLOAD_TOKEN to the unreviewed commits.*--agent-fork auto/s);
    const earlier = await propose(host);
    const exposed = await earlier.head();
    run(exposed, "ci.yml", "failure", "pull_request", { log: FAILED_LOG });
    assert.doesNotMatch(await earlier.answer(), /refund/);
    const revised = await earlier.head(exposed);

    assert.match((await cluster.orc(["repo", "set", host.repository.name, "--agent-fork=auto"])).output, /agent fork +bot\/shop/);
    assert.match(await check(), /agents push to the fork bot\//);
    run(revised, "ci.yml", "failure", "pull_request", { log: FAILED_LOG });
    await earlier.head(revised);
    assert.doesNotMatch(host.pullComments(earlier.number).at(-1).body, /refund/, "that branch is still in the repository");

    const pull = await propose(host, "echo $round > forked");
    const first = await pull.head();
    assert.deepEqual([host.hasBranch(host.branchOf(pull.number)), github.fork.git("rev-parse", host.branchOf(pull.number))], [false, first]);
    run(first, "ci.yml", "failure", "pull_request", { log: FAILED_LOG });
    assert.match(await pull.answer(), /refund_keeps_tax/);
    const second = await pull.head(first);
    run(second, "ci.yml", "success");
    await pull.approve(second);
    await until("it is on the target", () => host.repository.file("main", "forked"));
  });

  test("a fork is named if the host would give it secrets, or would not test it", async (t) => {
    const files = { ".github/workflows/ci.yml": workflow("CI", "pull_request", WITH_SECRET), ".github/workflows/unit.yml": workflow("Unit", "push") };
    const { host, github, check } = await connectGitHub(t, cluster, files);
    await cluster.orc(["repo", "set", host.repository.name, "--agent-fork=auto"]);
    github.settings = { private: true };
    const report = await check();
    for (const finding of [/unit.yml runs only for pushes/, /cannot read whether the pull requests of bot/]) assert.match(report, finding);
    github.forkRules = { run_workflows_from_fork_pull_requests: false, send_secrets_and_variables: false };
    assert.match(await check(), /start no workflow/);
    github.forkRules = { run_workflows_from_fork_pull_requests: true, send_secrets_and_variables: true };
    assert.match(await check(), /ci.yml gives UPLOAD_TOKEN.*send no secrets/s);
  });

  test("a check that the target always fails is waived by a commit there", async (t) => {
    const { host, run } = await connectGitHub(t, cluster, { ...ON_BOTH, ".github/workflows/audit.yml": workflow("Audit", "[push, pull_request]") });
    run(host.git("rev-parse", "main"), "audit.yml", "failure", "push");
    host.push({ "README.md": "No test watches this file." });
    const pull = await propose(host);
    const first = await pull.head();
    for (const [name, conclusion] of [["ci.yml", "success"], ["audit.yml", "failure"]]) run(first, name, conclusion);
    await pull.shows(/and so does main.*`checks.ignore`/);
    host.push({ ".orc/land.yaml": LAND.replace("with: {", "with: { checks: { ignore: [audit.yml] },") });
    await pull.approve(first);
    const merge = await pull.head(first);
    for (const [name, conclusion] of [["ci.yml", "success"], ["audit.yml", "failure"]]) run(merge, name, conclusion);
    await pull.shows(/Merged as/);
    assert.deepEqual(host.pullComments(pull.number), []);
  });

  test("a failed check of the title is named beforehand, and waits for a person", async (t) => {
    const { host, run, check } = await connectGitHub(t, cluster, { ".github/workflows/pr-title.yml": workflow("Title", "pull_request") });
    assert.match(await check(), /`pr-title.yml` seems to check titles/);
    const pull = await propose(host);
    run(await pull.head(), "pr-title.yml", "failure");
    await pull.shows(/seems to be about the title/);
    assert.deepEqual(host.pullComments(pull.number), []);
  });

  test("a workflow that cannot start is tried once more, and costs no round", async (t) => {
    const { host, github } = await connectGitHub(t, cluster, { ".github/workflows/ci.yml": workflow("CI", "pull_request") });
    const pull = await propose(host);
    const first = await pull.head();
    github.startRun(first, "ci.yml").end("startup_failure");
    github.startRun(await pull.head(first), "ci.yml").end("startup_failure");
    await pull.shows(/the host has ended `ci.yml` without a failed step/);
    assert.deepEqual(host.pullComments(pull.number), []);
  });

  test("a red target and a flaky merge cost no round, and keep the approval", async (t) => {
    const { host, run } = await connectGitHub(t, cluster, ON_BOTH);
    run(host.git("rev-parse", "main"), "ci.yml", "failure", "push");
    const pull = await propose(host);
    const first = await pull.head();
    run(first, "ci.yml", "failure");
    await pull.shows(/it fails `build`, and so does main/);
    run(host.push({ repaired: "" }), "ci.yml", "success", "push");
    const retested = await pull.head(first);
    run(retested, "ci.yml", "failure", "pull_request", { steps: ["success", null] });
    const rerun = await pull.head(retested);
    run(rerun, "ci.yml", "success");
    await pull.shows(/approving review/);
    host.push({ moved: "" });
    await pull.approve(rerun);
    const merge = await pull.head(rerun);
    run(merge, "ci.yml", "failure");
    run(await pull.head(merge), "ci.yml", "success");
    await pull.merged();
    assert.deepEqual(host.pullComments(pull.number), []);
  });
});

describe("several changes in one run", { concurrency: true }, () => {
  const loop = (script) => ({
    id: "work",
    repeat: { until: "output.land.done", max: 3 },
    steps: [
      { id: "code", sandbox: false, agent: { provider: "sh", prompt: script, change: { onto: "${{ repeat.previous.land.onto }}" } } },
      { id: "land", action: "repo.land", with: { change: "${{ steps.code.outputs.change }}" } },
    ],
  });
  const plans = {
    items: { id: "tasks", foreach: { items: "['a', 'b']", as: "task", key: "task" }, workspace: true, steps: [loop("echo > ${{ task }}")] },
    rounds: { id: "tasks", repeat: { until: "repeat.index == 1", max: 2 }, steps: [loop("if [ -e a ]; then echo > b; else echo > a; fi")] },
  };
  for (const [name, plan] of Object.entries(plans)) {
    test(`each of two ${name} lands, and none closes the issue`, async (t) => {
      const site = await connectGitHub(t, cluster, { ...CI, ".orc/land.yaml": JSON.stringify({ name: "Plan", triggers: { issue: { label: "agent" } }, steps: [plan] }) });
      const { host } = site;
      testHeads(t, site);
      const issue = await host.open("");
      for (const number of [1, 2]) {
        await until("it has a pull request", () => host.pulls()[number - 1]);
        assert.match(host.pull(number).body, new RegExp(`^Part of #${issue}`));
        await follow(host, number).approve(host.pull(number).sha);
      }
      const run = await ended(host);
      assert.equal(run.status, "completed", run.error?.message);
      assert.equal(host.git("ls-tree", "--name-only", "main", "a", "b"), "a\nb");
    });
  }

  test("a second change on the same branch fails, and is not reported as merged", async (t) => {
    const site = await connectGitHub(t, cluster, { ...CI, ".orc/land.yaml": LAND.replace("until: output.land.done", "until: 'false'") });
    testHeads(t, site);
    const pull = await propose(site.host, "echo $round > fix");
    await pull.approve(await pull.head());
    assert.match((await ended(site.host)).error.message, /give each change its own `branch`/);
  });
});
