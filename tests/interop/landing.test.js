// `repo.land` and the merge queue on a real Gitea, and on the doubles of GitHub and GitLab. On Gitea, a file of the
// repository tests the commits. On the doubles, this file acts as another CI system.
// The logic is the same on all hosts, and `make landings` varies it, so each case runs only where it adds something.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { beforeRequest, HOSTS, MERGE, shareGitea } from "./changes/hosts.js";
import { pollsOf } from "./changes/polls.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { runsOf } from "./gitea/connect.js";

const WITHIN_MS = 180_000;
/** Each probe makes Gitea run git. */
const PROBE_PAUSE_MS = 500;
const LAND = readFileSync(new URL("changes/land.yaml", import.meta.url), "utf8");
// A tree is red if it has the file `broken`, or if it has `caller` without `library`.
const SCRIPT = "if [ -e broken ] || { [ -e caller ] && [ ! -e library ]; }; then echo the cause; exit 1; fi";
const CI = JSON.stringify({ name: "CI", triggers: { pullRequest: {} }, steps: [{ id: "test", run: SCRIPT }] });
const UNREVIEWED = /needs a writer's approving review/;

const file = scope();
const started = Promise.all([startCluster(file, { access: true }), shareGitea(file)]);
let cluster;

before(async () => {
  [cluster] = await started;
  cluster.start(file, ["worker", "--allow=repo,run", "--slots=16", "--agent=sh=sh"], { ORC_TOKEN: await cluster.token("worker") });
});
after(() => file.close());

const until = (what, probe) => eventually(what, probe, WITHIN_MS, PROBE_PAUSE_MS);
const main = (host) => host.git("rev-parse", "main");
const read = ({ host, number }) => host.pull(number);
const answers = async ({ host, number }) =>
  (await host.pullComments(number)).map(({ body }) => body).filter((body) => /<!-- orc \w+ -->/.test(body));
/** The script of an agent that does something else after its first round. */
const rounds = (first, later) => `if [ $round = 0 ]; then ${first}; else ${later}; fi`;

async function open(host, script) {
  const issue = await host.open(script);
  const isOwn = ({ labels }) => labels.issue === String(issue);
  return { host, issue, run: await until(`#${issue} has a run`, async () => (await runsOf(cluster, host.repository)).find(isOwn)?.id) };
}

/** Opens an issue, and waits for its pull request. */
async function propose(host, script) {
  const { issue, run } = await open(host, script);
  const isOwn = ({ branch }) => branch.startsWith(`orc-agent/issue-${issue}-`);
  const { number, branch } = await until(`#${issue} has a pull request`, async () => (await host.pulls()).find(isOwn));
  return { host, issue, run, number, branch };
}

/** Waits until the landing's comment shows a state for a head other than `earlier`, and returns that head. */
const waits = (pull, state, earlier) =>
  until(`#${pull.number}: ${state}`, async () => {
    const { sha, state: body } = await read(pull);
    assert.match(body, state);
    return sha !== earlier && body.includes(sha) && sha;
  });

/** Waits until the landing has read the host from start to end. */
async function polled(pull) {
  const earlier = await pollCount(pull);
  await until("two polls have ended", async () => (await pollCount(pull)) >= earlier + 2);
}

async function pollCount({ run }) {
  return (await pollsOf(cluster, run)).length;
}

/** GitLab does not name the commit of an approval. */
async function approve({ host, number }, commit) {
  await host.review(number, "ann", false, { commit });
  if (host.kind === "gitlab") await host.say(number, "ann", `/orc merge ${commit}`);
}

async function result({ run }) {
  const ended = await until(`${run} ends`, async () => {
    const report = await cluster.call("GET", `/runs/${run}`);
    return ["completed", "failed", "cancelled", "timed_out"].includes(report.status) && report;
  });
  assert.equal(ended.status, "completed", ended.error?.message);
  return (await cluster.call("GET", `/runs/${run}/steps/work`)).output.land;
}

async function verdictOf({ verdicts, repository }, sha) {
  return verdicts ? verdicts.get(sha) : (await repository.statuses(sha))["orc/ci.yaml (pull request)"].status;
}

/** Waits for the merge, and checks that its tree was tested. */
async function landed(pull) {
  const { merged, commit } = await result(pull);
  const { host } = pull;
  const { sha } = await read(pull);
  assert.ok(merged);
  assert.equal(await host.git("rev-parse", `${commit}^{tree}`), await host.git("rev-parse", `${sha}^{tree}`));
  assert.equal(await verdictOf(host, sha), "success");
  return commit;
}

