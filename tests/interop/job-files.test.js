// The files that the steps of a job find after a checkout, a cache or the loss of their worker.

import assert from "node:assert/strict";
import { test } from "node:test";

import { GATE, startTeam } from "./jobs/team.js";

test("a cache does not set back the files of earlier steps", async (t) => {
  const team = await startTeam(t);
  team.worker("one");
  const cache = { key: "build", paths: ["out", "~/bin"] };
  const build = "mkdir -p out ~/bin; echo old | tee out/app >~/bin/app; ln -f out/app out/hard; ln -sf app out/link";
  for (const [change, check, firstCache, isHit] of [
    [":", ":", cache, true],
    [":", ":", cache, true],
    ["echo new >out/app", "grep new out/app", cache, false],
    ["rm out/link", "test ! -e out/link", cache, false],
    ["echo new >out/app; touch -d @1 out/app", "grep new out/app", undefined, false],
    ["rm out/hard; echo new >out/hard", "grep new out/hard", undefined, false],
    ["ln -sf new out/link", "readlink out/link | grep new", undefined, false],
    ["echo new >~/bin/app", "grep new ~/bin/app", undefined, false],
    ["rm -r out", "grep old out/app", cache, true],
  ]) {
    const steps = [
      { run: `${build}; ${change}`, cache: firstCache },
      { run: check, cache },
    ];
    const run = await team.assertEnds(await team.push(steps), "completed");
    assert.equal(run.outputs.cacheHit, isHit, change);
  }
});
