// Law 8 with real git, scripts and disks: a verdict does not depend on what happens to a worker.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { describe, test } from "node:test";

import { eventually, temporaryFolder } from "./cluster.js";
import { GATE, fill, formatter, startTeam } from "./jobs/team.js";
import { descendants, freePorts } from "./servers.js";

const AS_ROOT = { skip: process.getuid() !== 0 && "mounting a disk needs root" };
const BUILD = { id: "build", run: "mkdir build; echo $WORKER >>$OUTSIDE/built" };
const DEPLOY = { id: "deploy", environment: "production", run: "test -d build; echo $WORKER >>$OUTSIDE/deployed" };

function matrix(count, steps) {
  return [{ id: "all", matrix: { n: [...Array(count).keys()], maxParallel: count }, steps }];
}

async function withProduction(t, ...flags) {
  const team = await startTeam(t);
  await team.orc("repo", "env", "set", "app", "production", ...flags);
  return team;
}

describe("a job", { concurrency: 3 }, () => {
  test("of a broken commit stays red after a restart and a retry, and deploys nothing twice", async (t) => {
    const team = await withProduction(t);
    const worker = team.worker("one", { flags: ["--drain-timeout=100ms"] });
    const runId = await team.push([BUILD, DEPLOY, { id: "format", run: formatter(GATE) }], { code: "a \n" });
    await team.awaitLines("waiting", 1);
    await worker.kill("SIGTERM");
    team.openGate();
    team.worker("one", { disk: worker.disk });

    await team.assertEnds(runId, "failed");
    assert.match(await team.orc("runs", "logs", runId), /format attempt 2.*continues from its last seal.*its worker one went away/);
    await team.assertEnds(await team.retry(runId), "failed");
    assert.deepEqual(["built", "waiting", "deployed"].map((name) => team.lines(name).length), [1, 3, 1]);
  });

  test("does not pass through a SIGTERM to all processes of its worker", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const runId = await team.push([{ id: "check", run: `trap 'exit 0' TERM; ${GATE}; exit 3` }]);
    await team.awaitLines("waiting", 1);
    const processes = await eventually("the processes are listed", () => descendants(worker.child.pid));
    spawnSync(`kill ${worker.child.pid} ${processes.sort((a, b) => a - b).join(" ")}`, { shell: true });
    team.worker("two");
    team.openGate();
    assert.equal((await team.assertEnds(runId, "failed")).error.code, "EXIT_3");
    assert.deepEqual(team.lines("waiting"), ["one", "two"]);
  });

  test("moves with its variables, and with the outputs that name its files", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const make = 'echo A=1 >>$ORC_ENV; touch app-$$; printf "id=$$\\ndir=$(mktemp -d -p $PWD)\\n" >>$ORC_OUTPUT';
    const env = { FILE: "app-${{ steps.make.outputs.id }}", DIR: "${{ steps.make.outputs.dir }}" };
    const runId = await team.push([
      { id: "make", run: make },
      { id: "use", env, run: `${GATE}; test $A = 1 -a -f $FILE -a $(dirname $DIR) = $PWD -a -d $DIR` },
    ]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two");

    await team.assertEnds(runId, "completed");
  });

  for (const how of ["a signal", "a command"]) {
    test(`finishes on a worker that ${how} drains`, async (t) => {
      const team = await startTeam(t);
      const worker = team.worker("one");
      const runId = await team.push([{ id: "wait", run: GATE }, { id: "block", steps: [BUILD] }]);
      await team.awaitLines("waiting", 1);
      if (how === "a signal") worker.child.kill("SIGTERM");
      else await team.orc("component", "drain", "one");
      await eventually("it drains", async () => (await team.cluster.call("GET", "/components/one")).status === "draining");
      team.openGate();

      await team.assertEnds(runId, "completed");
      assert.deepEqual([await worker.exited, team.lines("waiting")], [0, ["one"]]);
    });
  }

  test("deploys the approved artifact from another worker, and its build gets no secret of production", async (t) => {
    const team = await withProduction(t, "--approvers=admin");
    for (const [value, ...scope] of [["of-repository"], ["of-production", "--environment=production"]]) {
      const set = team.cluster.start(t, ["secret", "set", "KEY", "--repo=app", ...scope]);
      set.child.stdin.end(value);
      assert.equal(await set.exited, 0, set.output);
    }
    const worker = team.worker("one", { flags: ["--one-job"] });
    const [env, note] = [{ KEY: "${{ secrets.KEY }}" }, "echo $KEY >>$OUTSIDE/keys"];
    const runId = await team.push([
      { id: "build", env, run: `${note}; mkdir dist; touch dist/$WORKER`, artifacts: { dist: "dist" } },
      { ...DEPLOY, env, run: `${note}; ls dist >>$OUTSIDE/deployed` },
    ]);
    await eventually("the worker exits", () => worker.child.exitCode === 0);
    team.worker("two");
    const approval = await eventually("it asks", async () => (await team.cluster.call("GET", "/approvals")).items[0]);
    await team.orc("approval", "approve", approval.id);

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("deployed"), ["one"]);
    assert.deepEqual(team.lines("keys"), ["of-repository", "of-production"]);
  });

  test("ends an interrupted deployment with an unknown outcome, until a person retries it", async (t) => {
    const team = await withProduction(t);
    const worker = team.worker("one");
    const runId = await team.push([BUILD, { ...DEPLOY, run: `test -d build; ${GATE}` }]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.worker("two");
    await team.release(runId);

    assert.equal((await team.assertEnds(runId, "failed")).error.code, "OUTCOME_UNKNOWN");
    team.openGate();
    await team.assertEnds(await team.retry(runId), "completed");
    assert.deepEqual(team.lines("waiting"), ["one", "two"]);
  });

  test("keeps the files of a deployment's finished steps, but not those of its failed one", async (t) => {
    const team = await withProduction(t);
    team.worker("one");
    const migrate = "echo once >>$OUTSIDE/migrated; echo URL=u >>$ORC_ENV; mkdir a; echo v1 >a/previous; rmdir build";
    const check = formatter("echo $URL $(cat a/previous) $(ls) >>$OUTSIDE/seen");
    const steps = [{ id: "migrate", run: migrate }, { id: "check", run: check }];
    const runId = await team.push([BUILD, { id: "deploy", environment: "production", steps }], { code: "a \n" });
    await team.assertEnds(runId, "failed");
    await team.assertEnds(await team.retry(runId), "failed");

    assert.deepEqual([team.lines("migrated"), team.lines("seen")], [["once"], ["u v1 a code", "u v1 a code"]]);
    await assert.rejects(team.retry(runId), /would repeat step `deploy`/);
  });

  test("of a matrix does not deploy again unless a person asks for that", async (t) => {
    const team = await withProduction(t);
    team.worker("one");
    const runId = await team.push(matrix(1, [BUILD, DEPLOY, { id: "smoke", run: "test -e $OUTSIDE/open" }]));
    await team.assertEnds(runId, "failed");
    await assert.rejects(team.retry(runId), /would repeat step `deploy` in `all\[0\]`/);
    team.openGate();
    const rerun = await team.orc("runs", "rerun", runId, "--from-step=all[0]", "--quiet");

    await team.assertEnds(rerun.trim(), "completed");
    assert.equal(team.lines("deployed").length, 2);
  });

  test("starts the services of its blocks again on another worker", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const server = `require("http").createServer((_, reply) => reply.end("$WORKER\\n")).listen($PORT, "127.0.0.1")`;
    const services = { web: { run: `echo $PORT >port; exec node <<END\n${server}\nEND` } };
    const call = { id: "call", run: "curl --silent --fail 127.0.0.1:$(cat port) >>$OUTSIDE/served" };
    const runId = await team.push([
      { id: "ended", services, steps: [call] },
      { id: "open", services, steps: [call, { id: "wait", run: `${GATE}; ${call.run}` }] },
    ]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.worker("two");
    await team.awaitLines("waiting", 2);
    team.openGate();

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("served"), ["one", "one", "two", "two", "two"]);
  });

  test("repeats each round with its own services, which outlast a slow step between theirs", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one", { slots: 2 });
    const server = `let count = 0; require("http").createServer((_, reply) => reply.end(String(count++))).listen($PORT, "127.0.0.1")`;
    const services = { web: { run: `exec node <<END\n${server}\nEND` } };
    const call = (count) => `test $(curl --silent 127.0.0.1:$ORC_SERVICE_WEB_PORT) = ${count}`;
    const after = (name) => `timeout 60 sh -c 'until [ -e $OUTSIDE/${name} ]; do sleep 0.1; done'`;
    const round = [
      { id: "first", run: call(0) },
      { id: "second", run: `touch $OUTSIDE/first; ${after("slow")}; sleep 0.5; ${call(1)}; test $ROUND = 0 || { ${GATE}; }` },
    ];
    const env = { ROUND: "${{ repeat.index }}" };
    const rounds = { id: "rounds", repeat: { until: "repeat.index == 1", max: 2 }, env, services, steps: round };
    const slow = { id: "slow", run: `${after("first")}; touch $OUTSIDE/slow; test $WORKER = one || sleep 6` };
    const runId = await team.push([{ id: "both", parallel: [rounds, slow] }]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two");

    await team.assertEnds(runId, "completed");
  });

  test("cleans up although an earlier step cannot be repeated", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const steps = [{ id: "create", run: "mkdir $OUTSIDE/database" }, { id: "wait", run: GATE }];
    const runId = await team.push([{ id: "test", steps, finally: [{ run: "ls .orc >$OUTSIDE/cleaned" }] }]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.worker("two");

    assert.match((await team.assertEnds(runId, "failed")).error.message, /no verdict: the step had passed.*File exists/);
    assert.deepEqual(team.lines("cleaned"), ["ci.yaml"]);
  });

  test("restores the work of its agent, but not the leftovers of a later script", async (t) => {
    const team = await startTeam(t);
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    team.worker("one", { flags: ["--agent=editor=echo 'a ' >code; echo done | tee -a $OUTSIDE/edited"] });
    const agent = { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } };
    const runId = await team.push([agent, BUILD, { id: "format", run: formatter("true") }], { code: "a\n" });
    await team.assertEnds(runId, "failed");

    assert.equal((await team.assertEnds(await team.retry(runId), "failed")).error.code, "EXIT_1");
    assert.deepEqual([team.lines("edited").length, team.lines("built").length], [1, 2]);
  });

  test("stores only the changes of its agent, and keeps them after a build that is too large", async (t) => {
    const team = await startTeam(t);
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    const edit = "test -e added || head -c 400000 /dev/urandom >added; echo | tee -a added $OUTSIDE/edited >>file-7; git add file-7";
    const flags = [`--agent=editor=${edit}; echo done`, "--checkpoint-mib=1"];
    const worker = team.worker("one", { flags });
    const files = Object.fromEntries(Array.from({ length: 500 }, (_, n) => [`file-${n}`, randomBytes(3000)]));
    const check = { run: "test $(wc -l <$OUTSIDE/edited) = 11", max: 11 };
    const state = "git fsck; { git status --short; git log; cat added file-*; } | cksum >>$OUTSIDE/states";
    const steps = [
      { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit", check } },
      { id: "build", run: `${BUILD.run}; truncate -s 3M build/out` },
      { id: "test", run: `${state}; ${GATE}; test -s build/out` },
    ];
    const runId = await team.push(steps, { ...files, ".gitignore": "build\n" });
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two", { flags });

    await team.assertEnds(runId, "completed");
    const [before, after] = team.lines("states");
    assert.deepEqual([team.lines("edited").length, team.lines("built"), after], [11, ["one", "two"], before]);
    const { items } = await team.cluster.call("GET", `/events?run=${runId}&since=0&types=artifact.stored`);
    const sizes = items.filter(({ data }) => data.checkpoint).map(({ data }) => data.storedBytes ?? data.bytes);
    const bytes = sizes.reduce((sum, size) => sum + size);
    assert.ok(sizes.length > 22 && bytes < 800_000, `${sizes}`);
  });

  test("keeps the work of its first agent if the second one finds too large a folder", async (t) => {
    const team = await startTeam(t, { "cluster.components.disconnectGrace": "300ms" });
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    const flags = ["--agent=editor=echo $WORKER | tee -a work $OUTSIDE/edited", "--checkpoint-mib=1"];
    const worker = team.worker("one", { flags });
    const agent = (id, check) => ({ id, sandbox: false, agent: { provider: "editor", prompt: "Edit", check } });
    const runId = await team.push([
      agent("first"),
      { id: "build", run: `${BUILD.run}; truncate -s 3M build/out` },
      agent("second", { run: GATE }),
      { id: "test", run: "test -s build/out; cp work $OUTSIDE" },
    ]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two", { flags });

    await team.assertEnds(runId, "completed");
    assert.deepEqual([team.lines("edited"), team.lines("work")], [["one", "one", "two"], ["one", "two"]]);
    assert.match(await team.orc("runs", "logs", runId), /new conversation: the files of the last one/);
  });

  test("does not continue without the work of an agent whose folder was too large", async (t) => {
    const team = await startTeam(t, { "cluster.components.disconnectGrace": "300ms" });
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    const flags = ["--agent=editor=truncate -s 3M large; echo $WORKER | tee work", "--checkpoint-mib=1"];
    const worker = team.worker("one", { flags });
    const agent = { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } };
    const runId = await team.push([agent, { id: "test", run: `${GATE}; cp work $OUTSIDE` }]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two", { flags });

    assert.match((await team.assertEnds(runId, "failed")).error.message, /has lost the files of `edit`.*--checkpoint-mib/);
    assert.match(await team.orc("runs", "logs", runId), /Warning: the folder cannot move/);
    await team.assertEnds(await team.retry(runId), "completed");
    assert.deepEqual(team.lines("work"), ["two"]);
  });

  test("begins a new chain of checkpoints when the old one fills the run's limit", async (t) => {
    const team = await startTeam(t, { "artifacts.bytes-per-run": "1MiB" });
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    team.worker("one", { flags: ["--agent=editor=head -c 600K /dev/urandom >work; echo done | tee -a turns"] });
    const agent = { provider: "editor", prompt: "Edit", check: { run: "test $(wc -l <turns) = 3", max: 3 } };
    const runId = await team.push([{ id: "edit", sandbox: false, agent }]);

    await team.assertEnds(runId, "completed");
    assert.doesNotMatch(await team.orc("runs", "logs", runId), /Warning/);
  });

  test("keeps the checkpoint of its agent while the host and the node lack the commit", async (t) => {
    const team = await startTeam(t);
    await team.orc("repo", "set", "app", "--grant-actions=run,agent");
    const flags = ["--agent=editor=echo done | tee -a work $OUTSIDE/edited"];
    const worker = team.worker("one", { flags });
    const agent = { id: "edit", sandbox: false, agent: { provider: "editor", prompt: "Edit" } };
    const runId = await team.push([agent, { id: "test", run: `${GATE}; test -s work` }]);
    await team.awaitLines("waiting", 1);
    const backup = temporaryFolder();
    team.git("clone", "--bare", ".", backup);
    team.git("reset", "--hard", "HEAD~");
    team.git("reflog", "expire", "--expire=now", "--all");
    team.git("gc", "--prune=now");
    rmSync(`${team.cluster.nodes[0].dataDir}/mirrors`, { recursive: true, maxRetries: 3 });
    await worker.kill();
    team.openGate();
    team.worker("two", { flags });

    assert.match((await team.assertEnds(runId, "failed")).error.message, /checkpoint builds on it/);
    team.git("fetch", backup, "main:kept");
    const retried = await team.assertEnds(await team.retry(runId), "completed");
    assert.match(await team.orc("runs", "logs", retried.id), /Restored the folder/);
  });

  for (const name of ["no", "an"]) {
    test(`with ${name} earlier agent gets no leftovers from the checkpoint of a later one`, async (t) => {
      const team = await startTeam(t);
      await team.orc("repo", "set", "app", "--grant-actions=run,agent");
      team.worker("one", { flags: ["--agent=reader=cat code"] });
      const agent = (id, fields) => ({ id, sandbox: false, agent: { provider: "reader", prompt: "Read" }, ...fields });
      const steps = [BUILD, { id: "format", run: formatter("true") }, agent("explain", { if: "failure()" })];
      const runId = await team.push(name === "an" ? [agent("first"), ...steps] : steps, { code: "a \n" });
      assert.equal((await team.assertEnds(runId, "failed")).steps.at(-1).status, "completed");

      assert.equal((await team.assertEnds(await team.retry(runId), "failed")).error.code, "EXIT_1");
    });
  }

  test("does not repeat an interrupted rollback", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const runId = await team.push([{ ...BUILD, effects: true, compensate: { run: GATE } }, { id: "test", run: "false" }]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    await team.release(runId);

    assert.match((await team.assertEnds(runId, "failed")).error.message, /outcome unknown/);
  });

  test("leaves a worker whose git finds no free process", async (t) => {
    const team = await startTeam(t);
    const folder = temporaryFolder();
    const git = `[ $1 = --version ] && exit; echo >>${team.outside}/refused; echo 'cannot fork: Resource temporarily unavailable' >&2; exit 1`;
    writeFileSync(`${folder}/git`, `#!/bin/sh\n${git}`, { mode: 0o755 });
    team.worker("crowded", { slots: 9, env: { PATH: `${folder}:${process.env.PATH}` } });
    const runId = await team.push([BUILD]);
    await team.awaitLines("refused", 1);
    team.worker("fit");

    await team.assertEnds(runId, "completed");
  });

  test("frees the disk of ended jobs when it needs room", AS_ROOT, async (t) => {
    const team = await startTeam(t);
    team.worker("small", { disk: team.smallDisk(64) });
    await team.assertEnds(await team.push(matrix(12, [{ id: "write", run: "head -c 10M /dev/zero >big" }])), "completed");
  });

  test("frees a separate temporary folder too", AS_ROOT, async (t) => {
    const team = await startTeam(t);
    team.worker("small", { env: { TMPDIR: team.smallDisk(64) } });
    await team.assertEnds(await team.push(matrix(14, [{ id: "write", run: "head -c 5M /dev/zero >$TMPDIR/big" }])), "completed");
  });

  test("gets the fixed port of its service again after a full disk", AS_ROOT, async (t) => {
    const team = await startTeam(t);
    const { disk } = team.worker("one", { disk: team.smallDisk(16) });
    const [port] = await freePorts(1);
    const services = { web: { port, run: `exec node -e 'require("net").createServer().listen(${port}, "127.0.0.1")'` } };
    const runId = await team.push([{ id: "served", services, steps: [{ id: "wait", run: GATE }] }]);
    await team.awaitLines("waiting", 1);
    const free = fill(disk);
    team.openGate();
    await eventually("the attempt ends", async () => /A fault of the worker/.test(await team.orc("runs", "logs", runId)));
    free();

    await team.assertEnds(runId, "completed");
  });

  test("passes beside one that fills the disk each time", AS_ROOT, async (t) => {
    const team = await startTeam(t);
    team.worker("small", { disk: team.smallDisk(32), slots: 2 });
    const until = (condition) => `timeout 5 sh -c 'until ${condition}; do sleep 0.05; done' || true`;
    const steps = {
      victim: `touch $OUTSIDE/begun; ${until("[ $(stat -f -c %a .) = 0 ]")}; sleep 0.3`,
      greedy: `${until("rm $OUTSIDE/begun")}; cat /dev/zero >big || sleep 0.3; false`,
    };
    const shas = Object.entries(steps).map(([id, run]) => (team.git("checkout", "-b", id), team.commit([{ id, run }])));
    const [victim, greedy] = await Promise.all(shas.map((sha) => team.runOf(sha)));

    assert.equal((await eventually("it ends", () => team.cluster.ended(greedy), 120_000)).error.code, "DISK_FULL");
    await team.assertEnds(victim, "completed");
  });

  test("gets no verdict from a container engine that has stopped", async (t) => {
    const [team, bin] = [await startTeam(t), temporaryFolder()];
    const engine = `#!/bin/sh\n[ -e ${bin}/stopped ] && echo "no daemon" >&2 && exit 1\n[ "$1" != info ] || echo {}\n`;
    writeFileSync(`${bin}/docker`, engine, { mode: 0o755 });
    team.worker("engine", { flags: ["--allow=container"], env: { PATH: `${bin}:${process.env.PATH}` } });
    await eventually("the worker connects", async () => (await team.orc("component", "list")).includes("engine"));
    writeFileSync(`${bin}/stopped`, "");
    const runId = await team.push([{ ...BUILD, image: "debian" }]);
    const read = () => team.cluster.call("GET", `/runs/${runId}`);
    await eventually("the attempt is repeated", async () => (await team.orc("runs", "logs", runId)).split("pulling the image").length > 2);
    assert.equal((await read()).endedAt, null);
  });

  // Each engine fails every script, and shows one sign of an interruption during the first.
  for (const [event, answer] of Object.entries({
    "Docker has restarted": '"network inspect") [ -e seen ] || date +%s%N >seen; cat seen',
    "Docker has restarted without a bridge": '"network inspect") mkdir -p data/tmp; exit 1',
    "its container was stopped": "start*) mkdir seen && echo orc: the container was stopped from outside >&2; exit 143",
  })) {
    test(`starts again if ${event}, and keeps any other failure`, async (t) => {
      const [team, bin] = [await startTeam(t), temporaryFolder()];
      const engine = `#!/bin/sh
        cd ${bin}
        case "$1 $2" in
          ${answer} ;;
          info*) mkdir -p data; echo '{"DockerRootDir": "${bin}/data"}' ;;
          *inspect) echo '{"Status": "exited"}' ;;
          create*) echo >>${team.outside}/created ;;
          start*) exit 143 ;;
        esac`;
      writeFileSync(`${bin}/docker`, engine, { mode: 0o755 });
      team.worker("engine", { flags: ["--allow=container"], env: { PATH: `${bin}:${process.env.PATH}` } });
      const runId = await team.push([{ ...BUILD, image: "debian" }]);
      assert.equal((await team.assertEnds(runId, "failed")).error.code, "EXIT_143");
      assert.equal(team.lines("created").length, 2);
    });
  }

  test("leaves a full worker and avoids one without git, and the doctor names both", AS_ROOT, async (t) => {
    const team = await startTeam(t);
    const { disk } = team.worker("full", { disk: team.smallDisk(16), slots: 9 });
    team.worker("bare", { slots: 20, env: { PATH: temporaryFolder() } });
    const runId = await team.push([{ id: "write", run: `${GATE}; head -c 1M /dev/zero >big` }, BUILD]);
    await team.awaitLines("waiting", 1);
    const free = fill(disk);
    team.worker("fit");
    team.openGate();
    const doctor = async () => (await team.cluster.orc(["doctor"])).stdout;

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("built"), ["fit"]);
    assert.match(await doctor(), /bare .* has no git[^]*full takes no new tasks/);
    free();
    await eventually("the worker recovers", async () => !(await doctor()).includes("full takes"));
  });
});

