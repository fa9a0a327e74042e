// A stand-in for the Messages API of Anthropic, and the environment in which the real Claude Code CLI uses it.
//
//   const api = await startClaudeApi(t, ({ turn }) =>
//     turn === 0 ? { tool: "Read", input: { file_path: "a.txt" } } : { json: { blocking: 0 } });
//   cluster.start(t, ["worker", "--allow=agent"], claudeEnvironment(api));

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json as readJson } from "node:stream/consumers";
import { fileURLToPath } from "node:url";

import { temporaryFolder } from "../cluster.js";
import { HOST, freePorts } from "../servers.js";
import "./offline.js";

/** The packages of the tested versions, which package.json pins. */
export const CLIS = { oldest: "@anthropic-ai/claude-code", recent: "claude-code-recent" };

/** Claude Code computes costs from token counts, with these prices of the model in US dollars. */
const MODEL = "claude-sonnet-4-5";
const PRICE = { input: 3e-6, output: 15e-6 };
/** The usage of one answer, which costs `USD_PER_ANSWER`. */
export const USAGE = { input: 10_000, output: 2_000 };
export const USD_PER_ANSWER = USAGE.input * PRICE.input + USAGE.output * PRICE.output;

/**
 * Starts the API on the loopback interface. `answer` receives each request with these fields:
 * `turn` (the number of earlier answers in the conversation), `text` (all its text), `toolResults`, `body`, and
 * the promise `closed`. It returns `{ text }`, `{ json }`, `{ tool, input }` or the `{ status }` of an error, or a promise of one of them.
 * Between the result's `stop` and `start`, connections are refused.
 */
export async function startClaudeApi(t, answer) {
  const api = { url: "", requests: [], triedKeys: [] };
  const server = createServer(async (incoming, response) => {
    if (incoming.url === "/v1/models") return listModels(api, incoming.headers, response);
    if (incoming.method !== "POST") return response.end();
    const body = await readJson(incoming).catch(() => undefined);
    if (!body) return response.destroy();
    const request = describe(body);
    request.closed = once(response, "close");
    const id = api.requests.push(request);
    send(response, id, body.model, await answer(request));
  });
  const [port] = await freePorts(1);
  api.url = `http://${HOST}:${port}`;
  api.start = () => once(server.listen(port, HOST), "listening");
  api.stop = () => server.close().closeAllConnections();
  await api.start();
  t.after(api.stop);
  return api;
}

/** The whole environment of a worker whose `claude` calls only `api`. Workers that share it share their sessions. */
export function claudeEnvironment(api, cli = "recent") {
  const name = `${CLIS[cli]}-linux-${process.arch}`;
  const folder = fileURLToPath(new URL(`../node_modules/${name}`, import.meta.url));
  assert.ok(existsSync(join(folder, "claude")), `${name} is missing: run \`npm ci\` in tests/interop`);
  return {
    HOME: temporaryFolder(),
    TMPDIR: temporaryFolder(),
    PATH: `${folder}:/usr/bin:/bin`,
    ANTHROPIC_BASE_URL: api.url,
    ANTHROPIC_API_KEY: "not-a-key",
    ANTHROPIC_MODEL: MODEL,
    // Without this variable, the CLI also looks for updates and sends telemetry.
    CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "1",
    CLAUDE_CODE_MAX_RETRIES: "0",
  };
}

/** A key such as `status-401` gets that status, in an answer that quotes it. */
function listModels(api, headers, response) {
  const key = headers["x-api-key"] ?? headers.authorization;
  api.triedKeys.push(key);
  const status = headers["anthropic-version"] ? Number(/status-(\d+)/.exec(key)?.[1] ?? 200) : 400;
  response.writeHead(status).end(JSON.stringify(status === 200 ? { data: [] } : { error: { message: key } }));
}

function describe(body) {
  const blocks = body.messages.flatMap(({ content }) => content);
  const textOf = (block) => (typeof block === "string" ? block : (block.text ?? ""));
  return {
    turn: body.messages.filter(({ role }) => role === "assistant").length,
    text: blocks.map(textOf).join("\n"),
    toolResults: blocks
      .filter(({ type }) => type === "tool_result")
      .map(({ content }) => [content].flat().map(textOf).join("\n")),
    body,
  };
}

function send(response, id, model, { tool, input, json, text, status }) {
  if (status) return response.writeHead(status).end(JSON.stringify({ type: "error", error: { message: "Refused" } }));
  text ??= `\`\`\`json\n${JSON.stringify(json)}\n\`\`\``;
  const [block, delta] = tool
    ? [
        { type: "tool_use", id: `toolu_${id}`, name: tool, input: {} },
        { type: "input_json_delta", partial_json: JSON.stringify(input) },
      ]
    : [
        { type: "text", text: "" },
        { type: "text_delta", text },
      ];
  // As in the real API, the number of output tokens is final only at the end of the answer.
  const usage = { input_tokens: USAGE.input, output_tokens: 1 };
  const events = [
    ["message_start", { message: { id: `msg_${id}`, type: "message", role: "assistant", model, content: [], usage } }],
    ["content_block_start", { index: 0, content_block: block }],
    ["content_block_delta", { index: 0, delta }],
    ["content_block_stop", { index: 0 }],
    ["message_delta", { delta: { stop_reason: tool ? "tool_use" : "end_turn" }, usage: { output_tokens: USAGE.output } }],
    ["message_stop", {}],
  ];
  response.writeHead(200, { "content-type": "text/event-stream" });
  for (const [type, data] of events) response.write(`event: ${type}\ndata: ${JSON.stringify({ type, ...data })}\n\n`);
  response.end();
}
