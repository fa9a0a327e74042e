// Budgets and costs on three nodes. ORC_REAL_AGENTS=20 makes all agents of the last test real Claude Code processes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  agent,
  approvalOf,
  bash,
  cluster,
  orc,
  runToEnd,
  shareCluster,
  startAgents,
  startRun,
  usd,
} from "./claude/harness.js";
import { eventually, startCluster } from "./cluster.js";

const AGENTS = 20;
const REAL_AGENTS = Number(process.env.ORC_REAL_AGENTS ?? 2);
const PATIENCE_MS = 240_000;

/** A provider that sends its prompt to the model until the proxy refuses. */
const CALLER = String.raw`prompt=$(cat); for turn in $(seq 200); do
  curl -fsS -o /dev/null "$ANTHROPIC_BASE_URL/v1/messages" -H "x-api-key: $ANTHROPIC_API_KEY" -H content-type:application/json \
    -d "{\"model\": \"$ANTHROPIC_MODEL\", \"stream\": true, \"messages\": [{\"role\": \"user\", \"content\": \"$prompt\"}]}" || exit
done`;

shareCluster({ size: 3 });

test("spending carries over from state keys, also that of a running attempt", async (t) => {
  const env = { ORC_RULES: "4" };
  const older = await startCluster(t, { env });
  const budget = { run: 1, workflow: 10, per: "1h" };
  const { runId, report } = await manualAttempt(older, "carried", { budget });
  const [, { key, until }] = (await report(0.4)).budgets;
  assert.equal((await older.call("GET", `/state/keys/${key}`)).value.spentUsd, 0.4);
  const computed = { name: "early", budget: { run: "${{ 1 }}" }, steps: [agent("a")] };
  assert.match((await older.request("POST", "/runs", { definition: computed })).text, /version 5/);
  const snapshot = await older.call("POST", "/state/snapshots", {});
  await report(0.5);

  await older.nodes[0].kill();
  delete env.ORC_RULES;
  await older.nodes[0].start();
  await older.call("POST", "/cluster/upgrade", {});
  assert.match((await older.orc(["budget", "list"])).output, /workflow\.carried +\$0\.50/);
  assert.equal((await older.orc(["budget", "raise", key, "5"])).code, 0);
  await report(0.7);
  await older.call("POST", `/state/snapshots/${snapshot.id}/restore`, {});
  assert.match((await older.request("DELETE", `/state/keys/${key}`)).text, /orc budget raise/);

  const { budgets, sliceUsd } = await report(0.7);
  const amounts = budgets.flatMap(({ spentUsd, limitUsd }) => [spentUsd, limitUsd]);
  assert.deepEqual([amounts, budgets[1].until, sliceUsd], [[0.7, 1, 0.7, 15], until, 0.3]);
  assert.equal((await older.call("GET", `/runs/${runId}`)).costUsd, 0.7);
});

test("a cost without a budget counts for its steps and its run, even after their end", async () => {
  const { runId, taskId, report } = await manualAttempt(cluster, "late");
  await report(0.25);
  await cluster.call("POST", `/runs/${runId}/terminate`, {});
  await cluster.ended(runId);
  assert.equal((await report(1, "small")).hasEnded, true);

  const run = await cluster.call("GET", `/runs/${runId}`);
  assert.deepEqual([run.costUsd, run.stepCostsUsd], [1, { block: 1, "block.work": 1 }]);
  assert.equal((await cluster.call("GET", `/tasks/${taskId}/spending`)).costUsd, 1);
  assert.match(await orc("runs", "list"), /late .*\$1\.00/);
  const series = 'orc_agent_cost_usd_total{model="small",workflow="late"} 0.75';
  await eventually(series, async () => (await cluster.request("GET", "/../../metrics")).text.includes(series));
});

