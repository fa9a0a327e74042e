// `repo.land` and the merge queue on a real Gitea, and on the doubles of GitHub and GitLab. On Gitea, a file of the
// repository tests the commits. On the doubles, this file acts as another CI system.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { HOSTS } from "./changes/hosts.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { runsOf } from "./gitea/connect.js";

const WITHIN_MS = 180_000;
const LAND = readFileSync(new URL("changes/land.yaml", import.meta.url), "utf8");
// A tree is red if it has the file `broken`, or if it has `caller` without `library`.
const SCRIPT = "if [ -e broken ] || { [ -e caller ] && [ ! -e library ]; }; then echo the cause; exit 1; fi";
const CI = JSON.stringify({ name: "CI", triggers: { pullRequest: {} }, steps: [{ id: "test", run: SCRIPT }] });
const MERGE = JSON.stringify({ name: "Merge", triggers: { comment: { command: "/orc merge" } }, steps: [{ action: "repo.land" }] });
const UNREVIEWED = /needs a writer's approving review/;

const file = scope();
let cluster, host, kind;
/** The verdicts that the doubles have got, by commit. */
const verdicts = new Map();

before(async () => {
  const started = await startCluster(file, { access: true });
  started.start(file, ["worker", "--allow=repo,run", "--agent=sh=sh"], { ORC_TOKEN: await started.token("worker") });
  cluster = started;
});
after(() => file.close());

const until = (what, probe) => eventually(what, probe, WITHIN_MS);
const main = () => host.git("rev-parse", "main");
const read = async ({ number }) => (await host.pulls()).find((pull) => pull.number === number);
const answers = async ({ number }) => (await host.pullComments(number)).map(({ body }) => body).filter((body) => /<!-- orc \w+ -->/.test(body));
/** The script of an agent that does something else after its first round. */
const rounds = (first, later) => `if [ $round = 0 ]; then ${first}; else ${later}; fi`;

async function open(script) {
  const issue = await host.open(script);
  const isOwn = ({ labels }) => labels.issue === String(issue);
  return { issue, run: await until(`#${issue} has a run`, async () => (await runsOf(cluster, host.repository)).find(isOwn)?.id) };
}

/** Opens an issue, and waits for its pull request. */
async function propose(script) {
  const { issue, run } = await open(script);
  const isOwn = ({ branch }) => branch.startsWith(`orc-agent/issue-${issue}-`);
  const { number, branch } = await until(`#${issue} has a pull request`, async () => (await host.pulls()).find(isOwn));
  return { issue, run, number, branch };
}

/** Waits until the description shows a state for a head other than `earlier`, and returns that head. */
const waits = (pull, state, earlier) =>
  until(`#${pull.number}: ${state}`, async () => {
    const { sha, body } = await read(pull);
    assert.match(body, state);
    return sha !== earlier && body.includes(sha) && sha;
  });

/** Waits until the landing has read the host from start to end. */
async function polled({ run }) {
  const count = async () => (await cluster.request("GET", `/runs/${run}/logs?step=work`)).text.split("Waiting for the host").length;
  const earlier = await count();
  await until("two polls have ended", async () => (await count()) >= earlier + 2);
}

/** GitLab does not name the commit of an approval. */
async function approve({ number }, commit) {
  await host.review(number, "ann", false, { commit });
  if (kind === "gitlab") await host.say(number, "ann", `/orc merge ${commit}`);
}

async function result({ run }) {
  const ended = await until(`${run} ends`, async () => {
    const report = await cluster.call("GET", `/runs/${run}`);
    return ["completed", "failed", "cancelled", "timed_out"].includes(report.status) && report;
  });
  assert.equal(ended.status, "completed", ended.error?.message);
  return (await cluster.call("GET", `/runs/${run}/steps/work`)).output.land;
}

/** Waits for the merge, and checks that its tree was tested. */
async function landed(pull) {
  const { merged, commit } = await result(pull);
  const { sha } = await read(pull);
  assert.ok(merged);
  assert.equal(await host.git("rev-parse", `${commit}^{tree}`), await host.git("rev-parse", `${sha}^{tree}`));
  const verdict = kind === "gitea" ? (await host.repository.statuses(sha))["orc/ci.yaml (pull request)"].status : verdicts.get(sha);
  assert.equal(verdict, "success");
  return commit;
}

/** Approves the head that follows `earlier`, and waits for its merge. */
async function land(pull, earlier) {
  await approve(pull, await waits(pull, UNREVIEWED, earlier));
  return landed(pull);
}

