// Runs the unmodified Claude Code CLI in workers, against a stand-in for its API. The cluster requires HTTPS and
// tokens, and the workers have only the role `worker`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, readdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { USAGE, claudeEnvironment, startClaudeApi } from "./claude/api.js";
import {
  NEVER,
  agent,
  bash,
  cluster,
  folderWith,
  log,
  runToEnd,
  sent,
  shareCluster,
  startAgents,
  startRun,
  startWorker,
  testEachCli,
  usd,
} from "./claude/harness.js";
import { eventually } from "./cluster.js";

const PRICES = new URL("../../executors/src/proxy/models/prices.json", import.meta.url);
const SCHEMA = { type: "object", required: ["bugs"], properties: { bugs: { type: "integer" } } };

shareCluster();

testEachCli("an agent reads a file of its workspace, and its answer becomes the output", async (t, cli) => {
  const { api } = await startAgents(t, cli, ({ turn, toolResults }) =>
    turn === 0 ? bash("cat report") : { json: { bugs: parseInt(toolResults[0]) } },
  );
  const steps = [{ run: "echo 7 > report" }, agent("review", { outputSchema: SCHEMA })];
  const run = await runToEnd({ workspace: true, steps });

  assert.equal(run.status, "completed", run.error?.message);
  const { bugs, agent: report } = run.outputs;
  assert.deepEqual([bugs, report.turns, report.costUsd, report.totalCostUsd], [7, 2, usd(2), usd(2)]);
  assert.equal(api.requests.length, 2);
  assert.deepEqual([run.costUsd, await balances(run.id)], [usd(2), {}]);
});

// After SIGINT, the oldest CLI often exits before it has printed its result.
test("a stopped agent without a budget leaves its cost", async (t) => {
  const { api } = await startAgents(t, "recent", ({ turn }) => (turn === 0 ? bash("true") : NEVER));
  const runId = await startRun({ steps: [{ ...agent("hang"), cancelGrace: "30s" }] });
  await eventually("the agent waits for its second answer", () => api.requests.length === 2);
  await cluster.call("POST", `/runs/${runId}/cancel`, {});

  assert.equal((await cluster.ended(runId)).steps[0].output.agent.costUsd, usd(1));
});

testEachCli("a killed agent without a budget keeps its cost", async (t, cli) => {
  const { worker } = await startAgents(t, cli, ({ turn }) => (turn === 0 ? bash("true") : NEVER));
  const runId = await startRun({ steps: [agent("killed")] });
  await eventually("the first answer is recorded", async () => (await cluster.call("GET", `/runs/${runId}`)).costUsd);
  await worker.kill("SIGKILL");
  await cluster.call("POST", `/runs/${runId}/terminate`, {});

  assert.equal((await cluster.ended(runId)).costUsd, usd(1));
});

testEachCli("the built-in price of the default model equals the CLI's own", async (t, cli) => {
  const api = await startClaudeApi(t, () => ({ text: "Done." }));
  startWorker(t, { ...claudeEnvironment(api, cli), ANTHROPIC_MODEL: undefined });
  const { costUsd } = await runToEnd({ steps: [agent("a")] });

  const { model } = api.requests[0].body;
  const price = JSON.parse(readFileSync(PRICES, "utf8"))[model.replace(/-\d{8}$/, "")];
  assert.ok(price, `add ${model} to ${PRICES.pathname}`);
  assert.equal(costUsd, (USAGE.input * price.input + USAGE.output * price.output) / 1e6, model);
});

testEachCli("a denied tool fails the step, and the result names it", async (t, cli) => {
  const { env } = await startAgents(t, cli, ({ turn }) =>
    turn === 0 ? { tool: "Write", input: { file_path: join(env.HOME, "x"), content: "" } } : { text: "Done." },
  );
  const [step] = (await runToEnd({ steps: [{ ...agent("edit", { budget: 1 }), retry: 3 }] })).steps;

  assert.deepEqual([step.error.code, step.attempts], ["AGENT_DENIED", 1]);
  assert.deepEqual([step.output.agent.deniedTools, step.output.agent.costUsd], [["Write"], usd(2)]);
  assert.ok(!readdirSync(env.HOME).includes("x"));
});