test("the cost of a model without a price is marked as a guess, also for the runs above it", async (t) => {
  const caller = CALLER.replace("seq 200", "seq 1").replace("$ANTHROPIC_MODEL", "mine");
  await startAgents(t, "recent", () => ({ text: "Done" }), ["--allow=agent", `--agent=guesser=${caller}`]);
  const steps = [{ id: "work", agent: { provider: "guesser", prompt: "Work" } }];
  const { id } = await runToEnd({ sandbox: true, steps: [{ id: "block", steps }] });
  const { warnings, isCostGuessed, guessedSteps } = await cluster.call("GET", `/runs/${id}`);
  assert.deepEqual([isCostGuessed, guessedSteps], [true, ["block", "block.work"]]);
  assert.match(String(warnings), /a guess, because the worker has no price for mine, .*--model-prices/);
  assert.match(await orc("runs", "get", id), /cost: \$0\.66 \(a guess/);

  await cluster.call("POST", "/workflows", { name: "guessing", sandbox: true, steps: [{ ...steps[0], foreach: { items: [1] } }] });
  const parent = await runToEnd({ steps: [{ id: "call", workflow: "guessing" }] });
  assert.match(await orc("runs", "get", parent.id), /cost: \$[\d.]+ \(a guess/);
});

test("the estimate for a request during which an agent is stopped is marked as a guess", async (t) => {
  let isAsked = false;
  const neverAnswer = () => new Promise(() => (isAsked = true));
  await startAgents(t, "recent", neverAnswer, ["--allow=agent", `--agent=stopped=${CALLER}`]);
  const runId = await startRun({ sandbox: true, steps: [{ id: "work", agent: { provider: "stopped", prompt: "Work" } }] });
  await eventually("the model has the request", () => isAsked);
  await cluster.call("POST", `/runs/${runId}/cancel`, {});
  const { isCostGuessed, guessedSteps, warnings } = await eventually("the run has a cost", async () => {
    const run = await cluster.call("GET", `/runs/${runId}`);
    return run.costUsd > 0 && run;
  });
  assert.deepEqual([isCostGuessed, guessedSteps], [true, ["work"]]);
  assert.match(String(warnings), /an answer broke off/);
  const log = () => orc("logs", runId);
  await eventually("the log has the cause", async () => /ended without its usage, so its cost is a guess/.test(await log()));
  assert.doesNotMatch(await log(), /has no price/);
});

test("a budget that a guess uses up says so in its question and in its error", async (t) => {
  const caller = CALLER.replace("$ANTHROPIC_MODEL", "mine");
  await startAgents(t, "recent", () => ({ text: "Done" }), ["--allow=agent", `--agent=guesser=${caller}`]);
  const steps = [{ id: "work", agent: { provider: "guesser", prompt: "Work", budget: 0.1 } }];
  const runId = await startRun({ sandbox: true, budget: { onExceeded: "ask" }, steps });
  const { id, request } = await approvalOf(runId);
  assert.match(request.prompt, /a guess: .*`orc worker --model-prices`/);
  await cluster.call("POST", `/approvals/${id}/reject`, {});
  assert.match((await cluster.ended(runId)).steps[0].error.message, /includes a guess: .*`orc worker --model-prices`/);
});

test("lists, events and metrics mark a guess, even if it arrives after the end of its run", async () => {
  const { runId, taskId, report } = await manualAttempt(cluster, "priceless", { budget: { workflow: 10, per: "1h" } });
  assert.equal((await report(0.25, "small")).budgets[0].isCostGuessed, undefined);
  await cluster.call("POST", `/runs/${runId}/terminate`, {});
  await cluster.ended(runId);
  assert.equal((await report(1, "mine", true)).budgets[0].isCostGuessed, true);

  assert.deepEqual(await cluster.call("GET", `/tasks/${taskId}/spending`), { costUsd: 1, isCostGuessed: true });
  for (const noun of ["runs", "budget"]) {
    const { output } = await cluster.orc([noun, "list"]);
    assert.match(output, /priceless .*\$1\.00 \(guess\)/);
    assert.match(output, /--model-prices/);
  }
  const { items } = await cluster.call("GET", `/events?types=budget.spent&run=${taskId.replace(/^task_(\w+)-.*/, "run_$1")}`);
  assert.deepEqual(items.map(({ data }) => data.isGuess), [undefined, true]);
  const series = 'orc_agent_guessed_cost_usd_total{model="mine",workflow="priceless"} 0.75';
  await eventually(series, async () => (await cluster.request("GET", "/../../metrics")).text.includes(series));
});

test("an approval lets a stopped agent continue, and a rejection fails it", async (t) => {
  const { api } = await startAgents(t, "recent", () => bash(`echo answer-${api.requests.length}`));
  const limited = (budget) => ({ sandbox: true, budget: { onExceeded: "ask" }, steps: [agent("work", { budget })] });
  const [invalid] = (await runToEnd(limited("${{ 'much' }}"))).steps;
  assert.deepEqual([invalid.error.code, invalid.attempts], ["BUDGET_UNAVAILABLE", 1]);

  const runId = await startRun(limited("${{ 0.05 }}"));
  const first = await approvalOf(runId);
  assert.match(first.request.prompt, /another 0.05 USD/);
  await cluster.call("POST", `/approvals/${first.id}/approve`, {});
  const second = await approvalOf(runId, ({ id }) => id !== first.id);
  await cluster.call("POST", `/approvals/${second.id}/reject`, {});

  const { costUsd, steps } = await cluster.ended(runId);
  assert.deepEqual([costUsd, api.requests.length, steps[0].error.code], [usd(2), 2, "BUDGET_EXCEEDED"]);
  assert.match(api.requests[1].toolResults[0], /^answer-1/);
});

test("twenty agents, some with subagents, share one budget through a failover", async (t) => {
  await cluster.call("PUT", "/cluster/config", { maxConcurrentTasks: 2 * AGENTS });
  const answersInBudget = 5 * AGENTS;
  const counts = new Map();
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const answer = async ({ text, turn }) => {
    const [, role, number] = text.match(/(Lead|Help|Work) number (\d+)/);
    counts.set(number, (counts.get(number) ?? 0) + 1);
    if (counts.get(number) > 1) await released;
    await sleep(200);
    const input = { description: "Help", prompt: `Help number ${number}` };
    return role === "Lead" && turn === 0 ? { tool: "Agent", input } : bash("true");
  };
  const flags = ["--allow=agent", `--slots=${AGENTS}`, `--agent=caller=${CALLER}`];
  const { api } = await startAgents(t, "recent", answer, flags);
  const steps = Array.from({ length: AGENTS }, (_, number) => {
    const isReal = number < REAL_AGENTS;
    const prompt = `${isReal && number % 4 === 0 ? "Lead" : "Work"} number ${number}`;
    return { ...agent(`a${number}`, { prompt, provider: isReal ? "claude-code" : "caller" }), continueOnError: true };
  });
  const runId = await startRun({ mode: "graph", sandbox: true, budget: { run: usd(answersInBudget) }, steps });

  const failure = async () => (await cluster.call("GET", `/runs/${runId}`)).steps.find(({ error }) => error)?.error;
  const isReady = () => api.requests.length === 2 * AGENTS || sleep(500).then(failure);
  assert.equal(await eventually("all agents await their second answer", isReady, PATIENCE_MS), true);

  // The leader dies while the reports of twenty answers are on their way.
  const leader = await cluster.leader();
  release();
  await api.requests[AGENTS * 2 - 1].closed;
  await leader.kill();
  assert.ok(api.requests.length < answersInBudget, "the budget lasts beyond the failover");
  const run = await eventually("the run ends", () => cluster.ended(runId), PATIENCE_MS);

  const answers = api.requests.length;
  t.diagnostic(`budget ${usd(answersInBudget)}, bill ${usd(answers)}, recorded ${run.costUsd} USD`);
  for (const { error, attempts } of run.steps) {
    assert.deepEqual([error?.code, attempts], ["BUDGET_EXCEEDED", 1], error?.message);
  }
  assert.ok(api.requests.some(({ text }) => text.includes("Help number")), "a subagent has worked");
  const account = (await cluster.call("GET", "/budgets")).items.find(({ key }) => key === `orc.budget.${runId}.run`);
  assert.deepEqual([run.costUsd, account.spentUsd], [usd(answers), usd(answers)]);
  assert.deepEqual(run.stepCostsUsd, Object.fromEntries([...counts].map(([number, count]) => [`a${number}`, usd(count)])));
  // A lead waits for its subagent, so each agent has at most one request in flight.
  assert.ok(answers >= answersInBudget && answers < answersInBudget + AGENTS, `${answers} answers`);
});

/** Starts a run whose only task goes to this test. */
async function manualAttempt(target, name, fields) {
  await target.call("PUT", `/components/${name}`, { type: "worker", capabilities: [name] });
  const definition = { name, ...fields, steps: [{ id: "block", steps: [{ id: "work", action: name }] }] };
  const { runId } = await target.call("POST", "/runs", { definition });
  const poll = async () => (await target.call("POST", `/components/${name}/poll`, { wait: 1000 })).tasks[0];
  const { taskId, token } = await eventually("the task is delivered", poll);
  const report = (costUsd, model, isGuess) => target.call("POST", `/tasks/${taskId}/spending`, { token, costUsd, model, isGuess });
  return { runId, taskId, report };
}
