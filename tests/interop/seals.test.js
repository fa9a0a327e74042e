// A run has one history, although its scripts read clocks, registries and their own path. The cases are W1 to W4 and H1.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { eventually, temporaryFolder } from "./cluster.js";
import { GATE, startTeam } from "./jobs/team.js";

const NOW = "$(date +%s%N)";
const UP = "test -e $OUTSIDE/open";
const ASK = { id: "ask", approval: { prompt: "Go on?" } };

async function withEnvironments(t) {
  const team = await startTeam(t, { "cluster.components.disconnectGrace": "300ms" });
  for (const name of ["staging", "production"]) await team.orc("repo", "env", "set", "app", name);
  return team;
}

/** Runs `steps` on a worker that leaves at the approval, and then on a new one. */
async function moved(team, steps, { files, flags = [], env, between = () => {}, second } = {}) {
  const first = team.worker("one", { env, flags: ["--one-job", ...flags] });
  const runId = await team.push(steps, files);
  await eventually("the worker exits", () => first.child.exitCode === 0);
  await between(first);
  team.worker("two", { env, flags, ...second });
  await team.approve();
  return runId;
}

describe("a job that has no seal", { concurrency: 3 }, () => {
  test("starts again, and its new results replace the old ones in values, conditions and blocks", async (t) => {
    const team = await startTeam(t);
    const worker = team.worker("one");
    const id = "${{ steps.build.outputs.id }}";
    const inner = [
      { id: "pack", env: { ID: id }, run: "cp app-$ID packed" },
      { id: "scan", env: { BOTH: `app-${id} app-${id}` }, run: `${GATE}; cat $BOTH packed; ls >$OUTSIDE/files` },
    ];
    const runId = await team.push([
      { id: "build", run: `ID=x${NOW}; touch app-$ID; printf "id=$ID\\non=$WORKER\\n" >>$ORC_OUTPUT` },
      { id: "late", if: "steps.build.outputs.on == 'two'", run: "touch late" },
      { id: "each", foreach: { items: [1, 2] }, steps: [{ run: "true" }] },
      { id: "check", steps: inner },
    ]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two");

    const run = await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("files"), [`app-${run.steps[0].output.id}`, "late", "packed"]);
    assert.deepEqual(await team.seals(runId), []);
    const { items } = await team.cluster.call("GET", `/events?since=0&types=workflow.jobRestarted`);
    assert.equal(items.length, 1);
    const abandoned = (await team.cluster.call("GET", "/events?since=0&types=workflow.*")).items.find(({ type, data }) => /cancelled/i.test(type) && data.runId !== runId).data.runId;
    await team.cluster.call("GET", `/runs/${abandoned}`);
    await team.cluster.call("DELETE", `/runs/${runId}`);
    await assert.rejects(team.cluster.call("GET", `/runs/${abandoned}`), /404|NOT_FOUND/);
  });

  test("stays red in a retry, although its test repairs its own folder", async (t) => {
    const team = await startTeam(t);
    team.worker("one");
    const runId = await team.push([
      { id: "configure", run: "mkdir build; pwd >build/source", artifacts: { build: "build" } },
      { id: "test", run: "cd $(cat build/source); [ -e golden ] || { touch golden; exit 1; }" },
    ]);
    await team.assertEnds(runId, "failed");
    assert.equal((await team.assertEnds(await team.retry(runId), "failed")).error.code, "EXIT_1");
  });

  test("has no verdict once its results were used, and still rolls back", async (t) => {
    const team = await withEnvironments(t);
    const worker = team.worker("one", { flags: ["--checkpoint-mib=1"] });
    const runId = await team.push([
      { id: "build", run: "head -c 2M /dev/urandom >large" },
      { id: "deploy", environment: "staging", run: "true", compensate: { run: "ls .orc >$OUTSIDE/undone" } },
      { id: "verify", run: `${GATE}; test -e large` },
    ]);
    await team.awaitLines("waiting", 1);
    await worker.kill();
    team.openGate();
    team.worker("two");

    const { error } = await team.assertEnds(runId, "failed");
    assert.equal(error.code, "WORKSPACE_LOST");
    assert.match(error.message, /no verdict: the job has lost the files of `build`.*one went away.*--checkpoint-mib.*orc runs/);
    assert.deepEqual(team.lines("undone"), ["ci.yaml"]);
    await team.assertEnds(await team.retry(runId), "completed");
  });
});