/** Approves the head that follows `earlier`, and waits for its merge. */
async function land(pull, earlier) {
  await approve(pull, await waits(pull, UNREVIEWED, earlier));
  return landed(pull);
}

/** Waits for the commit of the second round. */
async function revision(pull) {
  const isRevised = async ({ sha }) => /^Revise/.test(await pull.host.git("log", "-1", "--format=%s", sha));
  await until("the agent answers", async () => (await answers(pull)).length > 0 && isRevised(await read(pull)));
  return waits(pull, UNREVIEWED);
}

function testNewHeads(host) {
  const { verdicts } = host;
  for (const { sha } of host.pulls().filter(({ sha }) => !verdicts.has(sha))) {
    const has = (name) => host.repository.file(sha, name) !== undefined;
    verdicts.set(sha, has("broken") || (has("caller") && !has("library")) ? "failure" : "success");
    host.setStatus(sha, verdicts.get(sha));
  }
}

/** Connects a new repository. */
async function connect(kind) {
  const [, connectGitea] = await started;
  await until("the cluster runs", () => cluster);
  const files = { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, library: "\n" };
  if (kind === "gitea") return connectGitea(file, cluster, { ...files, ".orc/ci.yaml": CI });
  const host = { ...(await HOSTS[kind](file, cluster, files)), verdicts: new Map() };
  // No issue may have the number of a pull request.
  host.repository.issues.length = 100;
  host.double.quota.limit = 1_000_000;
  const timer = setInterval(testNewHeads, 200, host);
  file.after(() => clearInterval(timer));
  return host;
}

/** The tests of a group take turns on one repository. The groups run side by side. */
function group(kind, title, ...parts) {
  const host = { kind };
  return new Promise((resolve) => {
    describe(`${kind}: ${title}`, { concurrency: false }, () => {
      before(async () => Object.assign(host, await connect(kind)));
      after(() => resolve());
      for (const part of parts) part(host);
    });
  });
}

describe("landings", { concurrency: true }, () => {
  const others = Promise.all([
    group("gitea", "conflicts", testConflicts, testRename),
    group("gitea", "rounds", testRounds),
    group("gitea", "commands", testCommands),
    group("github", "the flow", testDouble, testHostQueue, testForks, testGitHub, testLateVetoes, testLatePushes, testDescription),
    group("gitlab", "the flow", testDouble, testForks, testEnds, testPushesOfPeople, testTrain, testDescription),
  ]);
  group("gitea", "the node", (host) => testNode(host, others));
});

function testConflicts(host) {
  test("a conflict in text goes back to the agent before a review, and one in meaning after it", async () => {
    const [text, meaning] = [
      await propose(host, rounds("echo second > text", "grep -q '^<<<<<<<' text && echo both > text")),
      await propose(host, rounds("echo library > caller", "[ -e library ] || mv caller adapted")),
    ];
    const reviewed = [await waits(text, UNREVIEWED), await waits(meaning, UNREVIEWED)];
    const tip = await host.push({ text: "first\n", library: null });
    await approve(meaning, reviewed[1]);
    const revised = [await waits(text, UNREVIEWED, reviewed[0]), await revision(meaning)];
    assert.match((await answers(text)).join(), /conflicts with main in text/);
    assert.match((await answers(meaning)).join(), /Merged with the newest commit of main, the pull request fails/);
    assert.equal(await main(host), tip);
    assert.equal(await host.git("log", "-1", "--format=%P", revised[0]), `${tip} ${reviewed[0]}`);

    // The host makes the commits, and the second needs no further review for its merge with the first.
    await host.allowFastForward(false);
    await host.repository.call("PATCH", "/branch_protections/main", { enable_push: false, block_on_outdated_branch: true });
    await Promise.all([approve(text, revised[0]), approve(meaning, revised[1])]);
    for (const pull of [text, meaning]) await landed(pull);
    assert.equal(await host.git("show", "main:text"), "both");
    assert.equal(await host.git("ls-tree", "--name-only", "main", "adapted", "caller", "library"), "adapted");
  });
}

