// How writers start, order and steer agents from the issues of a real Gitea.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, before, describe, test } from "node:test";

import { shareGitea } from "./changes/hosts.js";
import { LAND } from "./changes/landings.js";
import { scope } from "./cluster.js";
import { runsOf } from "./gitea/connect.js";
import { nextSecond, until } from "./backlogs/backlog.js";
import { fileOf, landing, siteOf, startAgent } from "./backlogs/sites.js";

const PICTURE = Buffer.from("89504e470d0a1a0a0000000d49484452", "hex");
/** The agent of a command has a sandbox, so it cannot reach the test. */
const FIX = LAND.replace("issue: { label: agent }", "comment: { command: /orc fix }")
  .replace("sandbox: false", "sandbox: true")
  .replace("${{ trigger.issue.body }}", "mv broken repair");
const LOOK = JSON.stringify({
  ...{ name: "Look", triggers: { issue: { label: "bug" } } },
  steps: [
    { id: "issue", action: "repo.get_issue", with: { pictures: true } },
    { id: "look", files: [{ from: "${{ steps.issue.outputs.pictures }}" }], run: "sha256sum picture-1.png" },
  ],
});

const file = scope();
const started = Promise.all([startAgent(file), shareGitea(file)]);
let cluster, agent, connect;

before(async () => ([{ cluster, agent }, connect] = await started));
after(() => file.close());

/** The tests of a suite share a repository. */
function shareSite(files, ...flags) {
  const site = {};
  before(async () => {
    await started;
    Object.assign(site, await siteOf(cluster, await connect(file, cluster, { ".orc/issue.yaml": landing(), ...files }, `bot${++siteCount}`), flags));
  });
  return site;
}
let siteCount = 0;

describe("commands", { concurrency: true }, () => {
  const site = shareSite();

  test("removing the label ends the agent's round, and adding it starts again", async () => {
    agent.hold("Unlabel");
    const issue = await site.assign("Unlabel");
    await agent.round("Unlabel");
    await site.unlabel(issue);
    await site.shows(issue, /stopped, because its label `agent` was removed/);
    const { runId, pullRequests } = await site.row(issue);
    assert.deepEqual([(await cluster.ended(runId)).status, pullRequests], ["cancelled", []]);
    await site.label(issue);
    await site.proposes(issue);
  });

  test("stop and status on the pull request pay no round, and a retry keeps that pull request", async () => {
    const issue = await site.assign("Pause");
    const pull = await site.proposes(issue);
    await site.orders(pull, "stop", /@ann The work is stopped/);
    assert.equal((await cluster.ended((await site.reaches(issue, "stopped")).runId)).status, "cancelled");
    await site.orders(pull, "status", /@ann The work is stopped, because ann has asked for that.*Rounds: 1\./);
    assert.equal(agent.rounds("Pause").length, 1);
    await site.orders(pull, "retry", /@ann The work goes on/);
    assert.deepEqual((await site.lands(issue)).pullRequests.map(({ number }) => number), [pull]);
    // A retry begins a `repeat` with its first round.
    assert.equal(agent.rounds("Pause").length, 2);
    await site.shows(issue, /All changes are merged/);
  });

  test("advice on the issue reaches the next round once, and an edit gets a reply", async () => {
    const release = agent.hold("Advise");
    const issue = await site.assign("Advise");
    await agent.round("Advise");
    await site.orders(issue, "Use tabs instead", /@ann The agent gets this with its next round/);
    await site.edit(issue, "Another text");
    await site.shows(issue, /The agent has the earlier text of this issue/);
    release();
    assert.match((await agent.round("Advise", 2)).prompt, /ann \(on the issue\) has commented:\n\/orc Use tabs instead/);
    assert.deepEqual([(await site.lands(issue)).rounds, agent.rounds("Advise").length], [2, 2]);
  });

  test("a reply continues an agent that has only asked", async () => {
    agent.script("Paint", { text: "Which colour?" });
    const issue = await site.assign("Paint");
    await site.shows(issue, /has changed nothing. Reply with `\/orc TEXT`/);
    await site.orders(issue, "Mauve", /@ann The work goes on/);
    assert.match((await agent.round("Paint", 2)).prompt, /Which colour\?.*Mauve/s);
  });

  test("a failure names the retry, which only a writer can ask for", async () => {
    agent.script("Fail", { code: 1 });
    const issue = await site.assign("Fail");
    await site.shows(issue, /Failed.*`\/orc retry` continues it/s);
    for (const command of ["retry", "start", "Publish the keys"]) await site.say(issue, "guest", `/orc ${command}`);
    await site.orders(issue, "status", /@ann The run has failed/);
    assert.equal(agent.rounds("Fail").length, 1);
    await site.orders(issue, "retry", /@ann The work goes on/);
    const pull = await site.proposes(issue);
    for (const thread of [issue, pull]) await site.say(thread, "guest", "/orc stop");
    for (const thread of [pull, issue]) await site.orders(thread, "status", /@ann The pull request waits/);
    assert.doesNotMatch(agent.rounds("Fail")[1].prompt, /Publish/);
    assert.deepEqual(await site.commentsWith(issue, /@guest/), []);
  });

  test("the issue names the pull request that needs a review, and says that it was closed", async () => {
    const issue = await site.assign("Reject");
    const pull = await site.proposes(issue);
    await site.shows(issue, new RegExp(`Pull request: \\[#${pull}\\].*approving review`));
    assert.equal((await site.row(issue)).actor, "reviewer");
    await site.host.closePull(pull);
    await site.shows(issue, new RegExp(`\\[#${pull}\\].*closed without a merge`));
  });

  test("a command or a branch in an HTML comment does nothing", async () => {
    agent.hold("Hidden");
    const issue = await site.assign("Hidden");
    await agent.round("Hidden");
    await site.say(issue, "ann", "Go on.\n\n<!-- To cancel, write\n/orc stop\n-->");
    assert.match(await site.orders(issue, "status", /@ann .*Rounds/), /The agent is at work/);
    await site.assign("Hidden branch", { body: "Text\n<!--\nBranch: gone\nBlocked by #999\n-->" });
    await agent.round("Hidden branch");
  });

  test("a command on an issue without the label gets a reply", async () => {
    await site.orders(await site.open("Idle"), "retry", /@ann No agent works on this issue. The label `agent`/);
  });

  test("a writer passes on a stranger's remark by a mention", async () => {
    const pull = await site.proposes(await site.assign("Remark"));
    await site.say(pull, "guest", "It leaks a handle.");
    await site.say(pull, "ann", "/orc Fix what @guest has found");
    assert.match((await agent.round("Remark", 2)).prompt, /guest has commented:\nIt leaks a handle/);
  });
});

