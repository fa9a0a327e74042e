// The commands with which a user investigates a failed run of a repository.

import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { startProgram } from "./cluster.js";
import { startTeam } from "./jobs/team.js";

test("a failed item shows its folder, and runs alone in the clone with uncommitted changes", async (t) => {
  const team = await startTeam(t);
  const { disk } = team.worker("w", { slots: 2 });
  async function orc(...args) {
    const env = { HOME: team.cluster.folder, ...team.cluster.env, ORC_WORKER_WORKSPACES: disk };
    const program = startProgram(t, process.env.ORC_BIN, args, { env, cwd: team.clone });
    return { code: await program.exited, output: program.output };
  }
  const run = 'echo "$PART" >>"$OUTSIDE/ran"; test "$PART" != "$(cat broken)"';
  const steps = [
    { id: "lint", workspace: false, run: 'echo lint >>"$OUTSIDE/ran"' },
    { id: "test", matrix: { part: ["a", "b"] }, env: { PART: "${{ matrix.part }}" }, run },
  ];
  const id = await team.push(steps, { broken: "b" });
  await team.assertEnds(id, "failed");

  const { output } = await orc("runs", "explain", id);
  assert.ok(output.includes(`orc runs reproduce ${id}`), output);
  assert.ok(existsSync(`${/, in (\/.*)/.exec(output)?.[1]}/broken`), output);

  const again = await orc("runs", "reproduce", id);
  assert.equal(again.code, 3, again.output);
  writeFileSync(join(team.clone, "broken"), "none");
  const fixed = await orc("runs", "reproduce", id);
  assert.equal(fixed.code, 0, fixed.output);
  assert.deepEqual(team.lines("ran").slice(3), ["b", "b"]);

  const retried = await orc("runs", "retry", id, "--watch");
  assert.equal(retried.code, 3, retried.output);

  team.commit([{ id: "test", if: "git.tag != null", run: "true" }]);
  const skipped = await orc("runs", "reproduce", id, "--step=test");
  assert.equal(skipped.code, 6, skipped.output);
  assert.match(skipped.output, /`test` was skipped/);
});
