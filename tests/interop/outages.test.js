// Real workers and scripts through an outage of the cluster, and through a kill of the worker.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually, startCluster, startProgram, temporaryFolder } from "./cluster.js";
import { HOST, descendants, startRelay } from "./servers.js";

const settings = { "cluster.components.disconnectGrace": "2s" };

function killWatchdogs(worker) {
  for (const pid of descendants(worker.child.pid)) {
    try {
      if (readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("orc-watchdog")) process.kill(pid, "SIGKILL");
    } catch (error) {
      // A short command of the script may have ended meanwhile.
      if (!["ENOENT", "ESRCH"].includes(error.code)) throw error;
    }
  }
}

/** Returns a cluster whose scripts append their lines to the file in `$TARGET`. */
async function startSite(t, options = {}) {
  const cluster = await startCluster(t, { settings, ...options });
  const target = join(cluster.folder, "target");
  const relay = await startRelay(t, cluster.nodes[0].port, 0);
  t.after(() => relay.cut());
  const startWorker = (flags, env) => cluster.start(t, ["worker", "--allow=run", ...flags], env);
  const site = {
    cluster,
    relay,
    lines: () => (existsSync(target) ? readFileSync(target, "utf8").trim().split("\n") : []),
    startWorker: (...flags) => startWorker(flags),
    /** The worker reaches the cluster through `relay`. */
    startDeployer(disk, ...flags) {
      const env = { ORC_ADDR: `http://${HOST}:${relay.port}` };
      return startWorker(["--name=deployer", `--workspaces=${join(cluster.folder, disk)}`, ...flags], env);
    },
    /** Returns the id of a deployment that has begun. It goes on until `openGate` is called. */
    async beginDeployment() {
      const gate = "timeout 90 sh -c 'until [ -e $TARGET.open ]; do sleep 0.1; done'";
      const run = `echo begin >>$TARGET; ${gate} && echo end >>$TARGET`;
      const runId = await site.start({ concurrency: { group: "live" }, steps: [{ run, effects: true }] });
      await eventually("the script has begun", () => site.lines().length > 0);
      return runId;
    },
    openGate: () => writeFileSync(`${target}.open`, ""),
    async start(fields) {
      const definition = { name: "Deploy", env: { TARGET: target }, ...fields };
      return (await cluster.call("POST", "/runs", { definition })).runId;
    },
  };
  return site;
}

test("a script that ends during an outage keeps its artifact, and the run keeps its time", async (t) => {
  const { cluster, lines, start, startWorker } = await startSite(t);
  startWorker();
  const build = "echo begin >>$TARGET; until test -e $TARGET.down; do sleep 0.1; done; date >built";
  const steps = [
    { id: "build", run: build, timeout: "10s", retry: 1, artifacts: { built: "built" } },
    { id: "deploy", run: "sleep 4; test -s built; echo deployed >>$TARGET", files: ["build.built"], effects: true },
  ];
  const runId = await start({ timeout: "20s", steps });
  await eventually("the script has begun", () => lines().length > 0);
  await cluster.nodes[0].kill();
  writeFileSync(join(cluster.folder, "target.down"), "");
  await sleep(21_000); // longer than both time limits
  await cluster.nodes[0].start();
  const run = await cluster.ended(runId);
  assert.deepEqual([run.status, lines()], ["completed", ["begin", "deployed"]], JSON.stringify(run.error));
});