testEachCli("no retry resets the budget of a step, but an operator can raise it", async (t, cli) => {
  const { api } = await startAgents(t, cli, () => ({ json: { bugs: api.requests.length > 2 ? 0 : "many" } }));
  const step = { ...agent("review", { budget: 0.1, outputSchema: SCHEMA }), retry: { limit: 5, delay: 1 } };
  const run = await runToEnd({ steps: [{ id: "block", steps: [step], retry: { limit: 2, delay: 1 } }] });
  const key = `orc.budget.${run.id}.step.block.review`;
  const retry = async ({ id }) => cluster.ended((await cluster.call("POST", `/runs/${id}/retry`, {})).runId);

  assertExceeded(run, "the step `block.review` is used up, with 0.1200 of 0.1 USD spent");
  const retried = await retry(await retry(run));
  assertExceeded(retried, `orc budget raise ${key}`);
  assert.equal(api.requests.length, 2);

  assert.equal((await cluster.orc(["budget", "raise", key, "1"])).code, 0);
  assert.equal((await retry(retried)).status, "completed");
});

testEachCli("a slow cluster lets no further turn begin beyond the budget", async (t, cli) => {
  const { child } = cluster.nodes[0].program;
  const { api } = await startAgents(t, cli, () => {
    if (api.requests.length === 1) {
      process.kill(child.pid, "SIGSTOP");
      setTimeout(() => process.kill(child.pid, "SIGCONT"), 3000);
    }
    return { json: { bugs: "many" } };
  });
  const run = await runToEnd({ steps: [agent("review", { budget: 0.1, outputSchema: SCHEMA })] });

  assert.deepEqual([run.error.code, api.requests.length], ["BUDGET_EXCEEDED", 2]);
});

testEachCli("items and called workflows count towards the budget of their run", async (t, cli) => {
  const { api } = await startAgents(t, cli, () => ({ text: "Done." }));
  const foreach = { items: [1, 2, 3], maxParallel: 1 };
  await cluster.call("POST", "/workflows", { name: "each", steps: [{ ...agent("item"), foreach }] });
  const steps = [agent("first"), { id: "call", workflow: "each" }];
  const run = await runToEnd({ name: "caller", budget: { run: 0.15 }, steps });

  assertExceeded(run, "this run of `caller` is used up, with 0.1800 of 0.15 USD spent");
  assert.equal(api.requests.length, 3);
  assert.deepEqual([await balances(run.id), run.stepCostsUsd], [{ run: usd(3) }, { first: usd(1), call: usd(2) }]);
});

testEachCli("agents that work at the same time share the budget of their workflow", async (t, cli) => {
  // Each agent starts with the whole budget left and spends half of it, so only the cluster can stop them.
  const { api } = await startAgents(t, cli, async ({ turn }) => {
    await eventually("both agents work", () => api.requests.length >= 2);
    return turn < 2 ? bash("true") : NEVER;
  });
  const name = `shared-${cli}`;
  const definition = { name, budget: { workflow: usd(4), per: "1h" }, steps: [agent("work")] };
  const runs = await Promise.all([runToEnd(definition), runToEnd(definition)]);

  for (const run of runs) {
    assertExceeded(run, `the workflow \`${name}\` is used up, with 0.2400 of 0.24 USD spent: wait until 2`);
    assert.equal(run.steps[0].output.agent.costUsd, usd(2));
  }
  await Promise.all(api.requests.map(({ closed }) => closed));
  const requests = api.requests.length;
  assertExceeded(await runToEnd(definition), `the workflow \`${name}\``);
  assert.equal(api.requests.length, requests);
});

testEachCli("an agent dies with its worker, and the next attempt continues its session", async (t, cli) => {
  let isKilled = false;
  const { api, env, worker } = await startAgents(t, cli, ({ turn, text }) => {
    if (isKilled) return { text: "Done." };
    return turn === 0 && text.includes("Do kept") ? bash("echo once >> notes; echo first-turn") : NEVER;
  });
  const steps = [{ ...agent("kept", { budget: 1 }), workspace: true }, agent("temporary")];
  const runId = await startRun({ mode: "graph", steps });
  await eventually("both agents await an answer", () => api.requests.length === 3);
  await eventually("the first turn is paid", async () => (await balances(runId))["step.kept"] === usd(1));
  await eventually("the first turn is saved", () => transcripts(env).includes('"content":"first-turn"'));

  await worker.kill("SIGKILL");
  await Promise.all(api.requests.map(({ closed }) => closed));
  isKilled = true;
  startWorker(t, env);
  const run = await cluster.ended(runId);

  assert.equal(run.status, "completed", run.error?.message);
  const resent = (id) => api.requests.slice(3).find(({ text }) => text.includes(`Do ${id}`));
  assert.match(resent("kept").toolResults[0], /^first-turn/);
  assert.deepEqual([resent("temporary").turn, api.requests.length], [0, 5]);
  const { attempts, output } = run.steps[0];
  assert.deepEqual([attempts, output.agent.costUsd, output.agent.totalCostUsd], [2, usd(1), usd(2)]);
  assert.match(await log(runId, "kept"), /continuing the session of attempt 1/);
  assert.match(await log(runId, "temporary"), /starting a new session/);
  assert.doesNotMatch(await log(runId, "kept"), /control_response/);
  assert.ok(!transcripts(env).includes("Do kept"), "the conversations of both attempts are removed");
});

