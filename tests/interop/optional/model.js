// The real Claude Code and the proxy work with a small real model, on a server that this project has not written.

import "../claude/offline.js";

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { claudeEnvironment } from "../claude/api.js";
import { cluster, folderWith, log, shareCluster, startRun, startWorker } from "../claude/harness.js";
import { eventually, startProgram } from "../cluster.js";
import { HOST, freePorts } from "../servers.js";

const MODEL = "smol";
/** In US dollars for a million tokens. With these prices, a cost in millionths shows both counts. */
const PRICES = { [MODEL]: { input: 1000, output: 1 } };
const QUESTION = "What is the capital of France?";
const WITHIN_MS = 600_000;

shareCluster();

/** Starts llama.cpp with one thread, and a worker that uses it. Returns the server's address. */
async function startModel(t, flags = []) {
  const folder = process.env.ORC_TEST_MODEL;
  assert.ok(folder, "ORC_TEST_MODEL must name the folder of the model: run `make test-model`");
  const [port] = await freePorts(1);
  const url = `http://${HOST}:${port}`;
  const options = `--host ${HOST} --port ${port} -t 1 -tb 1 -np 1 -c 8192 -n 24 --temp 0 --offline --no-webui --jinja --metrics --no-cache-prompt`;
  const server = startProgram(t, join(folder, "env/bin/llama-server"), ["-m", join(folder, "model.gguf"), ...options.split(" ")]);
  await eventually("the model is loaded", async () => server.child.exitCode !== null || (await fetch(`${url}/health`)).ok, WITHIN_MS);
  assert.equal(server.child.exitCode, null, server.output);
  const env = { ...claudeEnvironment({ url }), ANTHROPIC_MODEL: MODEL, OPENAI_API_KEY: "not-a-key", OPENAI_BASE_URL: `${url}/v1` };
  startWorker(t, env, ["--allow=agent", `--model-prices=${folderWith({ prices: PRICES })}/prices`, ...flags]);
  return url;
}

/** Runs the step in a sandbox, and verifies its cost with the server's own counts of tokens. */
async function ask(url, agent, env = {}) {
  const runId = await startRun({ sandbox: true, steps: [{ id: "ask", retry: 1, agent, env }] });
  const report = () => cluster.call("GET", `/runs/${runId}`);
  await eventually("the run ends", async () => (await report()).endedAt, WITHIN_MS);
  const [run, metrics] = [await report(), await (await fetch(`${url}/metrics`)).text()];
  assert.equal(run.status, "completed", `${run.error?.message}\n${await log(runId, "ask")}`);
  const count = (name) => Number(metrics.match(new RegExp(`^llamacpp:${name}_total (\\d+)`, "m"))[1]);
  const { input, output } = PRICES[MODEL];
  assert.equal(Math.round(run.costUsd * 1e6), count("prompt_tokens") * input + count("tokens_predicted") * output);
  return run.outputs;
}

test("Claude Code gets a right answer, and its cost has the server's tokens", async (t) => {
  // The usual prompt of Claude Code takes this model many times as long.
  const env = { CLAUDE_CODE_SIMPLE: "1" };
  const { text } = await ask(await startModel(t), { provider: "claude-code", prompt: QUESTION, allowedTools: [] }, env);
  assert.match(text, /Paris/);
});

test("a streamed chat completion has a right answer, and its cost has the server's tokens", async (t) => {
  const headers = '-H "authorization: Bearer $OPENAI_API_KEY" -H content-type:application/json';
  const url = await startModel(t, [`--agent=curl=curl -sS --fail ${headers} -d @- "$OPENAI_BASE_URL/chat/completions"`]);
  const prompt = JSON.stringify({ model: MODEL, stream: true, messages: [{ role: "user", content: QUESTION }] });
  const { text } = await ask(url, { provider: "curl", prompt });
  assert.match(text, /Paris.*\[DONE\]/s);
});
