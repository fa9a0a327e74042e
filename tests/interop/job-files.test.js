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

test("a job that starts again gets the folders and commits that a step with effects has left", async (t) => {
  const team = await startTeam(t);
  const [first, git] = [team.worker("first"), "git -c user.name=CI -c user.email=ci@example.test"];
  const run = await team.push([
    { run: `mkdir folder temp; touch file folder/$WORKER temp/$WORKER; ${git} commit --allow-empty -m $WORKER` },
    { run: `rm -r file folder temp; mkdir file; ln -s file folder; ${git} tag -am Release v1`, effects: true },
    { run: `${GATE}; test -d file -a -L folder -a ! -e temp; git fsck; git describe --exact-match` },
  ]);
  await team.awaitLines("waiting", 1);
  await first.kill();
  team.openGate();
  team.worker("second");
  await team.assertEnds(run, "completed");
});

test("a checkout has an upstream branch, origin/HEAD and a file for exclusions, like a clone", async (t) => {
  const team = await startTeam(t);
  team.worker("one");
  const run = "echo out >>.git/info/exclude; git check-ignore out; git rev-parse @{upstream} origin/HEAD";
  await team.assertEnds(await team.push([{ run }]), "completed");
});
