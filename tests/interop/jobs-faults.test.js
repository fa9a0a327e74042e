// Many commits, a third of them broken, on workers that are killed, drained, replaced and filled.
// COMMITS=200 sets their number.

import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually } from "./cluster.js";
import { fill, formatter, startTeam } from "./jobs/team.js";

const COMMITS = Number(process.env.COMMITS ?? 18);
const WITHIN_MS = 120_000 + COMMITS * 3_000;
const FAULT_INTERVAL_MS = 2_000;
const steps = (target) => [
  { id: "build", run: "mkdir build; sleep 0.5; cp code build" },
  {
    id: "checks",
    parallel: [
      { id: "format", run: formatter("sleep 0.7") },
      { id: "tests", steps: [{ id: "unit", run: "mkdir report; sleep 0.3; test -s build/code" }] },
    ],
  },
  { id: "deploy", ...target, run: "echo $ORC_GIT_SHA $(cat build/code) >>$OUTSIDE/deployed" },
  { id: "smoke", run: "sleep 0.3; rmdir report" },
];

test("no commit gets a false verdict, and no deployment runs twice", { skip: process.getuid() !== 0 }, async (t) => {
  const team = await startTeam(t);
  // A repository has at most 100 environments, so the other commits declare their effects.
  for (let index = 1; index < COMMITS; index += 3) {
    await team.orc("repo", "env", "set", "app", `preview-${index}`, "--branches=preview-*");
  }
  const commits = Array.from({ length: COMMITS }, (_, index) => {
    team.git("checkout", "-b", `preview-${index}`);
    const isBroken = index % 3 === 0;
    const target = index % 3 === 1 ? { environment: `preview-${index}` } : { effects: true };
    return { index, isBroken, sha: team.commit(steps(target), { code: `${index}${isBroken ? " " : ""}\n` }) };
  });
  for (const commit of commits) commit.runId = await team.runOf(commit.sha);
  const counts = { faults: 0, retries: 0, unknown: 0, noVerdict: 0, restarts: 0 };
  const stop = new AbortController();
  const disturbing = disturb(team, counts, stop.signal);
  try {
    // The first runs are judged first, so that their retries meet faults too.
    for (let open = commits; open.length > 0; open = open.filter(({ runId }) => runId)) {
      for (const commit of open) commit.runId = await judge(team, commit, counts);
    }
  } finally {
    stop.abort();
    await disturbing;
  }

  const good = commits.filter(({ isBroken }) => !isBroken).map(({ sha, index }) => `${sha} ${index}`);
  assert.deepEqual(team.lines("deployed").sort(), good.sort());
  assert.ok(counts.faults > 0 && counts.restarts > 0);
  t.diagnostic(JSON.stringify({ commits: COMMITS, ...counts }));
});

/** Checks the verdict of a commit's run. Returns the id of a retry, if a person would start one. */
async function judge(team, commit, counts) {
  const { runId, isBroken, sha, retries = 0 } = commit;
  const run = await eventually("the run ends", () => team.cluster.ended(runId), WITHIN_MS).catch(async () =>
    assert.fail(`the run does not end: ${await team.orc("runs", "explain", runId)}`),
  );
  const { items } = await team.cluster.call("GET", `/runs/${runId}/logs?q=continues`);
  counts.restarts += items.length;
  if (run.error?.code === "WORKSPACE_LOST") {
    counts.noVerdict++;
    // Its retry is refused if the deployment has completed.
    if (team.lines("deployed").some((line) => line.startsWith(sha))) return undefined;
    return team.retry(runId);
  } else if (isBroken) {
    assert.equal(run.steps.find(({ id }) => id === "format").output?.exitCode, 1, run.error?.message);
    assert.equal(run.status, "failed");
    if (retries > 0) return undefined;
  } else if (run.status === "completed") {
    return undefined;
  } else {
    assert.ok(run.error.code === "OUTCOME_UNKNOWN" && retries < 5, run.error.message);
    counts.unknown++;
    if (team.lines("deployed").some((line) => line.startsWith(sha))) return undefined;
  }
  commit.retries = retries + 1;
  counts.retries++;
  return team.retry(runId);
}

async function disturb(team, counts, signal) {
  const start = (name, disk) => team.worker(name, { disk, slots: 3 });
  const workers = ["a", "b", "c"].map((name) => start(name, team.smallDisk(32)));
  const gone = [];
  for (; !signal.aborted; counts.faults++) {
    await sleep(FAULT_INTERVAL_MS);
    // Work that cannot be repeated waits for its worker, until a person says that the machine is gone.
    for (const name of gone.splice(0)) await team.cluster.orc(["component", "deregister", name, "--yes"]);
    const [place, fault] = [counts.faults % 3, ["kill", "fill", "replace", "drain"][counts.faults % 4]];
    const { name, disk, kill } = workers[place];
    if (fault === "fill") {
      const free = fill(disk);
      await sleep(1_000);
      free();
      continue;
    }
    await kill(fault === "drain" ? "SIGTERM" : "SIGKILL");
    for (const entry of fault === "replace" ? readdirSync(disk) : []) {
      rmSync(join(disk, entry), { recursive: true, force: true, maxRetries: 5 });
    }
    if (fault === "replace") gone.push(name);
    workers[place] = start(fault === "replace" ? `w${counts.faults}` : name, disk);
  }
}
