// A mixed load on a healthy cluster, with known totals.

import assert from "node:assert/strict";

import { eventually } from "../cluster.js";

const retry = { limit: 2, delay: "10ms" };
const STEPS = {
  build: [{ action: "sleep", with: { ms: 20 } }, { action: "echo" }],
  flaky: [{ action: "flaky", retry }],
  broken: [{ action: "sleep", with: { ms: "soon" }, retry: { limit: 1 } }],
};

/** The runs of one round. Each `flaky` run needs one retry, and each `broken` run fails. */
export const RUNS = { build: 4, flaky: 2, broken: 1 };
/** The tasks of the action `train` that wait while its only worker is busy. */
export const QUEUED = 3;

/** Starts a worker and two polling components, and leaves work that stays in progress. */
export async function prepare(t, cluster) {
  cluster.start(t, ["worker", "--slots=4", "--exec", `flaky=sh -c 'test "$ORC_ATTEMPT" -gt 1'`]);
  for (const [name, steps] of Object.entries(STEPS)) await cluster.call("POST", "/workflows", { name, steps });
  await cluster.call("PUT", "/components/mailer", {});
  await poll(cluster, "mailer", 0);

  await cluster.call("PUT", "/components/trainer", { type: "worker", capabilities: ["train"], slots: 1 });
  await cluster.call("POST", "/tasks", Array(QUEUED + 1).fill({ name: "Train", action: "train", timeout: "1h" }));
  await eventually("the trainer is busy", async () => (await poll(cluster, "trainer")).tasks.length);
  // A task that is not due yet must not look like a task without a worker.
  await cluster.call("POST", "/tasks", { name: "Later", action: "report", runAt: "1h" });
}

/** Executes `RUNS`, exchanges a message, and makes a call that fails. */
export async function round(cluster) {
  const run = async (workflow) => {
    const { runId } = await cluster.call("POST", "/runs", { workflow });
    assert.equal((await cluster.ended(runId)).status, workflow === "broken" ? "failed" : "completed");
  };
  const workflows = Object.entries(RUNS).flatMap(([workflow, count]) => Array(count).fill(workflow));
  await Promise.all([...workflows.map(run), exchangeMessage(cluster)]);
  assert.equal((await cluster.request("GET", "/workflows/missing")).status, 404);
}

async function exchangeMessage(cluster) {
  const answer = async () => {
    const message = await eventually("a message", async () => (await poll(cluster, "mailer")).messages[0]);
    await cluster.call("POST", `/messages/${message.messageId}/reply`, { payload: "sent" });
  };
  await Promise.all([answer(), cluster.call("POST", "/components/mailer/messages", { type: "send" })]);
}

const poll = (cluster, component, wait = 5000) => cluster.call("POST", `/components/${component}/poll`, { wait });