test("podman removes a dead worker's networks last, and gets no archive, timer or daemon from a step", async (t) => {
  const [team, bin] = [await startTeam(t), temporaryFolder()];
  const engine = `#!/bin/sh
    cd ${team.outside}
    case "$*" in
      info*) echo '{"host": {}}' ;;
      ps*scope*) echo block_service_db; echo step_script ;;
      "network ls"*scope*) echo block_network ;;
      ps*=block*|ps*=step*) echo "$4" >>calls ;;
      init*|healthcheck*|"cp - "*) echo "$1$ORC_TASK_TOKEN" >>calls ;;
      *inspect*) grep -q healthcheck calls || health=starting
        echo '{"Status": "exited", "Running": true, "Health": {"Status": "'$health'"}}' ;;
    esac`;
  writeFileSync(`${bin}/podman`, engine, { mode: 0o755 });
  team.worker("engine", { flags: ["--allow=container", `--container-engine=${bin}/podman`] });
  const runId = await team.push([{ ...BUILD, image: "debian", services: { db: { image: "db", readyTimeout: "20s" } } }]);
  await team.cluster.ended(runId);

  assert.deepEqual(team.lines("calls"), ["label=orc.attempt=step", "label=orc.attempt=block", "init", "healthcheck"]);
  await team.assertEnds(runId, "completed");
});

