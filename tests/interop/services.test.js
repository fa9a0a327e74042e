// Services of blocks and steps: on the machine, in sandboxes and in containers.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { test } from "node:test";

import { approvalOf, cluster, folderWith, log, orc, shareCluster, startRun, startWorker } from "./claude/harness.js";
import { eventually } from "./cluster.js";
import { DOCKER_HOST, image, job, passes, withEngine } from "./sandbox/steps.js";

shareCluster();

/** A server that answers each line with the number of lines so far. */
const COUNTER = `use IO::Socket::INET; $s = IO::Socket::INET->new(LocalPort => $ENV{PORT}, Listen => 9, ReuseAddr => 1) or die;
  while ($c = $s->accept) { print $c ++$n, "\\n" if <$c>; close $c }`;
const counter = (mark = "") => ({ env: { COUNTER }, run: `perl -e "$COUNTER" ${mark}` });
const ask = (address = "127.0.0.1/$ORC_SERVICE_WEB_PORT") => `bash -ec 'exec 3<>/dev/tcp/${address}; echo >&3; grep . <&3'`;
const counts = (number, address) => ({ run: `test "$(${ask(address)})" = ${number}` });
const isRunning = (mark) => spawnSync("pgrep", ["-f", mark]).status === 0;
const gate = { id: "gate", approval: { prompt: "Continue?" } };

for (const sandbox of [false, true]) {
  const where = sandbox ? "in a sandbox" : "on the machine";

  test(`a service ${where} keeps its state for one round of its block`, async (t) => {
    startWorker(t, {}, ["--allow=run", "--slots=4"]);
    const nested = { ...counts(3), services: { client: { run: `${ask()} >asked; sleep 300`, ready: "test -s asked && rm asked" } } };
    const steps = [counts(1), { id: "pause", delay: "700ms" }, nested, { id: "called", uses: "fourth" }];
    const block = { id: "block", services: { web: counter() }, steps, repeat: { max: 2 }, finally: [counts(5)] };
    const run = () => passes([block], { sandbox, templates: { fourth: { steps: [counts(4)] } } });
    await Promise.all([run(), run()]);
  });

  test(`two runs ${where} never share a fixed port`, async (t) => {
    startWorker(t, {}, ["--allow=run"]);
    const step = { ...counts(1, "127.0.0.1/8123"), services: { web: { ...counter(), port: 8123 } } };
    await Promise.all([true, false].map((workspace) => passes([step], { sandbox, workspace })));
  });

  test(`no service ${where} outlives its block, a cancel or its worker`, async (t) => {
    for (const end of ["block", "cancel", "SIGTERM", "SIGKILL"]) {
      const [worker, mark] = [startWorker(t, {}, ["--allow=run", "--drain-timeout=100ms"]), randomUUID()];
      const block = (...rest) => ({ id: "block", services: { web: counter(mark) }, steps: [counts(1), ...rest] });
      const id = await startRun(job(end === "block" ? [block(), gate] : [block(gate)], { sandbox }));
      await approvalOf(id);
      assert.ok(end === "block" || isRunning(mark));
      if (end === "cancel") await orc("runs", "cancel", id);
      if (end.startsWith("SIG")) await worker.kill(end);
      await eventually(`the service ends with the ${end}`, () => !isRunning(mark));
      if (end !== "cancel") await orc("runs", "cancel", id);
      await worker.kill("SIGTERM");
    }
  });
}

test("a service is confined like its step, and a failure shows its output", async (t) => {
  startWorker(t, {}, ["--allow=run"]);
  const file = `${folderWith({ marked: "outside" })}/marked`;
  for (const [sandbox, printed, message] of [[false, /\[web\] outside/, /not ready within/], [true, /\[web\] .*No such file/, /exit code 1/]]) {
    const web = { run: `cat ${file}; echo; sleep 300`, readyTimeout: sandbox ? "1m" : "6s" };
    const id = await startRun(job([{ id: "a", run: "true", services: { web } }], { sandbox }));
    assert.match((await cluster.ended(id)).steps[0].error.message, message);
    assert.match(await log(id, "a"), printed);
  }
});

test("a container serves a whole block, with or without an image for the steps", withEngine, async (t) => {
  startWorker(t, { DOCKER_HOST }, ["--allow=run,container"]);
  const web = { image, env: { PORT: 8123 }, port: 8123, command: ["perl", "-e", COUNTER], ready: ask("127.0.0.1/8123") };
  // The test's engine publishes ports in its own network.
  const enter = process.env.ORC_TEST_NETWORK ? `nsenter --net=${process.env.ORC_TEST_NETWORK}` : "";
  const outside = (number) => ({ run: `test "$(${enter} ${ask()})" = ${number}` });
  await passes([{ id: "inside", image, services: { web }, steps: [counts(2, "web/8123"), counts(3, "web/8123")] }]);
  await passes([{ id: "outside", services: { web }, steps: [outside(2), outside(3)] }]);
  await eventually("the containers are removed", () => execFileSync("docker", ["ps", "-aq", "--filter=name=_service_web"]).length === 0);
});
