// Ten issues land in a repository that allows only squashes, and whose only tests run on Gitea Actions. `main` is red at
// first, one job is flaky, and the leader is killed.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { WITH_SECRET, workflow } from "../changes/landings.js";
import { runTests, testFile } from "../changes/node-tests.js";
import { cluster, shareCluster } from "../claude/harness.js";
import { temporaryFolder } from "../cluster.js";
import { startRunner } from "../gitea/runner.js";
import { round, startModel } from "./model.js";
import { UNREVIEWED, startAgentWorker, startProject, until } from "./project.js";

const CLEAN = ["apples", "beans", "cherries", "dates", "eggs", "figs", "grapes"];
const FAULTY = ["honey", "ice", "jam"];
const write = (name, condition) => `echo '${testFile(`the shop sells ${name}`, condition).trim()}' > ${name}.test.js`;
const SCRIPTS = Object.fromEntries([
  ...CLEAN.map((name) => [`Sell ${name}`, [round(write(name, true), `We sell ${name}.`)]]),
  ...FAULTY.map((name) => [
    `Sell ${name}`,
    [
      round(write(name, false), `We sell ${name}.`),
      round(`grep -q '✖.*${name}' .git/checks/*.log && ${write(name, true)}`, "The test passes.", new RegExp(`- the shop sells ${name}`)),
    ],
  ]),
]);
const FILES = {
  ".github/workflows/ci.yml": workflow("CI", "{ push: { branches: [main] }, pull_request: {} }", WITH_SECRET),
  "shop.test.js": testFile("the shop is open", false),
};

shareCluster({ size: 3 });

test("ten issues land beside the host's own CI, and only an agent's fault costs a round", async (t) => {
  const model = await startModel(t, SCRIPTS);
  const project = await startProject(t, { files: FILES, usesActions: true });
  const { repo } = project;
  for (const name of ["first", "second"]) startAgentWorker(t, model, name);
  const began = Date.now();
  const note = (text) => console.log(`${Math.round((Date.now() - began) / 1000)} s: ${text}`);
  const team = { project, note, jobs: [], approved: new Map(), isOver: false };
  t.after(() => (team.isOver = true));

  const issues = [];
  async function work() {
    await until("main is red", () => team.jobs.length > 0);
    for (const title of Object.keys(SCRIPTS)) issues.push({ title, number: await project.openIssue(title) });
    await Promise.all(issues.map(async (issue) => (issue.runId = await project.assign(issue.number))));
    await until("all pull requests wait for main", async () => (await project.pulls()).filter(({ state }) => /and so does main/.test(state)).length === 10);
    team.repair = await project.push({ "shop.test.js": testFile("the shop is open", true) });
    note("dev has repaired main");
    await review(team);
    for (const issue of issues) issue.commit = await project.landed(issue.runId);
  }
  await Promise.all([runJobs(team), work().finally(() => (team.isOver = true))]);

  for (const issue of issues) issue.rounds = (await cluster.call("GET", `/runs/${issue.runId}/children`)).items.length;
  const ofAgents = team.jobs.filter(({ event }) => event !== "push");
  t.diagnostic(`${issues.reduce((sum, { rounds }) => sum + rounds, 0)} rounds, ${ofAgents.length} jobs of agents, ${Math.round((Date.now() - began) / 1000)} s`);

  await t.test("main has one commit for each issue, and each has a tested tree", async () => {
    const tip = await project.head();
    assert.deepEqual((await repo.git("rev-list", `${team.repair}..${tip}`)).split("\n").sort(), issues.map(({ commit }) => commit).sort());
    for (const { title, commit } of issues) {
      const tree = await repo.git("rev-parse", `${commit}^{tree}`);
      assert.ok(ofAgents.some((job) => job.tree === tree && job.isGreen), title);
    }
    assert.equal(await repo.git("ls-tree", "--name-only", `${tip}:.orc`), "issue.yaml");
  });

  await t.test("neither the red main nor the flaky job has cost a round", () => {
    assert.equal(team.jobs.filter(({ isFlaky }) => isFlaky).length, 1);
    assert.deepEqual(issues.map(({ rounds }) => rounds), [...CLEAN.map(() => 1), ...FAULTY.map(() => 2)]);
  });

  await t.test("each later round has had the name of its failed test", () => {
    assert.deepEqual(model.strays, []);
    const repaired = new Set(model.given.filter((answer) => answer.round === 1).map(({ key }) => key));
    assert.deepEqual([...repaired].sort(), FAULTY.map((name) => `Sell ${name}`));
  });

  await t.test("only the jobs of main have the secret", () => {
    for (const { event, hasSecret } of team.jobs) assert.equal(hasSecret, event === "push");
  });
});

/** Executes the tests for each job. The first job on a merge of the queue fails without a cause. */
async function runJobs(team) {
  const { project, jobs, approved, note } = team;
  const [runner, clone] = [await startRunner(project.repo), temporaryFolder()];
  const git = async (...args) => (await promisify(execFile)("git", args, { cwd: clone })).stdout.trim();
  const source = Object.assign(new URL(project.repo.url), { username: "dev", password: project.repo.owner.token }).href;
  await git("init");
  while (!team.isOver) {
    const task = await runner.take();
    if (!task) {
      await sleep(500);
      continue;
    }
    const { sha, event_name: event, ref } = task.context;
    await git("fetch", source, sha);
    const reviewed = approved.get(Number(ref.match(/^refs\/pull\/(\d+)/)?.[1]));
    const isFlaky = reviewed !== undefined && reviewed !== sha && !jobs.some((job) => job.isFlaky);
    const { isGreen, lines } = isFlaky ? { isGreen: false, lines: ["Error: read ECONNRESET"] } : await runTests(clone, sha);
    if (isFlaky) note("a job has failed on a merge of the queue");
    await runner.finish(task, isGreen, lines);
    jobs.push({ event, isGreen, isFlaky, hasSecret: "UPLOAD_TOKEN" in task.secrets, tree: await git("rev-parse", `${sha}^{tree}`) });
  }
}

/** `ann` approves each green commit that asks for it. The leader is killed after three merges. */
async function review({ project, jobs, approved, note }) {
  let [mergedCount, leader] = [0];
  while (mergedCount < 10) {
    mergedCount = await until(`more than ${mergedCount} pull requests are merged`, async () => {
      const pulls = await project.pulls();
      for (const pull of pulls.filter(({ number, state, sha }) => UNREVIEWED.test(state) && state.includes(`merge ${sha.slice(0, 12)}`) && approved.get(number) !== sha)) {
        const statuses = Object.values(await project.repo.statuses(pull.sha));
        if (statuses.length === 0 || statuses.some(({ status }) => status !== "success")) continue;
        await project.review(pull, "ann", "APPROVED");
        approved.set(pull.number, pull.sha);
      }
      const count = pulls.filter(({ isMerged }) => isMerged).length;
      return count > mergedCount && count;
    });
    note(`${mergedCount} pull requests are merged, after ${jobs.length} jobs`);
    if (mergedCount >= 3 && !leader) {
      leader = await cluster.leader();
      await leader.kill();
      note("the leader is killed");
    }
  }
  await leader.start();
}
