// One workflow file turns issues into merged changes on a real Gitea, and on the doubles of GitHub and GitLab.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { sign } from "@octokit/webhooks-methods";

import { HOSTS } from "./changes/hosts.js";
import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";
import { pathOf, runOf, runsOf } from "./gitea/connect.js";

const AGENT = readFileSync(new URL("changes/agent.yaml", import.meta.url), "utf8");
const HOOK_SECRET = "secret of the hooks";

const file = scope();
let cluster, host;

before(async () => {
  cluster = await startCluster(file, { access: true, env: { ORC_SECRET_HOOK: HOOK_SECRET } });
  const flags = ["--allow=repo,run,echo", "--agent=sh=sh"];
  cluster.start(file, ["worker", ...flags], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

const workflow = (triggers, ...steps) => JSON.stringify({ name: "File", triggers, steps });
const report = (run) => cluster.call("GET", `/runs/${run}`);
const step = (run, id) => cluster.call("GET", `/runs/${run}/steps/${id}`);
const runsOfIssue = async (number) =>
  (await runsOf(cluster, host.repository)).filter(({ labels }) => labels.issue === String(number));
const runOfIssue = (number) => eventually(`#${number} has a run`, async () => (await runsOfIssue(number))[0]?.id);

/** Waits until the newest delivery of a ref or an issue has this reason. */
const handled = (ref, reason) =>
  eventually(`${ref}: ${reason}`, async () => {
    const { items } = await cluster.call("GET", `${pathOf(host.repository)}/deliveries`);
    return reason.test(items.find((delivery) => delivery.ref === ref).reason);
  });

async function nextApproval(run) {
  const approval = await eventually(`${run} asks`, async () => {
    const { error } = await report(run);
    const { items } = await cluster.call("GET", "/approvals");
    return error ? { error } : items.find((approval) => approval.request.subject);
  });
  assert.equal(approval.error, undefined);
  return approval;
}

/** Answers the next approval of a run, and returns its subject. */
async function decide(run, verdict, comment) {
  const { id, digest, request } = await nextApproval(run);
  await cluster.call("POST", `/approvals/${id}/${verdict}`, { digest, comment });
  return request.subject;
}

/** Opens an issue that adds a file, and approves its change. */
async function approved(name) {
  const issue = await host.open(`echo new > ${name}`);
  const run = await runOfIssue(issue);
  const change = await decide(run, "approve");
  return { issue, run, change, pull: change.pullRequest.number };
}

/** Lets a run go on to its end, and returns its step `merge`. */
async function merge(run, allowMovedBase = false, method = null) {
  await cluster.call("POST", `/runs/${run}/signals/merge`, { allowMovedBase, method });
  await cluster.ended(run);
  return step(run, "merge");
}

/** Reruns a run whose merge has failed, and returns the new run. */
const again = async (run) => (await cluster.call("POST", `/runs/${run}/rerun`, { fromStep: "pause" })).runId;

/** Lets a run go on to its merge, and waits until that step logs the cause of its wait. */
async function mergeWaits(run, cause) {
  await cluster.call("POST", `/runs/${run}/signals/merge`, { allowMovedBase: false, method: null });
  await eventually(`the merge waits: ${cause}`, async () => {
    const { text } = await cluster.request("GET", `/runs/${run}/logs?step=merge`);
    assert.ok(text.includes(cause), text);
    return true;
  });
}

for (const [kind, connectHost] of Object.entries(HOSTS)) {
  describe(kind, () => {
    const suite = scope();
    before(async () => {
      await eventually("the cluster runs", () => cluster);
      host = await connectHost(suite, cluster, { ".orc/agent.yaml": AGENT, old: "old\n" });
    });
    after(() => suite.close());
    testEveryHost();
    if (kind === "gitlab") testConfidentialIssues();
    ({ gitea: testGitea, github: testCancelledMerge, gitlab: testLostAnswers })[kind]();
    if (kind !== "gitea") testDouble();
  });
}

function testEveryHost() {
  test("a second round updates the pull request, and its approved commit is merged", async () => {
    const issue = await host.open(String.raw`rm old; printf '\0\1' > 'ä b'; printf 'a \r\n' > tool; chmod +x tool`);
    const run = await runOfIssue(issue);
    const rejected = await decide(run, "reject", "ln -s tool link");
    const { commit, tree, pullRequest } = await decide(run, "approve");
    assert.deepEqual(pullRequest, rejected.pullRequest);
    assert.notEqual(tree, rejected.tree);
    const branch = await host.branchOf(pullRequest.number);
    const { output, error } = await merge(run);
    assert.deepEqual(output, { merged: true, commit, number: pullRequest.number }, error?.message);
    assert.equal(await host.git("rev-parse", "main", "main^{tree}"), `${commit}\n${tree}`);
    assert.ok(await host.isMerged(pullRequest.number));
    assert.equal(await host.hasBranch(branch), false);
    assert.match(await host.git("log", "-1", "--format=%an <%ae>", "main"), /^(dev|bot) <(7\+|1-)?\1@(users\.)?noreply\./);
    assert.equal((await report(run)).status, "completed");
    assert.match((await host.comments(issue))[0].body, new RegExp(`^Merged ${commit}`));
    assert.equal((await runsOfIssue(issue)).length, 1);
  });

  test("a push after the approval prevents the merge", async () => {
    const { run, change, pull } = await approved("pushed");
    await host.push({ unseen: "" }, await host.branchOf(pull));
    const { error, output } = await merge(run, true);
    assert.deepEqual([error.code, output], ["HEAD_MOVED", { merged: false }]);
    assert.equal(await host.git("rev-parse", "main"), change.base);
  });

  test("a moved default branch prevents the merge, unless the step allows it", async () => {
    const { run, change } = await approved("moved");
    const moved = await host.push({ other: "" });
    assert.equal((await merge(run)).error.code, "BASE_MOVED");
    const { output } = await merge(await again(run), true);
    assert.equal(await host.git("log", "-1", "--format=%H %P", "main"), `${output.commit} ${moved} ${change.commit}`);
  });

  test("the host squashes the approved tree if it allows no fast-forward", async (t) => {
    const { run, change } = await approved("squashed");
    t.after(() => host.allowFastForward(true));
    await host.allowFastForward(false);
    const { output, error } = await merge(run, false, "squash");
    assert.ifError(error);
    assert.notEqual(output.commit, change.commit);
    assert.equal(await host.git("log", "-1", "--format=%H %P %T", "main"), `${output.commit} ${change.base} ${change.tree}`);
  });

  test("without a method, the host makes a merge commit if it allows no fast-forward", async (t) => {
    const { run, change } = await approved("handed");
    t.after(() => host.allowFastForward(true));
    await host.allowFastForward(false);
    const { output, error } = await merge(run);
    assert.ifError(error);
    assert.equal(await host.git("log", "-1", "--format=%H %P", "main"), `${output.commit} ${change.base} ${change.commit}`);
  });

  test("a status that no rule requires prevents the merge while it is red or pending", async () => {
    const { run, change } = await approved("red");
    await host.setStatus(change.commit, "failure");
    const { error, output } = await merge(run);
    assert.deepEqual([error?.code, output], ["STATUS_FAILED", { merged: false }]);
    assert.match(error.message, /has not passed `other`/);

    await host.setStatus(change.commit, "pending");
    const next = await again(run);
    await mergeWaits(next, "no result of `other` yet");
    await eventually("the merge frees its slot", async () => {
      const { text } = await cluster.request("GET", `/runs/${next}`);
      return text.includes("its merge is not allowed yet; its log says why");
    });
    assert.equal(await host.git("rev-parse", "main"), change.base);
    await host.setStatus(change.commit, "success");
    assert.equal((await cluster.ended(next)).status, "completed");
    assert.equal(await host.git("rev-parse", "main"), change.commit);
  });

  test("a writer's veto is shown in the approval and prevents the merge, but a reader's does not", async () => {
    const run = await runOfIssue(await host.open("echo new > vetoed"));
    const { id, request } = await nextApproval(run);
    const [change, pull] = [request.subject, request.subject.pullRequest.number];
    for (const author of ["guest", "ann"]) await host.review(pull, author, true);
    await host.setStatus(change.commit, "failure");
    const { stdout } = await cluster.orc(["approval", "get", id]);
    assert.match(stdout, /failure +other\n.*review +ann has REQUESTED CHANGES\n/s);
    assert.doesNotMatch(stdout, /guest/);
    await host.setStatus(change.commit, "success");
    await decide(run, "approve");
    const { error, output } = await merge(run);
    assert.deepEqual([error?.code, output], ["CHANGES_REQUESTED", { merged: false }]);
    assert.match(error.message, /^ann has requested changes/);
    await host.review(pull, "ann", false);
    assert.equal((await merge(await again(run))).output.commit, change.commit);
  });

  test("closing an issue cancels its run", async () => {
    const issue = await host.open("sleep 60");
    const run = await runOfIssue(issue);
    await host.close(issue);
    assert.equal((await cluster.ended(run)).status, "cancelled");
  });
}

function testConfidentialIssues() {
  test("a confidential issue starts only the files that ask for it", async (t) => {
    const hidden = await host.open("echo new > hidden", "dev", { confidential: true });
    await handled(`issues/${hidden}`, /the issue is confidential/);
    assert.deepEqual(await runsOfIssue(hidden), []);
    await host.close(hidden);

    const triage = (triggers) => host.push({ ".orc/triage.yaml": workflow(triggers, { delay: "1ms" }) });
    triage({ issue: { label: "agent", confidential: true } });
    t.after(() => triage({}));
    const wanted = await host.open("echo new > hidden", "dev", { confidential: true });
    await cluster.ended(await runOfIssue(wanted));
    assert.deepEqual((await runsOfIssue(wanted)).map(({ git }) => git.file), [".orc/triage.yaml"]);
    await host.close(wanted);
  });

  test("an issue that becomes confidential during its run gets no merge request", async () => {
    const [gate, count] = [`${temporaryFolder()}/open`, host.repository.pulls.length];
    const issue = await host.open(`timeout 60 sh -c 'until [ -e ${gate} ]; do sleep 0.1; done'; echo new > late`);
    const run = await runOfIssue(issue);
    host.repository.issues[issue - 1].confidential = true;
    writeFileSync(gate, "");
    assert.match((await cluster.ended(run)).error.message, /has become confidential/);
    assert.equal(host.repository.pulls.length, count);
  });
}

function testDouble() {
  test("a push to the pull request prevents a fast-forward, and one during it is reported and kept", async (t) => {
    t.after(() => Object.assign(host.double, { intercept: undefined, interceptPush: undefined }));
    const { issue, run, pull } = await approved("overtaken");
    const { branch, sha } = host.pull(pull);
    let pushed;
    host.double.intercept = (request, handle) => {
      if (request.path.endsWith(`/issues/${issue}`)) pushed ??= host.push({ early: "" }, branch);
      return handle(request);
    };
    assert.equal((await merge(run)).error?.code, "HEAD_MOVED");

    host.git("update-ref", `refs/heads/${branch}`, sha);
    host.double.interceptPush = (_, receive) => {
      pushed = host.push({ late: "" }, branch);
      return receive();
    };
    assert.equal((await merge(await again(run))).error?.code, "MERGED_UNAPPROVED");
    assert.deepEqual([host.git("rev-parse", "main"), host.git("rev-parse", branch)], [sha, pushed]);
    host.closePull(pull);
  });

  test("a push after the node's check prevents a squash, and is reported after a merge", async (t) => {
    t.after(() => (host.double.intercept = undefined));
    const { issue, run, change, pull } = await approved("raced");
    let [pushed, moment] = [undefined, `/issues/${issue}`];
    host.double.intercept = (request, handle) => {
      if (request.path.endsWith(moment)) pushed ??= host.push({ unapproved: "" });
      const answer = handle(request);
      return request.path.endsWith(`/pulls/${pull}/merge`) ? null : answer; // GitHub's answer is also lost
    };
    assert.equal((await merge(run, false, "squash")).error?.code, "BASE_MOVED");
    assert.equal(host.git("rev-parse", "main"), pushed);

    host.git("update-ref", "refs/heads/main", change.base);
    // The leader reads the issue after a retry too, which is before the node's check.
    [pushed, moment] = [undefined, "/merge"];
    const { error, output } = await merge(await again(run), false, "merge");
    assert.equal(error?.code, "MERGED_UNAPPROVED");
    assert.deepEqual(output, { merged: true, commit: host.git("rev-parse", "main"), number: pull });
  });

  test("the text of an issue has the comments of writers, but none of a stranger or of orc", async () => {
    const at = new Date().toISOString();
    const written = [["guest", "Please"], ["ann", "Agreed"], ["dev", "Done\n\n<!-- orc 12 -->"]];
    const comments = written.map(([author, body], index) => ({ id: index + 1, author, body, at }));
    const issue = await host.open("sleep 60", "dev", { comments });
    const run = await runOfIssue(issue);
    const { title, text } = (await report(run)).trigger.issue;
    await host.close(issue);
    await cluster.ended(run);
    assert.equal(text, `${title}\n\nsleep 60\n\nann commented:\nAgreed`);
  });

  test("a label from a user without write access starts nothing", async () => {
    const issue = await host.open("true", "guest");
    await handled(`issues/${issue}`, /write access/);
    assert.deepEqual(await runsOfIssue(issue), []);
  });

  test("a guest's edit just after the label starts nothing, but an earlier one is accepted", async () => {
    const now = Date.now();
    const [earlier, at, changedAt] = [2000, 1000, 0].map((ms) => new Date(now - ms).toISOString());
    const open = (edit) => host.open("sleep 60", "guest", { sender: "dev", at, changedAt, ...edit });
    for (const edit of [{ editedAt: at }, { renamedAt: changedAt }]) {
      await handled(`issues/${await open(edit)}`, /No writer has confirmed the present text/);
    }
    const issue = await open({ editedAt: earlier, renamedAt: earlier });
    await runOfIssue(issue);
    await host.close(issue);
  });

  test("a grant of pull requests warns if the token may not push", async (t) => {
    t.after(() => (host.double.isReadOnly = false));
    const grant = async () => (await cluster.orc(["repo", "set", host.repository.name, "--grant-actions=agent,repo.*"])).output;
    assert.doesNotMatch(await grant(), /warning/);
    host.double.isReadOnly = true;
    assert.match(await grant(), /warning: repo.pull_request will fail, because the token has no permission to write the branches/);
  });

  test("all calls fit the host's description", () => assert.deepEqual(host.double.violations, []));
}

function testLostAnswers() {
  test("lost answers double neither a pull request nor the 1,001st comment", async (t) => {
    const [lost, count] = [new Set(), host.repository.pulls.length];
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const answer = handle(request);
      if (request.method !== "POST" || lost.has(request.path)) return answer;
      lost.add(request.path);
      return null;
    };
    const { issue, run } = await approved("once");
    for (let index = 0; index < 1000; index++) host.repository.addComment(issue, "Earlier");
    await merge(run);
    assert.equal((await report(run)).status, "completed");
    assert.deepEqual([lost.size, host.repository.pulls.length, host.comments(issue).length], [2, count + 1, 1001]);
  });
}

function testCancelledMerge() {
  test("a step that is cancelled during its merge says whether it merged", async (t) => {
    const [blocked, free] = [await approved("blocked"), await approved("free")];
    host.repository.pulls[blocked.pull - 1].isBlocked = true;
    t.after(() => (host.double.intercept = undefined));
    const cancelAt = async (run, isDue) => {
      host.double.intercept = async (request, handle) => {
        if (isDue(request)) await cluster.request("POST", `/runs/${run}/cancel`, {});
        return handle(request);
      };
      const { status, output } = await merge(run, true);
      return [status, output.merged];
    };
    let reads = 0;
    const isSecondTry = ({ path }) => path.endsWith(`/issues/${blocked.issue}`) && ++reads === 2;
    assert.deepEqual(await cancelAt(blocked.run, isSecondTry), ["cancelled", false]);
    host.push({ later: "" });
    assert.deepEqual(await cancelAt(free.run, ({ method }) => method === "PUT"), ["cancelled", true]);
    assert.deepEqual([host.isMerged(blocked.pull), host.isMerged(free.pull)], [false, true]);
  });
}

function testGitea() {
  const asGuest = (method, path, body) => host.repository.call(method, path, body, host.guest);
  // Gitea stores whole seconds.
  const nextSecond = () => sleep(1010 - (Date.now() % 1000));

  test("a lost label is found, and a guest cannot start the run again by reopening the issue", async (t) => {
    const poll = (interval) => cluster.call("PATCH", pathOf(host.repository), { poll: interval });
    t.after(() => (host.courier.isHolding = false));
    host.courier.isHolding = true;
    const { number } = await asGuest("POST", "/issues", { title: "Slow", body: "sleep 60" });
    await asGuest("POST", `/issues/${number}/comments`, { body: "Please" });
    await host.repository.call("POST", `/issues/${number}/comments`, { body: "Agreed" });
    await nextSecond(); // the label and its issue then get the same time
    await host.repository.call("POST", `/issues/${number}/labels`, { labels: host.labels });
    await poll("1s");
    const run = await runOfIssue(number);
    const { comments } = await eventually("the issue is read", async () => (await step(run, "issue")).output);
    const shown = comments.map(({ author, canWrite, body }) => `${author} ${canWrite} ${body}`);
    assert.deepEqual(shown, ["guest false Please", "dev true Agreed"]);
    assert.equal((await report(run)).trigger.issue.text, "Slow\n\nsleep 60\n\ndev commented:\nAgreed");
    await asGuest("PATCH", `/issues/${number}`, { state: "closed" });
    assert.equal((await cluster.ended(run)).status, "cancelled");
    await poll(0);

    host.courier.isHolding = false;
    await asGuest("PATCH", `/issues/${number}`, { state: "open", body: "Something else" });
    await host.repository.call("POST", `/issues/${number}/labels`, { labels: ["bug"] });
    await handled(`issues/${number}`, /no new label/);
    assert.equal((await runsOfIssue(number)).length, 1);
  });

  test("a guest's edit in the second after the label starts nothing", async (t) => {
    t.after(() => (host.courier.isHolding = false));
    host.courier.isHolding = true;
    const { number } = await asGuest("POST", "/issues", { title: "Edited", body: "true" });
    await host.repository.call("POST", `/issues/${number}/labels`, { labels: host.labels });
    await nextSecond();
    await asGuest("PATCH", `/issues/${number}`, { body: "false" });
    await (await host.courier.labelOf(number)).send();
    await handled(`issues/${number}`, /No writer has confirmed the present text/);
    assert.deepEqual(await runsOfIssue(number), []);
  });

  test("the merge waits for a required review", async (t) => {
    const demand = (count) => host.repository.call("PATCH", "/branch_protections/main", { required_approvals: count });
    t.after(() => demand(0));
    await demand(1);
    const { run, change, pull } = await approved("reviewed");
    await mergeWaits(run, "cannot be merged yet (Gitea answered `Does not have enough approvals`)");
    await host.review(pull, "ann", false);
    assert.equal((await cluster.ended(run)).status, "completed");
    assert.equal(await host.git("rev-parse", "main"), change.commit);
  });

  test("a side branch may not write", async () => {
    const comment = { action: "repo.comment", with: { issue: 1, body: "Hello" } };
    const sha = await host.push({ ".orc/side.yaml": workflow({ push: {} }, comment) }, "side");
    const { error } = await cluster.ended((await runOf(cluster, host.repository, sha)).id);
    assert.match(error.message, /only a trusted run/);
  });

  test("a red default branch starts one repair, whose change must be intact and approved", async () => {
    const propose = (id, change) => ({ id, action: "repo.pull_request", with: { title: "Repair", change } });
    const own = (field) => `\${{ steps.code.outputs.change${field} }}`;
    const steps = [
      { id: "cause", action: "echo", with: { failure: "${{ trigger.failure }}" } },
      { id: "code", sandbox: false, agent: { provider: "sh", prompt: "rm broken .orc/ci.yaml; echo Done", change: true } },
      propose("altered", { base: own(".base"), patch: own(".patch"), files: [], tree: "1".repeat(40) }),
      propose("pr", own("")),
      { id: "merge", action: "repo.merge", with: { approval: { approved: true, subject: "${{ steps.pr.outputs.change }}" } } },
    ].map((each) => ({ ...each, continueOnError: true }));
    const sha = await host.push({
      ".orc/ci.yaml": workflow({ push: {}, pullRequest: {} }, { id: "test", run: "pwd; ! cat broken" }),
      ".orc/repair.yaml": workflow({ failure: { file: ".orc/ci.yaml" } }, ...steps),
      broken: "the cause\n",
    });
    const { id } = await runOf(cluster, host.repository, sha, { event: "failure" });
    await cluster.ended(id);
    const [cause, , altered, pr, merged] = (await report(id)).steps;
    assert.equal(cause.output.failure.step, "test");
    assert.match(cause.output.failure.message, /the cause/);
    assert.deepEqual([altered.error.code, merged.error.code], ["TREE_MISMATCH", "NOT_APPROVED"]);

    await handled(`refs/heads/${pr.output.branch}`, /only as a pull request/);
    // The default branch's file tests the commit without an approval, although the agent has deleted it.
    const tested = await cluster.ended((await runOf(cluster, host.repository, pr.output.commit)).id);
    assert.deepEqual([tested.status, tested.git.trust], ["completed", "fork"]);
    assert.match((await step(tested.id, "test")).output.stdout, /^\/workspace$/m);
    await host.repository.status(pr.output.commit, "orc/ci.yaml (pull request)", "success");
    assert.equal((await runsOf(cluster, host.repository, sha)).length, 2);
  });
}

test("hooks signal and cancel the live run of a group, once for each delivery", async () => {
  const hooks = [{ id: "start" }, { id: "stop", cancel: true }, { id: "ci", signal: "ci", group: "${{ trigger.body.of }}" }];
  await cluster.call("POST", "/workflows", {
    name: "ticket",
    triggers: { webhook: hooks.map((hook) => ({ ...hook, secret: "HOOK" })) },
    concurrency: { group: "${{ trigger.body.id }}" },
    steps: [{ id: "ci", wait: { signal: "ci" } }],
  });
  const deliver = async (hook, id, fields) => {
    const body = JSON.stringify(fields);
    const headers = { "x-delivery-id": id, "x-hub-signature-256": await sign(HOOK_SECRET, body) };
    return cluster.call("POST", `/hooks/ticket/${hook}`, body, headers);
  };
  const runs = [];
  for (const id of "aab") runs.push((await deliver("start", runs.length, { id })).runId);
  await deliver("stop", 1, { id: "a" });
  runs.push((await deliver("start", runs.length, { id: "a" })).runId);
  assert.match((await deliver("stop", 1, { id: "a" })).reason, /repeats/);
  assert.match((await deliver("stop", 2, { id: "c" })).reason, /no live run/);
  for (const of of "ab") await deliver("ci", of, { of });
  const ended = await Promise.all(runs.map((run) => cluster.ended(run)));
  assert.equal(ended.map(({ status }) => status).join(), "cancelled,cancelled,completed,completed");
  assert.deepEqual((await step(runs[2], "ci")).output, { of: "b" });
});