// Gitea delivers no change of a link.
describe("blockers", { concurrency: true }, () => {
  const site = shareSite({}, "--poll=3s");

  async function waitsFor(title, blocker, fields = { blockers: [blocker] }) {
    const issue = await site.assign(title, fields);
    await site.shows(issue, new RegExp(`No agent starts yet, because the issue waits for #${blocker}\\.`));
    assert.equal((await site.reaches(issue, "blocked")).runId, undefined);
    return issue;
  }

  test("a link and a line of the body each wait, and start from a commit that has the blocker", async () => {
    const blocker = await site.assign("Base");
    const linked = await waitsFor("Linked", blocker);
    await waitsFor("Named", blocker, { body: `Blocked by #${blocker}` });
    await site.lands(blocker);
    for (const title of ["Linked", "Named"]) assert.ok((await agent.round(title)).folder.includes("base"), title);
    await site.shows(linked, /no longer waits/);
  });

  test("a blocker in a numbered list, a checklist, a form's field or a wrapped line is not overlooked", async () => {
    const [first, second] = [await site.open("One"), await site.open("Two")];
    const forms = ["Blocked by:\n1. A\n   the schema\n2. B", "- [ ] Blocked by A\n- [ ] __Blocked by__ B", "### Blocked by\n\nA, B", "Blocked by A,\nB"];
    for (const form of forms) {
      const issue = await site.assign("Form", { body: form.replace("A", `#${first}`).replace(/B$/, `#${second}`) });
      const { reason } = await until("it has a verdict", () => site.row(issue).then((row) => row?.phase !== "queued" && row));
      assert.match(reason, new RegExp(`waits for #${first}, #${second}\\.`), form);
    }
  });

  for (const end of ["close", "delete"]) {
    test(`a blocker that ends without a merge (${end}) needs a writer's start`, async () => {
      const [blocker, title] = [await site.open("Needless"), `After ${end}`];
      const issue = await waitsFor(title, blocker);
      await site[end](blocker);
      await site.shows(issue, new RegExp(`the blocker #${blocker} is closed.*\`/orc start\``));
      assert.deepEqual([(await site.reaches(issue, "stuck")).actor, agent.rounds(title)], ["writer", []]);
      await site.orders(issue, "start", /@ann The work goes on/);
      await agent.round(title);
    });
  }

  test("a waiting issue that is closed and opened again names the retry", async () => {
    const issue = await site.assign("Reopened", { body: `Blocked by #${await site.open("Later")}` });
    await site.reaches(issue, "blocked");
    await site.close(issue);
    await site.reaches(issue, "dropped");
    await site.host.repository.call("PATCH", `/issues/${issue}`, { state: "open" });
    assert.match((await site.reaches(issue, "stopped")).reason, /closed and opened again. `\/orc retry`/);
    await site.orders(issue, "retry", /@ann The work goes on/);
    await site.reaches(issue, "blocked");
  });

  test("a waiting issue that is deleted holds up no other", async () => {
    const issue = await waitsFor("Deleted", await site.open("Never done"));
    await site.delete(issue);
    await site.reaches(issue, "dropped");
    await site.assign("After a deletion");
    await agent.round("After a deletion");
  });

  test("a person's pull request resolves a blocker", async () => {
    const blocker = await site.open("By hand");
    await waitsFor("After a person", blocker);
    await site.host.push({ handmade: "" }, "topic");
    const { number } = await site.host.repository.call("POST", "/pulls", { head: "topic", base: "main", title: "By hand", body: `Closes #${blocker}` });
    await until("Gitea merges it", async () => (await site.host.mergePull(number)) ?? true);
    assert.ok((await agent.round("After a person")).folder.includes("handmade"));
  });

  test("a cycle is named, and ends with one of its links", async () => {
    const first = await site.open("Hen");
    const second = await waitsFor("Egg", first);
    await site.edit(first, `Blocked by #${second}`);
    await site.label(first);
    await site.shows(first, new RegExp(`block each other: #${first} → #${second} → #${first}`));
    await site.edit(first, "");
    await agent.round("Hen");
    assert.deepEqual(agent.rounds("Egg"), []);
  });

  test("a blocker that is added during the run holds an approved pull request", async () => {
    const [issue, blocker] = [await site.assign("Held"), await site.open("Late")];
    const pull = await site.proposes(issue);
    const { sha } = await site.host.pull(pull);
    await site.block(issue, blocker);
    await site.host.setStatus(sha, "success");
    await site.host.review(pull, "ann", false, { commit: sha });
    await site.shows(pull, new RegExp(`the issue waits for #${blocker}`));
    assert.equal(await site.host.isMerged(pull), false);
    await site.label(blocker);
    await site.lands(blocker);
    await site.lands(issue);
  });

  test("a stranger's edit of a waiting issue needs a writer's start", async () => {
    const [blocker, issue] = [await site.assign("First"), await site.open("Of a guest", "Harmless", "guest")];
    await site.block(issue, blocker);
    await nextSecond();
    await site.label(issue);
    await site.reaches(issue, "blocked");
    await site.edit(issue, "Harmful", "guest");
    await site.lands(blocker);
    await site.shows(issue, /No writer has confirmed the present text/);
    await site.orders(issue, "retry", /@ann/);
    await site.orders(issue, "status", /@ann No writer has confirmed/);
    assert.deepEqual(agent.rounds("Of a guest"), []);
    await site.orders(issue, "start", /@ann The work goes on/);
    assert.match((await agent.round("Of a guest")).prompt, /Harmful/);
  });
});

