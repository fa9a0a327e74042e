// Aims every operation of the OpenAPI document and every tool of `orc mcp` at the objects of one repository.
// The tests share a cluster, and the last ones change it.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";

import { eventually, scope } from "./cluster.js";
import { CALLED, MARKER, PAY, connect, startFixture } from "./separation/fixture.js";
import { RULES } from "./separation/rules.js";

/** The reads whose answers have only ids and times. */
const UNMARKED = ["waitForAny", "getSchedule", "getNextTimes", "listAgentWork", "getAgentFigures"];

describe("the separation of repositories", () => {
  const shared = scope();
  const operations = new Map();
  let fixture, cluster;

  before(async () => {
    fixture = await startFixture(shared);
    ({ cluster } = fixture);
    for (const [path, methods] of Object.entries((await cluster.call("GET", "/openapi.json")).paths)) {
      for (const [method, { operationId, "x-need": need }] of Object.entries(methods)) {
        const below = path.startsWith("/api/v1") ? path.slice("/api/v1".length) : `/../..${path}`;
        operations.set(operationId, { method: method.toUpperCase(), path: below, reads: need.startsWith("read") });
      }
    }
    // Without any public repository, a node refuses anonymous calls before it looks at their run.
    await cluster.call("PATCH", "/repos/web%2Fshop", { public: true });
  });
  after(() => shared.close());

  function call(token, id, run = fixture.run) {
    const { method, path } = operations.get(id);
    const { approval, artifact, cache, schedule } = fixture;
    const byFolder = {
      ...{ runs: run, steps: "each", tasks: `${run.replace("run_", "task_")}-0`, approvals: approval.id },
      ...{ artifacts: artifact.id, caches: cache.id, schedules: schedule.name, workflows: "gate" },
      ...{ repos: "pay/api", environments: "prod", secrets: "pay/api:KEY" },
    };
    const filled = path.replace(/([^/]*)\/\{\w+\}/g, (_, folder) => `${folder}/${encodeURIComponent(byFolder[folder] ?? 1)}`);
    const query = path.startsWith("/events") ? `?run=${run}&since=0` : path.endsWith("/wait") ? "?timeout=1" : "";
    const bodies = { waitForAny: { ids: [run] }, setSecret: { value: "another value" }, setRepo: { public: true } };
    return fixture.send(token, method, filled + query, method.startsWith("P") ? (bodies[id] ?? {}) : undefined);
  }

  const statusOf = async (...args) => (await fixture.send(...args)).status;

  /** Every change of an object is an event. */
  async function assertChangesNothing(act) {
    const { lastSeq } = await cluster.call("GET", "/events?limit=1");
    await act();
    const { items } = await cluster.call("GET", `/events?since=${lastSeq}&limit=500`);
    // A node stores the logs of ended runs by itself.
    const isUnrelated = ({ type }) => /^(access\.(refused|tokenAdded)|artifact\.logs|system\.|health\.)/.test(type);
    assert.deepEqual(items.filter((event) => !isUnrelated(event)), []);
  }

  async function assertShutOut(token, exceptRule) {
    for (const [rule, ids] of Object.entries(RULES).filter(([rule]) => rule !== exceptRule)) {
      for (const id of ids) {
        const { status, text } = await call(token, id);
        assert.ok(!MARKER.test(text) && !CALLED.test(text), `${id}: ${text}`);
        if (rule === "filtered") assert.doesNotMatch(text, /pay\/api/, id);
        if (rule !== "neutral") assert.equal(status, !token ? 401 : rule === "filtered" ? 200 : 403, `${id}: ${text}`);
      }
    }
  }

  test("every operation has exactly one rule", () => {
    assert.deepEqual(Object.values(RULES).flat().sort(), [...operations.keys()].sort());
  });

  test("another repository's token and an anonymous caller neither read nor change an object", async () => {
    for (const token of [fixture.stranger, undefined]) await assertChangesNothing(() => assertShutOut(token));
  });

  test("a viewer of the repository finds the marker with the same calls, and changes nothing", async () => {
    const viewer = await fixture.token(["pay/api"], ["viewer"]);
    await assertChangesNothing(async () => {
      for (const id of [...RULES.public, ...RULES.owned, ...RULES.filtered]) {
        const { reads } = operations.get(id);
        const { status, text } = await call(viewer, id);
        assert.equal(status, reads ? 200 : 403, `${id}: ${text}`);
        if (reads && !UNMARKED.includes(id) && !MARKER.test(text)) {
          await eventually(`${id} has the marker`, async () => MARKER.test((await call(viewer, id)).text));
        }
      }
      for (const id of RULES.closed) assert.equal((await call(fixture.owner, id)).status, 403, id);
    });
  });

  test("filters, totals and references reveal nothing of another repository", async () => {
    const { send, stranger, webRun, artifact } = fixture;
    for (const [query, count] of Object.entries({ "": 1, "repo=pay/api": 0, "q=mark3r": 0, "workflow=gate": 0 })) {
      const { items, total } = JSON.parse((await send(stranger, "GET", `/runs?${query}`)).text);
      assert.deepEqual([items.length, total], [count, count], query);
    }
    assert.doesNotMatch((await send(stranger, "GET", "/approvals?workflow=gate")).text, CALLED);
    for (const path of ["/events", "/events/stream", `/events?run=${webRun}&types=**`]) {
      assert.equal(await statusOf(stranger, "GET", path), 403, path);
    }
    const start = { file: ".orc/ci.yaml", inputs: { file: artifact.id } };
    assert.equal(await statusOf(stranger, "POST", "/repos/web%2Fshop/runs", start), 403);
    assert.equal(await statusOf(stranger, "DELETE", "/secrets/MARK3R"), 403);
  });

  test("no tool of `orc mcp` reads or changes an object of another repository", async (t) => {
    const values = { runId: fixture.run, approvalId: fixture.approval.id, step: "each", workflow: "gate", text: "{}" };
    for (const token of [fixture.stranger, ""]) {
      const client = new Client({ name: "test", version: "1" });
      const [args, env] = [["mcp", "--allow=start,cancel,retry,approve"], { ...cluster.env, ORC_TOKEN: token }];
      await client.connect(new StdioClientTransport({ command: process.env.ORC_BIN, args, env }));
      t.after(() => client.close());
      await assertChangesNothing(async () => {
        for (const { name, inputSchema } of (await client.listTools()).tools) {
          const given = Object.fromEntries((inputSchema.required ?? []).map((key) => [key, values[key] ?? name.repeat(2)]));
          const { content, isError } = await client.callTool({ name, arguments: given });
          assert.doesNotMatch(content[0].text, MARKER, name);
          if (token && ["list_runs", "list_approvals"].includes(name)) assert.ok(!isError, name);
          else assert.match(content[0].text, token ? /FORBIDDEN/ : /UNAUTHENTICATED/, name);
        }
      });
    }
  });

  test("a token reads the workflows that its runs call, but does not control them", async () => {
    const { owner, calledApproval, calledCache } = fixture;
    assert.match((await call(owner, "getRunLogs", calledApproval.runId)).text, CALLED);
    assert.match((await call(owner, "getRun", fixture.red)).text, CALLED);
    assert.match((await call(owner, "getRun", fixture.green)).text, /"failedTestCount":1/);
    for (const id of ["cancelRun", "signalRun"]) assert.equal((await call(owner, id, calledApproval.runId)).status, 403);
    assert.equal(await statusOf(owner, "POST", `/approvals/${calledApproval.id}/approve`, {}), 403);
    assert.equal(await statusOf(owner, "GET", `/artifacts/${calledCache.id}/content`), 403);
  });

  test("a public repository shows its runs and logs, and nothing of the workflows that they call", async () => {
    const { run, green, red, calledApproval } = fixture;
    assert.match((await cluster.orc(["repo", "set", "pay/api", "--public"])).output, /public runs +on/);
    const family = [run, green, red];
    for (const id of family) family.push(...JSON.parse((await call(undefined, "listChildRuns", id)).text).items.map((child) => child.id));
    assert.match(JSON.parse((await call(undefined, "getRun", red)).text).steps[0].error.message, /own failure/);
    for (const token of [fixture.stranger, undefined]) {
      await assertChangesNothing(() => assertShutOut(token, "public"));
      for (const id of RULES.public) {
        assert.match((await call(token, id)).text, MARKER, id);
        assert.equal((await call(token, id, calledApproval.runId)).status, token ? 403 : 401, id);
        for (const caller of family) {
          assert.doesNotMatch((await call(token, id, caller)).text, /inn3r|failedTestCount|"gate@/, id);
        }
      }
    }
    for (const verb of ["get", "logs", "explain"]) {
      const { code, output } = await cluster.orc(["runs", verb, run], { ORC_TOKEN: "" });
      assert.ok(code === 0 && MARKER.test(output), output);
    }
    await cluster.orc(["repo", "set", "pay/api", "--public=false"]);
    assert.equal((await call(undefined, "getRun")).status, 401);
  });

  test("the command line creates such a token and works with it", async () => {
    const create = (...flags) => cluster.orc(["token", "create", "web", "--repos=web/*", "--quiet", ...flags]);
    assert.match((await create("--role=admin")).output, /`admin` cannot be limited to repositories/);
    assert.match((await create("--role=viewer", "--keys=a")).output, /create two tokens/);
    const env = { ORC_TOKEN: (await create("--role=developer")).stdout.trim() };
    assert.match((await cluster.orc(["whoami"], env)).output, /developer\n.*repos +web\/\*/);
    for (const line of ["repo list", "runs list", `runs rerun ${fixture.webRun} --watch`, "repo run web/shop"]) {
      const { code, output } = await cluster.orc(line.split(" "), env);
      assert.equal(code, 0, `${line}: ${output}`);
    }
    const force = ["runs", "rerun", fixture.webRun, "--force"];
    assert.match((await cluster.orc(force, env)).output, /without the role `operator`/);
    assert.equal((await cluster.orc(force, { ORC_TOKEN: fixture.stranger })).code, 0);
  });

  test("the repository's own token makes the changes that the others were refused", async () => {
    // Their handlers refuse these calls for an admin, too.
    const refused = { triggerSchedule: 400, setRunVars: 403, playStep: 409, reject: 409, releaseRun: 422, terminateRun: 409 };
    for (const id of RULES.owned.filter((id) => !operations.get(id).reads)) {
      const { status, text } = await call(fixture.owner, id);
      assert.ok(status < 300 || (status === refused[id] && !text.includes("the token of")), `${id}: ${text}`);
      if (id === "cancelRun") await cluster.ended(fixture.run);
    }
  });

  test("a repository that takes an old name does not get the earlier runs", async () => {
    await cluster.call("DELETE", PAY);
    await connect(cluster, "pay/api", "new", { ci: [{ delay: "1ms" }] });
    await cluster.call("PATCH", PAY, { public: true });
    for (const token of [fixture.owner, undefined]) {
      for (const id of [...RULES.public, ...RULES.filtered, "downloadArtifact", "listRepoDeliveries"]) {
        assert.doesNotMatch((await call(token, id)).text, MARKER, id);
      }
    }
  });
});