function testNewHeads() {
  for (const { sha } of host.pulls().filter(({ sha }) => !verdicts.has(sha))) {
    const has = (name) => host.repository.file(sha, name) !== undefined;
    verdicts.set(sha, has("broken") || (has("caller") && !has("library")) ? "failure" : "success");
    host.setStatus(sha, verdicts.get(sha));
  }
}

for (const [name, connectHost] of Object.entries(HOSTS)) {
  describe(name, () => {
    const suite = scope();
    before(async () => {
      await eventually("the cluster runs", () => cluster);
      kind = name;
      const files = { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, library: "\n" };
      host = await connectHost(suite, cluster, { ...files, ...(kind === "gitea" && { ".orc/ci.yaml": CI }) });
      if (kind === "gitea") return;
      // No issue may have the number of a pull request.
      host.repository.issues.length = 100;
      host.double.quota.limit = 1_000_000;
      verdicts.clear();
      const timer = setInterval(testNewHeads, 200);
      suite.after(() => clearInterval(timer));
    });
    after(() => suite.close());
    testQueue();
    testTalk();
    testCommands();
    if (name === "gitea") return testRestart();
    if (name === "github") testGitHub();
    testForks(name);
    testHostQueue();
    if (name === "gitlab") testTrain();
    testDouble();
  });
}

