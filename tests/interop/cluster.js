// Starts clusters and other programs for a test or a benchmark, and calls the API.
// The first argument `t` is a test's context, or the result of `scope()`. Everything stops when it ends.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { HOST, freePorts } from "./servers.js";

const WITHIN_MS = 180_000;
const OUTPUT_LENGTH_MAX = 1_000_000;

/** Returns a replacement for a test's context, for a whole file or a benchmark. `close` runs its cleanups. */
export function scope() {
  const cleanups = [];
  return {
    after: (cleanup) => cleanups.push(cleanup),
    async close() {
      for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    },
  };
}

/** Calls `probe` until it neither throws nor returns a false value, and returns that value. */
export async function eventually(what, probe, withinMs = WITHIN_MS, pauseMs = 100) {
  const deadline = performance.now() + withinMs;
  for (;;) {
    let cause;
    try {
      const value = await probe();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) throw new Error(`not within ${withinMs} ms: ${what}`, { cause });
    await sleep(pauseMs);
  }
}

/** Creates a temporary folder. It is removed when the process exits, after the programs that use it. */
export function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), "orc-interop-"));
  if (folders.push(folder) === 1) process.on("exit", removeTemporaryFolders);
  return folder;
}
const folders = [];

/** Tests under Vitest call this themselves, because it ends their process with a signal. */
export function removeTemporaryFolders() {
  for (const path of folders) rmSync(path, { recursive: true, force: true });
}

/**
 * Starts a program that inherits only `PATH`. `options` are those of `spawn`.
 * The result has `child`, `stdout`, `output` (both streams), the promise `exited` of the exit code, and `kill`.
 */
export function startProgram(t, program, args, { env = {}, ...options } = {}) {
  const child = spawn(program, args, { env: { PATH: process.env.PATH, ...env }, ...options });
  const running = { child, stdout: "", output: "" };
  const append = (field) => (data) => (running[field] = (running[field] + data).slice(-OUTPUT_LENGTH_MAX));
  child.stdout.setEncoding("utf8").on("data", append("stdout")).on("data", append("output"));
  child.stderr.setEncoding("utf8").on("data", append("output"));
  child.on("error", (error) => append("output")(`${error.message}: is ${program} installed?`));
  running.exited = new Promise((resolve) => child.on("close", resolve));
  running.kill = async (signal = "SIGKILL") => {
    const isRunning = child.kill(signal);
    if (isRunning) await new Promise((resolve) => child.on("exit", resolve));
    return child.exitCode;
  };
  t.after(async () => {
    await running.kill();
    // A process that the program left behind may hold the pipes open.
    for (const stream of [child.stdout, child.stderr]) stream.destroy();
  });
  return running;
}

/**
 * Starts a cluster. `settings` are passed to every node as `--set`, and `env` as variables.
 * With `access: true`, the cluster requires HTTPS and tokens.
 */
export async function startCluster(t, { size = 1, settings = {}, env = {}, access = false } = {}) {
  assert.ok(process.env.ORC_BIN, "ORC_BIN must name the program to test: run `make interop`");
  const cluster = new Cluster(t, access);
  // Ignore the free space of the machine that runs the tests.
  const disk = { "disk.low-percent": 0, "disk.low-bytes": 0, "disk.full-percent": 0 };
  // The doubles call git synchronously, so a busy test can stall between a new connection and its request.
  const patience = { "limits.header-timeout": "60s" };
  const flags = Object.entries({ ...disk, ...patience, ...settings }).map(([name, value]) => `--set=${name}=${value}`);
  if (access) flags.push("--access=on");
  if (!access || size > 1) flags.push(`--cluster-key=${(cluster.keyFile = await cluster.newKey())}`);
  for (let id = 1; id <= size; id++) await cluster.addNode(id, flags, env);
  if (access) cluster.env.ORC_TOKEN = await cluster.token("admin");
  await eventually("all nodes are voters", async () => {
    const { nodes } = await cluster.call("GET", "/cluster");
    return nodes.filter((node) => node.role === "leader" || node.role === "follower").length === size;
  });
  return cluster;
}

class Cluster {
  /** Each node has `name`, `port`, `url`, `dataDir`, `program`, `kill()` and `start()`. */
  nodes = [];
  /** The variables with which `orc` reaches the cluster. */
  env = { ORC_CONTEXT: "none" };
  folder = temporaryFolder();
  #t;
  #access;

  constructor(t, access) {
    this.#t = t;
    this.#access = access;
  }

  get url() {
    return this.nodes[0].url;
  }