test("podman gets a step's variables as secrets, which are removed like those of a dead worker", async (t) => {
  const [team, bin] = [await startTeam(t), temporaryFolder()];
  const engine = `#!/bin/sh
    cd ${team.outside}; mkdir -p secrets; cd secrets
    case "$*" in
      info*) echo '{"host": {}}' ;;
      ps*scope*) touch "dead_1_orc.scope.\${3##*=}" foreign_1 ;;
      "secret create"*) cat >"$3" ;;
      "secret ls"*) ls ;;
      "secret rm"*) shift 2; rm "$@"; ls >../left ;;
      create*) { echo "$*"; cat; } >>../config; grep -h hush ./* >>../stored || true ;;
      *inspect*) echo '{"Status": "exited"}' ;;
    esac`;
  writeFileSync(`${bin}/podman`, engine, { mode: 0o755 });
  team.worker("engine", { flags: ["--allow=container", `--container-engine=${bin}/podman`] });
  await team.assertEnds(await team.push([{ ...BUILD, image: "debian", env: { KEY: "hush", EMPTY: "" } }]), "completed");

  assert.doesNotMatch(team.lines("config").join(), /hush|ORC_TOKEN=|target=EMPTY/);
  assert.match(team.lines("config").join(), /type=env,target=KEY/);
  assert.deepEqual([team.lines("stored"), team.lines("left")], [["hush"], ["foreign_1"]]);
});