/** Leaves the repository without `main`, so it comes last in its group. */
function testRename(host) {
  test("a landing follows a rename of the default branch", async () => {
    const pull = await propose(host, "echo new > renamed");
    await waits(pull, UNREVIEWED);
    await host.repository.call("PATCH", "/branches/main", { name: "trunk" });
    assert.equal(await land(pull), await host.git("rev-parse", "trunk"));
  });
}

function testRounds(host) {
  test("red CI goes back to the agent, and on a quiet branch only the reviewed commit lands", async () => {
    const [tip, pull] = [await main(host), await propose(host, rounds("echo new > broken", "mv broken repaired"))];
    const head = await revision(pull);
    assert.match((await answers(pull))[0], /fails `orc\/ci.yaml.*step `test`.*the cause/s);
    assert.match((await read(pull)).body, new RegExp(`^Closes #${pull.issue}\n\nDone`));
    assert.equal(await host.git("rev-parse", `${head}^`), tip, "the red commit is no first parent");
    await approve(pull, await host.git("rev-parse", `${head}^2`));
    await polled(pull);
    assert.deepEqual([await waits(pull, UNREVIEWED), await main(host)], [head, tip]);
    assert.deepEqual([await land(pull), await main(host), await host.hasBranch(pull.branch)], [head, head, false]);
    const { text } = await cluster.request("GET", "/access/log?what=approval.onHost");
    assert.ok(new RegExp(`host:ann \\S+#${pull.number} ${head}`).test(text), text);
  });

  test("a veto starts one round with the comments of writers, and stands until its author approves", async () => {
    const [tip, pull] = [await main(host), await propose(host, "echo $round > vetoed")];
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
    assert.deepEqual([further, await main(host)], [[], tip]);
    await approve(pull, second);
    assert.equal(await landed(pull), second);
  });
}

function testPushesOfPeople(host) {
  test("an answer is posted although a person has pushed during its round", async () => {
    const pushed = `git -C ${host.repository.folder} log --all --format=%h -- meanwhile | grep -q .`;
    const pull = await propose(host, rounds("echo new > asked", `for _ in $(seq 300); do ${pushed} && break; sleep 0.2; done; echo more > asked`));
    await host.say(pull.number, "ann", "/orc Why is that?");
    await waits(pull, /The agent is working.*answer on its issue/);
    host.push({ meanwhile: "" }, pull.branch);
    await revision(pull);
    assert.match((await answers(pull))[0], /Why is that/);
    host.closePull(pull.number);
  });

  test("no round brings back what a forced push has removed", async () => {
    // The branch goes back behind a person's commit, or behind only the agent's last one.
    const cases = [{ secret: "key\n" }, undefined].map(async (pushed) => {
      const pull = await propose(host, `echo ${Boolean(pushed)} > round$round`);
      const first = await waits(pull, UNREVIEWED);
      const head = pushed ? host.push(pushed, pull.branch) : first;
      await until("the landing knows the head", () => host.pull(pull.number).state.includes(head));
      await host.say(pull.number, "ann", "/orc go on");
      await revision(pull);
      host.git("update-ref", `refs/heads/${pull.branch}`, first);
      await until("the branch has a new commit", () => host.git("rev-parse", pull.branch) !== first);
      assert.equal(host.git("diff", "--name-only", first, pull.branch), "round2");
      assert.match((await answers(pull)).at(-1), /has rewritten the branch/);
      host.closePull(pull.number);
    });
    await Promise.all(cases);
  });

  test("a push without an answer is repeated only if it never arrived, and a comment names any other commit", async (t) => {
    const faults = new Map();
    t.after(() => (host.double.interceptPush = undefined));
    host.double.interceptPush = (bytes, receive) => {
      const branch = [...faults.keys()].find((name) => bytes.includes(name));
      if (!branch) return receive();
      faults.get(branch)(receive);
      faults.delete(branch);
      return null;
    };
    const cases = Object.entries({ unsent: "round1", undone: "round2", refused: "other\nround2" }).map(async ([fate, files]) => {
      // With equal files, two cases could build the same commit, which the push of either would deliver.
      const pull = await propose(host, `echo ${fate} > round$round`);
      const first = await waits(pull, UNREVIEWED);
      faults.set(pull.branch, (receive) => {
        if (fate === "refused") host.push({ other: "" }, pull.branch);
        if (fate !== "unsent") receive();
        if (fate === "undone") host.git("update-ref", `refs/heads/${pull.branch}`, first);
      });
      await host.say(pull.number, "ann", "/orc go on");
      await until("the branch has a round", () => /^Revise/.test(host.git("log", "-1", "--format=%s", pull.branch)));
      assert.equal(host.git("diff", "--name-only", first, pull.branch), files);
      const named = (await answers(pull)).join().match(/lacks the agent's commit (\w+)/)?.[1];
      assert.equal(named && host.git("diff", "--name-only", first, named), fate === "unsent" ? undefined : "round1");
      host.closePull(pull.number);
    });
    await Promise.all(cases);
  });

  test("the deletion of a merged branch is repeated after an outage, and a refusal gets a comment", async (t) => {
    t.after(() => (host.double.interceptPush = undefined));
    for (const isRefused of [false, true]) {
      const pull = await propose(host, `echo new > deleted-${isRefused}`);
      const report = `ng refs/heads/${pull.branch} protected\n`;
      host.double.interceptPush = (bytes, receive) => {
        if (!bytes.includes(`${"0".repeat(40)} refs/heads/${pull.branch}`)) return receive();
        host.double.interceptPush = undefined;
        return isRefused ? `${(report.length + 4).toString(16).padStart(4, "0")}${report}0000` : null;
      };
      await land(pull);
      assert.equal(host.git("branch", "--list", pull.branch) !== "", isRefused);
      assert.equal(/deletion of its branch/.test((await answers(pull)).join()), isRefused);
    }
  });

  test("a commit that returns after a forced push keeps its files", async () => {
    const returned = `git -C ${host.repository.folder} show-ref --quiet --verify refs/test/returned`;
    const pause = `[ $round != 2 ] || for _ in $(seq 300); do ${returned} && break; sleep 0.2; done`;
    const pull = await propose(host, `${pause}; echo new > round$round`);
    const first = await waits(pull, UNREVIEWED);
    await host.say(pull.number, "ann", "/orc go on");
    const second = await revision(pull);
    host.git("update-ref", `refs/heads/${pull.branch}`, first);
    await waits(pull, /The agent is working/);
    for (const name of [`refs/heads/${pull.branch}`, "refs/test/returned"]) host.git("update-ref", name, second);
    await until("the branch has a new commit", () => host.git("rev-parse", pull.branch) !== second);
    assert.equal(host.git("diff", "--name-only", "--no-renames", second, pull.branch), "round2\nround3");
    host.closePull(pull.number);
  });
}

function testEnds(host) {
  test("a person's merge completes the run, although it closes the issue", async () => {
    const pull = await propose(host, "echo new > manual");
    await waits(pull, UNREVIEWED);
    await until("the host merges", async () => (await host.mergePull(pull.number), true));
    await host.close(pull.issue);
    const { merged, commit } = await result(pull);
    assert.deepEqual([merged, commit], [true, await main(host)]);
  });

  test("a retry keeps the work of later rounds, and a command lands the pull request of a cancelled run", async () => {
    const pull = await propose(host, rounds("echo new > retried", "echo new > $(mktemp later.XXXXXX)"));
    const cancel = async (run) => {
      await cluster.call("POST", `/runs/${run}/cancel`, {});
      await cluster.ended(run);
    };
    await host.say(pull.number, "ann", "/orc go on");
    const revised = await revision(pull);
    await cancel(pull.run);
    const { runId } = await cluster.call("POST", `/runs/${pull.run}/retry`, {});
    const head = await waits(pull, UNREVIEWED, revised);
    await cancel(runId);
    await waits(pull, new RegExp(`${runId}. has ended.*: Cancelled`));
    await command(pull, `/orc merge ${head}`);
    await obeyed(pull);
    await assertTested(pull);
    assert.equal((await host.git("ls-tree", "--name-only", "main")).match(/^later\./gm).length, 2);
  });

  test("a pull request shows that its agent has failed, or that its command is cancelled", async () => {
    const pull = await propose(host, rounds("echo new > broken", "exit 1"));
    await waits(pull, /no longer follows this pull request: Failed at step code \(EXIT_1\)/);

    const sha = host.push({ abandoned: "" }, "abandoned");
    host.verdicts.set(sha, "pending");
    const { number } = host.repository.addPull("abandoned", "");
    const shows = (state) => until(`#${number}: ${state}`, () => host.pullComments(number).some(({ body }) => state.test(body)));
    await command({ host, number }, `/orc merge ${sha}`);
    await shows(/waits, because/);
    const { id } = (await runsOf(cluster, host.repository)).find(({ git }) => git.pr === number && git.event === "comment");
    await cluster.call("POST", `/runs/${id}/cancel`, {});
    await shows(/no longer follows this pull request: Cancelled/);
  });

  test("an answer without a change is posted on the issue", async () => {
    const started = await open(host, "echo This is no bug");
    assert.equal((await result(started)).number, null);
    assert.ok((await host.comments(started.issue)).some(({ body }) => body.startsWith("This is no bug")));
  });
}

/** Opens a person's pull request. */
async function offer(host, branch, files) {
  const sha = await host.push(files, branch);
  return { host, number: await host.repository.pullRequest(branch), branch, sha };
}

async function command({ host, number }, text = "/orc merge") {
  const comment = await host.say(number, "ann", text);
  await host.double?.deliverComment(number, comment);
}

/** Waits until this many commands have ended, and returns the comments that have answered them. */
async function obeyed(pull, count = 1) {
  const isOwn = ({ git, status }) => git.pr === pull.number && git.event === "comment" && ["completed", "failed"].includes(status);
  const runs = await until(`the commands of #${pull.number} end`, async () => {
    const own = (await runsOf(cluster, pull.host.repository)).filter(isOwn);
    return own.length === count && own;
  });
  for (const { status, error } of runs) assert.equal(status, "completed", error?.message ?? "the run has no error");
  return answers(pull);
}

async function assertTested(pull) {
  const { sha } = await read(pull);
  assert.deepEqual([await pull.host.git("merge-base", sha, "main"), await verdictOf(pull.host, sha)], [sha, "success"]);
}

function testCommands(host) {
  test("a person's pull request lands once for two commands, and keeps its branch and description", async () => {
    const mine = await offer(host, "mine", { mine: "" });
    const { body } = await read(mine);
    await host.push({ moved: "" });
    await command(mine);
    await command(mine);
    assert.deepEqual(await obeyed(mine, 2), []);
    await assertTested(mine);
    assert.notEqual((await read(mine)).sha, mine.sha);
    assert.deepEqual([await host.isMerged(mine.number), await host.hasBranch("mine"), (await read(mine)).body], [true, true, body]);
  });

  test("a conflict, a red status, a veto and a later push each end a command with one comment", async () => {
    const [clash, red, vetoed, late] = [
      await offer(host, "clash", { disputed: "mine" }),
      await offer(host, "red", { broken: "" }),
      await offer(host, "vetoed", { unwanted: "" }),
      await offer(host, "late", { early: "" }),
    ];
    await host.setStatus(late.sha, "pending");
    const tip = await host.push({ disputed: "other" });
    await host.review(vetoed.number, "ann", true);
    for (const pull of [clash, red, vetoed, late]) await command(pull);
    const isQueued = ({ body }) => body.includes("it has no result of");
    await until("the command waits for a status", async () => (await host.pullComments(late.number)).some(isQueued));
    await host.push({ unread: "" }, "late");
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
    assert.equal(await main(host), tip);
  });
}

function testForks(host) {
  async function queueFork(branch, isBehind) {
    const { repository } = host;
    const number = repository.pulls.length + 1;
    const sha = repository.commit({ [branch]: "" }, `refs/pull/${number}/head`).after;
    repository.pulls.push({ number, sha, branch, body: "", author: "guest", isFork: true });
    if (isBehind) host.push({ [`after-${branch}`]: "" });
    await command({ host, number }, `/orc merge ${sha}`);
    return { host, number };
  }

  test("a fork lands if it is up to date or if the host updates it, and is otherwise told what to do", async () => {
    const current = await queueFork("current", false);
    assert.deepEqual(await obeyed(current), []);
    await assertTested(current);
    const behind = await queueFork("behind", true);
    const said = await obeyed(behind);
    if (host.kind === "gitlab") return assert.match(said.join(), /Merge main into the branch/);
    assert.deepEqual(said, []);
    await assertTested(behind);
  });

  if (host.kind !== "github") return;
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

/** The landing idles while the other groups run, so its pauses grow. */
function testNode(host, others) {
  test("a delivery wakes a landing, a killed node loses none, and the host's required review survives the queue", async () => {
    const rules = { required_approvals: 1, dismiss_stale_approvals: true, block_on_outdated_branch: true };
    await host.repository.call("PATCH", "/branch_protections/main", rules);
    const pull = await propose(host, "echo new > idle");
    const head = await waits(pull, UNREVIEWED);
    await host.push({ moved: "" });
    await others;

    const timer = await until("the landing has a long pause", async () => {
      const end = await endOfPause(pull);
      return end > Date.now() + 5_000 && end;
    });
    const earlier = await pollCount(pull);
    await host.say(pull.number, "ann", "/orc merge");
    await until("the landing has read the host", async () => (await pollCount(pull)) > earlier);
    assert.ok(Date.now() < timer, "the timer has ended the pause");

    await cluster.nodes[0].kill();
    await cluster.nodes[0].start();
    await approve(pull, head);
    assert.notEqual(await landed(pull), head);
  });
}

/** The API does not show this time. A pause lasts a fifth of the wait so far, and at most a minute. */
async function endOfPause({ run }) {
  const { childRunId } = await cluster.call("GET", `/runs/${run}/steps/work`);
  const { startedAt, waitingFor } = await cluster.call("GET", `/runs/${childRunId}/steps/land`);
  const polledAt = Date.parse((await pollsOf(cluster, run)).at(-1)?.at);
  return waitingFor?.reason === "landing" && polledAt + Math.min((polledAt - Date.parse(startedAt)) / 5, 60_000);
}

function testGitHub(host) {
  test("a forced push just before a fast-forward prevents it", async () => {
    const tip = main(host);
    // The API still shows the old head.
    host.double.intercept = (request, handle) => {
      testNewHeads(host);
      if (request.pathname.endsWith("/graphql")) {
        host.double.intercept = undefined;
        rewrite(host, "rewritten");
      }
      return handle(request);
    };
    assert.match((await obeyed(await queueBranch(host, "rewritten"))).join(), /has changed since the command/);
    assert.equal(main(host), tip);
  });

  test("a forced push during a fast-forward stays on its branch and gets a comment, even after a lost answer", async () => {
    const pull = await propose(host, "echo new > overtaken");
    const head = await waits(pull, UNREVIEWED);
    let pushed;
    host.double.interceptPush = (_, receive) => {
      host.double.interceptPush = undefined;
      pushed = rewrite(host, pull.branch);
      receive();
      return null;
    };
    await approve(pull, head);
    const answer = await until("a comment follows", async () => (await answers(pull))[0]);
    assert.match(answer, new RegExp(`without the push of ${pushed.slice(0, 12)}.* revert ${head.slice(0, 12)}`));
    await assert.rejects(result(pull), { actual: "failed" });
    assert.deepEqual([main(host), host.git("rev-parse", pull.branch), host.isMerged(pull.number)], [head, pushed, false]);
    host.closePull(pull.number);
  });

  test("an unchanged red change is tested once more, and then waits for advice or a green status", async () => {
    const [pull, stalled] = [await propose(host, "echo new > broken"), /the agent has changed nothing.*fails `other`/];
    const second = await waits(pull, stalled);
    assert.equal((await answers(pull)).length, 1);
    await host.push({ unrelated: "" });
    await host.say(pull.number, "ann", "/orc Why?");
    await until("the agent answers", async () => (await answers(pull)).length > 1);
    const third = await waits(pull, stalled, second);
    for (const status of host.double.statuses(third)) status.state = "success";
    assert.deepEqual([await waits(pull, UNREVIEWED), (await answers(pull)).length], [third, 2]);
    await host.closePull(pull.number);
  });

  test("a mere answer adds no commit, and a later round keeps a person's revert to its tree", async () => {
    const pull = await propose(host, "case $round in 0 | 2) echo $round > asked;; esac");
    const ask = async (count, earlier) => {
      await host.say(pull.number, "ann", `/orc Question ${count}`);
      await until("the agent answers", async () => (await answers(pull)).length === count);
      return waits(pull, UNREVIEWED, earlier);
    };
    const first = await waits(pull, UNREVIEWED);
    await host.push({ "after-asked": "" });
    assert.equal(await ask(1), first);
    const revised = await ask(2, first);
    host.repository.pulls[pull.number - 1].sha = host.push({ asked: "0\n" }, pull.branch);
    const reverted = await waits(pull, UNREVIEWED, revised);
    assert.deepEqual([await ask(3), await land(pull)], [reverted, reverted]);
  });

  test("an idle landing gets its answers for free, and an edited comment approves nothing", async (t) => {
    const [pull, statuses] = [await propose(host, "echo new > idle"), new Set()];
    const head = await waits(pull, UNREVIEWED);
    host.repository.addPullComment(pull.number, `/orc merge ${head}`, "ann", { isEdited: true });
    await polled(pull);
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const answer = handle(request);
      if (new RegExp(`/pulls/${pull.number}/(reviews|comments)$`).test(request.path)) statuses.add(answer.status);
      return answer;
    };
    await polled(pull);
    assert.deepEqual([[...statuses], await waits(pull, UNREVIEWED)], [[304], head]);
    await host.closePull(pull.number);
    const { done, merged, number } = await result(pull);
    assert.deepEqual([done, merged, number], [true, false, pull.number]);
  });
}

/** Replaces the commits of a branch on a double, and returns its new head. */
function rewrite(host, branch) {
  const sha = host.git("commit-tree", "-p", "main", "-m", "Rewrite", "main^{tree}");
  host.git("update-ref", `refs/heads/${branch}`, sha);
  return sha;
}

/** Gives the command for a new pull request of a person on a double. */
async function queueBranch(host, branch) {
  host.push({ [branch]: "" }, branch);
  const { number, sha } = host.repository.addPull(branch, "");
  await command({ host, number }, `/orc merge ${sha}`);
  return { host, number, sha };
}

function testLateVetoes(host) {
  const veto = () => host.review(host.pulls().length, "ann", true);
  const fail = () => host.setStatus(host.pulls().at(-1).sha, "failure");
  const objections = [["veto", veto, "ann has requested changes"], ["failure", fail, "it fails `other`"]];

  for (const [name, object, cause] of objections) {
    test(`a ${name} just before the merge prevents it`, async () => {
      const tip = main(host);
      // The landing asks for the host's queue after it has read the reviews and statuses.
      host.double.intercept = (request, handle) => {
        testNewHeads(host);
        if (request.pathname.endsWith("/graphql")) object();
        return handle(request);
      };
      assert.match((await obeyed(await queueBranch(host, `early-${name}`))).join(), new RegExp(`not merged, because ${cause}`));
      assert.equal(main(host), tip);
    });
  }

  for (const [name, object, cause] of objections) {
    test(`a ${name} during the merge gets a comment, and fails the step`, async () => {
      host.allowFastForward(false);
      host.double.protection = { contexts: ["other"], strict: true };
      duringMerge(host, object);
      const pull = await queueBranch(host, `late-${name}`);
      await assert.rejects(obeyed(pull), { actual: "failed" });
      assert.match((await answers(pull)).join(), new RegExp(`${cause}.* revert ${main(host).slice(0, 12)}`));
    });
  }

  test("a request just before the merge ends the approval, and one during the merge gets a comment", async () => {
    const pull = await propose(host, "echo unchanged > requested");
    const ask = () => host.say(pull.number, "ann", "/orc Rename it");
    const head = await waits(pull, UNREVIEWED);
    testNewHeads(host);
    beforeRequest(host, /\/graphql$/, ask);
    await approve(pull, head);
    const revised = await revision(pull);
    duringMerge(host, ask);
    await approve(pull, revised);
    await assert.rejects(result(pull), { actual: "failed" });
    assert.match((await answers(pull)).join(), /Rename it.*is merged, but ann has requested changes/s);
  });
}

/** Acts once, between the double's merge and its answer. */
function duringMerge({ double }, act) {
  double.intercept = (request, handle) => {
    const answer = handle(request);
    if (request.pathname.endsWith("/merge")) {
      double.intercept = undefined;
      act();
    }
    return answer;
  };
}

function testLatePushes(host) {
  test("a push of the last moment is reported, and never lands untested under the host's rule", async () => {
    host.allowFastForward(false);
    host.double.protection = undefined;
    beforeRequest(host, /\/merge$/, () => host.push({ unguarded: "" }));
    const overtaken = await queueBranch(host, "overtaken-merge");
    await assert.rejects(obeyed(overtaken), { actual: "failed" });
    assert.match((await answers(overtaken)).join(), new RegExp(`main had moved.* revert ${main(host).slice(0, 12)}`));

    host.double.protection = { contexts: ["other"], strict: true };
    beforeRequest(host, /\/merge$/, () => host.push({ last: "" }));
    const pull = await queueBranch(host, "guarded");
    assert.deepEqual(await obeyed(pull), []);
    await assertTested(pull);
    assert.ok(host.repository.file(host.pull(pull.number).sha, "last"));
  });
}

function testHostQueue(host) {
  test("the host's queue gets the pull request, loses it to a veto, and returns it to the agent", async (t) => {
    const queue = (host.double.mergeQueue = new Set());
    t.after(() => Object.assign(host.double, { mergeQueue: undefined, protection: undefined }));
    const [tip, pull] = [await main(host), await propose(host, "echo $round > handed")];
    const handOver = async (head) => {
      await approve(pull, head);
      await waits(pull, /in the host's merge queue/);
      assert.deepEqual([[...queue], await main(host)], [[pull.number], tip]);
    };
    const first = await waits(pull, UNREVIEWED);
    await approve(pull, first);
    await waits(pull, /would merge it untested: require the status of your tests/);
    assert.equal(queue.size, 0);
    host.double.protection = { contexts: ["other"] };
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

  test("a cancelled run takes its pull request out of the host's queue", async (t) => {
    Object.assign(host.double, { mergeQueue: new Set(), protection: { contexts: ["other"] } });
    t.after(() => Object.assign(host.double, { mergeQueue: undefined, protection: undefined }));
    const pull = await propose(host, "echo > withdrawn");
    await approve(pull, await waits(pull, UNREVIEWED));
    await waits(pull, /in the host's merge queue/);
    await cluster.call("POST", `/runs/${pull.run}/cancel`, {});
    await waits(pull, /no longer follows this pull request: Cancelled/);
    assert.equal(host.double.mergeQueue.size, 0);
  });
}

function testTrain(host) {
  test("a train runs no file of the repository, so it only gets a tested head with nothing ahead", async (t) => {
    const train = (host.double.mergeQueue = new Set([999]));
    t.after(() => (host.double.mergeQueue = undefined));
    t.after(() => host.push({ ".orc/ci.yaml": "name: CI\ntriggers: { push: { branches: [none] } }\nsteps: [{ run: x }]\n" }));
    const pull = await propose(host, "echo new > train");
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

function testDouble(host) {
  test("a landing that needs a review is shown as waiting, logs its reason once, and has its title in the verdicts", async () => {
    const pull = await propose(host, "echo new > patient");
    const orc = async (...args) => (await cluster.orc(args)).stdout;
    await waits(pull, UNREVIEWED);
    await polled(pull);
    await polled(pull);
    const { items } = await cluster.call("GET", `/runs/${pull.run}/logs?step=work`);
    const reasons = items.map(({ text }) => text).filter((text) => text.startsWith("Waiting for the host"));
    assert.match(reasons.at(-1), UNREVIEWED);
    assert.deepEqual(reasons.filter((reason, index) => reason === reasons[index - 1]), []);

    // The step is running during each poll.
    const between = (...args) => until(`${args[1]} shows the wait`, async () => /has not landed yet/.exec(await orc(...args))?.input);
    const [details, explanation] = [await between("runs", "get", pull.run), await between("runs", "explain", pull.run)];
    assert.match(details, /waiting +work\.land .*its change has not landed yet/);
    assert.match(explanation, /a person may have to act/);
    assert.doesNotMatch(details + explanation, /retrying|by itself/);

    const title = host.kind === "gitlab" ? `Merge ${pull.branch}` : "Amazing new feature";
    await until("the verdicts have the title", async () => (await orc("repo", "verdicts", host.repository.name)).match(`pull/${pull.number}/head .*${title}`));
    await land(pull);
  });

  test("the flow passes with required checks and reviews on a moved branch, and lost answers double nothing", async (t) => {
    const [lost, count] = [new Set(), host.pulls().length];
    t.after(() => (host.double.intercept = undefined));
    host.double.intercept = (request, handle) => {
      const [answer, call] = [handle(request), `${request.method} ${request.path}`];
      if (request.method === "GET" || lost.has(call)) return answer;
      lost.add(call);
      return null;
    };
    const pull = await propose(host, rounds("echo new > broken", "mv broken repaired"));
    const [stored, head] = [host.repository.pulls[pull.number - 1], await revision(pull)];
    assert.match((await answers(pull))[0], /fails `other`/);
    stored.isBlocked = true;
    await host.push({ moved: "" });
    await approve(pull, head);
    await waits(pull, /reports the state `(blocked|not_approved)`/);
    stored.isBlocked = false;
    await landed(pull);
    assert.deepEqual([host.pulls().length, (await answers(pull)).length], [count + 1, 1]);
  });
}

function testDescription(host) {
  test("all calls fit the host's description", () => assert.deepEqual(host.double.violations, []));
}