test("only a worker on the same disk ends the wait for a deployment, and it first ends the script", async (t) => {
  const { cluster, lines, start, startWorker } = await startSite(t);
  const disk = `--workspaces=${join(cluster.folder, "first")}`;
  const worker = startWorker("--name=deployer", disk);
  const deploy = (run) => start({ concurrency: { group: "live" }, steps: [{ run, effects: true }] });
  const first = await deploy("echo $$ >>$TARGET; sleep 300");
  await eventually("the script has begun", () => lines().length > 0);
  // The second deployment fails if the first script is still running.
  const second = await deploy('! grep -qs "^State:.[RS]" /proc/$(cat $TARGET)/status');
  killWatchdogs(worker);
  await worker.kill();

  const replacement = startWorker("--name=deployer", `--workspaces=${join(cluster.folder, "second")}`);
  await eventually("the run names the replacement", async () => {
    const { waitingFor } = await cluster.call("GET", `/runs/${first}`);
    return waitingFor.detail.includes("was replaced");
  });
  await eventually("the doctor names the command", async () => {
    return (await cluster.orc(["doctor"])).output.includes(`orc runs release ${first}`);
  });
  assert.equal((await cluster.call("GET", `/runs/${second}`)).status, "queued");

  await replacement.kill();
  startWorker("--name=deployer", disk);
  assert.equal((await cluster.ended(first)).error.code, "OUTCOME_UNKNOWN");
  assert.equal((await cluster.ended(second)).status, "completed");
});

describe("a restart on the same disk frees the group of a deployment without a workspace", { concurrency: 3 }, () => {
  const endings = {
    "after the drain timeout": (site, worker) => worker.kill("SIGTERM"),
    async "after the result could not be reported"(site, worker) {
      const mend = site.relay.cut();
      site.openGate();
      await eventually("the script has ended", () => site.lines().includes("end"));
      await sleep(1000); // the handler returns
      await worker.kill();
      mend();
    },
    async "after a restart that could not connect"(site, worker) {
      await worker.kill();
      const mend = site.relay.cut();
      const second = site.startDeployer("disk");
      await eventually("it has started", () => second.output.includes("offers"));
      await second.kill();
      mend();
    },
  };
  for (const [name, end] of Object.entries(endings)) {
    test(name, async (t) => {
      const site = await startSite(t);
      const worker = site.startDeployer("disk", "--drain-timeout=1s");
      const runId = await site.beginDeployment();
      await end(site, worker);
      site.startDeployer("disk");
      const failure = async () => (await site.cluster.call("GET", `/runs/${runId}`)).error;
      assert.equal((await eventually("the run ends", failure, 30_000)).code, "OUTCOME_UNKNOWN");
    });
  }
});

test("the drain of a replacement neither waits for the deployment of its predecessor nor stops it", async (t) => {
  const site = await startSite(t);
  const { cluster } = site;
  site.startDeployer("first");
  const runId = await site.beginDeployment();
  const mend = site.relay.cut();
  const replacement = site.startWorker("--name=deployer", `--workspaces=${join(cluster.folder, "second")}`);
  await eventually("the replacement has connected", () => replacement.output.includes("Connected"));
  await cluster.call("POST", "/components/deployer/drain", { deadline: 0 });
  await eventually("the replacement exits", () => replacement.child.exitCode === 0, 20_000);

  mend();
  await eventually("the first worker is back", async () => !(await cluster.call("GET", `/runs/${runId}`)).waitingFor);
  site.openGate();
  assert.equal((await cluster.ended(runId)).status, "completed");
});

test("a second worker with the same name does not break off a deployment", async (t) => {
  const site = await startSite(t);
  const first = site.startDeployer("disk");
  const runId = await site.beginDeployment();
  const second = site.startDeployer("disk");
  await eventually("the second worker has an answer", () => /keeps trying|Connected/.test(second.output));
  assert.doesNotMatch(second.output, /Connected/);
  site.openGate();
  assert.equal((await site.cluster.ended(runId)).status, "completed");
  await eventually("the second worker takes over", () => first.output.includes("took over"));
});

test("a proxy that refuses the worker for a while does not break off its deployment", async (t) => {
  const site = await startSite(t);
  const worker = site.startDeployer("disk");
  const runId = await site.beginDeployment();
  const mend = site.relay.refuse(403);
  await eventually("the worker decides", () => site.relay.refusedUpgrades > 1 || worker.child.exitCode !== null);
  assert.equal(worker.child.exitCode, null, worker.output);
  mend();
  site.openGate();
  assert.equal((await site.cluster.ended(runId)).status, "completed");
});