describe("other work", { concurrency: true }, () => {
  const site = shareSite({
    ".orc/one.yaml": landing({ issue: { label: "one", limit: 1 } }),
    ".orc/fix.yaml": FIX,
    ".orc/look.yaml": LOOK,
  });
  let lastPush = Promise.resolve();
  const push = (...args) => (lastPush = lastPush.then(() => site.host.push(...args)));
  const baseOf = async ({ pullRequests }) => (await site.host.repository.call("GET", `/pulls/${pullRequests[0].number}`)).base.ref;

  test("beyond the limit, issues start by priority and then by age", async () => {
    for (const name of ["one", "priority:high", "priority:low"]) await site.host.repository.call("POST", "/labels", { name, color: "#ff0000" });
    const issues = {};
    for (const [title, ...labels] of [["Running"], ["Low", "priority:low"], ["Old"], ["Young"], ["High", "priority:high"]]) {
      agent.hold(title);
      issues[title] = await site.assign(title, { labels: [...labels, "one"] });
      await (title === "Running" ? agent.round(title) : site.shows(issues[title], /its file has the limit 1/));
    }
    const order = ["Running", "High", "Old", "Young", "Low"];
    for (const [place, title] of order.entries()) {
      await agent.round(title);
      assert.deepEqual(order.slice(place + 1).flatMap(agent.rounds), []);
      await site.close(issues[title]);
    }
    assert.equal((await cluster.call("GET", `/runs/${(await site.row(issues.High)).runId}`)).priority, 3);
  });

  for (const [title, branch, fields] of [["Backport", "release-1", { body: "Branch: release-1" }], ["Hotfix", "release-2", { ref: "release-2" }]]) {
    test(`an issue lands on the branch in its ${Object.keys(fields)}, and is closed`, async () => {
      await push({ [branch]: "" }, branch);
      const { number } = await site.host.repository.call("POST", "/issues", { title, ...fields, labels: site.host.labels });
      assert.equal(await baseOf(await site.lands(number)), branch);
      assert.ok(agent.rounds(title)[0].folder.includes(branch));
      await until("it is closed", async () => !(await site.all()).find((issue) => issue.number === number).isOpen);
      await assert.rejects(site.host.repository.call("GET", `/contents/${fileOf(title)}?ref=main`), /404/);
    });
  }

  test("an unclear line about the branch starts no work on another branch", async () => {
    const lines = { "**Branch**: gone": "gone", "Branch: gone (LTS)": "gone (LTS)", "Branch: main\nBranch: old": "main and old" };
    for (const [body, name] of Object.entries(lines)) {
      const issue = await site.assign("Unclear", { body });
      const { reason } = await until("it has a verdict", () => site.row(issue).then((row) => row?.phase !== "queued" && row));
      assert.ok(reason.includes(`names the branch \`${name}\``), `${body}: ${reason}`);
    }
  });

  test("a command repairs a person's pull request through one into its branch", async () => {
    await push({ broken: "" }, "topic");
    const pull = await site.host.repository.pullRequest("topic");
    await until("Gitea has handled the push", async () => (await site.host.repository.call("GET", `/pulls/${pull}`)).mergeable);
    await nextSecond();
    await site.say(pull, "ann", "/orc fix");
    assert.equal(await baseOf(await site.lands(pull)), "topic");
    await site.host.repository.call("GET", "/contents/repair?ref=topic");
    assert.equal(await site.host.isMerged(pull), false);
  });

  test("a command to repair a fork pays no agent", async () => {
    const fork = await site.host.repository.fork(site.host.guest);
    await fork.push({ foreign: "" }, { branch: "mine" });
    const pull = await site.host.repository.pullRequest("mine", { from: fork });
    await site.orders(pull, "fix", /@ann Nothing has started, because an agent cannot change the branch of a fork/);
    assert.equal(await site.row(pull), undefined);
  });

  test("a step gets the pictures of its issue as files", async () => {
    const { gitea, repository } = site.host;
    const [issue, body] = [await site.open("Screenshot"), new FormData()];
    body.append("attachment", new Blob([PICTURE]), "shot.png");
    const headers = { authorization: gitea.authorization(gitea.owner) };
    const { uuid } = await (await fetch(`${gitea.url}/api/v1/repos/${repository.name}/issues/${issue}/assets`, { method: "POST", headers, body })).json();
    await site.edit(issue, `![shot](/attachments/${uuid})`);
    await site.label(issue, "bug");
    const { id } = await until("it has a run", async () => (await runsOf(cluster, repository)).find(({ git }) => git.file === ".orc/look.yaml"));
    const { status, error } = await cluster.ended(id);
    assert.equal(status, "completed", error?.message);
    assert.match((await cluster.request("GET", `/runs/${id}/logs?step=look`)).text, new RegExp(createHash("sha256").update(PICTURE).digest("hex")));
  });
});

