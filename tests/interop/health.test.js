// A failing integration and an absent bridge show at every node, and no node becomes unready.

import assert from "node:assert/strict";
import { createServer } from "node:http2";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { HOST, listen } from "./servers.js";

const shared = scope();
let cluster;
after(() => shared.close());
before(async () => {
  // Like a receiver of gRPC, this server speaks only HTTP/2.
  const grpc = createServer();
  const settings = {
    "otlp.endpoint": `http://${HOST}:${await listen(grpc)}`,
    "cluster.components.heartbeatInterval": "2s",
  };
  shared.after(() => grpc.close());
  cluster = await startCluster(shared, { size: 2, settings, env: { ORC_INTEGRATION_TIMEOUT: "3s" } });
});

const textOf = async (node, path) => (await fetch(node.url + path)).text();

/** Waits until the output of a command matches at every node. */
async function shown(command, pattern, exitCode = 0) {
  for (const node of cluster.nodes) {
    await eventually(`orc ${command} shows ${pattern} at ${node.name}`, async () => {
      const { code, output } = await cluster.orc([command, "--addr", node.url]);
      assert.match(output, pattern);
      return code === exitCode;
    });
  }
}

test("a bridge that is frozen or has ended is shown until it returns or is deregistered", async (t) => {
  const start = () => cluster.start(t, ["worker", "--name=bridge", "--label=orc.bridge=github"]);
  for (const signal of ["SIGSTOP", "SIGTERM"]) {
    const bridge = start();
    await shown("status", /Integration \S+ bridge, otlp\n/);
    bridge.child.kill(signal);
    if (signal === "SIGSTOP") {
      await shown("status", /bridge: the bridge sends no heartbeats/);
      await bridge.kill();
    }
    await shown("status", /bridge: the bridge has been disconnected since .*orc component deregister bridge/);
  }
  assert.match(await textOf(cluster.nodes[1], "/metrics"), /orc_integration_failing\{integration="bridge"\} [12]/);
  await cluster.call("DELETE", "/components/bridge");
  await shown("status", /Integration \S+ otlp\n/);
});

test("the leader's failure to reach a gRPC port is shown at every node, and all nodes stay ready", async () => {
  await cluster.call("POST", "/runs", { definition: { name: "one", steps: [{ delay: 1 }] } });
  await shown("status", /Integration \S+ otlp: cannot send spans: .*usually 4318/);
  await shown("doctor", /integration otlp: cannot send spans/, 1);
  await eventually("all nodes are ready while the leader reports the failure", async () => {
    assert.match(await textOf(await cluster.leader(), "/metrics"), /orc_integration_failing\{integration="otlp"\} 1/);
    for (const node of cluster.nodes) assert.equal(await textOf(node, "/readyz"), "ready\n");
    return true;
  });
});

test("the doctor names a worker that an upgrade has left out", async (t) => {
  // A worker without scripts has only the abilities that it is given.
  for (const [name, ...more] of [["behind"], ["current", "--label=orc.job=1"]]) {
    cluster.start(t, ["worker", `--name=${name}`, "--label=orc.checkpoint=1", ...more]);
  }
  await eventually("both workers are connected", async () => {
    const { output } = await cluster.orc(["component", "list"]);
    return output.includes("behind") && output.includes("current");
  });
  const { output } = await cluster.orc(["doctor"]);
  assert.deepEqual(output.match(/\S+(?= runs an older program)/g), ["behind"]);
  assert.doesNotMatch(output, /older protocol/);
});
