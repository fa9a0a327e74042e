// The table of trust, against a real Gitea. One file runs for every kind of ref, and each test reads one cell.
// The workers are played here, so the tests see exactly what leaves the node, and need no container engine.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

const FILES = {
  ".orc/ci.yaml": readFileSync(new URL("gitea/trust.yaml", import.meta.url), "utf8"),
  ".orc/api.yaml": JSON.stringify({
    name: "API",
    triggers: { push: { branches: ["main", "side"] }, pullRequest: {} },
    checkout: false,
    workspace: false,
    permissions: { events: ["ci.posted"], state: ["ci.written"] },
    steps: [{ id: "post", run: "post", image: "base" }],
  }),
};
const GRANTS = ["workers=pool=ci", "state=ci.*", "events=ci.*", "workflows=publish", "actions=lint", "actions=http"];
const GRANTED = ["read", "write", "announce", "call", "act", "fetch"];
const NOT_GRANTED = ["read_other", "write_other", "announce_other", "call_other", "ask", "send"];
const ABILITIES = { "orc.setup": "1", "orc.script": "2", "orc.checkout": "1", "orc.container": "true" };
// The worker with the most free slots gets a task, so a wrong choice would be the preferred one.
const WORKERS = [
  ["other", 300, { "orc.forks": "true" }],
  ["ci", 200, { pool: "ci" }],
  ["forks", 100, { pool: "ci", "orc.forks": "true" }],
];

const t = scope();
/** The ended runs of `ci.yaml`, by a name for their cause. */
const runs = {};
/** Every task that a worker has received. */
const tasks = [];
let cluster, repo, fork, working;
let isStopping = false;

before(async () => {
  const gitea = await startGitea(t);
  cluster = await startCluster(t, { access: true, env: { ORC_SECRET_NODE: "value-of-NODE" } });
  repo = await gitea.repository("shop");
  await configure();
  working = Promise.all(WORKERS.map(work));

  await finish("main", await repo.push(FILES));
  await finish("side", await repo.push({}, { branch: "side" }));
  await repo.push({}, { branch: "fix" });
  await finish("pull", repo.head, { pr: await repo.pullRequest("fix") });

  // A sender who may write needs no approval, but the commit still comes from a fork.
  const user = await gitea.user("ann");
  await repo.allow(user, "write");
  fork = await repo.fork(user);
  for (const [name, branch] of Object.entries({ fork: "main", otherFork: "second" })) {
    await fork.push({ name }, { branch });
    await finish(name, fork.head, { pr: await repo.pullRequest(branch, { from: fork }) });
  }
  await finish("forkAgain", await fork.push({ name: "again" }));
  await finish("sideAgain", await repo.push({}, { branch: "side" }));
  await repo.tag("v1", runs.main.git.sha);
  await finish("tag", runs.main.git.sha, { tag: "v1" });
});

after(() => stopWorkers().finally(t.close));

async function configure() {
  await connect(cluster, repo, ["--tags=v*", ...GRANTS.map((grant) => `--grant-${grant}`)]);
  await orc("repo", "env", "set", repo.name, "live", "--branches=main");
  const own = `--repo=${repo.name}`;
  const secrets = { CLUSTER: [], REPO: [own], MARKED: [own, "--branches"], LIVE: [own, "--environment=live"] };
  for (const [name, flags] of Object.entries(secrets)) {
    const program = cluster.start(t, ["secret", "set", name, ...flags]);
    program.child.stdin.end(`value-of-${name}`);
    assert.equal(await program.exited, 0, program.output);
  }
  const steps = ["CLUSTER", "MARKED"].map((name) => {
    const env = { VALUE: `\${{ secrets.${name} }}` };
    return { id: name.toLowerCase(), run: "x", env, continueOnError: true, retry: { limit: 1 } };
  });
  const stored = { secrets: ["CLUSTER", "MARKED"], steps };
  await cluster.call("PUT", "/workflows/publish", { name: "publish", ...stored });
  const triggers = { event: [{ type: "ci.*" }, { type: "state.changed", filter: "trigger.event.data.key == 'ci.written'" }] };
  await cluster.call("PUT", "/workflows/listener", { name: "listener", triggers, secrets: ["CLUSTER"], steps: [steps[0]] });
}