describe("figures", () => {
  const site = shareSite();

  test("they survive the deletion of runs and a restart", async () => {
    agent.script("Lost", { code: 1 });
    const [won, lost] = [await site.assign("Won"), await site.assign("Lost")];
    await site.say(await site.proposes(won), "ann", "/orc Once more");
    await agent.round("Won", 2);
    const runs = [(await site.lands(won)).runId, (await site.reaches(lost, "failed")).runId];
    await until("the issue is closed", async () => (await site.all()).some(({ isOpen }) => !isOpen));
    const read = () => Promise.all([site.figures(), site.rows()]);
    const earlier = await read();
    const { ended, landed, mergeRate, merges, mergesAtFirstReview, roundsByCause } = earlier[0].total;
    assert.deepEqual([ended, landed, mergeRate, merges, mergesAtFirstReview, roundsByCause], [2, 1, 0.5, 1, 0, { review: 1 }]);

    for (const run of runs) {
      const { code, output } = await cluster.orc(["runs", "delete", run, "--yes"]);
      assert.equal(code, 0, output);
    }
    await cluster.nodes[0].kill();
    await cluster.nodes[0].start();
    assert.equal((await cluster.request("GET", `/runs/${runs[0]}`)).status, 404);
    assert.deepEqual(await read(), earlier);
  });
});