test("a worker whose folder was deleted does not lose its deployment to the next worker there", async (t) => {
  const site = await startSite(t);
  const { cluster } = site;
  const disk = join(cluster.folder, "disk");
  const first = site.startWorker(`--workspaces=${disk}`);
  await eventually("the worker has connected", () => first.output.includes("Connected"));
  rmSync(disk, { recursive: true });
  await cluster.ended(await site.start({ steps: [{ run: "true", workspace: true }] }));
  const runId = await site.beginDeployment();
  const second = site.startWorker(`--workspaces=${disk}`);
  await eventually("the second worker has connected", () => second.output.includes("Connected"));
  site.openGate();
  assert.equal((await cluster.ended(runId)).status, "completed");
});

describe("a restart frees the group although an earlier worker of that name has left its folder", () => {
  // The order in which a folder is listed must not decide.
  for (const earlier of ["1", "2"]) {
    test(`as number ${earlier}`, async (t) => {
      const site = await startSite(t);
      const disk = join(site.cluster.folder, "disk");
      const worker = site.startDeployer("disk");
      const runId = await site.beginDeployment();
      await worker.kill();
      if (earlier === "1") renameSync(join(disk, "1"), join(disk, "2"));
      const description = join(disk, earlier, "disk.json");
      mkdirSync(join(disk, earlier));
      writeFileSync(join(disk, earlier, "attempt.task_1.1"), "");
      const nodes = [`http://${HOST}:${site.relay.port}`];
      writeFileSync(description, JSON.stringify({ id: "earlier", worker: "deployer", nodes }));
      utimesSync(description, 1, 1);
      const restarted = site.startDeployer("disk");
      await eventually("the worker has connected", () => restarted.output.includes("Connected"));
      assert.notEqual((await site.cluster.call("GET", "/components/deployer")).labels["orc.disk"], "earlier");
      assert.equal((await site.cluster.ended(runId)).error.code, "OUTCOME_UNKNOWN");
    });
  }
});

test("the removal of a connected worker does not free the group of its deployment", async (t) => {
  const site = await startSite(t);
  site.startDeployer("disk");
  const runId = await site.beginDeployment();
  const refused = await site.cluster.request("DELETE", "/components/deployer");
  assert.deepEqual([refused.status, refused.text.includes(runId)], [422, true]);
  site.openGate();
  assert.equal((await site.cluster.ended(runId)).status, "completed");
  await site.cluster.call("DELETE", "/components/deployer");
});

test("the explanation of a run names the absent worker of its cleanup", async (t) => {
  const site = await startSite(t);
  site.startDeployer("disk");
  const cleanup = [{ run: "echo begin >>$TARGET; sleep 60", effects: true }];
  const runId = await site.start({ concurrency: { group: "live" }, steps: [{ run: "true" }], finally: cleanup });
  await eventually("the script has begun", () => site.lines().length > 0);
  site.relay.cut();
  const advice = async () => (await site.cluster.call("GET", `/runs/${runId}/explain`)).unblock.join("\n");
  await eventually("the advice names the worker", async () => /deployer reports.*orc runs release/.test(await advice()), 20_000);
});

