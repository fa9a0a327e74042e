// Ten issues land on a protected branch, although a person pushes, the leader and a worker are killed, and the model
// is down. `OUTAGE_SECONDS` shortens the outage of two minutes.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { cluster, log, shareCluster } from "../claude/harness.js";
import { round, startModel } from "./model.js";
import { CI_STATUS, UNREVIEWED, startAgentWorker, startProject, until } from "./project.js";

const OUTAGE_MS = 1000 * Number(process.env.OUTAGE_SECONDS ?? 120);
/** Two workers have two slots each. */
const AGENT_SLOTS = 4;
/** The faults begin after this many requests, when some agents have finished and others have not begun. */
const CALM_REQUESTS = 8;

const PROTECTION = {
  ...{ required_approvals: 1, dismiss_stale_approvals: true, block_on_rejected_reviews: true },
  ...{ enable_status_check: true, status_check_contexts: [CI_STATUS], block_on_outdated_branch: true },
  ...{ enable_push_whitelist: true, push_whitelist_usernames: ["dev"], block_admin_merge_override: true },
};

const CLEAN = ["apples", "beans", "cherries", "dates", "eggs", "figs"];
const sell = (name) => [
  round(`echo '${name}() { echo ${name}; }' > src/${name}.sh && echo '[ $(${name}) = ${name} ]' > tests/${name}.sh`, `We sell ${name}.`),
];
// Either change of a pair may land second, so both can repair it.
const accept = (currency) => [
  round(
    `sed -i 's/usd/usd ${currency}/' src/currencies.sh && echo 'echo $CURRENCIES | grep -q ${currency}' > tests/${currency}.sh`,
    `We accept ${currency}.`,
  ),
  round(
    `grep -q '^<<<<<<<' src/currencies.sh && echo 'CURRENCIES="usd eur gbp"' > src/currencies.sh`,
    "We accept both.",
    /conflicts with main in src\/currencies.sh/,
  ),
];
const ADAPT = round(
  "grep -q '^sum()' src/total.sh && sed -i 's/total/sum/' src/receipt.sh",
  "The receipt uses the new name.",
  /Merged with the newest commit of main, the pull request fails.*total: not found/s,
);
const TEXT_PAIR = { "Accept euros": accept("eur"), "Accept pounds": accept("gbp") };
const MEANING_PAIR = {
  "Rename the total": [round("sed -i 's/total/sum/' src/total.sh tests/total.sh", "It is called sum."), ADAPT],
  "Print a receipt": [
    round(`echo 'receipt() { total "$@"; }' > src/receipt.sh && echo '[ "$(receipt 1 2)" = 3 ]' > tests/receipt.sh`, "It prints."),
    ADAPT,
  ],
};
const SCRIPTS = { ...TEXT_PAIR, ...Object.fromEntries(CLEAN.map((name) => [`Sell ${name}`, sell(name)])), ...MEANING_PAIR };
/** The person pushes to this issue's branch before its review. */
const ASSISTED = "Sell figs";

shareCluster({ size: 3 });

