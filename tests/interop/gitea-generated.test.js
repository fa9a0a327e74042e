// Histories of the simulation give the same statuses, merges and deployments on a real Gitea with branch protection.
// `make git-record-check` compares the simulation with the same file. HISTORIES=20 replays all of them.

import { readFileSync } from "node:fs";
import { test } from "node:test";

import { startCluster } from "./cluster.js";
import { Replay } from "./gitea/replay.js";
import { startGitea } from "./gitea/server.js";

const COUNT = Number(process.env.HISTORIES ?? 3);
const lines = readFileSync(new URL("gitea/histories.jsonl", import.meta.url), "utf8").trim().split("\n").map((line) => JSON.parse(line));

test("generated histories give the results of the simulation", { concurrency: 5, timeout: 20 * 60_000 }, async (t) => {
  const [gitea, cluster] = await Promise.all([startGitea(t), startCluster(t)]);
  cluster.start(t, ["worker", "--allow=run", "--allow-forks", "--slots=8"]);
  const guest = await gitea.user("guest");
  const replay = (number) => {
    const steps = lines.filter(([history]) => history === number).map(([, step]) => step);
    return t.test(`history ${number}`, () => new Replay({ gitea, cluster, guest }, `h${number}`).run(steps));
  };
  await Promise.all(Array.from({ length: COUNT }, (_, number) => replay(number)));
});