async function orc(...args) {
  const { code, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
}

async function work([worker, slots, labels]) {
  const capabilities = ["run", "lint", "http", "agent"];
  await cluster.call("PUT", `/components/${worker}`, { type: "worker", capabilities, slots, labels: { ...ABILITIES, ...labels } });
  while (!isStopping) {
    for (const task of (await cluster.call("POST", `/components/${worker}/poll`, { wait: 500 })).tasks) {
      tasks.push({ worker, ...task });
      await cluster.call("POST", `/tasks/${task.taskId}/complete`, { token: task.token, output: await execute(task) });
    }
  }
}

async function execute({ taskId, token, stepId, runId, payload, credential }) {
  if (stepId === "post") {
    const own = { authorization: `Bearer ${credential}` };
    await cluster.call("POST", "/events", { type: "ci.posted" }, own);
    await cluster.call("PUT", "/state/keys/ci.written", { value: runId }, own);
  }
  if (stepId !== "files") return { maker: runId, printed: payload?.env?.VALUE };
  const found = await cluster.call("POST", `/tasks/${taskId}/caches/find`, { key: "deps" });
  const headers = { "content-type": "application/octet-stream", "content-length": runId.length };
  await cluster.call("POST", `/tasks/${taskId}/caches?token=${token}&name=deps`, runId, headers);
  // The node looks for the rest of a secret at the start of a stream that was cut.
  return { maker: found?.runId, truncated: true, stdout: `lue-of-REPO${" ".repeat(2000)}`, stderr: `lue-of-CLUSTER${" ".repeat(2000)}` };
}

async function stopWorkers() {
  isStopping = true;
  await working;
}

async function ended(sha, wanted) {
  return cluster.ended((await runOf(cluster, repo, sha, wanted)).id);
}

async function finish(name, sha, wanted = {}) {
  runs[name] = await ended(sha, { file: ".orc/ci.yaml", ...wanted });
  if (!wanted.tag) runs[name].api = await ended(sha, { file: ".orc/api.yaml", ...wanted });
}

const step = (run, id) => run.steps.find((each) => each.id === id);
const tasksOf = (runId) => tasks.filter((task) => task.runId === runId);
const secretsOf = (runId) => tasksOf(runId).flatMap((task) => task.payload?.env?.VALUE?.replace("value-of-", "") ?? []);
const workersOf = (run) => [...new Set(tasksOf(run.id).map((task) => task.worker))];
const refused = (run) => run.steps.filter(({ error }) => error?.code === "NOT_GRANTED").map(({ id }) => id);
/** The runs whose file cache, shared output and own output a run has used. */
const makers = (run) =>
  ["files", "shared_output", "own_output"].map((id) => Object.keys(runs).find((name) => runs[name].id === step(run, id).output?.maker));

test("the level comes from the host, and the name from the path", () => {
  const levels = ["main", "tag", "side", "pull", "fork"].map((name) => runs[name].git.trust);
  assert.deepEqual(levels, ["trusted", "trusted", "branch", "branch", "fork"]);
  assert.equal(runs.fork.workflow, "dev/shop/.orc/ci.yaml");
});

test("secrets: trusted runs get the repository's, and an environment's only inside it", () => {
  for (const run of [runs.main, runs.tag]) assert.deepEqual(secretsOf(run.id), ["REPO", "MARKED"]);
  const deployments = tasks.filter((task) => task.payload?.env?.VALUE === "value-of-LIVE");
  assert.deepEqual(deployments.map(({ payload }) => payload.env.ORC_GIT_BRANCH), ["main"]);
  assert.equal(step(runs.main, "repo").output.printed, "***");
  assert.doesNotMatch(JSON.stringify(runs), /value-of-/);
});

test("secrets: branches and own pull requests get only the marked ones", () => {
  for (const run of [runs.side, runs.pull]) assert.deepEqual(secretsOf(run.id), ["MARKED"]);
  assert.match(step(runs.side, "repo").error.message, /orc secret set REPO --repo dev\/shop --branches/);
});

test("secrets: forks get none", () => {
  assert.doesNotMatch(JSON.stringify(tasks.filter(({ worker }) => worker === "forks")), /value-of-/);
  assert.match(step(runs.fork, "marked").error.message, /a fork gets no secrets/);
});

test("secrets: redaction confirms no piece of a secret that the run does not get", () => {
  const seen = (run) => ["stdout", "stderr"].map((stream) => step(run, "files").output[stream].trim());
  assert.deepEqual(seen(runs.main), ["***", "lue-of-CLUSTER"], "only the called workflow gets CLUSTER");
  for (const run of [runs.side, runs.fork]) assert.deepEqual(seen(run), ["lue-of-REPO", "lue-of-CLUSTER"]);
});

test("caches: trusted runs read nothing of branches and forks", () => {
  assert.deepEqual(makers(runs.tag), ["main", "main", "tag"]);
});

test("caches: a branch reads the default branch's and writes its own", () => {
  assert.deepEqual(makers(runs.side), ["main", "main", "side"]);
  assert.deepEqual(makers(runs.pull), ["main", "main", "pull"]);
  assert.deepEqual(makers(runs.sideAgain), ["side", "main", "side"]);
});

test("caches: each pull request of a fork has its own", () => {
  assert.deepEqual(makers(runs.fork), ["main", "main", "fork"]);
  assert.deepEqual(makers(runs.otherFork), ["main", "main", "otherFork"]);
  assert.deepEqual(makers(runs.forkAgain), ["fork", "main", "fork"]);
});

for (const [column, names] of Object.entries({ "trusted runs": ["main", "tag"], branches: ["side", "pull"] })) {
  test(`workers: ${column} use the granted ones`, () => {
    for (const name of names) assert.deepEqual(workersOf(runs[name]), ["ci"]);
  });

  test(`steps: ${column} use what is granted, and nothing else`, () => {
    for (const name of names) {
      assert.deepEqual(refused(runs[name]), NOT_GRANTED);
      for (const id of GRANTED) assert.equal(step(runs[name], id).status, "completed", id);
    }
    assert.equal(runs[names[0]].api.status, "completed");
  });
}

test("workers: forks run only in containers, on workers that opt in", async () => {
  assert.deepEqual(workersOf(runs.fork), ["forks"]);
  assert.match(step(runs.fork, "host").error.message, /only in containers/);
  assert.match((await cluster.orc(["worker", "--allow=http", "--allow-forks"])).output, /add --allow container/);
});

test("steps: forks are refused all of them", () => {
  assert.deepEqual(new Set(refused(runs.fork)), new Set(["host", ...GRANTED, ...NOT_GRANTED]));
  assert.deepEqual(refused(runs.fork.api), ["post"]);
});

test("called and triggered workflows keep the level", async () => {
  assert.deepEqual(secretsOf(step(runs.main, "call").childRunId), ["CLUSTER", "MARKED"]);
  assert.deepEqual(secretsOf(step(runs.side, "call").childRunId), ["MARKED"]);
  // A step, a posted event and a key each trigger it for main, side, pull and sideAgain. The tag has only the step.
  const triggered = await eventually("the listener has run", async () => {
    const { items } = await cluster.call("GET", "/runs?workflow=listener&status=completed");
    return items.length === 13 && items;
  });
  assert.equal(triggered.flatMap(({ id }) => secretsOf(id)).length, 4, "only for main and the tag");
});

test("an admin's rerun of a fork stays a fork, and cannot be edited", async () => {
  const path = `/runs/${runs.forkAgain.id}/rerun`;
  const run = await cluster.ended((await cluster.call("POST", path, {})).runId);
  assert.deepEqual([secretsOf(run.id), workersOf(run)], [[], ["forks"]]);
  const edited = await cluster.request("POST", path, { fromStep: "act", stepInput: { fix: true } });
  assert.equal(edited.status, 403, edited.text);
});

test("an unapproved fork gets no green status by changing its own `paths`", async () => {
  await repo.allow(fork.owner, "read");
  const file = FILES[".orc/ci.yaml"].replace("pullRequest: {}", "pullRequest: { paths: [nothing] }");
  const sha = await fork.push({ ".orc/ci.yaml": file });
  assert.equal((await runOf(cluster, repo, sha)).status, "waiting");
  await repo.status(sha, "orc/ci.yaml (pull request)", "pending");
});

test("a new cluster key also covers the repository's secrets and token", async () => {
  await stopWorkers();
  assert.equal((await cluster.call("POST", "/access/key/rotate")).secrets, 5);
  const local = ["--local", cluster.nodes[0].dataDir];
  await orc(...local, "repo", "run", repo.name);
  const { stdout } = await cluster.orc([...local, "secret", "list", `--repo=${repo.name}`]);
  assert.equal(stdout.match(/\bok\b/g).length, 3, stdout);
});
