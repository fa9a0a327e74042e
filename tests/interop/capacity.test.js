// Two repositories on a real Gitea share a cluster. Neither reaches the other's workers, or keeps it from working.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, readFileSync, statfsSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster, startProgram, temporaryFolder } from "./cluster.js";
import { connect, pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";

const AS_ROOT = { skip: process.getuid() !== 0 && "needs root" };
const SLEEP = { id: "sleep", run: "sleep 300" };

const suite = scope();
const tokens = {};
let cluster, shop, pay, fork;
let serial = 0;

before(async () => {
  const settings = { "cluster.maxLiveRuns": 100 };
  const [gitea, started] = await Promise.all([startGitea(suite), startCluster(suite, { access: true, settings })]);
  cluster = started;
  [shop, pay] = await Promise.all(["shop", "pay"].map((name) => gitea.repository(name)));
  await Promise.all([shop, pay].map((repo) => connect(cluster, repo, ["--grant-workflows=on-prod"])));
  await cluster.call("POST", "/workflows", { id: "on-prod", name: "Called", steps: [{ run: "test $WORKER = prod" }] });
  fork = await shop.fork(await gitea.user("stranger"));
  for (const [name, ...flags] of [["ci"], ["prod"], ["pay", "--repos=*/pay", "--actions=run"]]) {
    tokens[name] = (await orc("token", "create", name, "--role=worker", "--quiet", ...flags)).trim();
  }
});
after(() => suite.close());

async function orc(...args) {
  const { code, stdout, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return stdout;
}

const range = (length) => Array.from({ length }, (_, index) => index);
const each = (count) => ({ items: JSON.stringify(range(count)), maxParallel: count, failFast: false });
const workflow = (fields) => JSON.stringify({ name: "CI", triggers: { push: {} }, ...fields });
const limitsOf = (repo) => cluster.call("GET", pathOf(repo));
const cancel = (id) => cluster.request("POST", `/runs/${id}/cancel`, {});

/** Waits until the output of `orc runs COMMAND` matches. */
function shows(command, id, pattern) {
  return eventually(`${command} shows ${pattern}`, async () => assert.match(await orc("runs", command, id), pattern) ?? true);
}

/** A test that leaves no live run behind, and so no script. */
function scenario(name, options, body) {
  test(name, options, async (t) => {
    try {
      await body(t);
    } finally {
      const live = (await cluster.call("GET", "/runs?limit=500")).items.filter((run) => !run.endedAt);
      await Promise.all(live.map(({ id }) => cancel(id).then(() => cluster.ended(id))));
    }
  });
}

/** Starts a worker. Its scripts know the name of its token as `$WORKER`. */
async function hire(t, token, flags = [], start = (args, env) => cluster.start(t, args, env)) {
  const name = `${token}-${++serial}`;
  const disk = flags.some((flag) => flag.startsWith("--workspaces")) ? [] : [`--workspaces=${temporaryFolder()}`];
  const args = ["worker", "--allow=run", `--name=${name}`, `--env=WORKER=${token}`, ...disk, ...flags];
  const worker = start(args, { ORC_TOKEN: tokens[token] });
  t.after(() => cluster.request("DELETE", `/components/${name}`));
  const read = () => cluster.call("GET", `/components/${name}`);
  await eventually(`${name} connects`, async () => worker.child.exitCode !== null || (await read()).status === "connected");
  assert.equal(worker.child.exitCode, null, worker.output);
  return read();
}

async function push(repo, steps, branch = "main") {
  return (await runOf(cluster, repo, await repo.push({ ".orc/ci.yaml": workflow({ steps }) }, { branch }))).id;
}

/** Opens and approves a pull request of the fork with these files, and returns their runs. */
async function propose(files) {
  const [branch, shared] = [`change-${++serial}`, { triggers: { pullRequest: {} }, sandbox: true }];
  const entries = files.map((fields, index) => [`.orc/f${index}.yaml`, workflow({ ...shared, ...fields })]);
  const sha = await fork.push(Object.fromEntries(entries), { branch });
  await shop.pullRequest(branch, { from: fork });
  const { id, steps } = await cluster.call("GET", `/runs/${(await runOf(cluster, shop, sha)).id}`);
  await orc("approval", "approve", steps[0].approvalId);
  return eventually("the files have runs", async () => {
    const runs = (await runsOf(cluster, shop, sha)).filter((run) => run.id !== id);
    return runs.length === files.length && runs;
  });
}

const pushToOther = () => push(pay, [{ id: "test", run: "head -c 1M /dev/zero | cat >out" }]);

async function assertGreen(id) {
  const run = await cluster.ended(id);
  assert.equal(run.status, "completed", run.error?.message);
  return run;
}

scenario("a branch cannot reach the worker of an environment by any label", {}, async (t) => {
  await orc("repo", "env", "set", pay.name, "production", "--workers=prod");
  const [{ labels }] = await Promise.all([hire(t, "prod", ["--label=pool=prod"]), hire(t, "ci")]);
  const wishes = ["orc.user", "orc.disk", "pool"].flatMap((name) => [labels[name], `\${{ '${labels[name]}' }}`].map((value) => ({ [name]: value })));
  const parallel = wishes.map((wish, index) => ({ id: `try${index}`, labels: wish, workspace: false, run: "true" }));
  const tries = await Promise.all([pay, shop].map((repo) => push(repo, [{ parallel }], "side")));
  const refused = await cluster.ended(await push(pay, [{ environment: "production", run: "true" }], "other"));
  assert.equal(refused.error.code, "ENVIRONMENT_REFUSED");

  // The second step of the deployment fails once, and its retry needs the files of the first.
  const outside = temporaryFolder();
  const deploy = [
    { id: "upload", run: `test $WORKER = prod -a -e README.md -a ! -e built; touch sent; echo once >>${outside}/sent` },
    { id: "switch", run: `test $WORKER = prod -a -e sent -a -e ${outside}/ready` },
    { id: "call", workflow: "on-prod", secrets: [] },
  ];
  const release = await push(pay, [
    { id: "build", run: "test $WORKER = ci; touch built" },
    { id: "deploy", environment: "production", steps: deploy },
    { id: "check", run: "test $WORKER = ci -a -e built -a ! -e sent" },
  ]);
  assert.equal((await cluster.ended(release)).status, "failed");
  writeFileSync(`${outside}/ready`, "");
  await assertGreen((await cluster.call("POST", `/runs/${release}/retry`, {})).runId);
  assert.equal(readFileSync(`${outside}/sent`, "utf8"), "once\n");
  assert.match((await cluster.orc(["repo", "check", pay.name])).output, /workers can take every step/);

  // The administrator of a repository can neither take the workers nor free them.
  const env = { ORC_TOKEN: (await orc("token", "create", "team", "--role=operator", "--repos=*", "--quiet")).trim() };
  const take = ["repo", "env", "set", shop.name, "own", "--workers=prod"];
  const remove = ["repo", "env", "remove", pay.name, "production", "--yes"];
  for (const args of [take, remove]) assert.match((await cluster.orc(args, env)).output, /may not/);
  assert.match((await cluster.orc(take)).output, /another repository has the workers/);
  await orc(...remove);
  for (const id of tries) {
    const { steps } = await cluster.call("GET", `/runs/${id}`);
    const barred = steps.filter((step) => /takes only the deployments/.test(step.waitingFor?.detail));
    assert.equal(barred.length, wishes.length, JSON.stringify(steps));
  }
});

scenario("a limited worker takes only its repositories, and reads nothing", {}, async (t) => {
  await hire(t, "pay");
  const foreign = await push(shop, [{ run: "true" }], "limited");
  await assertGreen(await push(pay, [{ id: "pack", run: "echo a >out", artifacts: { out: ["out"] } }]));
  const caller = await push(pay, [{ workflow: "on-prod", secrets: [] }]);
  const called = await eventually("the call begins", async () => {
    return (await cluster.call("GET", `/runs/${caller}`)).steps[0].waitingFor.on[0];
  });
  for (const id of [foreign, called]) await shows("explain", id, /to which its token is limited/);
  for (const path of ["/runs", "/repos", "/components", pathOf(pay), `/runs/${foreign}`]) {
    assert.equal((await cluster.request("GET", path, undefined, { authorization: `Bearer ${tokens.pay}` })).status, 403, path);
  }
});

const FILL = "head -c 25M /dev/zero >big ||";
const FILL_AND_SLEEP = { run: `${FILL} sleep 300` };
// A step with effects completes despite the full disk, so its files stay.
const FILL_AND_GO_ON = { run: `${FILL} true`, effects: true };
for (const [cause, start] of Object.entries({
  "a fork": () => propose([{ steps: [FILL_AND_SLEEP] }]),
  "a default branch": () => push(shop, [FILL_AND_SLEEP]),
  "a branch that then waits": () => push(shop, [FILL_AND_GO_ON, { delay: "1h" }, SLEEP], "waits"),
  "the agent of a branch": async () => {
    await orc("repo", "set", shop.name, "--grant-actions=agent");
    await push(shop, [{ sandbox: false, agent: { provider: "sh", prompt: FILL_AND_SLEEP.run } }], "agent");
  },
  "a branch without a workspace": () => push(shop, [{ ...FILL_AND_SLEEP, workspace: false, effects: true }], "bare"),
})) {
  scenario(`a job is green although ${cause} fills the disk`, AS_ROOT, async (t) => {
    const TMPDIR = temporaryFolder();
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=24m", "tmpfs", TMPDIR]);
    t.after(() => execFileSync("umount", ["--lazy", TMPDIR]));
    const flags = ["--allow-forks", "--agent=sh=sh", "--slots=2", `--workspaces=${TMPDIR}/disk`];
    await hire(t, "ci", flags, (args, env) => cluster.start(t, args, { ...env, TMPDIR }));
    await start();
    await eventually("the disk is full", () => statfsSync(TMPDIR).bavail < 64, undefined, 10);
    await assertGreen(await pushToOther());
  });
}

scenario("a job is green while a fork holds all the processes that it can get", AS_ROOT, async (t) => {
  // The kernel counts the processes of a user, and does not limit root.
  const [HOME, uid] = [temporaryFolder(), 61_234];
  chmodSync(HOME, 0o777);
  copyFileSync(process.env.ORC_BIN, `${HOME}/orc`);
  writeFileSync(`${HOME}/ca.pem`, readFileSync(cluster.env.ORC_CA));
  await hire(t, "ci", ["--allow-forks", "--slots=2", `--workspaces=${HOME}/disk`], (args, own) => {
    const env = { ...cluster.env, ...own, HOME, ORC_CA: `${HOME}/ca.pem`, TOKIO_WORKER_THREADS: "2" };
    return startProgram(t, "prlimit", ["--nproc=120", `${HOME}/orc`, ...args], { env, cwd: HOME, uid, gid: uid });
  });
  const run = `perl -e 'for (1..130) { (fork // last) or sleep 300, exit; $n++ } warn "holds $n\\n"; sleep 300'`;
  const [greedy] = await propose([{ steps: [{ run }] }]);
  await shows("logs", greedy.id, /holds \d+/);
  await assertGreen(await pushToOther());
});

scenario("ten files of a fork leave a run slot to a repository whose worker is idle", {}, async (t) => {
  await Promise.all([hire(t, "ci", ["--allow-forks", "--slots=10"]), hire(t, "pay")]);
  const runs = await propose(range(10).map(() => ({ steps: [SLEEP] })));
  await assertGreen(await pushToOther());
  await shows("explain", runs[0].id, /limit of active runs for the forks of dev\/shop is reached \(5\)/);
  assert.match(await orc("repo", "get", shop.name), /active runs +0 of 10; forks 5 of 5 \(full\)/);
});

scenario("the reason for a wait names no run or task of another repository", {}, async (t) => {
  await hire(t, "ci", ["--slots=2"]);
  const config = await cluster.call("GET", "/cluster/config");
  const restore = () => cluster.call("PUT", "/cluster/config", { maxConcurrentTasks: config.maxConcurrentTasks, maxConcurrentWorkflows: config.maxConcurrentWorkflows });
  t.after(restore);
  const { token } = await cluster.call("POST", "/access/tokens", { name: "reader", roles: ["viewer"], repos: [pay.name] });
  const holder = await push(shop, [{ run: "echo began; sleep 300" }]);
  await shows("logs", holder, /began/);
  const foreign = new RegExp(holder.slice("run_".length));
  for (const limit of ["maxConcurrentTasks", "maxConcurrentWorkflows"]) {
    await cluster.call("PUT", "/cluster/config", { [limit]: 1 });
    const id = await push(pay, [{ id: "test", run: `echo ${limit}` }]);
    await shows("explain", id, foreign);
    for (const path of ["", "/explain", "/steps", "/steps/test", "/wait?timeout=1"]) {
      const text = JSON.stringify((await cluster.request("GET", `/runs/${id}${path}`, undefined, { authorization: `Bearer ${token}` })).body);
      assert.ok(text.includes(limit) && !foreign.test(text), `${path}: ${text}`);
    }
    await restore();
    await assertGreen(id);
  }
});

scenario("a job gets the next slot before the 40 urgent items of a fork", {}, async (t) => {
  await hire(t, "ci", ["--allow-forks", "--slots=1"]);
  const steps = [{ ...SLEEP, foreach: each(40), timeout: "365d" }];
  const [flood] = await propose([{ priority: "URGENT", timeout: "365d", steps }]);
  const { runId, priority } = await eventually("an item runs", async () => (await cluster.call("GET", "/tasks?status=running")).items[0]);
  assert.equal(priority, 2, "the level of NORMAL");
  const other = await pushToOther();
  await shows("explain", other, /is busy/);

  assert.ok((await cancel(runId)).status < 300);
  await assertGreen(other);
  await eventually("the next item runs", async () => (await limitsOf(shop)).forkLimits.runningTasks.used === 1);
  assert.ok(!(await cluster.call("GET", `/runs/${flood.id}`)).endedAt);
});

scenario("the 150 items of a branch hold up only the branches of its own repository", {}, async (t) => {
  await hire(t, "ci");
  const flood = await push(shop, [{ id: "wait", foreach: each(150), delay: "1h" }], "flood");
  await shows("explain", flood, /limit of live runs for dev\/shop is reached \(25\)/);
  const steps = [{ delay: "1ms" }];
  const waiting = await shop.push({ ".orc/ci.yaml": workflow({ steps }) }, { branch: "later" });

  await assertGreen(await pushToOther());
  await assertGreen(await push(shop, steps));
  await assertGreen((await cluster.call("POST", "/runs", { definition: { name: "plain", steps } })).runId);
  assert.deepEqual(await runsOf(cluster, shop, waiting), []);
  await orc("repo", "set", shop.name, "--max-live-runs=30");
  await assertGreen((await runOf(cluster, shop, waiting)).id);
});
