// One requirement becomes eight tasks, which land beside Gitea Actions with the files of `orc init --plan`. A person edits
// one, deletes one and stops one. One fails and is planned again. The leader and a worker are killed.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { WITH_SECRET, workflow } from "../changes/landings.js";
import { runTests, testFile } from "../changes/node-tests.js";
import { NEVER, bash, cluster, folderWith, orc, usd } from "../claude/harness.js";
import { temporaryFolder } from "../cluster.js";
import { startRunner } from "../gitea/runner.js";
import { backlogOf } from "../backlogs/backlog.js";
import { round, startModel, taskOf } from "./model.js";
import { UNREVIEWED, startAgentWorker, startProject, until } from "./project.js";

/** Each task with its blockers. The first four are a diamond. */
const TASKS = { stock: [], cart: ["stock"], prices: ["stock"], checkout: ["cart", "prices", "tax"], tax: [], logo: [], coupons: ["stock"], search: [] };
const [EDITED, DELETED, STOPPED, FAILING, LAST] = ["logo", "coupons", "search", "tax", "checkout"];
const APPROVED = Object.keys(TASKS).filter((id) => id !== DELETED);
const APPROVAL = /@ann The plan is approved/;

const build = (id) => [round(`echo '${testFile(`the shop has ${id}`, true).trim()}' > ${id}.test.js`, `The shop has ${id}.`)];
const planOf = (texts) => {
  const tasks = Object.entries(TASKS).map(([id, after]) => ({ id, title: `Add ${id}`, body: taskOf(texts[id] ?? id), after }));
  return [{ text: `\`\`\`json\n${JSON.stringify({ tasks })}\n\`\`\`` }];
};
/** The texts that only the person's edit and the second plan have. The first texts of these tasks must not land. */
const TEXTS = { [EDITED]: "a blue logo", [FAILING]: "tax without settings" };
const SCRIPTS = {
  "Open the shop": [{ answers: planOf({}) }, { after: /The task `tax` has not landed/, answers: planOf({ [FAILING]: TEXTS[FAILING] }) }],
  ...Object.fromEntries(APPROVED.map((id) => [TEXTS[id] ?? id, build(id)])),
  [FAILING]: [round("echo 19 > .taxrc", "The rate is in a protected file.")],
};
const FILES = {
  ".github/workflows/ci.yml": workflow("CI", "{ push: { branches: [main] }, pull_request: {} }", WITH_SECRET),
  "package.json": JSON.stringify({ name: "shop", scripts: { test: "node --test" } }),
  "shop.test.js": testFile("the shop is open", true),
};

/** `setUp(repo)` may connect a tracker, and `trackerOf(project)` returns its operations. */
export async function landRequirement(t, { setUp, trackerOf, onLeaderKill }) {
  const model = await startModel(t, SCRIPTS);
  const worker = startAgentWorker(t, model, "first");
  const project = await startProject(t, { files: await initialFiles(), usesActions: true, flags: ["--plan"], setUp });
  const [backlog, began] = [backlogOf(cluster, project.repo, trackerOf(project)), Date.now()];
  const note = (text) => console.log(`${Math.round((Date.now() - began) / 1000)} s: ${text}`);
  const team = { project, backlog, model, worker, note, onLeaderKill, held: holdRequests(model), jobs: [], isOver: false };
  t.after(() => (team.isOver = true));
  await Promise.all([runJobs(team), review(team), work(t, team).finally(() => (team.isOver = true))]);

  const { parent, numbers } = team;
  const [rows, { total }, { repo }] = [await backlog.rows(), await backlog.figures(), project];
  const answerCount = model.api.requests.length - 1;
  t.diagnostic(`${total.merges} merges, ${total.rounds} rounds, ${team.jobs.length} jobs, ${Math.round((Date.now() - began) / 1000)} s`);
  t.diagnostic(`${answerCount} answers of the model for $${usd(answerCount)}. The API has $${total.costUsd}, with $${total.wasteUsd} of waste`);

  await t.test("each approved task has landed as a tested tree, and has started from a commit with its blockers", async () => {
    const [tip, pulls] = [await project.head(), await project.pulls()];
    const commitOf = (id) => pulls.find(({ issue }) => issue === numbers[id]).mergedAs;
    assert.deepEqual(pulls.map(({ isMerged }) => isMerged), APPROVED.map(() => true));
    assert.deepEqual((await repo.git("diff", "--name-only", team.start, tip)).split("\n"), APPROVED.map((id) => `${id}.test.js`).sort());
    const runs = await project.runs();
    for (const id of APPROVED) {
      const tree = await repo.git("rev-parse", `${commitOf(id)}^{tree}`);
      assert.ok(team.jobs.some((job) => job.tree === tree && job.isGreen && job.event !== "push"), id);
      const own = runs.filter(({ labels }) => labels.issue?.replace(/\D+/, "") === String(numbers[id]));
      assert.ok(own.length > 0, id);
      for (const { git } of own) for (const blocker of TASKS[id]) await repo.git("merge-base", "--is-ancestor", commitOf(blocker), git.sha);
    }
  });

  await t.test("no issue is doubled, all are closed, and no agent got a text that was replaced", async () => {
    const titles = ["Open the shop", ...APPROVED.map((id) => `Add ${id}`)];
    assert.deepEqual((await backlog.all()).map(({ title, isOpen }) => [title, isOpen]).sort(), titles.map((title) => [title, false]).sort());
    assert.deepEqual(model.strays, []);
    assert.equal(rows.find(({ number }) => number === numbers[DELETED]).runId, undefined);
  });

  await t.test("the costs on the parent and in the API equal the model's log", async () => {
    const [table] = await backlog.commentsWith(parent, /The plan has cost/);
    assert.equal(table.match(/has cost \$([\d.]+\d)/)[1], usd(answerCount).toFixed(2), table);
    assert.equal(total.costUsd, usd(answerCount));
    for (const [number, keys] of [[parent, ["Open the shop"]], ...APPROVED.map((id) => [numbers[id], [id, TEXTS[id]]])]) {
      assert.equal(rows.find((row) => row.number === number).costUsd, usd([...model.given, ...model.idle].filter(({ key }) => keys.includes(key)).length), keys[0]);
    }
  });

  await t.test("no person has called the cluster", async () => {
    assert.deepEqual([...new Set(await project.actsOfPeople())], ["approval.onHost"]);
  });
}