test("ten issues land as tested trees, and no person opens orc", async (t) => {
  const model = await startModel(t, SCRIPTS);
  const project = await startProject(t, { files: { "src/currencies.sh": 'CURRENCIES="usd"\n' }, protection: PROTECTION });
  const [doomed] = ["first", "second"].map((name) => startAgentWorker(t, model, name));
  const start = await project.head();

  const began = Date.now();
  const note = (text) => console.log(`${Math.round((Date.now() - began) / 1000)} s: ${text}`);
  const held = holdRequests(model);
  const issues = [];
  for (const title of Object.keys(SCRIPTS)) issues.push({ title, number: await project.openIssue(title) });
  await Promise.all(issues.map(async (issue) => (issue.runId = await project.assign(issue.number))));
  note("ten runs have started");

  const team = { project, issues, note, pulls: [], approved: new Map(), pushes: [], isOver: false };
  t.after(() => (team.isOver = true));
  await Promise.all([breakAgents(t, team, { model, held, doomed }), review(team), disturbQueue(team)]);
  for (const issue of issues) issue.commit = await project.landed(issue.runId);
  const seconds = Math.round((Date.now() - began) / 1000);

  const [pulls, testRuns] = [await project.pulls(), await project.testRuns()];
  for (const issue of issues) {
    issue.pull = pulls.find((pull) => pull.issue === issue.number);
    issue.reviews = (await project.reviews(issue.pull)).length;
    issue.rounds = (await cluster.call("GET", `/runs/${issue.runId}/children`)).items.length;
    t.diagnostic(`${issue.title}: ${issue.rounds} rounds, ${issue.reviews} reviews`);
  }
  const sum = (field) => issues.reduce((total, issue) => total + issue[field], 0);
  t.diagnostic(`${pulls.length} pull requests, ${sum("rounds")} rounds, ${sum("reviews")} reviews, ${seconds} s`);
  t.diagnostic(`${testRuns.length} test runs, ${testRuns.filter(({ passed }) => !passed).length} of them red`);
  t.diagnostic(`${model.api.requests.length} requests to the model, ${model.given.length} scripted answers`);

  await t.test("there are ten pull requests, and all changes are on the branch", async () => {
    assert.deepEqual(pulls.map(({ isMerged }) => isMerged), Array(10).fill(true));
    await until("all issues are closed", async () => (await project.repo.call("GET", "/issues?state=open")).length === 0);
    const tip = await project.head();
    const names = (await project.repo.git("ls-tree", "--name-only", `${tip}:tests`)).split("\n");
    assert.deepEqual(names, [...CLEAN, "eur", "gbp", "receipt", "total"].map((name) => `${name}.sh`).sort());
    assert.match(await project.repo.git("show", `${tip}:src/total.sh`), /^sum\(\)/);
    for (const sha of team.pushes) await project.repo.git("merge-base", "--is-ancestor", sha, tip);
  });

  await t.test("each landed tree had passed the tests", async () => {
    for (const { title, commit, pull } of issues) {
      assert.equal(commit, pull.mergedAs, title);
      const tree = await project.repo.git("rev-parse", `${commit}^{tree}`);
      assert.ok(testRuns.some((run) => run.tree === tree && run.passed), `${title}: no test has passed on ${tree}`);
      assert.ok(await isGreen(project.repo, commit), title);
    }
  });

  await t.test("the branch is green at each first parent", async () => {
    const line = (await project.repo.git("rev-list", "--first-parent", `${start}..${await project.head()}`)).split("\n");
    for (const commit of line) assert.ok(await isGreen(project.repo, commit), `${commit} is red`);
    assert.deepEqual(issues.filter(({ commit }) => !line.includes(commit)).map(({ title }) => title), []);
  });

  await t.test("only one change of each conflict needs a second round and a second review", () => {
    const efforts = (titles) => issues.filter(({ title }) => titles.includes(title)).map(({ rounds, reviews }) => [rounds, reviews]).sort();
    assert.deepEqual(efforts(CLEAN.map((name) => `Sell ${name}`)), Array(6).fill([1, 1]));
    for (const pair of [TEXT_PAIR, MEANING_PAIR]) assert.deepEqual(efforts(Object.keys(pair)), [[1, 1], [2, 2]]);
  });

  await t.test("feedback continues the conversation that wrote the change", () => {
    assert.deepEqual(model.strays, []);
    const repairs = model.given.filter((answer) => answer.round === 1);
    assert.equal(new Set(repairs.map(({ key }) => key)).size, 2);
    for (const { key, request } of repairs) assert.ok(request.text.includes(SCRIPTS[key][0].answers[1].text), key);
  });

  await t.test("no person has called the cluster", async () => {
    assert.deepEqual(await project.actsOfPeople(), Array(sum("reviews")).fill("approval.onHost"));
  });
});

/** Lets later requests wait until `held.answer` is called. `held.requests` has those whose agent still waits. */
function holdRequests(model) {
  const held = { requests: new Set() };
  const answer = new Promise((resolve) => (held.answer = resolve));
  model.intercept = (request) => {
    if (model.api.requests.length <= CALM_REQUESTS) return undefined;
    held.requests.add(request);
    request.closed.then(() => held.requests.delete(request));
    return answer;
  };
  return held;
}

