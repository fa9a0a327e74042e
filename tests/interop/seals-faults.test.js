// Commits of projects with Make, CMake and npm, a third of them broken, on workers that are killed and stopped.
// COMMITS=200 sets their number.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually, temporaryFolder } from "./cluster.js";
import { PROJECTS, filesOf } from "./jobs/projects.js";
import { startTeam } from "./jobs/team.js";

const COMMITS = Number(process.env.COMMITS ?? 12);
/** Each has a branch with its own environments. The odd ones use workers that exit after one job. */
const LANES = 6;
const FAULT_INTERVAL_MS = 3_000;
const RETRIES_MAX = 5;

function steps(project, lane) {
  const labels = { pool: lane % 2 ? "single" : "lasting" };
  const sum = "$(cksum <app | cut -d' ' -f1)";
  const deploy = (to) => ({ id: to, environment: `${to}-${lane}`, labels, run: `${project.deploy}; echo $ORC_GIT_SHA ${sum} >>$OUTSIDE/${to}` });
  return [
    { id: "build", labels, run: `${project.build}; echo $ORC_GIT_SHA >>$OUTSIDE/built; echo sum=${sum} >>$ORC_OUTPUT`, artifacts: { app: "app" } },
    { id: "test", labels, run: project.test },
    { id: "all", matrix: { n: [1, 2] }, steps: [{ id: "smoke", labels, files: ["build.app"], run: "./app" }] },
    deploy("staging"),
    { id: "ask", approval: { prompt: "Deploy ${{ git.sha }} ${{ steps.build.outputs.sum }}" } },
    deploy("production"),
  ];
}

test("no commit gets a false verdict, and the deployed bytes are the approved ones", async (t) => {
  const team = await startTeam(t, { "cluster.components.disconnectGrace": "200ms" });
  const world = { team, workers: new Map(), killed: new Set(), approved: new Set(), counts: { runs: 0, kills: 0, stops: 0, noVerdict: 0, unknown: 0 } };
  const lanes = [...Array(LANES).keys()];
  for (const lane of lanes) {
    team.git("branch", `lane-${lane}`);
    for (const to of ["staging", "production"]) await team.orc("repo", "env", "set", "app", `${to}-${lane}`, `--branches=lane-${lane}`);
  }
  const [stop, good] = [new AbortController(), []];
  const background = Promise.all([disturb(world, stop.signal), approve(world, stop.signal)]);
  try {
    await Promise.all(lanes.map((lane) => pushAll(world, lane, good)));
  } finally {
    stop.abort();
    await background;
  }

  const [deployed, staged] = [team.lines("production"), team.lines("staging")];
  assert.deepEqual([...new Set(deployed.map((line) => line.split(" ")[0]))].sort(), good.sort());
  assert.deepEqual(deployed.filter((line) => !world.approved.has(line) || !staged.includes(line)), []);
  t.diagnostic(JSON.stringify({ commits: COMMITS, builds: team.lines("built").length, ...world.counts }));
  assert.ok(world.counts.kills > 0 && (COMMITS < 200 || world.counts.noVerdict * 20 <= world.counts.runs));
});

async function pushAll(world, lane, good) {
  for (let index = lane, round = 0; index < COMMITS; index += LANES, round++) {
    const [project, isBroken] = [Object.values(PROJECTS)[lane >> 1], (round + lane) % 3 === 0];
    world.team.git("checkout", `lane-${lane}`);
    const sha = world.team.commit(steps(project, lane), { ...filesOf(project, isBroken), number: `${index}` });
    await judge(world, await world.team.runOf(sha), isBroken);
    if (!isBroken) good.push(sha);
  }
}

/** Follows a commit's runs as a person would: a red run gets one retry, and a run without a verdict what it asks for. */
async function judge({ team, workers, killed, counts }, firstId, isBroken) {
  for (let [runId, reds, retries] = [firstId, 0, 0]; ; retries++) {
    const run = await eventually("the run ends", () => endOf(team, runId), 600_000, 300);
    counts.runs++;
    if (run.status === "completed") return assert.ok(!isBroken, "a false green");
    const { message } = run.error;
    if (/no verdict|outcome unknown/.test(message)) {
      const name = /its worker (\S+?),? /.exec(message)?.[1];
      if (!killed.has(name)) assert.fail(`${name} was not killed: ${message}\n${await eventsOf(team, runId)}\n${workers.get(name)?.output}`);
      assert.ok(retries < RETRIES_MAX, `${retries} retries have met a kill: ${message}`);
      counts[message.includes("no verdict") ? "noVerdict" : "unknown"]++;
    } else {
      assert.ok(isBroken && run.steps[1].status === "failed", `a false red: ${message}`);
      if (++reds === 2) return;
    }
    const rerun = async () => (await team.orc("runs", "rerun", runId, "--from-step=build", "--quiet")).trim();
    runId = await team.retry(runId).catch((error) => (/would repeat/.test(error.message) ? rerun() : Promise.reject(error)));
  }
}

async function eventsOf(team, runId) {
  const { items } = await team.cluster.call("GET", `/events?run=${runId}&since=0&limit=500`);
  return items.slice(-30).map((event) => JSON.stringify(event)).join("\n");
}

/** A killed worker's deployment has certainly ended, so its run can be released. */
async function endOf(team, runId) {
  const run = await team.cluster.call("GET", `/runs/${runId}`);
  if (!run.endedAt && JSON.stringify(run).includes("orc runs release")) await team.cluster.call("POST", `/runs/${runId}/release`, {});
  return run.endedAt && run;
}

async function approve({ team, approved }, signal) {
  for (; !signal.aborted; await sleep(500)) {
    for (const approval of (await team.cluster.call("GET", "/approvals")).items) {
      approved.add(/Deploy (\w+ \d+)/.exec(JSON.stringify(approval))[1]);
      await team.cluster.orc(["approval", "approve", approval.id]);
    }
  }
}

/** Each worker has a new name, and so a new disk. All have the same `--workspaces`, like machines of one image. */
async function disturb({ team, workers: named, killed, counts }, signal) {
  const [disk, workers, env] = [temporaryFolder(), [], { HOME: temporaryFolder() }];
  let count = 0;
  const start = (place) => {
    const flags = place % 2 ? ["--one-job", "--label=pool=single"] : ["--label=pool=lasting"];
    workers[place] = team.worker(`w${count++}`, { disk, slots: 2, flags, env });
    named.set(workers[place].name, workers[place]);
    workers[place].child.once("exit", () => signal.aborted || start(place));
  };
  for (const place of [0, 1, 2, 3, 5]) start(place);
  for (let turn = 0; !signal.aborted; turn++) {
    await sleep(FAULT_INTERVAL_MS);
    const [worker, isKill] = [workers.filter(Boolean)[turn % 5], turn % 2 === 0];
    if (isKill) killed.add(worker.name);
    // A second SIGTERM would end the drain at once.
    if (isKill || !worker.isStopping) worker.child.kill(isKill ? "SIGKILL" : "SIGTERM");
    worker.isStopping = true;
    counts[isKill ? "kills" : "stops"]++;
  }
}
