// Starts a receiver of OTLP, Datadog's test agent, and a gate in front of it that can answer in its place.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";

import { eventually, startProgram, temporaryFolder } from "../cluster.js";
import { HOST, freePorts, listen } from "../servers.js";

/** Starts the receiver. The result has `url`, `spans()` and `trace(id, count)`. */
export async function startReceiver(t) {
  const [port, httpPort, grpcPort] = await freePorts(3);
  const ports = [`--port=${port}`, `--otlp-http-port=${httpPort}`, `--otlp-grpc-port=${grpcPort}`];
  const program = startProgram(t, "ddapm-test-agent", [`--host=${HOST}`, ...ports], { cwd: temporaryFolder() });
  const url = `http://${HOST}:${httpPort}`;
  const spans = async () => {
    const response = await fetch(`${url}/test/session/traces`, { signal: AbortSignal.timeout(20_000) });
    return (await response.json()).flatMap((request) => request.resource_spans).flatMap(readSpans);
  };
  await eventually("the receiver listens", () => program.child.exitCode !== null || spans());
  assert.equal(program.child.exitCode, null, `run \`pip install ddapm-test-agent\`\n${program.output}`);

  /** Waits until a trace has `count` different spans, and returns each span once. */
  const trace = (id, count) =>
    eventually(`the trace ${id} has ${count} spans`, async () => {
      const own = new Map((await spans()).filter((span) => span.trace === id).map((span) => [span.id, span]));
      assert.ok(own.size >= count, [...own.values()].map((span) => span.name).join(", "));
      return [...own.values()];
    });
  return { url, spans, trace };
}

function readSpans({ resource, scope_spans: scopes }) {
  const hex = (id = "") => Buffer.from(id, "base64").toString("hex");
  const read = (list) => Object.fromEntries(list.map(({ key, value }) => [key, Object.values(value)[0]]));
  return scopes
    .flatMap((scope) => scope.spans)
    .map((span) => ({
      trace: hex(span.trace_id),
      id: hex(span.span_id),
      parent: hex(span.parent_span_id),
      name: span.name,
      kind: span.kind,
      state: span.trace_state,
      start: Number(BigInt(span.start_time_unix_nano) / 1_000_000n),
      end: Number(BigInt(span.end_time_unix_nano) / 1_000_000n),
      error: span.status?.code === "STATUS_CODE_ERROR" ? span.status.message : undefined,
      links: (span.links ?? []).map((link) => `${hex(link.trace_id)}-${hex(link.span_id)}`),
      attributes: read(span.attributes),
      resource: read(resource.attributes),
    }));
}

/**
 * Starts a proxy to `upstream` that records its `requests`. While `answer` returns `{ status, headers, body }`,
 * the proxy answers that instead. For `"hang up"`, it closes the connection.
 */
export async function startGate(t, upstream) {
  const gate = { requests: [], answer: () => undefined };
  const forward = async ({ url, headers }, body) => {
    const request = { method: "POST", headers: { "content-type": headers["content-type"] }, body };
    const response = await fetch(upstream + url, request);
    return { status: response.status, body: Buffer.from(await response.arrayBuffer()) };
  };
  const server = createServer(async (request, response) => {
    try {
      const body = await buffer(request);
      gate.requests.push({ at: performance.now(), path: request.url, headers: request.headers, body });
      const answer = gate.answer() ?? (await forward(request, body));
      if (answer === "hang up") response.destroy();
      else response.writeHead(answer.status, answer.headers).end(answer.body);
    } catch {
      // The node was killed during its request.
      response.destroy();
    }
  });
  gate.url = `http://${HOST}:${await listen(server)}`;
  t.after(() => server.close().closeAllConnections());
  return gate;
}
