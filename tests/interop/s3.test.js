// Runs steps against an object store that refuses some calls. faults/s3.js has the faults of a whole server.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { agent, bash } from "./claude/harness.js";
import { eventually, startCluster } from "./cluster.js";
import { BUCKET, DUMMY_KEYS, startDouble } from "./s3/servers.js";

async function startWithStore(t, { env, ...faults }) {
  const store = Object.assign(await startDouble(t), faults);
  const cluster = await startCluster(t, {
    settings: { "artifacts.store": `s3://${BUCKET}`, "artifacts.endpoint": store.url },
    env: { ...DUMMY_KEYS, ORC_INTEGRATION_TIMEOUT: "3s", ...env },
  });
  return { store, cluster };
}

/** Starts a run that passes an artifact from one step to the next. */
async function startBuild(t, { timeout = "5m", ...options } = {}) {
  const { store, cluster } = await startWithStore(t, options);
  // With its own copy, the worker would not read from the store.
  cluster.start(t, ["worker", "--allow=run", "--copies-mib=0"]);
  const count = join(cluster.folder, "count");
  const steps = [
    { id: "build", run: `echo ran >> ${count}; echo hi > app`, artifacts: { dist: "app" }, timeout },
    { id: "use", needs: ["build"], files: ["build.dist"], run: "grep hi app" },
  ];
  const { runId } = await cluster.call("POST", "/runs", { definition: { name: "build", steps } });
  const ended = async (status) => {
    const run = await cluster.ended(runId);
    assert.deepEqual([run.status, readFileSync(count, "utf8")], [status, "ran\n"], JSON.stringify(run));
    return run;
  };
  return { store, cluster, runId, ended };
}

describe("an object store", { concurrency: true }, () => {
  for (const method of ["PUT", "GET"]) {
    test(`that throttles each ${method} for a while costs no attempt`, async (t) => {
      const { store, cluster, runId, ended } = await startBuild(t, { refusals: { [method]: [503, "SlowDown"] } });
      const log = async () => (await cluster.request("GET", `/runs/${runId}/logs`)).text;
      await eventually("the step waits", async () => /Trying again.*SlowDown/.test(await log()));
      store.refusals = {};
      for (const step of (await ended("completed")).steps) assert.equal(step.attempts, 1);
    });
  }

  test("that denies all uploads fails the step before its timeout, without a retry", async (t) => {
    const { cluster, ended } = await startBuild(t, { refusals: { PUT: [403, "AccessDenied"] }, timeout: "30s" });
    const [{ error }] = (await ended("failed")).steps;
    assert.equal(error.code, "STORE_UNAVAILABLE");
    assert.match(error.message, /403 Forbidden \(AccessDenied\)/);
    assert.match((await cluster.orc(["doctor"])).output, /s3: .*AccessDenied/);
  });

  test("that is silent for longer than the step's timeout causes no retry", async (t) => {
    const { ended } = await startBuild(t, { refusals: { PUT: "silence" }, timeout: "25s", env: { AWS_TIMEOUT: "1m" } });
    assert.match((await ended("failed")).steps[0].error.message, /cannot finish within the step's `timeout`/);
  });

  test("that is silent during a checkpoint does not make the agent time out", async (t) => {
    const { cluster } = await startWithStore(t, { refusals: { PUT: "silence" }, env: { AWS_TIMEOUT: "2m" } });
    const api = await startClaudeApi(t, ({ turn }) => (turn < 2 ? bash("sleep 1") : { text: "Done." }));
    cluster.start(t, ["worker", "--allow=agent"], claudeEnvironment(api, "recent"));
    const steps = [{ ...agent("fix", { session: "fix" }), timeout: "40s" }];
    const { runId } = await cluster.call("POST", "/runs", { definition: { name: "fix", steps } });

    const run = await cluster.ended(runId);
    assert.deepEqual([run.status, run.steps[0].attempts, api.requests.length], ["completed", 1, 3]);
    assert.match((await cluster.request("GET", `/runs/${runId}/logs`)).text, /the checkpoint was not stored/);
  });

  test("that takes only small objects is unhealthy until it takes the artifact", async (t) => {
    const { store, cluster, ended } = await startBuild(t, { bytesMax: 20 });
    const error = async () => (await cluster.call("GET", "/status")).integrations[0].error;
    await eventually("the failure is shown", async () => /EntityTooLarge/.test(await error()));
    store.bytesMax = Infinity;
    await ended("completed");
    await eventually("the failure is over", async () => !(await error()));
  });

  test("is chosen by the setting, not by a variable, and needs no bulk deletion", async (t) => {
    const other = await startDouble(t);
    const { store, cluster, runId, ended } = await startBuild(t, { env: { AWS_ENDPOINT_URL_S3: other.url } });
    await ended("completed");
    const [{ id }] = (await cluster.call("GET", `/runs/${runId}/artifacts`)).items;
    const isStored = () => [...store.objects.keys()].some((path) => path.endsWith(id));
    assert.deepEqual([isStored(), other.objects.size], [true, 0]);
    await cluster.call("DELETE", `/runs/${runId}`);
    await eventually("the object is deleted", () => !isStored());
  });
});