/** Kills a worker in the middle of two conversations. Then the model is overloaded, and then unreachable. */
async function breakAgents(t, { issues, note }, { model, held, doomed }) {
  await until("each slot has an agent that waits for the model", () => held.requests.size === AGENT_SLOTS);
  const interrupted = [...held.requests];
  await doomed.kill();
  await until("two agents have died with their worker", () => interrupted.filter((each) => !held.requests.has(each)).length === 2);
  startAgentWorker(t, model, "third");
  note("a worker is killed");

  const pauses = async () => (await Promise.all(issues.map(({ runId }) => log(runId, "work")))).join("\n").match(/model is busy or down.*/g) ?? [];
  const answered = model.given.length;
  held.answer({ status: 529 });
  await Promise.all([sleep(OUTAGE_MS / 2), until("an agent pauses after 529", async () => (await pauses()).some((line) => /529/.test(line)))]);
  model.api.stop();
  note("the model refuses connections");
  await Promise.all([sleep(OUTAGE_MS / 2), until("an agent pauses without a connection", async () => (await pauses()).some((line) => !/529/.test(line)))]);
  assert.equal(model.given.length, answered);
  model.intercept = undefined;
  await model.api.start();
  note(`the model is back, after ${(await pauses()).length} pauses of agents`);
}

/** `ann` approves each green commit for which a landing asks. Before one review, `dev` adds a commit to the branch. */
async function review(team) {
  const { project, issues, note, pushes, approved } = team;
  const seen = new Set();
  const isNew = ({ isMerged, state, sha }) => !isMerged && UNREVIEWED.test(state) && state.includes(sha) && !seen.has(sha);
  let assisted = issues.find(({ title }) => title === ASSISTED).number;
  while (mergedCount(team) < issues.length && !team.isOver) {
    const earlier = mergedCount(team);
    await until(`more than ${earlier} pull requests are merged`, async () => {
      if (team.isOver) return true;
      team.pulls = await project.pulls();
      for (const { number, state } of team.pulls) if (/The agent is working/.test(state)) approved.delete(number);
      for (const pull of team.pulls.filter(isNew)) {
        // Gitea handles a push in the background, and would dismiss an approval that arrives before the tests.
        if ((await project.repo.statuses(pull.sha))[CI_STATUS]?.status !== "success") continue;
        if (pull.issue === assisted) {
          pushes.push(await project.push({ "docs/figs.md": "Figs are sweet.\n" }, pull.branch));
          assisted = undefined;
          note("dev has pushed to an agent's branch");
        } else {
          await project.review(pull, "ann", "APPROVED");
          approved.set(pull.number, pull.sha);
        }
        seen.add(pull.sha);
      }
      return mergedCount(team) > earlier;
    });
    note(`${mergedCount(team)} pull requests are merged`);
  }
}

/** Kills the leader, and pushes to the default branch, at moments when the queue has built a merge but not landed it. */
async function disturbQueue(team) {
  const { project, note, pushes, approved } = team;
  const isInQueue = ({ number, sha, state, isMerged }) =>
    !isMerged && approved.has(number) && approved.get(number) !== sha && /it has (a new commit|no result)/.test(state);
  const reach = async (count, condition = () => true) => {
    const isReached = () => mergedCount(team) >= count && condition();
    await until(`${count} pull requests are merged`, () => team.isOver || isReached());
  };
  const isTesting = () => team.pulls.some(isInQueue);
  const push = async () => {
    pushes.push(await project.push({ "docs/news.md": `Edition ${pushes.length}\n` }));
    note("dev has pushed to main");
  };
  await push();
  await reach(1, isTesting);
  await push();
  await reach(3, isTesting);
  const leader = await cluster.leader();
  await leader.kill();
  note("the leader is killed");
  await reach(5, isTesting);
  await push();
  await leader.start();
}

function mergedCount({ pulls }) {
  return pulls.filter(({ isMerged }) => isMerged).length;
}

async function isGreen(repo, commit) {
  await repo.git("switch", "--detach", commit);
  return spawnSync("sh", ["test.sh"], { cwd: repo.folder, timeout: 60_000 }).status === 0;
}