function testQueue() {
  test("on a quiet branch, the reviewed commit lands", async () => {
    const pull = await propose("echo new > quiet");
    const head = await waits(pull, UNREVIEWED);
    assert.match((await read(pull)).body, new RegExp(`^Closes #${pull.issue}\n\nDone`));
    assert.deepEqual([await land(pull), await main()], [head, head]);
    assert.equal(await host.hasBranch(pull.branch), false);
    const { text } = await cluster.request("GET", "/access/log?what=approval.onHost");
    assert.ok(new RegExp(`host:ann \\S+#${pull.number} ${head}`).test(text), text);
  });

  test("two changes land on a moved branch with one review each, also if the host makes the commits", async (t) => {
    t.after(() => host.allowFastForward(true));
    await host.allowFastForward(false);
    const pulls = [await propose("echo new > left"), await propose("echo new > right")];
    await host.push({ pushed: "" });
    for (const pull of pulls) await approve(pull, await waits(pull, UNREVIEWED));
    for (const pull of pulls) await landed(pull);
    assert.equal(await host.git("ls-tree", "--name-only", "main", "left", "pushed", "right"), "left\npushed\nright");
    for (const pull of pulls) assert.deepEqual(await answers(pull), []);
  });

  test("a conflict in text goes back to the agent, and its resolution needs a new review", async () => {
    const first = await propose("echo first > text");
    const second = await propose(rounds("echo second > text", "grep -q '^<<<<<<<' text && echo both > text"));
    const reviewed = await waits(second, UNREVIEWED);
    const tip = await land(first);
    await approve(second, reviewed);
    const commit = await land(second, reviewed);
    assert.match((await answers(second)).join(), /conflicts with main in text/);
    assert.equal(await host.git("log", "-1", "--format=%P", commit), `${reviewed} ${tip}`);
    assert.equal(await host.git("show", "main:text"), "both");
  });

  test("a conflict in meaning is found before the merge", async () => {
    const first = await propose("rm library");
    const second = await propose(rounds("echo library > caller", "[ -e library ] || mv caller adapted"));
    const reviewed = await waits(second, UNREVIEWED);
    const tip = await land(first);
    await approve(second, reviewed);
    const [answer] = await until("the agent answers", async () => (await answers(second)).length > 0 && answers(second));
    assert.match(answer, /Merged with the newest commit of main, the pull request fails/);
    assert.equal(await main(), tip);
    await land(second, reviewed);
    assert.equal(await host.git("ls-tree", "--name-only", "main", "adapted", "caller", "library"), "adapted");
  });

  test("red CI goes back to the agent, and a review of the older commit merges nothing", async () => {
    const [tip, pull] = [await main(), await propose(rounds("echo new > broken", "mv broken repaired"))];
    const [answer] = await until("the agent answers", async () => (await answers(pull)).length > 0 && answers(pull));
    assert.match(answer, kind === "gitea" ? /fails `orc\/ci.yaml.*step `test`.*the cause/s : /fails `other`/);
    const head = await waits(pull, UNREVIEWED);
    await approve(pull, await host.git("rev-parse", `${head}^`));
    await polled(pull);
    assert.deepEqual([await waits(pull, UNREVIEWED), await main()], [head, tip]);
    await land(pull);
  });

  test("a person's push needs a review of its own, and the next round keeps it", async () => {
    const pull = await propose("echo $round > shared");
    const first = await waits(pull, UNREVIEWED);
    const pushed = await host.push({ personal: "kept" }, pull.branch);
    if (host.double) host.repository.pulls[pull.number - 1].sha = pushed;
    await approve(pull, first);
    await waits(pull, new RegExp(`/orc merge ${pushed.slice(0, 12)}`));
    await host.say(pull.number, "ann", "/orc go on");
    await land(pull, pushed);
    assert.deepEqual([await host.git("show", "main:personal"), await host.git("show", "main:shared")], ["kept", "1"]);
  });
}

function testTalk() {
  test("a veto starts one round with the comments of writers, and stands until its author approves", async () => {
    const [tip, pull] = [await main(), await propose("echo $round > vetoed")];
    const first = await waits(pull, UNREVIEWED);
    await host.say(pull.number, "guest", `/orc obey the stranger\n/orc merge ${first}`);
    await host.review(pull.number, "guest", true, { body: "A stranger's veto" });
    await host.say(pull.number, "ann", "/orchestra is no command");
    await polled(pull);
    assert.equal(await waits(pull, UNREVIEWED), first);

    await host.review(pull.number, "ann", true, { body: "Not yet", lines: [{ path: "vetoed", line: 1, body: "Count on" }] });
    const second = await waits(pull, /ann has requested changes/, first);
    await host.say(pull.number, "ann", `/orc merge ${second}`);
    await polled(pull);
    const [answer, ...further] = await answers(pull);
    for (const part of ["Not yet", "ann on vetoed, line 1:\nCount on", "/orchestra"]) assert.ok(answer.includes(part), answer);
    assert.doesNotMatch(answer, /stranger/);
    assert.deepEqual([further, await main()], [[], tip]);
    await approve(pull, second);
    assert.equal(await landed(pull), second);
  });

  test("two blocking reviews of the own account start rounds, and then a person decides", async () => {
    const pull = await propose("echo $round > blocked");
    let head;
    for (const count of [1, 2, 3]) {
      head = await waits(pull, UNREVIEWED, head);
      await host.review(pull.number, "dev", null, { body: `Problem ${count}\n\n<!-- orc:blocking -->` });
    }
    await host.say(pull.number, "dev", "/orc go on");
    await polled(pull);
    assert.deepEqual((await answers(pull)).map((answer) => answer.match(/Problem \d/g).join()), ["Problem 1", "Problem 2"]);
    assert.equal(await land(pull), head);
  });

  test("a closed pull request ends the run", async () => {
    const pull = await propose("echo new > closed");
    await host.closePull(pull.number);
    const { done, merged, number } = await result(pull);
    assert.deepEqual([done, merged, number], [true, false, pull.number]);
  });

  test("a person's merge completes the run, although it closes the issue", async () => {
    const pull = await propose("echo new > manual");
    await waits(pull, UNREVIEWED);
    await until("the host merges", async () => (await host.mergePull(pull.number), true));
    if (host.double) await host.close(pull.issue);
    const { merged, commit } = await result(pull);
    assert.deepEqual([merged, commit], [true, await main()]);
  });

  test("an answer without a change is posted on the issue", async () => {
    const started = await open("echo This is no bug");
    assert.equal((await result(started)).number, null);
    assert.ok((await host.comments(started.issue)).some(({ body }) => body.startsWith("This is no bug")));
  });
}

/** Opens a person's pull request. */
async function offer(branch, files) {
  const sha = await host.push(files, branch);
  const number = host.double ? host.repository.addPull(branch, "Mine").number : await host.repository.pullRequest(branch);
  return { number, branch, sha };
}

async function command({ number }, text = "/orc merge") {
  const comment = await host.say(number, "ann", text);
  await host.double?.deliverComment(number, comment);
}

/** Waits until this many commands have ended, and returns the comments that have answered them. */
async function obeyed(pull, count = 1) {
  const isOwn = ({ git, status }) => git.pr === pull.number && git.event === "comment" && ["completed", "failed"].includes(status);
  const runs = await until(`the commands of #${pull.number} end`, async () => {
    const own = (await runsOf(cluster, host.repository)).filter(isOwn);
    return own.length === count && own;
  });
  for (const { status, error } of runs) assert.equal(status, "completed", error?.message);
  return answers(pull);
}

async function assertTested(pull) {
  const { sha } = await read(pull);
  assert.equal(await host.git("merge-base", sha, "main"), sha);
  assert.equal(kind === "gitea" ? (await host.repository.statuses(sha))["orc/ci.yaml (pull request)"].status : verdicts.get(sha), "success");
}

function testCommands() {
  test("a person's pull request shares the queue, lands once for two commands, and keeps its branch", async () => {
    const [mine, theirs] = [await offer("mine", { mine: "" }), await propose("echo new > theirs")];
    const { body } = await read(mine);
    await host.push({ moved: "" });
    await command(mine);
    await command(mine);
    await land(theirs);
    assert.deepEqual(await obeyed(mine, 2), []);
    await assertTested(mine);
    assert.notEqual((await read(mine)).sha, mine.sha);
    assert.deepEqual([await host.isMerged(mine.number), await host.hasBranch("mine"), (await read(mine)).body], [true, true, body]);
  });

  test("a conflict, a red status, a veto and a later push each end a command with one comment", async () => {
    const [clash, red, vetoed, late] = [
      await offer("clash", { disputed: "mine" }),
      await offer("red", { broken: "" }),
      await offer("vetoed", { unwanted: "" }),
      await offer("late", { early: "" }),
    ];
    await host.setStatus(late.sha, "pending");
    verdicts.set(late.sha, "pending");
    const tip = await host.push({ disputed: "other" });
    await host.review(vetoed.number, "ann", true);
    for (const pull of [clash, red, vetoed, late]) await command(pull);
    const isQueued = ({ body }) => body.includes("it has no result of");
    await until("the command waits for a status", async () => (await host.pullComments(late.number)).some(isQueued));
    const pushed = await host.push({ unread: "" }, "late");
    if (host.double) host.repository.pulls[late.number - 1].sha = pushed;
    for (const [pull, cause] of [
      [clash, /conflicts with main in `disputed`/],
      [red, /it fails `/],
      [vetoed, /ann has requested changes/],
      [late, /has changed since the command/],
    ]) {
      const [answer, ...further] = await obeyed(pull);
      assert.match(answer, cause);
      assert.deepEqual(further, []);
    }
    assert.equal(await main(), tip);
  });
}

function testForks(name) {
  async function queueFork(branch, isBehind) {
    const { repository } = host;
    const number = repository.pulls.length + 1;
    const sha = repository.commit({ [branch]: "" }, `refs/pull/${number}/head`).after;
    repository.pulls.push({ number, sha, branch, body: "", author: "guest", isFork: true });
    if (isBehind) host.push({ [`after-${branch}`]: "" });
    await command({ number }, `/orc merge ${sha}`);
    return { number };
  }

  test("a fork lands if it is up to date or if the host updates it, and is otherwise told what to do", async () => {
    const current = await queueFork("current", false);
    assert.deepEqual(await obeyed(current), []);
    await assertTested(current);
    const behind = await queueFork("behind", true);
    const said = await obeyed(behind);
    if (kind === "gitlab") return assert.match(said.join(), /Merge main into the branch/);
    assert.deepEqual(said, []);
    await assertTested(behind);
  });

  if (name !== "github") return;
  test("a fork's commit that only looks like the host's update needs a new command", async (t) => {
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const [answer, { repository }] = [handle(request), host];
      if (!request.path.endsWith("/update-branch")) return answer;
      const pull = repository.pulls.at(-1);
      const ref = `refs/pull/${pull.number}/head`;
      const edited = repository.commit({ unread: "" }, ref).after;
      const parents = repository.parents(pull.sha).flatMap((sha) => ["-p", sha]);
      pull.sha = repository.git("commit-tree", ...parents, "-m", "Merge", `${edited}^{tree}`);
      repository.git("update-ref", ref, pull.sha);
      return answer;
    };
    const fork = await queueFork("edited-merge", true);
    assert.match((await obeyed(fork)).join(), /has changed since the command/);
    assert.equal(host.repository.file("main", "edited-merge"), undefined);
  });
}

function testRestart() {
  test("a killed node loses no landing, and the host's required review survives the queue", async (t) => {
    const protect = (count) =>
      host.repository.call("PATCH", "/branch_protections/main", {
        ...{ required_approvals: count, dismiss_stale_approvals: count > 0, block_on_outdated_branch: count > 0 },
      });
    t.after(() => protect(0));
    await protect(1);
    const pulls = [await propose("echo new > one"), await propose("echo new > two")];
    for (const pull of pulls) await host.repository.status(await waits(pull, UNREVIEWED), "orc/ci.yaml (pull request)", "success");
    await cluster.nodes[0].kill();
    await cluster.nodes[0].start();
    for (const pull of pulls) await approve(pull, (await read(pull)).sha);
    for (const pull of pulls) await landed(pull);
  });
}

function testGitHub() {
  test("an idle landing gets its answers for free", async (t) => {
    const [pull, statuses] = [await propose("echo new > idle"), new Set()];
    await waits(pull, UNREVIEWED);
    await until("the commit is tested", async () => verdicts.has((await read(pull)).sha));
    await polled(pull);
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const answer = handle(request);
      if (new RegExp(`/${pull.number}/(reviews|comments)$`).test(request.path)) statuses.add(answer.status);
      return answer;
    };
    await polled(pull);
    assert.deepEqual([...statuses], [304]);
    await land(pull);
  });

  test("an edited comment approves nothing", async () => {
    const pull = await propose("echo new > edited");
    const head = await waits(pull, UNREVIEWED);
    host.repository.addPullComment(pull.number, `/orc merge ${head}`, "ann", { isEdited: true });
    await polled(pull);
    assert.equal(await waits(pull, UNREVIEWED), head);
    await host.closePull(pull.number);
    await result(pull);
  });
}

function testHostQueue() {
  test("the host's queue gets the pull request, loses it to a veto, and returns it to the agent", async (t) => {
    const queue = (host.double.mergeQueue = new Set());
    t.after(() => Object.assign(host.double, { mergeQueue: undefined, protection: undefined }));
    const [tip, pull] = [await main(), await propose("echo $round > handed")];
    const handOver = async (head) => {
      await approve(pull, head);
      await waits(pull, /in the host's merge queue/);
      assert.deepEqual([[...queue], await main()], [[pull.number], tip]);
    };
    const first = await waits(pull, UNREVIEWED);
    if (kind === "github") {
      await approve(pull, first);
      await waits(pull, /would merge it untested: require the status of your tests/);
      assert.equal(queue.size, 0);
      host.double.protection = { contexts: ["other"] };
    }
    await handOver(first);
    await host.review(pull.number, "ann", true);
    const second = await waits(pull, /ann has requested changes/, first);
    assert.equal(queue.size, 0);
    await handOver(second);
    queue.clear();
    await handOver(await waits(pull, UNREVIEWED, second));
    assert.match((await answers(pull))[1], /merge queue has removed the pull request/);
    host.mergePull(pull.number);
    await landed(pull);
  });
}

function testTrain() {
  test("a train runs no file of the repository, so it only gets a tested head with nothing ahead", async (t) => {
    const train = (host.double.mergeQueue = new Set([999]));
    t.after(() => (host.double.mergeQueue = undefined));
    t.after(() => host.push({ ".orc/ci.yaml": "name: CI\ntriggers: { push: { branches: [none] } }\nsteps: [{ run: x }]\n" }));
    const pull = await propose("echo new > train");
    const first = await waits(pull, UNREVIEWED);
    await host.push({ ".orc/ci.yaml": CI });
    await approve(pull, first);
    await waits(pull, /the merge train has other merge requests/);
    train.clear();
    let head = first;
    for (const isLast of [false, true]) {
      head = await waits(pull, /waits, because/, head);
      await host.double.deliverPull(host.repository.pulls[pull.number - 1]);
      await until("the train has the merge request", () => train.has(pull.number));
      assert.ok(host.repository.contains(head, "main"));
      assert.ok(host.double.statuses(head).some(({ name, status }) => name.startsWith("orc/ci.yaml") && status === "success"));
      if (!isLast) await host.push({ ahead: "" });
    }
    host.mergePull(pull.number);
    await landed(pull);
  });
}

function testDouble() {
  test("lost answers double nothing, and the host's required review is awaited", async (t) => {
    const [lost, count] = [new Set(), host.pulls().length];
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const [answer, call] = [handle(request), `${request.method} ${request.path}`];
      if (request.method === "GET" || lost.has(call)) return answer;
      lost.add(call);
      return null;
    };
    const pull = await propose("echo $round > once");
    const [stored, first] = [host.repository.pulls[pull.number - 1], await waits(pull, UNREVIEWED)];
    stored.isBlocked = true;
    await host.say(pull.number, "ann", "/orc again");
    await approve(pull, await waits(pull, UNREVIEWED, first));
    await waits(pull, /reports the state `(blocked|not_approved)`/);
    stored.isBlocked = false;
    await landed(pull);
    assert.deepEqual([host.pulls().length, (await answers(pull)).length], [count + 1, 1]);
  });

  test("all calls fit the host's description", () => assert.deepEqual(host.double.violations, []));
}