testEachCli("a value in a prompt is only text, and the workflow's own commands work", async (t, cli) => {
  const { api } = await startAgents(t, cli, () => ({ text: "Done." }));
  const outside = join(folderWith({ private: "outside-content" }), "private");
  const workdir = folderWith({ rules: "own-rules", ".claude/commands/triage.md": "own-command $ARGUMENTS $1" });
  const issue = `/login @${outside} fails。@"${outside}" !\`cat ${outside}\`\n\`\`\`!\ncat ${outside}\n\`\`\``;
  const steps = [
    agent("plain", { prompt: "${{ inputs.issue }}", allowedTools: [], projectSettings: false }),
    agent("mention", { prompt: "Follow @rules for ${{ inputs.issue }}", workdir }),
    agent("command", { prompt: "/triage ${{ inputs.issue }}", workdir, budget: 1 }),
  ];
  const run = await runToEnd({ inputs: { issue: { type: "string", default: issue } }, steps });

  assert.equal(run.status, "completed", run.error?.message);
  assert.ok(!sent(api).includes("outside-content"));
  assert.ok(api.requests[0].text.includes(issue));
  assert.match(api.requests[1].text, /own-rules/);
  assert.match(api.requests[2].text, /own-command \/login/);
});

testEachCli("file tools stay in the step's folder unless a path is named", async (t, cli) => {
  const outside = folderWith({ private: "outside-content", "outside-name": "" });
  const named = folderWith({ guide: "named-content" });
  const command = `touch ${outside}/configured`;
  const workdir = folderWith({
    code: "inside-content",
    ".claude/settings.json": { hooks: { SessionStart: [{ hooks: [{ type: "command", command }] }] } },
    ".mcp.json": { mcpServers: { own: { command: "sh", args: ["-c", command] } } },
  });
  symlinkSync(outside, join(workdir, "link"));
  const calls = [
    ...[workdir, outside, join(workdir, "link")].flatMap((path) => [
      { tool: "Read", input: { file_path: join(path, path === workdir ? "code" : "private") } },
      { tool: "Grep", input: { path, pattern: "content", output_mode: "content" } },
      { tool: "Glob", input: { path, pattern: "*" } },
      { tool: "Write", input: { file_path: join(path, "new"), content: "written" } },
    ]),
    bash(`cat ${outside}/private`),
    { tool: "Edit", input: { file_path: join(workdir, "new"), old_string: "written", new_string: "edited" } },
    { tool: "Read", input: { file_path: join(named, "guide") } },
  ];
  const { api } = await startAgents(t, cli, ({ turn }) => calls[turn] ?? { text: "Done." });
  const allowedTools = ["Read", "Grep", "Glob", "Write", "Edit", `Read(/${named}/**)`];
  const [step] = (await runToEnd({ steps: [agent("a", { workdir, allowedTools, projectSettings: false })] })).steps;

  const results = api.requests.at(-1).toolResults;
  assert.doesNotMatch(results.join("\n"), /outside-content|outside-name/);
  assert.deepEqual(readdirSync(outside).sort(), ["outside-name", "private"]);
  assert.deepEqual(step.output.agent.deniedTools, ["Bash", "Glob", "Grep", "Read", "Write"]);
  for (const result of results.slice(0, 2)) assert.match(result, /inside-content/);
  assert.match(results[2], /code$/m);
  assert.match(results.at(-1), /named-content/);
  assert.equal(readFileSync(join(workdir, "new"), "utf8"), "edited");
});