  async addNode(id, flags, env) {
    const [port, peerPort] = await freePorts(2);
    const url = `${this.#access ? "https" : "http"}://${HOST}:${port}`;
    const node = { name: `node-${id}`, port, peerPort, url, dataDir: join(this.folder, `node-${id}`) };
    const args = [
      ...["server", `--node-id=${id}`, `--data-dir=${node.dataDir}`, ...flags],
      ...[`--listen=${HOST}:${port}`, `--peer-listen=${HOST}:${peerPort}`],
      id === 1 ? "--bootstrap" : `--join=${HOST}:${this.nodes[0].peerPort}`,
    ];
    node.kill = (signal) => node.program.kill(signal);
    node.start = async () => {
      node.program = startProgram(this.#t, process.env.ORC_BIN, args, { env });
      const isReady = async () => {
        if (this.#access && !this.env.ORC_CA) await this.#trust(node);
        return (await this.#send("GET", `${url}/readyz`)).status === 200;
      };
      await eventually("the node is ready", async () => node.program.child.exitCode !== null || isReady());
      assert.equal(node.program.child.exitCode, null, node.program.output);
    };
    this.nodes.push(node);
    this.env.ORC_ADDR = this.nodes.map((each) => each.url).join(",");
    await node.start();
  }

  /** Starts `orc` with the cluster's address, such as a worker or a bridge. See `startProgram`. */
  start(t, args, env = {}) {
    const variables = { HOME: this.folder, ...this.env, ...env };
    return startProgram(t, process.env.ORC_BIN, args, { env: variables, cwd: this.folder });
  }

  /** Runs `orc` to its end, and returns `code`, `stdout` and `output`. */
  async orc(args, env = {}) {
    const program = this.start(this.#t, args, env);
    const timer = setTimeout(program.kill, WITHIN_MS);
    const code = await program.exited;
    clearTimeout(timer);
    return { code, stdout: program.stdout, output: program.output };
  }

  /** Returns a file with a cluster key. Without one, an open cluster cannot store secrets and repositories. */
  async newKey() {
    const file = join(temporaryFolder(), "cluster.pem");
    const { code, output } = await this.orc(["cluster", "key", "new", file]);
    assert.equal(code, 0, output);
    return file;
  }

  /** Creates a token with these roles. Pass it to a program as `ORC_TOKEN`. */
  async token(...roles) {
    const args = ["--local", this.nodes[0].dataDir, "token", "create", roles.join("-"), "--quiet"];
    const { code, stdout, output } = await this.orc([...args, ...roles.map((role) => `--role=${role}`)]);
    assert.equal(code, 0, output);
    return stdout.trim();
  }

  /** Calls the API of the first running node, and returns `status`, `text` and the parsed `body`. */
  request(method, path, body, headers = {}) {
    const isRunning = ({ program: { child } }) => child.exitCode === null && !child.killed;
    const json = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
    return this.#send(method, `${this.nodes.find(isRunning).url}/api/v1${path}`, json, headers);
  }

  /** Like `request`, but returns only the body, and fails unless the call succeeds. */
  async call(method, path, body, headers) {
    const response = await this.request(method, path, body, headers);
    assert.ok(response.status < 300, `${method} ${path}: ${response.status} ${response.text}`);
    return response.body;
  }

  /** Waits for the end of a run, and returns its report. */
  ended(runId) {
    return eventually(`${runId} ends`, async () => {
      const run = await this.call("GET", `/runs/${runId}/wait?timeout=5000`);
      return run.endedAt && run;
    });
  }

  /** Waits until a running node is the leader, and returns that node. */
  leader() {
    return eventually("the cluster has a leader", async () => {
      const { leader } = await this.call("GET", "/cluster");
      return this.nodes.find((node) => node.name === leader && !node.program.child.killed);
    });
  }

  /** Saves the cluster's authority, which `--export` prints as a shell variable. */
  async #trust(node) {
    const args = ["--local", node.dataDir, "token", "create", "trust", "--role=viewer", "--export"];
    const [authority] = (await this.orc(args)).stdout.match(/-----BEGIN[^']+/);
    this.env.ORC_CA = join(this.folder, "ca.pem");
    writeFileSync(this.env.ORC_CA, authority);
  }

  async #send(method, url, body, headers) {
    const { ORC_CA, ORC_TOKEN } = this.env;
    const options = {
      method,
      headers: {
        ...(body !== undefined && { "content-type": "application/json" }),
        ...(ORC_TOKEN && { authorization: `Bearer ${ORC_TOKEN}` }),
        ...headers,
      },
      ca: ORC_CA && readFileSync(ORC_CA),
      signal: AbortSignal.timeout(WITHIN_MS),
    };
    const response = await new Promise((resolve, reject) => {
      (this.#access ? httpsRequest : httpRequest)(url, options, resolve).on("error", reject).end(body);
    });
    const received = await text(response);
    const isJson = received !== "" && /json/.test(response.headers["content-type"]);
    return { status: response.statusCode, text: received, body: isJson ? JSON.parse(received) : undefined };
  }
}
