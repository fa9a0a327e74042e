// A double of an AgentAPI 0.12 server with a scripted agent. AgentAPI itself is only released as a download.
// Like the original, it answers no call but `/events` while it types a prompt.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { HOST, listen } from "../servers.js";

const COLUMNS = 80;
const SAMPLE_MS = 25;
const BACKLOG_MAX = 1024;
const ERRORS_MAX = 100;
const ESCAPE = "\u001b";
const BUSY = "message can only be sent when the agent is waiting for user input";

/**
 * Starts a server. `agent(prompt, turn)` plays the agent, which works until the function returns:
 * `await turn.say(text)` prints a paragraph, and the promise `turn.interrupted` resolves on the Escape key.
 *
 * The result has `url`, the accepted `prompts`, the raw `keys`, and the number of `refusals` of a busy agent.
 * Each entry of its list `faults` affects one prompt:
 * - `cut-before`, `cut-after`: the connection breaks before or after the agent gets the prompt
 * - `timeout`: the agent does not react, and the answer has status 500
 * - `busy`: the agent has just become busy
 * - `quote`: the prompt is refused with an error that quotes its last line
 */
export async function startAgentApi(t, agent, options = {}) {
  const server = new AgentApi(agent, { stableMs: 100, typingMs: 50, transport: "pty", ...options });
  server.url = `http://${HOST}:${await listen(server.http)}`;
  t.after(() => server.exit());
  return server;
}

/** Lays out a paragraph as a terminal does: indented, wrapped at spaces if possible, and padded. */
export function wrap(paragraph) {
  const pieces = new RegExp(`.{1,${COLUMNS - 2}}(?: |$)|.{${COLUMNS - 2}}`, "gu");
  const lines = paragraph.split("\n").flatMap((line) => line.match(pieces) ?? [""]);
  return lines.map((line) => `  ${line.trimEnd()}`.padEnd(COLUMNS));
}

class AgentApi {
  prompts = [];
  keys = [];
  faults = [];
  refusals = 0;
  status = "stable";
  messages = [{ id: 0, role: "agent", content: "", time: now() }];
  http = createServer((request, response) => this.#route(request, response).catch(() => response.destroy()));
  #agent;
  #options;
  #errors = [];
  #subscribers = new Set();
  #lock = Promise.resolve();
  #interrupt = () => {};

  constructor(agent, options) {
    this.#agent = agent;
    this.#options = options;
  }

  /** Ends the server, as the exit of its agent does. */
  async exit() {
    if (!this.http.listening) return;
    this.#interrupt();
    const closed = once(this.http.close(), "close");
    this.http.closeAllConnections();
    await closed;
  }

  dropSubscribers() {
    for (const { response } of this.#subscribers) response.destroy();
    this.#subscribers.clear();
  }

  get subscribers() {
    return this.#subscribers.size;
  }

  report(level, message) {
    this.#errors = [...this.#errors, { level, message, time: now() }].slice(-ERRORS_MAX);
    this.#emit("agent_error", this.#errors.at(-1));
  }

  setStatus(status) {
    this.status = status;
    this.#emit("status_change", { status, agent_type: "claude" });
  }

  async #route(request, response) {
    if (!/^(localhost|127\.0\.0\.1|\[::1\])(:\d+)?$/.test(request.headers.host)) {
      return response.writeHead(400, { "content-type": "text/plain" }).end("Invalid host header\n");
    }
    const route = `${request.method} ${request.url}`;
    if (route === "GET /events") return this.#subscribe(response);
    const body = await text(request);
    const answer = () => {
      const status = { status: this.status, agent_type: "claude", transport: this.#options.transport };
      if (route === "GET /status") return json(response, status);
      if (route === "GET /messages") return json(response, { messages: this.messages });
      if (route === "POST /message") return this.#receive(body, response);
      return response.writeHead(404, { "content-type": "text/plain" }).end("404 page not found\n");
    };
    await (this.#lock = this.#lock.catch(() => {}).then(answer));
  }

  async #receive(body, response) {
    const { type, content, ...others } = JSON.parse(body);
    if (!["user", "raw"].includes(type) || typeof content !== "string" || Object.keys(others).length > 0) {
      return problem(response, 422, "validation failed", "expected only `type` and `content`");
    }
    if (type === "raw") {
      this.keys.push(content);
      if (content === ESCAPE) this.#interrupt();
      return json(response, { ok: true });
    }
    const fail = (reason) => problem(response, 500, "unexpected error occurred", `failed to send message: ${reason}`);
    if (content.trim() === "") return fail("message must not be empty");
    const fault = this.status === "stable" ? this.faults.shift() : "busy";
    if (fault === "busy") {
      this.refusals += 1;
      return fail(BUSY);
    }
    if (fault === "quote") return problem(response, 422, "validation failed", content.split("\n").at(-1));
    if (fault === "cut-before") return response.destroy();
    if (fault === "timeout") return fail("failed to wait for processing to start: timeout waiting for condition");
    if (fault === "cut-after") response.destroy();
    this.setStatus("running");
    await sleep(this.#options.typingMs);
    this.prompts.push(content.trim());
    this.#write(this.messages.length, "user", content.trim());
    this.#work(content.trim());
    return json(response, { ok: true });
  }

  async #work(prompt) {
    const id = this.messages.length;
    const lines = [];
    let isInterrupted = false;
    const interrupted = new Promise((resolve) => (this.#interrupt = resolve)).then(() => (isInterrupted = true));
    const say = async (paragraph) => {
      for (const line of wrap(paragraph)) {
        await sleep(SAMPLE_MS);
        if (isInterrupted) return;
        lines.push(line);
        this.#write(id, "agent", `●${lines.join("\n").slice(1)}`);
      }
    };
    await Promise.race([this.#agent(prompt, { say, interrupted }), interrupted]);
    await sleep(this.#options.stableMs);
    this.setStatus("stable");
  }

  #write(id, role, content) {
    this.messages[id] = { id, role, content, time: now() };
    this.#emit("message_update", update(this.messages[id]));
  }

  #subscribe(response) {
    const subscriber = { response, backlog: 0 };
    response.writeHead(200, { "content-type": "text/event-stream" });
    for (const message of this.messages) response.write(event("message_update", update(message)));
    response.write(event("status_change", { status: this.status, agent_type: "claude" }));
    for (const error of this.#errors) response.write(event("agent_error", error));
    this.#subscribers.add(subscriber);
    response.on("close", () => this.#subscribers.delete(subscriber));
  }

  #emit(type, data) {
    for (const subscriber of this.#subscribers) {
      if (++subscriber.backlog > BACKLOG_MAX) subscriber.response.destroy();
      else subscriber.response.write(event(type, data), () => subscriber.backlog--);
    }
  }
}

/** The server writes its local time, here two hours ahead of UTC. */
function now() {
  return new Date(Date.now() + 2 * 3_600_000).toISOString().replace("Z", "+02:00");
}

function update({ content, ...message }) {
  return { ...message, message: content };
}

function event(type, data) {
  return `event: ${type}\ndata: ${JSON.stringify(data)}\n\n`;
}

function json(response, body) {
  response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body));
}

function problem(response, status, detail, message) {
  const title = status === 500 ? "Internal Server Error" : "Unprocessable Entity";
  const body = JSON.stringify({ title, status, detail, errors: [{ message }] });
  response.writeHead(status, { "content-type": "application/problem+json" }).end(body);
}
