// Scripts and the real Claude Code in sandboxes. With MEASURE=1, the last test also times them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { chmodSync, existsSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { createServer } from "node:http";
import { test } from "node:test";

import { claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { agent, bash, cluster, folderWith, log, orc, runToEnd, sent, shareCluster, startRun, startWorker, workerToken } from "./claude/harness.js";
import { eventually, temporaryFolder } from "./cluster.js";
import { descendants } from "./servers.js";

shareCluster();

const { ORC_TEST_IMAGE: image, DOCKER_HOST, CI, MEASURE } = process.env;
const confined = (steps, fields) => ({ sandbox: true, defaults: { retry: 1 }, steps, ...fields });
const logs = (id, step, text) => eventually(`${step} prints ${text}`, async () => (await log(id, step)).includes(text));

/** Runs steps in a sandbox, and returns what each has printed. */
async function printed(steps, fields) {
  const run = await runToEnd(confined(steps, fields));
  assert.equal(run.status, "completed", JSON.stringify(run.steps.map(({ error }) => error)));
  return run.steps.map(({ output }) => (output.stdout ?? output.text).trim());
}

async function startServer(t, text) {
  const state = { connections: 0 };
  const server = createServer((_, response) => response.end(text)).on("connection", () => state.connections++);
  await once(server.listen(0, "127.0.0.2"), "listening");
  t.after(() => server.close().closeAllConnections());
  return Object.assign(state, { host: `127.0.0.2:${server.address().port}` });
}

test("a file, the token, the key, another run and an unlisted server are out of reach", async (t) => {
  const [listed, unlisted] = [await startServer(t, "of-listed"), await startServer(t, "of-unlisted")];
  const outside = folderWith({ marked: "of-file", token: workerToken });
  const api = await startClaudeApi(t, ({ turn }) => (turn === 0 ? bash("sh look.sh") : { text: "done" }));
  const env = { ...claudeEnvironment(api), ANTHROPIC_API_KEY: "of-key" };
  const hosts = `--allow-private-host=${listed.host},${unlisted.host}`;
  const worker = startWorker(t, env, ["--allow=agent,run", "--env=ANTHROPIC_API_KEY", hosts]);
  const other = await startRun({ steps: [{ id: "other", env: { MARK: "of-run" }, run: "echo pid $$; sleep 300" }] });
  const [, pid] = await eventually("the other run has started", async () => (await log(other, "other")).match(/pid (\d+)/));
  // The script prints names instead of values, because the worker would hide those.
  const LOOK = `{ cat ${outside}/* /proc/$PPID/environ /proc/${pid}/environ /proc/${worker.child.pid}/environ; env
    [ "$PWD" != /workspace ] || cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline
    curl -s ${listed.host} ${unlisted.host}; curl -s --noproxy '*' ${unlisted.host}; } >seen 2>/dev/null
    for name in file key run listed unlisted; do ! grep -qa of-$name seen || found="$found $name"; done
    ! grep -qa 'orc[tk]_' seen || found="$found token"; echo "found:$found."`;
  const write = { env: { LOOK }, run: 'printf %s "$LOOK" >look.sh' };
  const steps = [write, { id: "look", run: "sh look.sh" }];

  const [, seen] = await printed([...steps, agent("code")], { workspace: true, sandbox: { hosts: [listed.host] } });
  assert.equal(seen, "found: listed.");
  assert.match(sent(api), /found: listed\./);
  assert.equal(unlisted.connections, 0);
  const [, unconfined] = await printed(steps, { workspace: true, sandbox: false });
  assert.equal(unconfined, "found: file key run listed unlisted token.");
  await orc("runs", "cancel", other);
});

test("in a sandbox, a listed tool never asks, and another tool is still denied", async (t) => {
  const calls = [
    { tool: "Write", input: { file_path: "/tmp/repro.py", content: "" } },
    { tool: "Read", input: { file_path: "/etc/group" } },
    bash("sleep 0 &"),
  ];
  const api = await startClaudeApi(t, ({ turn }) => calls[turn] ?? { text: "done" });
  startWorker(t, claudeEnvironment(api));
  const allowedTools = ["Read", "Write", "Bash"];
  const steps = [agent("alone", { allowedTools }), agent("asks", { allowedTools, ask: { timeout: "1m" } })];
  assert.deepEqual(await printed(steps), ["done", "done"]);
  const [{ error, output }] = (await runToEnd(confined([agent("reads", { allowedTools: ["Read", "Bash"] })]))).steps;
  assert.deepEqual([error?.code, output.agent.deniedTools], ["AGENT_DENIED", ["Write"]]);
});

test("the worker follows no link of a sandbox, and keeps its variables inside", async (t) => {
  const [outside, tools] = [folderWith({ marked: "mark=outside" }), folderWith({ tool: "a tool" })];
  startWorker(t, {}, ["--allow=run", `--sandbox-read=${tools}`]);
  for (const [code, step] of [
    ["INVALID_OUTPUT", { run: `ln -sf ${outside}/marked $ORC_OUTPUT` }],
    ["FILES_FAILED", { run: `cd ..; rmdir a; ln -s ${outside} a`, workdir: "a", artifacts: { all: "marked" } }],
    ["EXIT_1", { run: "cd $(dirname $ORC_OUTPUT); mv work old || mv home old" }],
    ["EXIT_1", { run: `touch ${tools}/new` }],
  ]) {
    assert.equal((await runToEnd(confined([step]))).steps[0].error?.code, code, step.run);
  }
  const show = { run: 'echo "[$A]"' };
  const first = { run: `cat ${tools}/tool; echo A=1 >$ORC_ENV` };
  const traced = { run: "true", env: { LD_DEBUG: "libs", LD_DEBUG_OUTPUT: `${outside}/trace` } };
  const seen = await printed([first, show, { ...show, sandbox: false }, traced], { workspace: true });
  assert.deepEqual(seen.slice(0, 3), ["a tool", "[1]", "[]"]);
  assert.deepEqual(readdirSync(outside), ["marked"]);
});

test("with permissions, a step calls the cluster within them", async (t) => {
  startWorker(t, {}, ["--allow=run", `--sandbox-read=${dirname(process.env.ORC_BIN)}`]);
  const step = { env: { CLI: process.env.ORC_BIN }, run: '"$CLI" state set own.key 7; ! "$CLI" state set other 7' };
  await printed([step], { permissions: { state: ["own.*"] } });
  assert.match(await orc("state", "get", "own.key"), /7/);
});

test("a cancel gives every process its grace, and no process survives its worker", async (t) => {
  const TMPDIR = temporaryFolder();
  const worker = startWorker(t, { TMPDIR }, ["--allow=run"]);
  const run = `setsid -w sh -c 'trap "sleep 0.3; echo tidied; exit" TERM; sleep 300 & echo ready; wait'; true`;
  const file = confined([{ id: "work", run, cancelGrace: "5m" }], { sandbox: { hosts: ["localhost"] } });
  const cancelled = await startRun(file);
  await logs(cancelled, "work", "ready");
  await orc("runs", "cancel", cancelled);
  await logs(cancelled, "work", "tidied");
  await eventually("the folders are removed", () => readdirSync(TMPDIR).length === 0);

  const lost = await startRun(file);
  await logs(lost, "work", "ready");
  const processes = await eventually("the processes are listed", () => descendants(worker.child.pid));
  assert.ok(processes.length >= 5);
  await worker.kill();
  const isAlive = (pid) => existsSync(`/proc/${pid}/cwd`);
  await eventually("all is gone", () => !processes.some(isAlive) && readdirSync(TMPDIR).length === 0);
  await orc("runs", "cancel", lost);
});

test("a step never runs with less isolation than it or its worker asks for", async (t) => {
  const PATH = folderWith({ bwrap: "#!/bin/sh\necho no namespaces >&2; exit 1" });
  chmodSync(`${PATH}/bwrap`, 0o755);
  const refusal = async (flag, env) => (await cluster.orc(["worker", "--allow=run", flag], env)).output;
  assert.match(await refusal("--require-sandbox", { PATH }), /cannot start a sandbox.*no namespaces/);
  assert.match(await refusal(`--sandbox-read=${cluster.folder}`), /steps would see/);
  const waits = (id, text) => eventually(`${id} waits`, async () => (await orc("runs", "explain", id)).includes(text));

  const broken = startWorker(t, { PATH }, ["--allow=run"]);
  const id = await startRun(confined([{ run: "true" }]));
  await waits(id, "can start a sandbox");
  await broken.kill();
  const mislabelled = startWorker(t, { PATH }, ["--allow=run", "--label=orc.sandbox=true"]);
  assert.equal((await cluster.ended(id)).steps[0].error.code, "NO_SANDBOX");
  await mislabelled.kill("SIGTERM");

  startWorker(t, {}, ["--allow=run", "--require-sandbox"]);
  const claimed = await runToEnd({ steps: [{ run: "true", labels: { "orc.sandbox": "true" } }] });
  assert.equal(claimed.steps[0].error.code, "HOST_NOT_ALLOWED");
  const plain = await startRun({ steps: [{ run: "true" }] });
  await waits(plain, "--require-sandbox");
  await orc("runs", "cancel", plain);
});

const skip = !image && CI !== "true" && "needs the engine of tools/with_docker.sh";

test("an agent in an image has the same exit, and no other network", { skip }, async (t) => {
  const look = bash("echo $(ls /sys/class/net | grep -c eth) $PWD $ANTHROPIC_API_KEY | tee seen");
  const api = await startClaudeApi(t, ({ turn }) => (turn === 0 ? look : { text: "done" }));
  const env = { ...claudeEnvironment(api), DOCKER_HOST };
  // The test's image lacks the agent, so this client of the engine mounts it.
  const mount = `--volume=${env.PATH.split(":")[0]}/claude:/usr/bin/claude:ro`;
  const script = `#!/bin/sh\n[ "$1" != create ] || { shift; set -- create ${mount} "$@"; }\nPATH='${process.env.PATH}' exec docker "$@"`;
  const engine = `${folderWith({ engine: script })}/engine`;
  chmodSync(engine, 0o755);
  startWorker(t, env, ["--allow=agent,container", `--container-engine=${engine}`]);
  const step = { ...agent("code", { check: "test -s seen -a -e /.dockerenv" }), image };
  assert.deepEqual(await printed([step], { sandbox: undefined }), ["done"]);
  assert.match(sent(api), /0 \/workspace orc-placeholder/);
});

test("a script gets the same values with and without a sandbox", async (t) => {
  startWorker(t, {}, ["--allow=run"]);
  const kinds = [false, true, { hosts: ["localhost"] }];
  const TEXT = "two\nlines, 'quotes' and $signs";
  const round = kinds.map((sandbox) => ({ sandbox, env: { TEXT }, run: 'printf %s "$TEXT"' }));
  const { steps } = await runToEnd({ steps: Array(MEASURE ? 41 : 1).fill(round).flat() });
  assert.deepEqual(new Set(steps.map(({ output }) => output.stdout)), new Set([TEXT]));
  if (!MEASURE) return;
  const [plain, closed, withExit] = kinds.map((_, kind) => {
    const times = steps.filter((_, index) => index % 3 === kind).map((step) => Date.parse(step.endedAt) - Date.parse(step.startedAt));
    return times.sort((a, b) => a - b)[20];
  });
  t.diagnostic(`median of a step: ${plain} ms, in a sandbox ${closed} ms, with an exit ${withExit} ms`);
  assert.ok(Math.max(closed, withExit) - plain <= 50);
});