describe("a process of another user keeps the group of its deployment", { skip: process.getuid() !== 0 }, () => {
  // Like a script with `sudo`, this one starts a process that its worker can neither signal nor recognize.
  const asUser = (id) => ["--reuid", id, "--regid", id, "--clear-groups"];
  const capabilities = ["--inh-caps=+setuid,+setgid", "--ambient-caps=+setuid,+setgid"];
  const gate = "for _ in $(seq 1800); do [ -e open ] && break; sleep 0.1; done";
  const program = `echo begin >>target; ${gate}; echo end >>target`;
  const sudo = `setpriv ${asUser("61236").join(" ")} env -i nohup sh -c '${program}' >/dev/null 2>&1`;

  async function restart({ worker, startWorker }, signal) {
    await worker.kill(signal);
    const next = startWorker();
    await eventually("the worker has decided", () => /cannot kill|Connected/.test(next.output));
    assert.match(next.output, /cannot kill/);
  }
  const stops = {
    "after a restart": [`exec ${sudo}`, restart],
    "after a restart, in another process group": [`timeout 300 ${sudo}`, restart],
    "after the drain timeout": [`timeout 300 ${sudo}`, (site) => restart(site, "SIGTERM")],
    "after a restart without watchdogs": [
      `timeout 300 ${sudo}`,
      (site) => {
        killWatchdogs(site.worker);
        return restart(site);
      },
    ],
    "after a cancellation": [
      `timeout 300 ${sudo}`,
      async ({ cluster, runId }) => {
        await cluster.call("POST", `/runs/${runId}/cancel`, {});
        const decision = async () => {
          const run = await cluster.call("GET", `/runs/${runId}`);
          return (run.endedAt || run.waitingFor?.detail?.includes("deployer")) && run;
        };
        assert.ok(!(await eventually("the cluster has decided", decision)).endedAt, "the run has ended");
      },
    ],
  };

  async function startSiteWithSudo(t) {
    const { cluster, start } = await startSite(t);
    const HOME = temporaryFolder();
    const [orc, target, openGate] = [`${HOME}/orc`, `${HOME}/target`, () => writeFileSync(`${HOME}/open`, "")];
    t.after(openGate);
    t.after(() => rmSync(orc, { force: true }));
    copyFileSync(process.env.ORC_BIN, orc);
    writeFileSync(target, "");
    for (const path of [HOME, target]) chmodSync(path, 0o777);
    const flags = ["--allow=run", "--name=deployer", `--workspaces=${HOME}/disk`, "--drain-timeout=1s"];
    const args = [...asUser("61235"), ...capabilities, orc, "worker", ...flags];
    const startWorker = () => startProgram(t, "setpriv", args, { env: { ...cluster.env, HOME }, cwd: HOME });
    return { cluster, start, HOME, target, openGate, startWorker };
  }

  test("but the cancellation of a job without effects does not wait for it", async (t) => {
    const { cluster, HOME, target, openGate, startWorker } = await startSiteWithSudo(t);
    const lines = () => readFileSync(target, "utf8");
    startWorker();
    const [cwd, steps] = [temporaryFolder(), [{ run: `cd ${HOME}; ${sudo} & sleep 300`, cancelGrace: "1s" }]];
    mkdirSync(`${cwd}/.orc`);
    writeFileSync(`${cwd}/.orc/test.yaml`, JSON.stringify({ name: "Test", steps }));
    execSync("chown -R 61235 .", { cwd });
    const commit = "git init -q && git add . && git -c user.name=Test -c user.email=test@example.test commit -qm Start";
    const args = [...asUser("61235"), "sh", "-c", `${commit} && ${HOME}/orc run .orc/test.yaml`];
    const command = startProgram(t, "setpriv", args, { env: { ...cluster.env, HOME }, cwd });
    assert.equal(await command.exited, 0, command.output);
    await eventually("the server has begun", lines);
    const [{ id: runId }] = (await cluster.call("GET", "/runs")).items;
    await cluster.call("POST", `/runs/${runId}/cancel`, {});
    assert.equal((await cluster.ended(runId)).status, "cancelled");
    assert.doesNotMatch((await cluster.orc(["logs", runId])).output, /cannot kill/);
    assert.equal(lines(), "begin\n");
    openGate();
    await eventually("the server has ended", () => lines().includes("end"));
  });

  for (const [name, [script, stop]] of Object.entries(stops)) {
    test(name, async (t) => {
      const { cluster, start, HOME, target, openGate, startWorker } = await startSiteWithSudo(t);
      const deploy = (run) =>
        start({
          concurrency: { group: "live" },
          steps: [{ run: `cd ${HOME}; ${run}`, effects: true, cancelGrace: "1s" }],
        });

      const worker = startWorker();
      const runId = await deploy(script);
      await eventually("the script has begun", () => readFileSync(target, "utf8"));
      const second = await deploy("echo second >>target");
      await stop({ cluster, runId, worker, startWorker });
      openGate();
      await cluster.ended(second);
      assert.equal(readFileSync(target, "utf8"), "begin\nend\nsecond\n");
    });
  }
});

