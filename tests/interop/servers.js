// Starts the servers of a test on the loopback interface: a node, nginx, and a relay that delays data.
// Each server stops when the test that started it ends.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const HOST = "127.0.0.1";
const READY_WITHIN_MS = 180_000;
const PROBE_TIMEOUT_MS = 2_000;

/** Starts a cluster of one node with default timeouts. `env` holds additional environment variables. */
export async function startNode(t, env = {}) {
  assert.ok(process.env.ORC_BIN, "ORC_BIN must name the program to test: run `make interop`");
  const folder = mkdtempSync(join(tmpdir(), "orc-interop-"));
  const [port, peerPort] = await freePorts(2);
  const args = [
    ...["server", "--bootstrap", "--node-id=1", `--data-dir=${folder}/data`],
    ...[`--listen=${HOST}:${port}`, `--peer-listen=${HOST}:${peerPort}`],
    // Ignore the free space of the machine that runs the tests.
    ...["--set=disk.low-percent=0", "--set=disk.low-bytes=0", "--set=disk.full-percent=0"],
  ];
  return start(t, { program: process.env.ORC_BIN, args, env, folder, port });
}

/** Starts nginx as a load balancer that keeps a pool of connections to `upstreamPort`. */
export async function startNginx(t, upstreamPort) {
  const folder = mkdtempSync(join(tmpdir(), "orc-interop-"));
  const [port] = await freePorts(1);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const config = `
    daemon off;
    master_process off;
    pid nginx.pid;
    events {}
    http {
      access_log off;
      ${temporary.map((kind) => `${kind}_temp_path ${kind};`).join(" ")}
      upstream orc {
        server ${HOST}:${upstreamPort};
        keepalive 64;
      }
      server {
        listen ${HOST}:${port};
        location / {
          proxy_pass http://orc;
          proxy_http_version 1.1;
          proxy_set_header Host $http_host;
          proxy_set_header Connection "";
        }
      }
    }`;
  writeFileSync(join(folder, "nginx.conf"), config);
  const args = ["-p", folder, "-c", "nginx.conf", "-e", "stderr"];
  return start(t, { program: "nginx", args, env: { PATH: `${process.env.PATH}:/usr/sbin` }, folder, port });
}

/**
 * Starts a TCP relay that delays data and the end of a connection by `delayMs` in each direction.
 * `cut()` breaks all connections, also new ones, until the function that it returns is called. `freeze()` likewise
 * holds back all data, and discards that of connections which end meanwhile. `refuse(status)` is a cut that answers
 * new connections with an HTTP status.
 */
export async function startRelay(t, upstreamPort, delayMs) {
  const relay = { port: 0, connections: 0, closedByUpstream: 0, refusedUpgrades: 0 };
  const sockets = [];
  let [isCut, refusal] = [false, undefined];
  relay.refuse = (status) => {
    const mend = relay.cut();
    refusal = status;
    return mend;
  };
  relay.cut = () => {
    [isCut, refusal] = [true, undefined];
    for (const socket of sockets.splice(0)) socket.destroy();
    return () => (isCut = false);
  };
  let held;
  relay.freeze = () => {
    held = [];
    return () => {
      for (const action of held) setTimeout(action, delayMs);
      held = undefined;
    };
  };
  const later = (action) => (held ? held.push(action) : setTimeout(action, delayMs));
  const forward = (from, to) => {
    from.on("data", (data) => later(held ? () => from.readable && to.write(data) : () => to.write(data)));
    from.on("end", () => later(() => to.end()));
    from.on("error", () => later(() => to.destroy()));
  };
  const refuse = (client) =>
    client.on("error", client.destroy).once("data", (request) => {
      if (/^upgrade:/im.test(request)) relay.refusedUpgrades += 1;
      client.end(`HTTP/1.1 ${refusal} Refused\r\ncontent-length: 0\r\nconnection: close\r\n\r\n`);
    });
  const server = createServer({ noDelay: true }, (client) => {
    if (isCut) return refusal ? refuse(client) : client.destroy();
    const upstream = connect({ host: HOST, port: upstreamPort, noDelay: true });
    sockets.push(client, upstream);
    relay.connections += 1;
    upstream.on("close", () => {
      if (!client.readableEnded) relay.closedByUpstream += 1;
    });
    forward(client, upstream);
    forward(upstream, client);
  });
  relay.port = await listen(server);
  t.after(() => server.close());
  return relay;
}

/** Sends a POST with a body of text, which is JSON unless the headers say otherwise. */
export async function post(url, body, headers = {}) {
  const request = { method: "POST", body, headers: { "content-type": "application/json", ...headers } };
  const response = await fetch(url, request);
  return { status: response.status, text: await response.text() };
}

/** Runs a program, and waits until `/readyz` answers on its port. */
async function start(t, { program, args, env, folder, port }) {
  const child = spawn(program, args, { cwd: folder, env });
  const server = { port, url: `http://${HOST}:${port}`, output: "" };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (server.output += data));
  child.on("error", (error) => (server.output += `${error.message}: is it installed?`));
  const closed = new Promise((resolve) => child.on("close", resolve));
  t.after(async () => {
    child.kill("SIGKILL");
    await closed;
    rmSync(folder, { recursive: true });
  });

  const deadline = performance.now() + READY_WITHIN_MS;
  while (!(await isReady(server.url))) {
    const isStarting = child.exitCode === null && performance.now() < deadline;
    assert.ok(isStarting, `${program} did not get ready\n${server.output}`);
    await sleep(50);
  }
  return server;
}

async function isReady(url) {
  try {
    return (await fetch(`${url}/readyz`, { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) })).ok;
  } catch {
    return false;
  }
}

/** Returns ports on which no program listens. They stay reserved until this process ends. */
export function freePorts(count) {
  return Promise.all(Array.from({ length: count }, reservePort));
}

/** While a connection uses a port, the kernel assigns it to no other socket. A server with SO_REUSEADDR can bind it. */
async function reservePort() {
  const server = createServer();
  const port = await listen(server);
  connect(port, HOST).unref();
  const [accepted] = await once(server, "connection");
  accepted.unref();
  server.close();
  return port;
}

/** Lets a server listen on a free port of the loopback interface, and returns that port. */
export async function listen(server) {
  await once(server.listen(0, HOST), "listening");
  return server.address().port;
}

export function descendants(pid) {
  const childrenOf = (thread) => readFileSync(`/proc/${pid}/task/${thread}/children`, "utf8").match(/\d+/g) ?? [];
  return readdirSync(`/proc/${pid}/task`).flatMap(childrenOf).flatMap((child) => [child, ...descendants(child)]);
}
