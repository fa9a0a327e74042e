// Runs scripts in one workspace.

import assert from "node:assert/strict";

import { runToEnd } from "../claude/harness.js";

export const { ORC_TEST_IMAGE: image, DOCKER_HOST } = process.env;
export const withEngine = { skip: !image && process.env.CI !== "true" && "needs the engine of tools/with_docker.sh" };

/** A workflow with a workspace. A text stands for a script. */
export function job(steps, fields) {
  return { workspace: true, defaults: { retry: 1 }, steps: steps.map((run) => (typeof run === "string" ? { run } : run)), ...fields };
}

/** Runs a job that must pass, and returns what its last step has printed. */
export async function passes(steps, fields) {
  const run = await runToEnd(job(steps, fields));
  assert.equal(run.status, "completed", JSON.stringify(run.steps.map(({ error }) => error)));
  return run.steps.at(-1).output?.stdout?.trim();
}