test("a cancelled deployment leaves no child that has its own session and environment", async (t) => {
  const { cluster, lines, start, startWorker } = await startSite(t);
  startWorker();
  const concurrency = { group: "live", onConflict: "cancelRunning" };
  const deploy = (run) => start({ concurrency, steps: [{ run, effects: true, cancelGrace: "1s" }] });
  await deploy(`setsid env -i sh -c 'trap "" TERM; echo $$ >>$0; exec sleep 200' $TARGET & wait`);
  await eventually("the child has begun", () => lines()[0]);
  const second = await deploy('! grep -qs "^State:.[RS]" /proc/$(cat $TARGET)/status');
  assert.equal((await cluster.ended(second)).status, "completed");
});

test("the end of a worker's token does not break off its deployment", async (t) => {
  const site = await startSite(t, { access: true });
  const { cluster } = site;
  const file = join(cluster.folder, "token");
  writeFileSync(file, await cluster.token("worker"));
  const worker = cluster.start(t, ["worker", "--allow=run"], { ORC_TOKEN: "", ORC_TOKEN_FILE: file });
  const runId = await site.beginDeployment();
  const revoked = await cluster.orc(["token", "revoke", "worker", "--yes"]);
  assert.equal(revoked.code, 0, revoked.output);
  await eventually("the worker is refused", () => worker.output.includes("was revoked"));
  assert.match(worker.output, /keeps trying/);
  writeFileSync(file, await cluster.token("worker"));
  await eventually("the worker is back", () => worker.output.match(/Connected/g).length > 1);
  site.openGate();
  assert.equal((await cluster.ended(runId)).status, "completed");
});

test("a folder that returns with another creation time and inode proves nothing, and keeps its files", async (t) => {
  const site = await startSite(t);
  const { cluster } = site;
  const disk = join(cluster.folder, "disk");
  const worker = site.startDeployer("disk");
  const run = "echo kept >receipt; pwd >>$TARGET; sleep 300";
  const first = await site.start({ concurrency: { group: "live" }, steps: [{ run, effects: true, workspace: true }] });
  const folder = await eventually("the script has begun", () => site.lines()[0]);
  const second = await site.start({ concurrency: { group: "live" }, steps: [{ run: "true", effects: true }] });
  await worker.kill();
  // Some network and FUSE file systems show these values anew after each mount.
  renameSync(disk, `${disk}.old`);
  cpSync(`${disk}.old`, disk, { recursive: true, verbatimSymlinks: true });

  site.startDeployer("disk");
  await eventually("the run asks for a person", async () => {
    const { waitingFor } = await cluster.call("GET", `/runs/${first}`);
    return waitingFor.detail.includes("was replaced");
  });
  const other = await site.start({ name: "Other", steps: [{ run: "true", workspace: true }] });
  assert.equal((await cluster.ended(other)).status, "completed");
  assert.equal((await cluster.call("GET", `/runs/${second}`)).status, "queued");
  assert.equal(readFileSync(join(folder, "receipt"), "utf8"), "kept\n");

  assert.equal((await cluster.orc(["runs", "release", first, "--yes"])).code, 0);
  assert.equal((await cluster.ended(first)).error.code, "OUTCOME_UNKNOWN");
  assert.equal((await cluster.ended(second)).status, "completed");
  assert.deepEqual(site.lines(), [folder]);
});