async function initialFiles() {
  const folder = folderWith(FILES);
  await orc("init", "--plan", folder);
  const names = readdirSync(join(folder, ".orc"));
  assert.deepEqual(names, ["issue.yaml", "plan.yaml"]);
  return { ...FILES, ...Object.fromEntries(names.map((name) => [`.orc/${name}`, readFileSync(join(folder, ".orc", name), "utf8")])) };
}

/**
 * Two agents are interrupted after they have cost money. One is stopped in a command that never ends, and the other
 * loses its worker while it waits for the model. A stop during a request would add a guess for that request.
 */
function holdRequests(model) {
  const held = new Set();
  model.intercept = (request) => {
    const id = [STOPPED, LAST].find((each) => !held.has(each) && request.text.includes(taskOf(each)) && request.toolResults.length > 0);
    if (!id) return undefined;
    held.add(id);
    if (id === LAST) return NEVER;
    model.given.push({ key: id, request });
    return bash("tail -f /dev/null");
  };
  return held;
}

async function work(t, team) {
  const { project, backlog, model, worker, held, note } = team;
  team.start = await project.head();
  const parent = (team.parent = await backlog.assign("Open the shop", { body: taskOf("Open the shop"), labels: ["plan"] }));
  await backlog.shows(parent, /The plan needs an approval/);
  const issues = await backlog.all();
  const issueOf = (id) => issues.find(({ title }) => title === `Add ${id}`);
  const numbers = (team.numbers = Object.fromEntries(Object.keys(TASKS).map((id) => [id, issueOf(id).number])));
  await backlog.edit(numbers[EDITED], issueOf(EDITED).body.replace(taskOf(EDITED), taskOf(TEXTS[EDITED])));
  await backlog.delete(numbers[DELETED]);
  await backlog.orders(parent, "approve", APPROVAL);
  note("ann has approved the plan, after an edit and a deletion");

  async function stop() {
    await until("the agent to stop is at work", () => held.has(STOPPED));
    await backlog.orders(numbers[STOPPED], "stop", /@ann The work is stopped/);
    await backlog.shows(parent, /Add search \| stopped \|.*another writer/);
    note("ann has stopped a task");
  }
  async function approveAgain() {
    const difference = await backlog.shows(parent, /The plan needs an approval/, 2);
    assert.deepEqual(difference.match(/^- .*/gm), [`- Changed: ${backlog.name(numbers[FAILING])}`]);
    await backlog.orders(parent, "approve", APPROVAL);
    note("ann has approved the second plan");
  }
  await Promise.all([stop(), approveAgain()]);

  const lands = (id) => until(`${id} lands`, async () => (await backlog.row(numbers[id])).phase === "landed");
  await lands("stock");
  const leader = await cluster.leader();
  await leader.kill();
  team.onLeaderKill?.();
  note("the leader is killed");
  await lands("cart");
  assert.equal((await backlog.row(numbers[STOPPED])).phase, "stopped");
  await backlog.orders(numbers[STOPPED], "retry", /@ann The work goes on/);
  for (const id of APPROVED.filter((each) => each !== LAST)) await lands(id);
  await leader.start();

  await until("the last agent is at work", () => held.has(LAST));
  await worker.kill();
  startAgentWorker(t, model, "second");
  note("a worker is killed");
  await lands(LAST);
  await backlog.shows(parent, new RegExp(`All tasks have landed, except .*: ${backlog.name(numbers[DELETED])}\\.`));
  await until("the requirement is closed", async () => !(await backlog.all()).find(({ number }) => number === parent).isOpen);
}

/** Executes the tests for each job. */
async function runJobs(team) {
  const { repo } = team.project;
  const [runner, clone] = [await startRunner(repo), temporaryFolder()];
  const git = async (...args) => (await promisify(execFile)("git", args, { cwd: clone })).stdout.trim();
  const source = Object.assign(new URL(repo.url), { username: "dev", password: repo.owner.token }).href;
  await git("init");
  while (!team.isOver) {
    const task = await runner.take();
    if (!task) {
      await sleep(500);
      continue;
    }
    const { sha, event_name: event } = task.context;
    await git("fetch", source, sha);
    const { isGreen, lines } = await runTests(clone, sha);
    await runner.finish(task, isGreen, lines);
    team.jobs.push({ event, isGreen, tree: await git("rev-parse", `${sha}^{tree}`) });
  }
}

/** `ann` approves each commit that asks for it. */
async function review(team) {
  const [{ project }, approved] = [team, new Set()];
  while (!team.isOver) {
    for (const pull of await project.pulls()) {
      if (pull.isMerged || approved.has(pull.sha) || !UNREVIEWED.test(pull.state) || !pull.state.includes(`merge ${pull.sha.slice(0, 12)}`)) continue;
      await project.review(pull, "ann", "APPROVED");
      approved.add(pull.sha);
    }
    await sleep(2_000);
  }
}
