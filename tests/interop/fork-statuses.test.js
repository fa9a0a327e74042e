// No file of a fork's pull request keeps waiting for an approval that was given.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { connectDouble, PULL } from "./github/connected.js";

const LINT = "orc/lint.yaml (pull request)";
const workflow = (triggers) => JSON.stringify({ name: "CI", triggers, steps: [{ delay: "1ms" }] });

/** The fork changes `changed` in a repository with `files`. Its pull request has no delivery yet. */
async function setUp(t, files, changed) {
  const outer = scope();
  const cluster = await startCluster(outer);
  // The removal of the repository needs the cluster.
  const double = await connectDouble(t, cluster, "github", files).finally(() => t.after(outer.close));
  const { after: sha } = double.repository.commit(changed, "refs/pull/1/head");
  const pull = { number: 1, sha, branch: "fix", author: "de", isFork: true };
  double.repository.pulls.push(pull);
  const request = (old) =>
    eventually("the fork asks", async () => (await cluster.call("GET", "/approvals")).items.find(({ id }) => id !== old?.id));
  const approve = ({ id }) => cluster.call("POST", `/approvals/${id}/approve`, { by: "ann" });
  return { ...double, sha, pull, request, approve };
}

describe("an approved fork", { concurrency: true }, () => {
  test("keeps its results if the host executes unanswered requests late", async (t) => {
    const files = { ".orc/ci.yaml": workflow({ pullRequest: {} }), ".orc/lint.yaml": workflow({ pullRequest: {} }) };
    const { host, sha, pull, shows, request, approve } = await setUp(t, files, { ".orc/lint.yaml": workflow({ push: {} }) });
    const late = new Map();
    host.intercept = (call, handle) => {
      if (![PULL, LINT].includes(call.body?.context) || late.has(call.body.context)) return handle(call);
      late.set(call.body.context, () => handle(call));
      return null;
    };
    await host.deliverPull(pull);
    for (const context of [PULL, LINT]) await shows(sha, context, /Waiting for approval/);
    await approve(await request());
    const states = () => [PULL, LINT].map((name) => host.statuses(sha).findLast(({ context }) => context === name).state).join();
    await eventually("both files end", () => states() === "success,failure");
    for (const execute of late.values()) await execute();
    assert.equal(states(), "pending,pending");
    await eventually("both results return", () => states() === "success,failure", 90_000);
  });

  test("ends the check of its old target, and does not show it as green", async (t) => {
    const files = { ".orc/ci.yaml": workflow({ pullRequest: {} }), ".orc/lint.yaml": workflow({ pullRequest: { branches: ["main"] } }) };
    const { host, sha, pull, push, shows, request, approve } = await setUp(t, files, { code: "" });
    await push({ notes: "" }, "next");
    await host.deliverPull(pull);
    const first = await request();
    await shows(sha, LINT, /Waiting for approval/);
    await host.deliverPull(Object.assign(pull, { target: "next" }));
    await approve(await request(first));
    await shows(sha, PULL, /^success/);
    await shows(sha, LINT, /^failure.*update this branch/);
  });
});
