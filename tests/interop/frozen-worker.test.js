// A worker that is frozen cannot see when its script ends.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { GATE, startTeam } from "./jobs/team.js";

const LIMITS = {
  "the step": (run) => ({ id: "work", timeout: "4s", run }),
  "the script": (script) => ({ id: "work", action: "run", with: { script, timeout: "4s" } }),
};

/** Freezes the worker until the script's limit has passed. `meanwhile` runs at the start of that time. */
async function frozen(team, step, meanwhile) {
  const worker = team.worker("one");
  const runId = await team.push([step]);
  await team.awaitLines("waiting", 1);
  worker.child.kill("SIGSTOP");
  try {
    meanwhile();
    await sleep(5000);
  } finally {
    worker.child.kill("SIGCONT");
  }
  return runId;
}

describe("a frozen worker", { concurrency: 3 }, () => {
  for (const [name, stepOf] of Object.entries(LIMITS)) {
    test(`keeps the result of a script that ended within the timeout of ${name}`, async (t) => {
      const team = await startTeam(t);
      await team.assertEnds(await frozen(team, stepOf(GATE), () => team.openGate()), "completed");
      assert.equal(team.lines("waiting").length, 1);
    });
  }

  test("still stops a script that does not end", async (t) => {
    const team = await startTeam(t);
    const run = await team.cluster.ended(await frozen(team, LIMITS["the step"](GATE), () => {}));
    assert.equal(run.steps[0].status, "timed_out");
  });
});