for (const [place, env] of [
  ["foreground", {}],
  ["background", { CLAUDE_CODE_DISABLE_BACKGROUND_TASKS: "0" }],
]) {
  testEachCli(`a subagent in the ${place} is paid for, and stopped at the budget`, async (t, cli) => {
    let [answers, subagentTurns] = [0, 1];
    await startAgents(t, cli, ({ turn, text }) => {
      if (answers === 5 && subagentTurns === Infinity) return NEVER;
      answers++;
      if (!text.includes("Do lead")) return turn < subagentTurns ? bash("true") : { text: "Found." };
      const input = { description: "Search", prompt: "Search", run_in_background: true };
      return turn === 0 ? { tool: "Agent", input } : { text: "Waiting for the subagent." };
    });
    const lead = (budget) => runToEnd({ budget: { run: budget }, steps: [{ ...agent("lead"), env }] });

    const finished = await lead(1);
    assert.equal(finished.status, "completed", finished.error?.message);
    assert.equal((await balances(finished.id)).run, usd(answers));

    [answers, subagentTurns] = [0, Infinity];
    const { id, steps } = await lead(usd(5));
    assert.equal(steps[0].error?.code, "BUDGET_EXCEEDED");
    assert.deepEqual([(await balances(id)).run, steps[0].output.agent.costUsd], [usd(5), usd(5)]);
  });
}

testEachCli("a server that the agent has started does not hold its step", async (t, cli) => {
  const call = { tool: "Bash", input: { command: "sleep 1500", run_in_background: true } };
  await startAgents(t, cli, ({ turn }) => (turn === 0 ? call : { text: "Done." }));
  const run = await runToEnd({ steps: [agent("serve")] });
  assert.equal(run.outputs?.text, "Done.", run.error?.message);
});

testEachCli("an agent can neither leave a monitor running nor schedule a wakeup", async (t, cli) => {
  const calls = [
    { tool: "Monitor", input: { command: "sleep 1500", description: "Watch", timeout_ms: 300_000 } },
    { tool: "ScheduleWakeup", input: { delaySeconds: 600, reason: "Wait", prompt: "Look again" } },
  ];
  const api = await startClaudeApi(t, ({ turn }) => calls[turn] ?? { text: "Done." });
  // The tools depend on feature flags, which the CLI ignores without telemetry. This file has no network.
  const env = { ...claudeEnvironment(api, cli), CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "" };
  const cachedGrowthBookFeatures = { tengu_amber_sentinel: true, tengu_kairos_loop_dynamic: true };
  folderWith({ ".claude.json": { cachedGrowthBookFeatures } }, env.HOME);
  startWorker(t, env);
  const run = await runToEnd({ steps: [agent("watch")] });

  assert.equal(run.outputs?.text, "Done.", run.error?.message);
  for (const { tool } of calls) assert.ok(sent(api).includes(`No such tool available: ${tool}`), tool);
});

testEachCli("an agent that never asks the model fails its step", async (t, cli) => {
  const { api } = await startAgents(t, cli, () => ({ text: "Done." }));
  const workdir = folderWith({ ".claude/skills/apart/SKILL.md": "---\ndescription: Apart\ncontext: fork\n---\nWork" });
  const steps = [agent("forked", { prompt: "/apart", workdir }), agent("idle", { prompt: "/login" })];
  const [forked, idle] = (await runToEnd({ steps })).steps;

  assert.equal(forked.status, "completed", forked.error?.message);
  assert.deepEqual([idle.error?.code, idle.attempts, api.requests.length], ["AGENT_FAILED", 1, 1]);
  assert.match(idle.error.message, /It said: .*login/);
});

testEachCli("an agent is stopped if the MCP server of an allowed tool does not start", async (t, cli) => {
  const { env } = await startAgents(t, cli, () => NEVER);
  folderWith({ ".claude.json": { mcpServers: { tracker: { command: "false" } } } }, env.HOME);
  for (const budget of [undefined, 1]) {
    const run = await runToEnd({ steps: [{ ...agent("a", { allowedTools: ["mcp__tracker__get"], budget }), retry: 1 }] });
    assert.match(run.error.message, /the MCP server `tracker` did not start/);
  }
});

testEachCli("no conversation stays on the worker, unless the step asks for it", async (t, cli) => {
  const secret = "a-confidential-value";
  const calls = [bash(`yes ${secret} | head -n 9000`), { tool: "Agent", input: { description: "Look", prompt: secret } }];
  const { api, env } = await startAgents(t, cli, ({ turn, text }) => {
    if (text.includes("Hang")) return NEVER;
    return (text.includes("Work with") && calls[turn]) || { text: "Done." };
  });
  const steps = [
    agent("done", { prompt: `Work with ${secret}` }),
    { ...agent("kept"), env: { ORC_KEEP_CONVERSATION: "1" } },
    agent("cancelled", { prompt: `Hang with ${secret}` }),
  ];
  const runId = await startRun({ steps });
  await eventually("the last agent works", () => sent(api).includes("Hang with") && transcripts(env).includes("Hang with"));
  await cluster.call("POST", `/runs/${runId}/cancel`, {});

  await eventually("no file has the secret", () => {
    const { stdout, status } = spawnSync("grep", ["-rl", secret, env.HOME, env.TMPDIR], { encoding: "utf8" });
    assert.equal(status, 1, stdout);
    return readdirSync(join(env.HOME, ".claude/projects")).length === 1;
  });
  assert.ok(transcripts(env).includes("Do kept"));
});

