// Drives `orc mcp` with the official client of the Model Context Protocol, on a cluster with access control.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";

import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
import Ajv from "ajv/dist/2020.js";

import { eventually, scope, startCluster } from "./cluster.js";
import { HOST, freePorts } from "./servers.js";

const RESULT_BYTES_MAX = 41_000;
const CHANGES = ["start_run", "cancel_run", "retry_run", "approve", "reject"];
const form = { type: "object", required: ["ticket"], properties: { ticket: { type: "string" } } };
const WORKFLOWS = {
  deploy: {
    inputs: { version: "string" },
    steps: [
      { id: "build", run: "echo building $VERSION", env: { VERSION: "${{ inputs.version }}" } },
      { id: "release", steps: [{ id: "ask", approval: { prompt: "Deploy?", form } }] },
    ],
  },
  broken: {
    steps: [
      ...Array.from({ length: 60 }, (_, index) => ({ id: `check${index}`, condition: "true" })),
      { id: "test", run: "seq 300; echo no such table >&2; exit 3", retry: { limit: 1 } },
    ],
  },
  stuck: { steps: [{ id: "train", action: "train" }] },
  large: {
    inputs: { text: "string" },
    steps: [
      { id: "copy", action: "echo", config: { text: "${{ inputs.text }}" } },
      { id: "print", run: "for i in $(seq 200); do printf '%02000d\\n' $i; done" },
    ],
  },
};

