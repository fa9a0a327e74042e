// The real Codex and OpenCode work in a sandbox as they are installed. The test only turns off their calls to other hosts.

import "../claude/offline.js";

import assert from "node:assert/strict";
import { realpathSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";

import { USAGE, startClaudeApi } from "../claude/api.js";
import { cluster, folderWith, log, orc, shareCluster, startRun, startWorker } from "../claude/harness.js";
import { eventually, temporaryFolder } from "../cluster.js";
import { startOpenAiApi } from "./openai.js";

const PACKAGES = realpathSync(new URL("node_modules", import.meta.url));
const PATH = `${PACKAGES}/.bin:${PACKAGES}/opencode-linux-${process.arch}/bin:${dirname(process.execPath)}:/usr/bin:/bin`;
const KEY = "not-a-key";
/** In US dollars for a million tokens. The test sets it for the models that the pinned agents choose. */
const PRICE = { input: 2, output: 10 };
const MODELS = ["gpt-6.2-sol", "claude-sonnet-4-6", "claude-haiku-5-5"];
const TITLE = { text: "A title" };
/** These settings turn off the telemetry of Codex, and its calls to other hosts. A sandbox does not reach `api.url`. */
const codexSettings = (api) => `check_for_update_on_startup = false
analytics.enabled = false
feedback.enabled = false
features.plugins = false
features.apps = false
features.api_key_model_discovery = false
features.remote_control = false
chatgpt_base_url = "${api.url}"
openai_base_url = "${api.url}"
`;
const WITHIN_MS = 300_000;

shareCluster();

/** The answers of the model: the first result fails the check, and the second passes it. */
function work(call) {
  return [call("echo draft | tee note.txt"), { text: "Drafted." }, call("sed -i s/draft/final/ note.txt"), { text: "Corrected." }];
}

/** Runs the step, and verifies its commands, check, answer and cost. */
async function solve(t, api, { command, env, readable = [] }) {
  const prices = folderWith({ prices: Object.fromEntries(MODELS.map((model) => [model, PRICE])) });
  const flags = [`--acp=real=${command}`, `--model-prices=${prices}/prices`];
  flags.push(...[PACKAGES, process.execPath, ...readable].map((path) => `--sandbox-read=${path}`));
  startWorker(t, { HOME: temporaryFolder(), TMPDIR: temporaryFolder(), PATH, ...env }, flags);
  const check = { run: "grep final note.txt", max: 2 };
  const agent = { provider: "real", prompt: "Write the note", allowedTools: ["Bash"], check };
  const runId = await startRun({ sandbox: true, budget: { run: 5 }, steps: [{ id: "code", retry: 1, agent }] });
  const report = () => cluster.call("GET", `/runs/${runId}`);
  await eventually("the run ends", async () => (await report()).endedAt, WITHIN_MS);

  const [run, lines] = [await report(), await log(runId, "code")];
  assert.equal(run.status, "completed", `${run.error?.message}\n${lines}`);
  assert.equal(run.outputs.text, "Corrected.", lines);
  assert.deepEqual(run.outputs.check, { command: check.run, passed: true, runs: 2 });
  assert.doesNotMatch(lines, /Proxy: refused/, "the agent tries no other host");
  const requests = api.requests.map(({ body }) => JSON.stringify(body));
  assert.match(requests.at(-1), /Write the note.*Drafted.*grep final/, "the conversation continues");
  const [input, output] = [USAGE.input, USAGE.output].map((tokens) => tokens * requests.length);
  assert.equal(Math.round(run.costUsd * 1e6), input * PRICE.input + output * PRICE.output);
  assert.deepEqual(run.outputs.agent.usage, { input_tokens: input, output_tokens: output });
  assert.match(await orc("runs", "transcript", runId), /tee note\.txt.*result: draft.*Drafted.*sed -i.*Corrected/s);
}

test("Codex runs a command, continues after a failed check, and has a cost", async (t) => {
  const answers = work((cmd) => ({ tool: "exec_command", input: { cmd } }));
  const api = await startOpenAiApi(t, ({ text }) => (text?.format ? TITLE : (answers.shift() ?? TITLE)));
  const settings = folderWith({ "config.toml": codexSettings(api) });
  await solve(t, api, {
    command: `mkdir -p ~/.codex && cp ${settings}/config.toml ~/.codex/ && exec codex-acp`,
    env: { OPENAI_API_KEY: KEY, OPENAI_BASE_URL: api.url },
    readable: [settings],
  });
});

test("OpenCode runs a command, continues after a failed check, and has a cost", async (t) => {
  const answers = work((command) => ({ tool: "bash", input: { command, description: "Write" } }));
  const api = await startClaudeApi(t, ({ body }) => (body.tools?.length ? (answers.shift() ?? TITLE) : TITLE));
  await solve(t, api, {
    // OpenCode would download a package at its start.
    command: `npm_config_offline=true npm_config_registry=${api.url} exec opencode acp`,
    env: { ANTHROPIC_API_KEY: KEY, ANTHROPIC_BASE_URL: api.url },
  });
});