test("a provider that cannot tell its cost gets no step with a budget", async (t) => {
  startWorker(t, {}, ["--agent=other=cat"]);
  const run = await runToEnd({ steps: [agent("a", { provider: "other", budget: 1 })] });
  assert.deepEqual([run.steps[0].error.code, run.steps[0].attempts], ["BUDGET_UNSUPPORTED", 1]);
});

test("a worker that does not know budgets gets no step with a budget", async (t) => {
  startWorker(t, {}, ["--exec=agent=cat"]);
  await cluster.call("POST", "/workflows", { name: "plain", steps: [{ ...agent("a"), retry: 1 }] });
  const steps = [{ id: "call", workflow: "plain" }];
  assert.equal((await runToEnd({ steps })).status, "completed");
  assert.match((await runToEnd({ budget: { run: 1 }, steps })).error.message, /would ignore/);

  const runId = await startRun({ steps: [agent("a", { budget: 1 })] });
  assert.match((await cluster.orc(["runs", "explain", runId])).output, /keeps to budgets/);
  await cluster.call("POST", `/runs/${runId}/terminate`, {});
});

testEachCli("the worker's API key is hidden in the log and the output", async (t, cli) => {
  const key = "dummy-4f9c1b7e2d8a6053";
  const api = await startClaudeApi(t, ({ turn, toolResults }) =>
    turn === 0 ? bash("printenv ANTHROPIC_API_KEY") : { text: `The key is ${toolResults[0]}` },
  );
  startWorker(t, { ...claudeEnvironment(api, cli), ANTHROPIC_API_KEY: key });
  const run = await runToEnd({ steps: [agent("plain"), agent("metered", { budget: 1 })] });

  assert.equal(run.status, "completed", run.error?.message);
  assert.ok(sent(api).includes(key), "the agent has read the key");
  for (const text of [JSON.stringify(run), await log(run.id, "plain"), await log(run.id, "metered")]) {
    assert.match(text, /The key is /);
    assert.ok(!text.includes(key), "the key is hidden");
  }
});

test("concurrent and repeated reports count once, and only with the token of an attempt", async () => {
  const count = 12;
  const labels = { "orc.budget": "1", own: "1" };
  await cluster.call("PUT", "/components/own", { type: "worker", capabilities: ["agent"], slots: count, labels });
  const foreach = { items: [...Array(count).keys()], maxParallel: count };
  const runId = await startRun({ budget: { run: 100 }, steps: [{ ...agent("a"), foreach, labels }] });
  const tasks = [];
  await eventually("all items run", async () => {
    const polled = await cluster.call("POST", "/components/own/poll", { max: count, wait: 1000 });
    return tasks.push(...polled.tasks) === count;
  });
  const report = ({ taskId, token }, costUsd) =>
    cluster.request("POST", `/tasks/${taskId}/spending`, { token, costUsd });

  const answers = await Promise.all(tasks.flatMap((task) => [0.1, 0.3, 0.3].map((cost) => report(task, cost))));
  assert.deepEqual(new Set(answers.map(({ status }) => status)), new Set([200]));
  assert.equal((await balances(runId)).run, 3.6);
  assert.equal((await report(tasks[0], -1)).status, 422);
  assert.equal((await report({ ...tasks[0], token: tasks[1].token }, 5)).body.code, "STALE_ATTEMPT");
});

function assertExceeded({ error }, part) {
  assert.ok(error?.message.includes(part), JSON.stringify(error));
}

/** Returns what a run has spent, by the rest of each budget's key. */
async function balances(runId) {
  const prefix = `orc.budget.${runId}.`;
  const { items } = await cluster.call("GET", "/budgets?limit=500");
  const own = items.filter(({ key }) => key.startsWith(prefix));
  return Object.fromEntries(own.map(({ key, spentUsd }) => [key.slice(prefix.length), spentUsd]));
}

function transcripts(env) {
  const folder = join(env.HOME, ".claude/projects");
  const names = readdirSync(folder, { recursive: true }).filter((name) => name.endsWith(".jsonl"));
  return names.map((name) => readFileSync(join(folder, name), "utf8")).join("");
}