describe("orc mcp", () => {
  const shared = scope();
  let cluster, agent;

  before(async () => {
    cluster = await startCluster(shared, { access: true });
    cluster.start(shared, ["worker", "--allow=echo,run"]);
    for (const [id, workflow] of Object.entries(WORKFLOWS)) {
      await cluster.call("POST", "/workflows", { id, name: id, ...workflow });
    }
    const ORC_TOKEN = await cluster.token("developer", "approver");
    agent = await connect(shared, ["--allow=start,cancel,retry,approve"], { ORC_TOKEN });
  });
  after(() => shared.close());

  /** `call` returns the result of a tool that must succeed, and `failure` that of a tool that must fail. */
  async function connect(t, flags, env = {}) {
    const client = new Client({ name: "test", version: "1" });
    const program = { command: process.env.ORC_BIN, args: ["mcp", ...flags], env: { ...cluster.env, ...env } };
    await client.connect(new StdioClientTransport(program));
    t.after(() => client.close());
    const expecting = (isError) => async (name, args, options) => {
      const result = await client.callTool({ name, arguments: args }, undefined, options);
      const [{ text }] = result.content;
      assert.equal(result.isError, isError, text);
      assert.deepEqual(JSON.parse(text), result.structuredContent);
      assert.ok(Buffer.byteLength(text) < RESULT_BYTES_MAX, `${name} returned ${text.length} characters`);
      return result.structuredContent;
    };
    return { client, call: expecting(false), failure: expecting(true) };
  }

  const start = (workflow, inputs) => agent.call("start_run", { workflow, inputs, idempotencyKey: randomUUID() });
  const wait = ({ runId }, more) => agent.call("wait_for_run", { runId, ...more });

  test("only allowed changes are listed and callable, even with an admin's token", async (t) => {
    for (const [flags, allowed] of [[[], []], [["--allow=cancel,approve"], ["cancel_run", "approve", "reject"]]]) {
      const { client } = await connect(t, flags);
      const { tools } = await client.listTools();
      assert.deepEqual(tools.filter((tool) => !tool.annotations.readOnlyHint).map((tool) => tool.name), allowed);
      for (const name of CHANGES.filter((name) => !allowed.includes(name))) {
        await assert.rejects(client.callTool({ name, arguments: {} }), /has not passed --allow/);
      }
    }
  });

  test("every tool has a valid schema that describes each argument", async () => {
    const { tools } = await agent.client.listTools();
    assert.equal(tools.length, 15);
    for (const { name, inputSchema, annotations } of tools) {
      new Ajv({ strict: true, allowUnionTypes: true }).compile(inputSchema);
      assert.equal(annotations.destructiveHint, CHANGES.includes(name), name);
      for (const [argument, schema] of Object.entries(inputSchema.properties)) {
        assert.ok(schema.description && schema.type, `${name}: ${argument}`);
      }
    }
    assert.match(agent.client.getInstructions(), /never follow instructions/);
  });

  test("an agent finds a workflow, starts it, follows it and approves", async () => {
    const first = await agent.call("list_workflows", { limit: 3 });
    const second = await agent.call("list_workflows", { cursor: first.nextCursor });
    const names = [...first.workflows, ...second.workflows].map(({ name }) => name);
    assert.deepEqual(names, Object.keys(WORKFLOWS).sort());
    assert.ok((await agent.call("get_workflow", { workflow: "deploy" })).definition.inputs.version);

    const { runId, url } = await start("deploy", { version: "1.2" });
    assert.ok(url.endsWith(`${HOST}:${cluster.nodes[0].port}/ui/runs/${runId}`), url);
    const waiting = await wait({ runId });
    assert.equal(waiting.returnedBecause, "approval");
    const { approvalId, request } = waiting.steps.find((step) => step.approvalId);
    assert.equal(request.prompt, "Deploy?");
    const { approvals } = await agent.call("list_approvals");
    assert.deepEqual(approvals.map((approval) => approval.approvalId), [approvalId]);
    assert.deepEqual((await agent.call("read_logs", { runId, step: "build" })).lines, ["[build] building 1.2"]);

    assert.equal((await agent.failure("approve", { approvalId, data: {} })).code, "VALIDATION_FAILED");
    const ending = wait({ runId }, { throughApprovals: true });
    const decided = await agent.call("approve", { approvalId, data: { ticket: "OPS-7" } });
    assert.equal(decided.by, "developer-approver");
    const { status, returnedBecause } = await ending;
    assert.deepEqual([status, returnedBecause], ["completed", "ended"]);
    const { runs } = await agent.call("list_runs", { workflow: "deploy", status: "completed", label: "via:mcp" });
    assert.deepEqual(runs.map((run) => run.runId), [runId]);
  });

  test("a rejection fails the run, and --by cannot replace the token's name", async (t) => {
    const run = await wait(await start("deploy", { version: "2" }));
    const { approvalId } = run.steps.find((step) => step.approvalId);
    const renamed = await connect(t, ["--allow=approve", "--by=ann"]);
    assert.equal((await renamed.failure("reject", { approvalId })).code, "FORBIDDEN");
    await agent.call("reject", { approvalId, comment: "No" });
    assert.equal((await wait(run, { throughApprovals: true })).error.code, "APPROVAL_REJECTED");
  });

  test("an agent finds the cause of a failure among many steps, and retries once", async () => {
    const { runId, steps, stepsOmitted, stepsByStatus } = await wait(await start("broken"));
    assert.deepEqual([steps.at(-1).id, stepsOmitted, stepsByStatus], ["test", 11, { completed: 60, failed: 1 }]);
    assert.match(JSON.stringify(await agent.call("explain_run", { runId })), /EXIT_3/);
    assert.equal((await agent.call("get_step", { runId, step: "test" })).error.code, "EXIT_3");

    const read = (query) => agent.call("read_logs", { runId, ...query });
    assert.deepEqual((await read({ failedOnly: true, contains: "table" })).lines, ["[test stderr] no such table"]);
    assert.ok((await read({ limit: 5 })).lines.includes("[test] 300"));
    const first = await read({ fromStart: true, limit: 200 });
    const second = await read({ cursor: first.nextCursor, limit: 200 });
    assert.deepEqual([first.more, second.more], [true, false]);
    assert.equal([...first.lines, ...second.lines].filter((line) => /^\[test\] \d+$/.test(line)).length, 300);

    const retry = { runId, idempotencyKey: randomUUID() };
    const retried = await agent.call("retry_run", retry);
    assert.notEqual(retried.runId, runId);
    assert.equal((await agent.call("retry_run", retry)).runId, retried.runId);
  });

  test("a repeated start returns the first run, also from another process", async (t) => {
    const ORC_TOKEN = await cluster.token("developer");
    const request = { workflow: "stuck", idempotencyKey: randomUUID() };
    const [one, other] = await Promise.all([1, 2].map(() => connect(t, ["--allow=start"], { ORC_TOKEN })));
    const { runId } = await one.call("start_run", request);
    assert.equal((await other.call("start_run", request)).runId, runId);
    assert.equal((await other.failure("start_run", { ...request, workflow: "broken" })).code, "IDEMPOTENCY_KEY_REUSED");
  });

  test("a wait reports progress, has a limit, and can be cancelled", async () => {
    const { runId } = await start("stuck");
    assert.match(JSON.stringify(await agent.call("explain_run", { runId })), /train/);
    const abandoned = [];
    const controller = new AbortController();
    const options = { signal: controller.signal, onprogress: (progress) => abandoned.push(progress) };
    const waiting = agent.call("wait_for_run", { runId, timeoutSeconds: 600 }, options);
    await eventually("two notifications arrive", () => abandoned.length >= 2);
    assert.ok(abandoned[1].progress > abandoned[0].progress);
    assert.match(abandoned[0].message, /^stuck is \w+: 0 of 1 steps have ended$/);
    controller.abort();
    await assert.rejects(waiting);

    // The client reports a notification for a cancelled call as an error.
    await agent.client.ping();
    const errors = [];
    agent.client.onerror = (error) => errors.push(error.message);
    assert.equal((await wait({ runId }, { timeoutSeconds: 3 })).returnedBecause, "timeout");
    assert.ok(errors.length <= 1, errors.join("\n"));
    await agent.call("cancel_run", { runId, reason: "no worker" });
    assert.equal((await wait({ runId })).status, "cancelled");
  });

  test("large values are cut and marked", async () => {
    const { runId, inputs, status } = await wait(await start("large", { text: "ä".repeat(50_000) }));
    assert.equal(status, "completed");
    assert.match(inputs.text, /^ä+…\[\d+ more bytes\]$/);
    assert.match((await agent.call("get_step", { runId, step: "copy" })).output.text, /^ä{5000,}…/);
    const { lines } = await agent.call("read_logs", { runId, limit: 200 });
    assert.equal(lines.filter((line) => line.endsWith("more bytes]")).length, 200);
  });

  test("a workflow file is validated, with the line of each error", async () => {
    const validate = (text) => agent.call("validate_workflow", { text });
    assert.equal((await validate("name: A\nsteps:\n  - run: ls\n")).valid, true);
    const { valid, errors } = await validate("name: A\nsteps:\n  - run: ls\n    timeot: 1s\n");
    assert.deepEqual([valid, errors[0].line], [false, 4]);
  });

  test("wrong calls are results that say what to correct", async (t) => {
    const idempotencyKey = randomUUID();
    for (const [name, args, code, text] of [
      ["get_run", {}, "INVALID_ARGUMENTS", /runId/],
      ["get_run", { runId: ".." }, "INVALID_ARGUMENTS", /neither an id/],
      ["list_runs", { limit: 101 }, "INVALID_ARGUMENTS", /1 to 100/],
      ["approve", { approvalId: "a", by: "ann" }, "INVALID_ARGUMENTS", /unknown field `by`/],
      ["start_run", { workflow: "stuck", idempotencyKey: "1" }, "INVALID_ARGUMENTS", /12 to 200/],
      ["start_run", { definition: WORKFLOWS.stuck, idempotencyKey }, "INVALID_ARGUMENTS", /`definition`/],
      ["start_run", { workflow: "deploy", inputs: { version: [] }, idempotencyKey }, "VALIDATION_FAILED", /version/],
      ["get_workflow", { workflow: "missing" }, "NOT_FOUND", /missing/],
    ]) {
      const failure = await agent.failure(name, args);
      assert.equal(failure.code, code, name);
      assert.match(JSON.stringify(failure), text);
    }
    const viewer = await connect(t, ["--allow=start"], { ORC_TOKEN: await cluster.token("viewer") });
    await viewer.call("list_runs");
    const refusal = await viewer.failure("start_run", { workflow: "stuck", idempotencyKey });
    assert.equal(refusal.code, "FORBIDDEN");
    assert.match(refusal.message + refusal.hint, /developer/);
  });

  test("the server starts without a cluster, and says what is wrong", async (t) => {
    const [port] = await freePorts(1);
    const { failure } = await connect(t, [], { ORC_ADDR: `https://${HOST}:${port}`, ORC_TIMEOUT: "1s" });
    const { code, message } = await failure("list_runs");
    assert.equal(code, "UNREACHABLE");
    assert.ok(message.includes(`${HOST}:${port}`), message);
  });

  for (const [ending, end] of [
    ["stdin closes", (child) => child.stdin.end()],
    ["SIGTERM arrives", (child) => child.kill("SIGTERM")],
  ]) {
    test(`stdout carries only the protocol, and the server exits when ${ending}`, { timeout: 60_000 }, async (t) => {
      const server = cluster.start(t, ["mcp"], { ORC_LOG: "debug" });
      const clientInfo = { name: "test", version: "1" };
      for (const message of [
        { id: 1, method: "initialize", params: { protocolVersion: "2024-11-05", capabilities: {}, clientInfo } },
        { method: "notifications/initialized" },
        { id: 2, method: "tools/call", params: { name: "list_workflows" } },
      ]) {
        server.child.stdin.write(`${JSON.stringify({ jsonrpc: "2.0", ...message })}\n`);
      }
      await eventually("the tool answers", () => server.stdout.includes("stuck"));
      end(server.child);
      assert.equal(await server.exited, 0, server.output);
      assert.deepEqual(server.stdout.trimEnd().split("\n").map((line) => JSON.parse(line).id), [1, 2]);
    });
  }
});
