// Review agents on a real Gitea, and on the doubles of GitHub and GitLab. A script acts as the reviewer. The hosts work
// side by side, and so do the tests of each.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { HOSTS, MERGE } from "./changes/hosts.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { pathOf, runsOf } from "./gitea/connect.js";

const [LAND, REVIEW] = ["land", "review"].map((name) => readFileSync(new URL(`changes/${name}.yaml`, import.meta.url), "utf8"));
const STRAY = JSON.stringify({
  name: "Stray",
  triggers: { comment: { command: "/review elsewhere" } },
  steps: [{ action: "repo.comment", with: { body: "Hello", pullRequest: 99 } }],
});
const FILES = { ".orc/land.yaml": LAND, ".orc/merge.yaml": MERGE, ".orc/review.yaml": REVIEW, ".orc/stray.yaml": STRAY, code: "one\n" };

const file = scope();
let cluster;

before(async () => {
  const started = await startCluster(file, { access: true });
  const env = { ORC_TOKEN: await started.token("worker"), WORKER_KEY: "of the worker" };
  started.start(file, ["worker", "--allow=repo,run", "--allow-forks", "--slots=16", "--env=WORKER_KEY", "--agent=sh=sh"], env);
  cluster = started;
});
after(() => file.close());

const until = (what, probe) => eventually(what, probe, 180_000, 500);

describe("review agents", { concurrency: true }, () => {
  for (const [kind, connectHost] of Object.entries(HOSTS)) {
    describe(kind, () => {
      const suite = scope();
      let site;
      before(async () => {
        await eventually("the cluster runs", () => cluster);
        site = new Site(kind, await connectHost(suite, cluster, FILES));
      });
      after(() => suite.close());
      test("a person's pull request gets comments on its lines, and only a writer's command another review", () => testPerson(site));
      test("a fork needs a command, which is for the commit that its writer saw", () => testFork(site));
      if (kind === "github") test("a stranger who proposes a branch of the repository starts no review", () => testStranger(site));
      if (kind !== "gitea") test("a review is posted once, although the host's answers are lost", () => testLostAnswers(site));
      // Both move the default branch.
      describe("landings", { concurrency: false }, () => {
        test("an agent's pull request is repaired without a person, and its landing awaits only that review", () => testAgent(site));
        if (kind === "github") test("only a later approval overrules the third blocking review", () => testThirdBlock(site));
        if (kind === "gitlab") test("a blocking review stops the first command to merge, whatever a stranger writes", () => testBlock(site));
      });
    });
  }
});

async function testPerson(site) {
  // The commit's own version of the file does not count.
  const { number, sha } = await site.propose("personal", { code: "one\nbug\n", ".orc/review.yaml": "name: Off\ntriggers: {}\nsteps: [{ run: x }]\n" });
  const [run] = await site.ended(number, 1);
  assert.deepEqual([run.status, run.git.event, run.git.sha, run.git.fork], ["completed", "review", sha, false], run.error?.message);
  const { summaries, lines } = await site.reviews(number);
  assert.deepEqual(lines, ["code:2 Remove the bug", "code:1 Read this too"]);
  assert.equal(summaries.length, 1);
  assert.match(summaries[0], /Key: none\. Asked: nothing.*On `code`, line 99:\nToo far.*On `missing`, line 1:\nNo file.*<!-- orc:blocking -->/s);

  await site.say(number, "guest", "/review as a stranger");
  await site.say(number, "ann", "/review elsewhere");
  // The doubles lose this delivery.
  await until("the first command has a run", async () => (await site.runs(number)).length === 2);
  await site.host.say(number, "ann", "/review again");
  const [second, stray] = await site.ended(number, 3);
  assert.deepEqual([second.status, stray.status], ["completed", "failed"]);
  assert.match((await cluster.call("GET", `/runs/${stray.id}`)).error.message, /only on its own pull request/);
  const notices = await until("the failure is shown", async () => {
    const found = (await site.host.pullComments(number)).filter(({ body }) => body.includes("<!-- orc:run"));
    return found.length > 0 && found;
  });
  assert.equal(notices.length, 1);
  assert.match(notices[0].body, new RegExp(`NOT_GRANTED.*stray.yaml\` has failed on ${sha.slice(0, 12)}.*retry ${stray.id}`, "s"));
  assert.doesNotMatch(notices[0].body, /only on its own/);
  assert.match((await site.reviews(number)).summaries[1], /Asked: ann \/review again/);
  assert.deepEqual(site.host.double?.violations ?? [], []);
}