describe("a sealed job", { concurrency: 3 }, () => {
  test("deploys the version that another job has published, and builds once in a pool of single-use workers", async (t) => {
    const team = await withEnvironments(t);
    team.pool(2);
    const env = { V: "${{ steps.version.outputs.v }}" };
    const runId = await team.push([
      { id: "version", run: 'echo $WORKER >>$OUTSIDE/built; echo "v=1.4.$(ls $OUTSIDE | grep -c ^image)" >>$ORC_OUTPUT' },
      { id: "image", workspace: true, effects: true, env, run: "touch $OUTSIDE/image-$V" },
      { id: "all", matrix: { n: [1, 2] }, steps: [{ run: "sleep 0.5" }] },
      { id: "staging", environment: "staging", env, run: "echo $V >>$OUTSIDE/deployed" },
      ASK,
      { id: "production", environment: "production", env, run: "echo $V >>$OUTSIDE/deployed" },
    ]);
    await team.approve();

    await team.assertEnds(runId, "completed");
    assert.deepEqual([team.lines("built").length, team.lines("deployed")], [1, ["1.4.0", "1.4.0"]]);
  });

  test("returns with its path, file times, exports, masks, home and temporary files", async (t) => {
    const team = await withEnvironments(t);
    const files = { Makefile: "app: source\n\tdate +%s%N >app\n", source: "" };
    const state = "echo $V $(cat app ~/login $NOTE link/file) $(pwd -P) $(git status --short) >>$OUTSIDE/states";
    const build = `make app; T=tok${NOW}; echo ::add-mask::$T; echo password=$T >app.conf; echo in >~/login
      mkdir store; echo linked >store/file; ln -s $PWD/store link
      export V=${NOW} NOTE=$(mktemp); echo noted >$NOTE; printf "V=$V\\nNOTE=$NOTE\\n" >>$ORC_ENV; ${state}`;
    const steps = [
      { id: "build", run: build },
      ASK,
      { id: "deploy", environment: "production", run: `make app; cat app.conf; ${state}` },
    ];
    const runId = await moved(team, steps, { files, flags: ["--job-homes"] });

    await team.assertEnds(runId, "completed");
    const [before, after] = team.lines("states");
    assert.match(before, /^\d+ \d+ in noted linked \//);
    assert.equal(after, before);
    const log = await team.orc("runs", "logs", runId);
    assert.match(log, /Sealed the job[^]*Restored the folder from its seal[^]*password=\*\*\*/);
    assert.doesNotMatch(log, /Warning/);
  });

  test("says so if its new worker cannot offer its path", async (t) => {
    const team = await startTeam(t);
    const between = ({ disk }) => rmSync(disk, { recursive: true });
    const runId = await moved(team, [{ id: "build", run: "touch app" }, ASK, { id: "use", run: "cat app" }], { between });

    await team.assertEnds(runId, "completed");
    assert.match(await team.orc("runs", "logs", runId), /Warning: the job has moved from \S+ to \S+.*--workspaces/);
  });

  test("has no modified files for git, except those that it has modified", async (t) => {
    const team = await startTeam(t);
    const report = "echo $(git diff-index --name-only HEAD; git -C inner diff-index --name-only HEAD) >>$OUTSIDE/modified";
    const build = `ln -s same link; git add link; git -c user.name=a -c user.email=a@example.test commit -qm Link
      git clone -q . inner; echo 2 >edited; ${report}; git config core.fsmonitor "touch $OUTSIDE/hook; false"`;
    const use = `test ! -e $OUTSIDE/hook; git config --unset core.fsmonitor; ${report}`;
    const runId = await moved(team, [{ run: build }, ASK, { run: use }], { files: { same: "1", edited: "1" } });

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("modified"), ["edited", "edited"]);
  });

  test("keeps the exact version of its tool, although a newer one has been released", async (t) => {
    const [team, bin] = [await startTeam(t), temporaryFolder()];
    const release = (newest) => {
      const script = `#!/bin/sh
        [ "$2" != --help ] || exec echo --skip-run-link-scripts
        while [ "$1" != --prefix ]; do shift; done
        case $5 in *==*) version=\${5#*==} ;; *) version=${newest} ;; esac
        mkdir -p $2/bin $2/conda-meta; touch $2/conda-meta/nodejs-$version-0.json
        echo "echo $version" >$2/bin/node; chmod +x $2/bin/node`;
      writeFileSync(join(bin, "micromamba"), script, { mode: 0o755 });
    };
    release("26.1.0");
    const step = { tools: { node: 26 }, run: "node >>$OUTSIDE/versions" };
    const env = { PATH: `${bin}:${process.env.PATH}` };
    const runId = await moved(team, [step, ASK, step], { env, between: () => release("26.2.0") });

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("versions"), ["26.1.0", "26.1.0"]);
  });

  test("keeps its home on a worker without --job-homes", async (t) => {
    const team = await startTeam(t);
    const steps = [{ run: "echo staging >~/context" }, ASK, { run: "grep staging ~/context" }];
    const second = { flags: [], env: { HOME: temporaryFolder() } };

    await team.assertEnds(await moved(team, steps, { flags: ["--job-homes"], second }), "completed");
  });

  test("keeps its hard links, also after their folder was renamed", async (t) => {
    const team = await startTeam(t);
    const steps = [
      { run: "for d in . ~; do mkdir $d/a; head -c 300K /dev/urandom >$d/a/f; cp -al $d/a $d/b; cp -al $d/a $d/c; done; sleep 0.1" },
      { effects: true, run: "mv a z" },
      ASK,
      { run: "test b/f -ef c/f -a b/f -ef z/f -a ! -e a -a ~/a/f -ef ~/c/f; cmp z/f c/f" },
    ];

    await team.assertEnds(await moved(team, steps, { flags: ["--job-homes"] }), "completed");
  });

  test("keeps the hard links from its folder to a cached store in its home", async (t) => {
    const team = await startTeam(t);
    const install = "mkdir ~/store modules; echo 1 >~/store/a; ln ~/store/a modules/a; ln ~/store/a $TMPDIR/a; sleep 0.1";
    const steps = [
      { cache: { key: "store", paths: ["~/store"] }, run: install },
      ASK,
      { run: "echo 2 >modules/a; grep 2 ~/store/a; grep 2 $TMPDIR/a" },
    ];

    await team.assertEnds(await moved(team, steps, { flags: ["--job-homes"] }), "completed");
  });

  test("leaves linked files to their caches again after a restore", async (t) => {
    const team = await startTeam(t);
    const install = "mkdir ~/store modules; head -c 2M /dev/urandom >~/store/a; ln ~/store/a modules/a; sleep 0.1";
    const steps = [
      { cache: [{ key: "store", paths: ["~/store"] }, { key: "modules", paths: ["modules"] }], run: install },
      ASK,
      { run: "touch built" },
      { effects: true, run: "test modules/a -ef ~/store/a" },
    ];
    const runId = await moved(team, steps, { flags: ["--job-homes"] });

    await team.assertEnds(runId, "completed");
    const sizes = await team.seals(runId);
    assert.ok(sizes.length === 2 && sizes.every((bytes) => bytes < 1 << 20), `${sizes}`);
  });

  test("counts a file with hard links once toward its size", async (t) => {
    const team = await startTeam(t);
    team.worker("one", { flags: ["--checkpoint-mib=1"] });
    const runId = await team.push([{ run: "head -c 600K /dev/urandom >a; ln a b" }, { effects: true, run: "true" }]);

    await team.assertEnds(runId, "completed");
    assert.equal((await team.seals(runId)).length, 1);
  });

  test("keeps the times of its folders and symbolic links", async (t) => {
    const team = await startTeam(t);
    const report = "echo $(find out -printf '%p %T@\\n' | sort) >>$OUTSIDE/times";
    const steps = [
      { run: "mkdir -p out/lib; echo 1 >out/lib/x.so.1; ln -s x.so.1 out/lib/x.so; sleep 0.1" },
      { effects: true, run: `echo 2 >>out/lib/x.so.1; ${report}` },
      ASK,
      { run: report },
    ];

    await team.assertEnds(await moved(team, steps), "completed");
    assert.equal(...team.lines("times"));
  });

  test("keeps the times of the commit's files, which a precompiled header records", async (t) => {
    const team = await startTeam(t);
    const report = { run: "echo $(stat -c '%n %y' a.h src/b.h) >>$OUTSIDE/times" };

    await team.assertEnds(await moved(team, [report, ASK, report], { files: { "a.h": "1", "src/b.h": "2" } }), "completed");
    assert.equal(...team.lines("times"));
  });

  test("keeps the times of the folders in a cache that it has saved", async (t) => {
    const team = await startTeam(t);
    const report = "echo $(find deps -printf '%p %m %T@\\n' | sort) >>$OUTSIDE/times";
    const install = `mkdir -p deps/lib; echo 1 >deps/lib/x; ln -s x deps/lib/y; chmod 700 deps/lib; ${report}; sleep 0.1`;
    const steps = [{ cache: { key: "deps", paths: ["deps"] }, run: install }, ASK, { run: report }];

    await team.assertEnds(await moved(team, steps), "completed");
    assert.equal(...team.lines("times"));
  });

  test("keeps the times of the symbolic links in a cache that it has restored", async (t) => {
    const team = await startTeam(t);
    const cache = { key: "deps", paths: ["deps"], relocatable: true };
    const install = { cache, run: "[ -d deps ] || { mkdir deps; echo 1 >deps/x; ln -s x deps/y; }" };
    const report = { run: "echo $(find deps -printf '%p %T@\\n' | sort) >>$OUTSIDE/times" };
    const earlier = team.worker("earlier");
    await team.assertEnds(await team.push([install]), "completed");
    await earlier.kill("SIGTERM");

    await team.assertEnds(await moved(team, [install, report, ASK, report]), "completed");
    assert.equal(...team.lines("times"));
  });

  test("says so if its temporary files have moved", async (t) => {
    const team = await startTeam(t);
    const runId = await moved(team, [{ run: "mktemp" }, ASK, { run: "true" }], { second: { env: { TMPDIR: temporaryFolder() } } });

    await team.assertEnds(runId, "completed");
    assert.match(await team.orc("runs", "logs", runId), /Warning: the job's temporary folder has moved from \S+ to \S+.*TMPDIR/);
  });

  test("keeps special bits and pipes, also among the files of a cache", async (t) => {
    const team = await startTeam(t);
    const install = "mkdir deps; touch deps/helper; chmod u+s deps/helper; chmod g+s deps; mkfifo deps/queue $TMPDIR/queue; sleep 0.1";
    const steps = [
      { cache: { key: "deps", paths: ["deps"] }, run: install },
      ASK,
      { run: "test -u deps/helper -a -g deps -a -p deps/queue -a -p $TMPDIR/queue" },
    ];

    await team.assertEnds(await moved(team, steps), "completed");
  });

  test("prefers a worker that has its path", async (t) => {
    const team = await startTeam(t);
    const between = async ({ disk }) => {
      team.worker("same", { disk });
      team.worker("larger", { slots: 9 });
      await eventually("both connect", async () => (await team.cluster.call("GET", "/components?status=connected")).items.length === 2);
    };
    const runId = await moved(team, [{ id: "build", run: "true" }, ASK, { run: "echo $WORKER >$OUTSIDE/on" }], { between });

    await team.assertEnds(runId, "completed");
    assert.deepEqual(team.lines("on"), ["same"]);
  });

  test("repeats no check that has passed, so a bad release is rolled back", async (t) => {
    const team = await withEnvironments(t);
    team.pool(1);
    const runId = await team.push([
      { id: "healthy", run: "! grep -qs bad $OUTSIDE/live; echo good >previous" },
      { id: "deploy", environment: "production", run: "echo bad >$OUTSIDE/live", compensate: { run: "cp previous $OUTSIDE/live" } },
      { id: "bake", wait: "2s" },
      { id: "verify", run: "grep -q good $OUTSIDE/live" },
    ]);

    assert.equal((await team.assertEnds(runId, "failed")).error.code, "EXIT_1");
    assert.deepEqual(team.lines("live"), ["good"]);
  });

  test("continues a retry after its release, and a rerun before it, without another build", async (t) => {
    const team = await startTeam(t);
    team.pool(1);
    const env = { V: "${{ steps.build.outputs.v }}" };
    const runId = await team.push([
      { id: "build", run: `test ! -e $OUTSIDE/published; V=${NOW}; touch app-$V; echo v=$V >>$ORC_OUTPUT` },
      { id: "bake", wait: "1s" },
      { id: "publish", effects: true, env, run: "mkdir receipt; ls app-$V >>$OUTSIDE/published" },
      { id: "announce", env, run: `mkdir announced; cat app-$V; test -d receipt; ${UP}` },
    ]);
    await team.assertEnds(runId, "failed");
    const second = await team.retry(runId);
    await team.assertEnds(second, "failed");
    team.openGate();
    const third = await team.retry(second);
    await team.assertEnds(third, "completed");
    assert.equal(team.lines("published").length, 1);

    await team.assertEnds((await team.orc("runs", "rerun", third, "--from-step=publish", "--quiet")).trim(), "completed");
    assert.deepEqual(team.lines("published"), Array(2).fill(team.lines("published")[0]));
  });

  test("keeps the refs that it has fetched, although the branch has moved before its retry", async (t) => {
    const team = await startTeam(t);
    team.worker("one");
    const steps = [
      { id: "meta", run: "git rev-parse HEAD origin/main >>$OUTSIDE/refs" },
      { id: "deploy", effects: true, run: `${UP}; git fsck; git rev-parse HEAD origin/main >>$OUTSIDE/refs` },
    ];
    const runId = await team.push(steps, {}, { checkout: { depth: 0 } });
    await team.assertEnds(runId, "failed");
    await team.assertEnds(await team.push([{ run: "true" }]), "completed");
    team.openGate();

    await team.assertEnds(await team.retry(runId), "completed");
    assert.deepEqual(team.lines("refs"), Array(4).fill(team.lines("refs")[0]));
  });

  test("stores its own changes, and names the cache that it has saved or restored", async (t) => {
    const team = await startTeam(t);
    const mib = Number(process.env.CACHE_MIB ?? 8);
    const install = `[ -d deps ] || { mkdir deps; for n in $(seq ${mib}); do mkdir deps/$n; head -c 1M /dev/urandom | split -b 16K - deps/$n/; done
      ln deps/1/aa deps/hard; ln -s 1/ab deps/soft; sleep 0.1; }`;
    const state = "find deps own -printf '%p %m %s %l %T@\\n' ! -type d -type f -exec cksum {} + | grep -v ' 755 4096\\|soft' | sort | cksum >>$OUTSIDE/states";
    const steps = [
      { id: "install", cache: { key: "deps", paths: ["deps"], relocatable: true }, run: install },
      { id: "build", run: `head -c 200K /dev/urandom >own; echo >>deps/2/aa; rm -r deps/3; mv deps/4 deps/four; rm deps/four/a[b-z] deps/four/[b-z]*; ${state}` },
      ASK,
      { id: "use", run: `${state}; test deps/hard -ef deps/1/aa -a -s deps/soft` },
      { id: "release", effects: true, run: "true" },
    ];
    for (const round of ["saved", "restored"]) {
      const first = team.worker(round, { flags: ["--one-job"] });
      const runId = await team.push(steps, { round });
      await eventually("the worker exits", () => first.child.exitCode === 0, 300_000);
      const second = team.worker(`after-${round}`);
      await team.approve();
      await team.assertEnds(runId, "completed");
      await second.kill("SIGTERM");

      assert.equal(...team.lines("states").slice(-2));
      const [seal, next] = await team.seals(runId);
      t.diagnostic(`${round} cache of ${mib} MiB: seals of ${seal} and ${next} bytes for own changes of ${232 * 1024}`);
      assert.ok(seal < 2 * 232 * 1024 && next < 50_000, `${seal} ${next}`);
    }
  });

  test("is restored after it has moved one name of a cached file with hard links", async (t) => {
    const team = await startTeam(t);
    const install = "mkdir -p deps/a; echo 1 >deps/a/f; cp -al deps/a deps/b; cp -al deps/a deps/c; sleep 0.1";
    const steps = [
      { cache: { key: "deps", paths: ["deps"] }, run: install },
      { run: "mv deps/a dist" },
      ASK,
      { run: "test deps/b/f -ef deps/c/f -a ! -e deps/a; cmp dist/f deps/b/f" },
    ];

    await team.assertEnds(await moved(team, steps), "completed");
  });

  test("does not need a cache whose folder it has replaced", async (t) => {
    const team = await startTeam(t);
    const steps = [
      { workdir: "web", cache: { key: "deps", paths: ["deps"] }, run: "mkdir deps; echo 1 >deps/lib; sleep 0.1" },
      { run: "mv web v1; ln -s v1 web" },
      ASK,
      { run: "test -L web; grep 1 web/deps/lib" },
    ];
    const between = async () => team.orc("cache", "delete", (await team.cluster.call("GET", "/caches")).items[0].workflow, "--yes");

    await team.assertEnds(await moved(team, steps, { files: { "web/page": "" }, between }), "completed");
  });

  test("loses no file if a cache inside another cache is evicted between two seals", async (t) => {
    const team = await startTeam(t);
    const cached = (key, path) => ({ cache: { key, paths: [path] }, run: `mkdir ${path}; echo 1 >${path}/file; sleep 0.1` });
    const use = { run: "cat node_modules/file node_modules/.vite/file" };
    const steps = [cached("deps", "node_modules"), cached("build", "node_modules/.vite"), ASK, { run: GATE }, { ...ASK, id: "again" }, use];
    const first = team.worker("one", { flags: ["--one-job"] });
    const runId = await team.push(steps);
    await eventually("the first worker exits", () => first.child.exitCode === 0);
    const second = team.worker("two", { flags: ["--one-job"] });
    await team.approve();
    await team.awaitLines("waiting", 1);
    const inner = (await team.cluster.call("GET", "/caches")).items.find(({ name }) => name.endsWith(":build"));
    await team.orc("cache", "delete", inner.workflow, inner.id, "--yes");
    team.openGate();
    await eventually("the second worker exits", () => second.child.exitCode === 0);
    team.worker("three");
    await team.approve();

    await team.assertEnds(runId, "completed");
  });

  test("is restored after a later run has replaced the cache of its failed step", async (t) => {
    const team = await startTeam(t);
    const cache = { key: "build", paths: ["out"], when: "always", relocatable: true };
    const lint = { cache, continueOnError: true, run: `mkdir -p out; echo ${NOW} >out/$WORKER; sleep 0.1; exit 1` };
    const between = async () => {
      const other = team.worker("other");
      await team.assertEnds(await team.push([lint], {}, { concurrency: { group: "other" } }), "completed");
      await other.kill("SIGTERM");
    };

    await team.assertEnds(await moved(team, [lint, ASK, { run: "test -e out/one -a ! -e out/other" }], { between }), "completed");
  });

  test("has no verdict if its cache is gone, and a retry begins anew", async (t) => {
    const team = await startTeam(t);
    const install = { id: "install", cache: { key: "deps", paths: ["deps"] }, run: "mkdir -p deps; echo 1 >deps/lib; sleep 0.1" };
    const between = async () => team.orc("cache", "delete", (await team.cluster.call("GET", "/caches")).items[0].workflow, "--yes");
    const runId = await moved(team, [install, ASK, { id: "use", run: "cat deps/lib" }], { between });

    assert.match((await team.assertEnds(runId, "failed")).error.message, /no verdict.*`install`.*a cache on which its seal builds/);
    const retried = await team.retry(runId);
    await team.approve();
    await team.assertEnds(retried, "completed");
  });

  test("is stored before its run ends, if a manual step may follow", async (t) => {
    const team = await startTeam(t);
    team.pool(1);
    const runId = await team.push([
      { id: "build", run: `echo ${NOW} | tee app >>$OUTSIDE/built` },
      { id: "ship", manual: true, run: "cp app $OUTSIDE/shipped" },
    ]);
    await team.assertEnds(runId, "completed");
    const { runId: played } = await team.cluster.call("POST", `/runs/${runId}/steps/ship/play`, {});

    await team.assertEnds(played, "completed");
    assert.deepEqual(team.lines("shipped"), team.lines("built"));
  });
});

test("make does not build an artifact again that another job has made", async (t) => {
  const team = await startTeam(t);
  team.worker("one");
  const runId = await team.push(
    [
      { id: "build", run: "make app; cat app >>$OUTSIDE/apps", artifacts: { app: "app" } },
      { id: "deploy", workspace: true, files: ["build.app"], run: "make app; cat app >>$OUTSIDE/apps" },
    ],
    { Makefile: "app: source\n\tdate +%s%N >app\n", source: "" },
  );

  await team.assertEnds(runId, "completed");
  assert.equal(...team.lines("apps"));
});

test("a worker removes the folder of a job whose workspace was deleted by hand", async (t) => {
  const [team, disk] = [await startTeam(t), temporaryFolder()];
  const first = team.worker("one", { disk });
  await team.assertEnds(await team.push([{ run: "true" }]), "completed");
  await first.kill("SIGTERM");
  rmSync(join(disk, "1"), { recursive: true });
  mkdirSync(join(disk, "paths/other"));
  writeFileSync(join(disk, "paths/other/file"), "");
  team.worker("two", { disk });

  await eventually("only the unknown folder is left", () => readdirSync(join(disk, "paths")).join() === "other");
});
