// Conversations and folders continue from their checkpoints. Each worker has its own home and disk.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, test } from "node:test";

import { claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { NEVER, agent, approvalOf, bash, cluster, folderWith, log, orc, runToEnd, shareCluster } from "./claude/harness.js";
import { startAgents, startRun, startWorker, usd, workerToken } from "./claude/harness.js";
import { eventually, startCluster, temporaryFolder } from "./cluster.js";

shareCluster();
// A worker that the previous test has killed must not get the first task, and with it the workspace.
beforeEach(() =>
  eventually("the earlier workers are gone", async () => {
    const { items } = await cluster.call("GET", "/components");
    return !items.some(({ type, status }) => type === "worker" && status === "connected");
  }),
);

const SCRIPTED = ["--allow=agent,run", "--agent=shell=sh"];
const CLONE = "git init -q; echo '*.log' >.gitignore; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a";

test("a killed agent continues on another worker, and its checkpoint is unreadable for people", async (t) => {
  const marker = "a-text-that-only-checkpoints-have";
  const answers = [bash(`echo ${btoa(marker)} | base64 -d >>notes`), NEVER, bash("wc -c notes"), { text: "Done" }];
  const { api, worker } = await startAgents(t, "oldest", () => answers.shift());
  const runId = await startRun({ steps: [agent("work", { check: "test -s notes" })] });
  const isStored = async () => api.requests.length === 2 && (await log(runId, "work")).includes("Stored a checkpoint");
  await eventually("the first turn is stored", isStored);

  const { items } = await cluster.call("GET", `/events?run=${runId}&since=0&types=artifact.stored`);
  const ids = items.filter(({ data }) => data.checkpoint).map(({ data }) => data.artifactId);
  const download = (id, headers) => cluster.request("GET", `/artifacts/${id}/content`, undefined, headers);
  assert.equal(ids.length, 2);
  for (const id of ids) assert.equal((await download(id)).status, 403);
  assert.ok((await download(ids[0], { authorization: `Bearer ${workerToken}` })).text.includes(marker));
  const store = join(cluster.nodes[0].dataDir, "artifacts");
  const copy = readdirSync(store, { recursive: true }).find((name) => name.includes(ids[0].slice(-12)));
  assert.ok(!readFileSync(join(store, copy)).includes(marker));

  await worker.kill();
  await orc("cluster", "key", "rotate", "--yes");
  startWorker(t, claudeEnvironment(api, "oldest"));
  assertCompleted(await cluster.ended(runId));
  const { text, toolResults } = api.requests.at(-1);
  assert.equal(text.match(/Do work/g).length, 1);
  assert.match(toolResults[1], new RegExp(`^${marker.length} notes`));
  for (const id of ids) assert.equal((await download(id)).status, 404);
});

test("a session continues in the next round and in a retry of the run, and each answer is paid once", async (t) => {
  const { api } = await startAgents(t, "recent", ({ turn }) => ({ text: `Answer ${turn}` }));
  const failed = await runToEnd({
    workspace: true,
    steps: [
      { ...agent("plan", { session: "dev" }), repeat: { max: 2, until: "output.text == 'Answer 1'" } },
      { id: "flaky", run: "test -e seen || { touch seen; exit 1; }", retry: 1 },
      agent("build", { session: "dev" }),
    ],
  });
  const retried = await retry(failed);
  assertCompleted(retried);
  assert.deepEqual(api.requests.at(-1).text.match(/Do (plan|build)/g), ["Do plan", "Do plan", "Do build"]);
  assert.equal(retried.steps.at(-1).output.agent.costUsd, usd(1));
});

test("a conversation survives an outage, but is given up after two other attempts without an answer", async (t) => {
  let status = 500;
  const { api } = await startAgents(t, "recent", ({ turn }) => (turn === 0 ? { text: "Done" } : { status }));
  let run = await runToEnd({ steps: ["first", "second"].map((id) => ({ ...agent(id, { session: "dev" }), retry: 1 })) });
  status = 400;
  for (const expected of ["failed", "failed", "completed"]) {
    run = await retry(run);
    assert.equal(run.status, expected, run.error?.message);
  }
  assert.deepEqual(api.requests.at(-1).text.match(/Do (first|second)/g), ["Do second"]);
});

test("an overloaded model pauses a step without using its only attempt", async (t) => {
  const answers = [];
  const { api } = await startAgents(t, "recent", () => answers.shift());
  for (const [fields, notice] of [
    [{ session: "dev" }, /Giving up the slot, because the model is busy/],
    [{}, /waiting 5s, because the model is busy/],
  ]) {
    answers.push(bash("echo kept >notes"), { status: 529 }, bash("cat notes"), { text: "Done" });
    const run = await runToEnd({ steps: [{ ...agent("work", fields), retry: 1 }] });
    assertCompleted(run);
    assert.equal(run.steps[0].attempts, 1);
    assert.match(await log(run.id, "work"), notice);
    const { text, toolResults } = api.requests.at(-1);
    assert.equal(text.match(/Do work/g).length, 1);
    assert.match(toolResults.at(-1), /^kept/);
  }
});

test("under older rules, a filter for AGENT_FAILED retries an overload", async (t) => {
  const older = await startCluster(t, { env: { ORC_RULES: "5" } });
  const answers = [{ status: 529 }, { text: "Done" }];
  const api = await startClaudeApi(t, () => answers.shift());
  older.start(t, ["worker", "--allow=agent"], claudeEnvironment(api, "recent"));
  const steps = [{ ...agent("work", { session: "dev" }), retry: { limit: 2, delay: "1ms", on: ["AGENT_FAILED"] } }];
  const { runId } = await older.call("POST", "/runs", { definition: { name: "older", steps } });
  const run = await older.ended(runId);
  assertCompleted(run);
  assert.equal(run.steps[0].attempts, 2);
});

test("a change is refused if it has the secret that an earlier step wrote to a file", async (t) => {
  startWorker(t, {}, SCRIPTED);
  await cluster.call("PUT", "/secrets/REGISTRY", { value: "token-of-the-registry" });
  const runWith = (script) =>
    runToEnd({
      workspace: true,
      secrets: ["REGISTRY"],
      steps: [
        { run: `${CLONE}; ${script}`, env: { KEY: "${{ secrets.REGISTRY }}" } },
        { agent: { provider: "shell", prompt: "echo 1 >one", change: true } },
      ],
    });
  for (const script of ['echo "token=$KEY" >.npmrc', 'printf "\\0\\377$KEY\\0" >binary']) {
    const { error } = (await runWith(script)).steps[1];
    assert.equal(error?.code, "CHANGE_FAILED", script);
    assert.match(error.message, /adds the secret REGISTRY/);
  }
  const run = await runWith('echo "$KEY" >ignored.log; printf "\\0" >binary');
  assertCompleted(run);
  const { items } = await cluster.call("GET", `/runs/${run.id}/artifacts`);
  const [patch, ...others] = items.filter(({ name }) => name === "orc.change");
  assert.deepEqual([patch.id, others], [run.steps[1].output.change.patch.id, []]);
  assert.match((await cluster.request("GET", `/artifacts/${patch.id}/content`)).text, /GIT binary patch/);
});

test("a change goes back to its agent, and its verdict describes the commit", async (t) => {
  // The first line of a prompt is the agent's work. The second is its reaction to a message.
  const folder = folderWith({ agent: 'read -r work; read -r reaction; if grep -q .; then eval "$reaction"; else eval "$work"; fi' });
  startWorker(t, {}, ["--allow=agent,run", `--agent=lines=sh ${folder}/agent`]);
  const [install, patch] = ["mkdir -p node_modules; echo 1 >node_modules/a.log", "echo 2 >node_modules/a.log"];
  const vendor = "mkdir vendor; echo 1 >vendor/a.log";
  for (const [work, reaction, run, expected] of [
    ["echo 1 >a.log", "git add -f a.log", "cat a.log", [["a.log"], true]],
    ["echo 1 >a.log", "true", "cat a.log", [[], false]],
    ["echo 1 | tee one >notes.log", "exit 1", "cat node_modules/a.log", [["one"], true]],
    [patch, "true", "grep 2 node_modules/a.log", [[], false, "node_modules"]],
    [patch, `${install}; echo 2 >one`, "grep -s 2 node_modules/a.log || grep 2 one", [["one"], true]],
    [vendor, "exit 1", "cat vendor/a.log", [[], false, "vendor"]],
    [`${vendor}; echo 1 >b.log`, "git add -f b.log", "cat vendor/a.log b.log", [["b.log"], false, "vendor"]],
    ["echo 1 >node_modules/b.log", "exit 1", `${install}; cat node_modules/a.log`, [[], true]],
    ["echo 1 | tee one >>.gitignore", "git checkout .gitignore", "true", [["one"], true]],
    ["echo 1 >>.gitignore", "true", "true", "CHANGE_PROTECTED"],
  ]) {
    const fields = { prompt: `${work}\n${reaction}\n`, check: { run, max: 1 }, change: { protect: [".gitignore"] } };
    const steps = [{ run: CLONE }, { run: install }, { agent: { provider: "lines", ...fields } }];
    const { error, output } = (await runToEnd({ workspace: true, steps })).steps[2];
    const { files, check } = output?.change ?? {};
    const needed = check?.unverified?.match(/only with (\w+)/).slice(1) ?? [];
    const found = error?.code ?? [files.map(({ path }) => path), check.passed, ...needed];
    assert.deepEqual(found, expected, `${work}; ${reaction}: ${error?.message}`);
  }
});

for (const sandbox of [false, true]) {
  test(`a check that needs the agent's files outside the repository has not passed (sandbox: ${sandbox})`, async (t) => {
    startWorker(t, {}, [...SCRIPTED, "--job-homes"]);
    const services = { web: { run: "sleep 600", ready: "true" } };
    for (const [file, run, expected, block] of [
      ["~/new", "cat ~/new", /^false 2 .*only with ~\/new,/],
      ["$TMPDIR/new", "cat $TMPDIR/new", /^false 2 .*only with \$TMPDIR\/new,/],
      ["$TMPDIR/new", "cat $TMPDIR/new", /^false 1 .*a service/, { services }],
      ["../other/old", "grep 1 ../other/old", /^false 2 .*other\/old,/],
      [".git/new", "cat .git/new", /^false 2 .*only with \.git\/new,/],
      ["one; git config a.b c", "git config a.b", /^false 2 .*only with \.git\/config,/],
      ["one; git add -A", "true", /^true 1/],
      ["~/new", "cat ~/old $TMPDIR/old ../other/old", /^true 2/],
      ["~/.claude.json", "true", /^true 2/, { services }],
      ["~/.claude.json", "cat ~/.claude.json", /^false 2 .*only with ~\/.claude.json,/],
      ["one; rm -f ../other/old", "true", /^false 1 .*ran without \S*other\/old,/],
    ]) {
      const fields = { provider: "shell", workdir: "repo", prompt: `echo 1 >${file}`, check: `echo >>runs; ${run}`, change: true };
      const ended = await runToEnd({
        workspace: true,
        sandbox,
        steps: [
          { run: `mkdir repo other; touch ~/old $TMPDIR/old other/old; cd repo; ${CLONE}` },
          { id: "work", ...block, steps: [{ id: "code", agent: fields }, { id: "count", run: `cd repo; grep -q 1 ${file} && wc -l <runs` }] },
        ],
      });
      assertCompleted(ended);
      const { passed, unverified } = ended.steps[1].output.code.change.check;
      const runs = ended.steps[1].output.count.stdout.trim();
      assert.match(`${passed} ${runs} ${unverified}`, expected);
    }
  });
}

test("a check that needs a file in the attempt's folder has not passed", async (t) => {
  startWorker(t, {}, SCRIPTED);
  // The check's script is in that folder. Its first run tells the agent the path.
  const check = 'dirname "$0" >folder; cd "$(cat folder)"; cat new || cat work/new || cat home/new';
  const prompt = 'test -e folder && cd "$(cat folder)" && touch new work/new home/new; exit 0\n';
  const steps = [{ run: CLONE }, { agent: { provider: "shell", prompt, check, change: true } }];
  const ended = await runToEnd({ workspace: true, sandbox: true, steps });
  assertCompleted(ended);
  assert.match(ended.steps[1].output.change.check.unverified, /only with \S+\/new,/);
});

test("a step that starts during the second check does not miss the files that were moved", async (t) => {
  startWorker(t, {}, SCRIPTED);
  const fields = { provider: "shell", prompt: "touch $TMPDIR/new", check: "test -e $TMPDIR/new || sleep 2", change: true };
  const runId = await startRun({
    workspace: true,
    steps: [
      { id: "clone", run: CLONE },
      { id: "code", needs: ["clone"], agent: fields },
      { id: "wait", needs: ["clone"], approval: { prompt: "Go on?" } },
      { id: "read", needs: ["wait"], run: "cat $TMPDIR/new", retry: 1 },
    ],
  });
  await approvalOf(runId);
  await eventually("the files are moved", async () => (await log(runId, "code")).includes("Running the check again"));
  await orc("runs", "approve", runId);
  assertCompleted(await cluster.ended(runId));
});

test("a workspace moves between steps with the work of a script, unless it is too large", async (t) => {
  const worker = startWorker(t, { HOME: temporaryFolder() }, [...SCRIPTED, "--checkpoint-mib=1"]);
  const edit = (id, prompt) => ({ id, agent: { provider: "shell", prompt, change: true } });
  const start = (script) =>
    startRun({
      workspace: true,
      steps: [
        { id: "clone", run: CLONE },
        edit("first", "echo 1 >one"),
        { id: "script", run: script },
        { id: "wait", approval: { prompt: "Go on?" } },
        edit("second", 'cp "$BUILT" two'),
      ],
    });
  const small = await start('echo 2 >built.log; echo "BUILT=$PWD/built.log" >>"$ORC_ENV"');
  const large = await start("truncate -s 3M built.log");
  for (const runId of [small, large]) await approvalOf(runId);
  await worker.kill();
  startWorker(t, { HOME: temporaryFolder() }, [...SCRIPTED, "--name=other"]);
  await orc("cluster", "config", "--set=components.disconnectGrace=200ms");
  for (const runId of [small, large]) await orc("runs", "approve", runId);

  const moved = await cluster.ended(small);
  assertCompleted(moved);
  const { base, files, ignored } = moved.steps.at(-1).output.change;
  assert.deepEqual([base, files.map(({ path }) => path), ignored], [moved.steps[1].output.change.base, ["one", "two"], ["built.log"]]);
  assert.match(await log(small, "second"), /Restored the folder/);
  assert.match((await cluster.ended(large)).error.message, /is lost.*--checkpoint-mib/);
  assert.match(await log(large, "script"), /cannot move.*has 4 MiB, but the limit is 1 MiB/);
});

async function retry(run) {
  return cluster.ended((await cluster.call("POST", `/runs/${run.id}/retry`, {})).runId);
}

function assertCompleted(run) {
  assert.equal(run.status, "completed", run.error?.message);
}