async function testFork(site) {
  const { number, push, sha: first } = await site.propose("forked", { code: "one\nbug\n" }, { isFork: true });
  const { double } = site.host;
  // On the doubles, a push overtakes the delivery of a command.
  const overtaken = double && site.host.say(number, "ann", "/review");
  const sha = await push({ code: "one\ntwo\nbug\n" });
  await until("the host shows the push", async () => (await site.host.pulls()).some((pull) => pull.sha === sha));
  await (double ? double.deliverComment(number, overtaken) : site.say(number, "ann", `/review ${first.slice(0, 10)}`));
  await until("the command is refused", async () =>
    (await site.host.pullComments(number)).some(({ body }) => body.includes(`comment \`/review ${sha.slice(0, 12)}\``)),
  );
  assert.deepEqual(await site.runs(number), []);
  await site.say(number, "ann", `/review ${sha}`);
  const [run] = await site.ended(number, 1);
  assert.deepEqual([run.status, run.git.event, run.git.sha, run.git.fork], ["completed", "comment", sha, true]);
  assert.equal((await site.reviews(number)).lines[0], "code:3 Remove the bug");
}

async function testStranger(site) {
  const { number } = await site.propose("borrowed", { code: "one\nbug\n" }, { author: "guest" });
  await until("the review is refused", async () => {
    const { items } = await cluster.call("GET", `${pathOf(site.host.repository)}/deliveries`);
    return items.some(({ reason }) => reason?.includes("a review needs a command"));
  });
  assert.deepEqual(await site.runs(number), []);
}

async function testLostAnswers(site) {
  const { double, repository } = site.host;
  const [posts, lost] = [new RegExp(`/${repository.pulls.length + 1}/(reviews|discussions|notes)$`), new Set()];
  double.intercept = (request, handle) => {
    const answer = handle(request);
    if (request.method !== "POST" || !posts.test(request.path) || lost.has(request.path)) return answer;
    lost.add(request.path);
    return null;
  };
  const { number } = await site.propose("unanswered", { code: "one\nbug\n" });
  const [run] = await site.ended(number, 1);
  assert.equal(run.status, "completed", run.error?.message);
  assert.equal(lost.size, site.kind === "gitlab" ? 2 : 1);
  const { summaries, lines } = await site.reviews(number);
  assert.deepEqual([summaries.length, lines], [1, ["code:2 Remove the bug", "code:1 Read this too"]]);
}

async function testBlock(site) {
  const { host } = site;
  const { number, sha } = await site.propose("blocked", { code: "one\nbug\n" });
  host.setStatus(sha, "success");
  await site.ended(number, 1);
  const answer = `This pull request is not merged, because a review agent blocks ${sha.slice(0, 12)}. Read its review`;
  await site.say(number, "guest", answer);
  await site.say(number, "ann", `/orc merge ${sha}`);
  await site.ended(number, 2);
  const answers = host.pullComments(number).filter(({ body }) => body.startsWith(answer));
  assert.deepEqual([host.isMerged(number), answers.map(({ author }) => author)], [false, ["guest", "dev"]]);
  await site.say(number, "ann", `/orc merge ${sha}`);
  await site.ended(number, 3);
  assert.ok(host.isMerged(number));
}

async function testThirdBlock(site) {
  const { host } = site;
  const issue = await host.open("printf '%s\\nbug\\n' $round > code");
  const read = () => host.pulls().find(({ branch }) => branch.startsWith(`orc-agent/issue-${issue}-`));
  let pull;
  for (let round = 0; round < 3; round++) {
    pull = await until("the agent has pushed", () => read().sha !== pull?.sha && read());
    host.setStatus(pull.sha, "success");
    await host.say(pull.number, "ann", `/orc merge ${pull.sha}`);
    await site.announce(pull.number);
  }
  await until("the landing has read the review", () => host.isMerged(pull.number) || /still blocks/.test(host.pull(pull.number).state));
  assert.ok(!host.isMerged(pull.number));
  await site.say(pull.number, "ann", `/orc merge ${pull.sha}`);
  await until("the pull request is merged", () => host.isMerged(pull.number));
}

