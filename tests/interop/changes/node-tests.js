// A project whose tests use Node's runner, and the job of a host's CI that really executes them.

import { execFile } from "node:child_process";

import { temporaryFolder } from "../cluster.js";

/** The text of a file with one test. `condition` has no quote of a shell. */
export const testFile = (name, condition) => `require("node:test")("${name}", () => require("node:assert").ok(${condition}));\n`;

/** Runs the tests of a commit in the git folder `clone`. Returns `isGreen`, and the `lines` of the output. */
export function runTests(clone, sha) {
  const script = `git -C "$1" archive "$2" | tar -x && "$3" --test`;
  const options = { cwd: temporaryFolder(), env: { PATH: process.env.PATH }, timeout: 120_000 };
  return new Promise((resolve) =>
    execFile("sh", ["-c", script, "sh", clone, sha, process.execPath], options, (error, output) => resolve({ isGreen: !error, lines: output.split("\n") })),
  );
}