test("six waiting jobs are counted by label, and spread to a new worker", async (t) => {
  const team = await startTeam(t);
  const [flags, labels] = [["--label=gpu=true"], { gpu: "true" }];
  team.worker("one", { flags });
  const runId = await team.push(matrix(7, [{ id: "first", labels, run: "true" }, { id: "wait", run: GATE }]));
  await team.awaitLines("waiting", 1);
  assert.match(await team.orc("task", "backlog", "--by-label"), /run\s+gpu=true\s+6\s/);
  const began = performance.now();
  team.worker("two", { flags, slots: 6 });
  await team.awaitLines("waiting", 7);
  t.diagnostic(`all were in their second step ${Math.round(performance.now() - began)} ms after the worker's start`);
  team.openGate();

  await team.assertEnds(runId, "completed");
});

test("twenty copies of a machine each take one job of a matrix, and exit", async (t) => {
  const team = await startTeam(t);
  const image = team.worker("image", { flags: ["--idle-timeout=200ms"] });
  await eventually("the idle worker exits", () => image.child.exitCode === 0);
  const runId = await team.push(matrix(20, [BUILD, { id: "test", run: "test -d build" }]));
  const workers = Array.from({ length: 20 }, (_, index) => {
    const disk = temporaryFolder();
    cpSync(image.disk, disk, { recursive: true });
    return team.worker(`w${index}`, { disk, slots: 4, flags: ["--one-job"] });
  });

  await team.assertEnds(runId, "completed");
  await eventually("all workers exit", () => workers.every(({ child }) => child.exitCode === 0));
  assert.deepEqual(team.lines("built").sort(), workers.map(({ name }) => name).sort());
});

test("long summaries do not fail a matrix, also among declared outputs", async (t) => {
  const team = await startTeam(t);
  team.worker("one", { slots: 2 });
  const script = { id: "report", run: "seq 10000 >$ORC_SUMMARY", outputs: { part: "matrix.part" } };
  const step = { matrix: { part: [...Array(30).keys()] }, steps: [script] };
  const run = await team.assertEnds(await team.push([step]), "completed");
  assert.equal(run.outputs.filter(({ report }) => report.summary.startsWith("1\n2\n")).length, 30);
});