async function testAgent(site) {
  const { host } = site;
  const issue = await site.inTurn(() => host.open("if [ $round = 0 ]; then printf 'one\\nbug\\n' > code; else echo repaired > code; fi"));
  const headAfter = (earlier) =>
    until(`#${issue} has a new commit`, async () => {
      const pull = (await host.pulls()).find(({ branch }) => branch.startsWith(`orc-agent/issue-${issue}-`));
      if (!pull || pull.sha === earlier) return false;
      await host.setStatus(pull.sha, "success");
      return pull;
    });
  // The approval precedes the review, and the doubles have not even announced the commit.
  const first = await headAfter();
  if (host.double) {
    await site.say(first.number, "ann", `/orc merge ${first.sha}`);
    await until("the landing waits", () => /a review agent has not answered/.test(host.pull(first.number).state));
  }
  await site.announce(first.number);
  const { number, sha } = await headAfter(first.sha);
  await site.announce(number);
  const answer = await until("the agent answers", async () => (await host.pullComments(number)).find(({ body }) => /on code, line 2:/.test(body)));
  assert.match(answer.body, /Too far.*on code, line 2:\nRemove the bug/s);
  await site.ended(number, 2);

  await site.inTurn(() => host.push({ moved: "" }));
  await site.say(number, "ann", `/orc merge ${sha}`);
  await headAfter(sha);
  await site.announce(number);
  await until("the pull request is merged", () => host.isMerged(number));
  assert.equal(await site.inTurn(() => host.git("show", "main:code")), "repaired");
  assert.deepEqual((await site.runs(number)).map(({ git }) => git.sha), [sha, first.sha]);
  const { items } = await cluster.call("GET", `${pathOf(host.repository)}/deliveries`);
  assert.deepEqual(items.filter(({ result }) => result === "failed"), []);
}

/** Adds the operations of these tests to a host. */
class Site {
  #turn = Promise.resolve();

  constructor(kind, host) {
    Object.assign(this, { kind, host });
    if (!host.double) return;
    // No issue may have the number of a pull request.
    host.repository.issues.length = 100;
    host.double.quota.limit = 1_000_000;
  }

  /** The tests share one clone. */
  inTurn(work) {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  /** Opens a pull request, and returns its number, its head and a function that adds a commit. */
  async propose(branch, files, { isFork = false, author = isFork ? "guest" : "ann" } = {}) {
    const { repository, double, guest } = this.host;
    if (double) {
      const commit = (changed) => repository.commit(changed, `refs/heads/${branch}`).after;
      const sha = commit(files);
      const pull = Object.assign(repository.addPull(branch, ""), { author, isFork });
      await double.deliverPull(pull);
      return { number: pull.number, sha, push: (changed) => (pull.sha = commit(changed)) };
    }
    const from = isFork ? await repository.fork(guest) : repository;
    const sha = await this.inTurn(() => from.push(files, { branch }));
    const number = await repository.pullRequest(branch, { from });
    return { number, sha, push: (changed) => this.inTurn(() => from.push(changed, { branch })) };
  }

  /** A double sends a delivery only on request. */
  async announce(number) {
    await this.host.double?.deliverPull(this.host.repository.pulls[number - 1]);
  }

  async say(number, author, body) {
    const comment = await this.host.say(number, author, body);
    await this.host.double?.deliverComment(number, comment);
  }

  /** The runs of the two triggers, newest first. */
  async runs(number) {
    return (await runsOf(cluster, this.host.repository)).filter(({ git }) => git.pr === number && git.event !== "pull_request");
  }

  ended(number, count) {
    return until(`#${number} has ${count} ended runs`, async () => {
      const runs = await this.runs(number);
      assert.equal(runs.filter(({ status }) => ["completed", "failed"].includes(status)).length, count, JSON.stringify(runs));
      return runs;
    });
  }

  /** The texts of the summaries, and the first line of each comment with its place. */
  async reviews(number) {
    const { repository } = this.host;
    const shown = (summaries, lines) => ({
      summaries: summaries.map(({ body }) => body),
      lines: lines.map(({ path, line, position, body }) => `${path}:${line ?? position} ${body.split("\n")[0]}`).sort().reverse(),
    });
    if (this.kind === "gitea") {
      const reviews = await repository.call("GET", `/pulls/${number}/reviews`);
      assert.ok(reviews.every(({ state }) => state === "COMMENT"));
      const lines = await Promise.all(reviews.map(({ id }) => repository.call("GET", `/pulls/${number}/reviews/${id}/comments`)));
      return shown(reviews, lines.flat());
    }
    const { reviews = [], comments = [] } = repository.pulls[number - 1];
    if (this.kind === "github") return shown(reviews, reviews.flatMap(({ lines }) => lines));
    return shown(comments.filter(({ body }) => body.includes("<!-- orc:commit")), comments.filter(({ path }) => path));
  }
}
