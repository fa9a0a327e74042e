// The node's copy of a plain repository.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cpSync, renameSync, symlinkSync } from "node:fs";
import { test } from "node:test";

import { eventually } from "./cluster.js";
import { startTeam } from "./jobs/team.js";

const MIB = 1 << 20;
const AS_ROOT = { skip: process.getuid() !== 0 && "mounting a disk needs root" };

test("a push that does not fit on the node's disk fails only its own delivery", AS_ROOT, async (t) => {
  const team = await startTeam(t, { "disk.low-bytes": "100MiB" });
  const [[node], disk] = [team.cluster.nodes, team.smallDisk(200)];
  await node.kill("SIGTERM");
  cpSync(node.dataDir, `${disk}/data`, { recursive: true });
  renameSync(node.dataDir, `${node.dataDir}.old`);
  symlinkSync(`${disk}/data`, node.dataDir);
  const steps = [{ id: "pause", delay: "1ms" }];
  team.git("config", "core.compression", "0");
  team.git("checkout", "-b", "large");
  const large = team.commit(steps, { video: randomBytes(210 * MIB) });
  team.git("checkout", "main");
  const small = team.commit(steps);
  await node.start();

  const failed = await eventually("the delivery fails", async () => {
    const { items } = await team.cluster.call("GET", "/repos/app/deliveries");
    return items.find(({ sha, result }) => sha === large && result === "failed");
  });
  assert.match(failed.reason, /do not fit on the node's disk/);
  await team.assertEnds(await team.runOf(small), "completed");
  await team.assertEnds(await team.push(steps), "completed");
  const copyMib = parseInt(execFileSync("du", ["-sm", `${disk}/data/mirrors`], { encoding: "utf8" }));
  assert.ok(copyMib < 10, "the unfinished pack is removed");

  team.git("checkout", "-B", "large", "main");
  await team.assertEnds(await team.push(steps), "completed");
});

test("tags of files and trees do not stop the runs of a repository", async (t) => {
  const team = await startTeam(t);
  const sha = team.commit([{ id: "pause", delay: "1ms" }]);
  const tags = { a: "HEAD~", b: "HEAD:.orc/ci.yaml", c: "HEAD~", d: "HEAD:.orc" };
  for (const [name, object] of Object.entries(tags)) team.git("tag", name, object);
  await team.assertEnds(await team.runOf(sha), "completed");
});
