// A cluster with two repositories. Each object of `pay/api` has MARKER, and the workflow that it calls has CALLED.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";

import { eventually, startCluster, temporaryFolder } from "../cluster.js";

export const MARKER = /mark3r/i;
export const CALLED = /inn3r/;
export const PAY = "/repos/pay%2Fapi";
export const ROLES = ["developer", "approver", "operator"];
/** A stream is read until it has been silent for this long. */
const SILENCE_MS = 500;

const JUNIT = `echo '<testsuite><testcase name="inn3r"><failure message="inn3r"/></testcase></testsuite>' >j.xml`;
const STORED = {
  gate: [
    { id: "inn3r", run: "echo inn3r | tee out", cache: { key: "inn3r", paths: ["out"] } },
    { id: "ask", approval: { prompt: "inn3r?" } },
  ],
  green: [{ id: "inn3r", run: JUNIT, reports: { junit: "j.xml" } }],
  red: [{ id: "inn3r", run: `${JUNIT}; exit 1`, reports: { junit: "j.xml" }, retry: { limit: 1 } }],
};
const PAY_FILES = {
  mark3r: [
    { id: "mark3r", run: "echo mark3r | tee out", artifacts: { mark3r: ["out"] } },
    { id: "cache", run: "echo mark3r >out", cache: { key: "mark3r", paths: ["out"] } },
    { id: "each", matrix: { word: ["mark3r"] }, delay: "1ms", name: "mark3r" },
    { parallel: [{ id: "ask", approval: { prompt: "mark3r?" } }, { id: "call", workflow: "gate" }] },
  ],
  green: [{ id: "call", workflow: "green" }],
  red: [
    { id: "own", run: "echo own failure >&2; exit 1", retry: { limit: 1 }, continueOnError: true },
    { id: "first", workflow: "green" },
    { id: "each", matrix: { word: ["a"] }, workflow: "red", continueOnError: true },
    { id: "block", steps: [{ id: "call", workflow: "red" }], finally: [{ delay: "1ms" }] },
  ],
};

export async function startFixture(t) {
  const cluster = await startCluster(t, { access: true });
  cluster.start(t, ["worker", "--allow=run", "--slots=4", `--workspaces=${temporaryFolder()}`]);
  const items = async (path) => (await cluster.call("GET", path)).items;
  for (const [id, steps] of Object.entries(STORED)) {
    await cluster.call("POST", "/workflows", { id, name: id, steps, outputs: { done: "${{ 'inn3r' }}" } });
  }
  await connect(cluster, "pay/api", "mark3r", PAY_FILES);
  await connect(cluster, "web/shop", "shop", { ci: [{ id: "pause", delay: "1ms" }] });
  await cluster.call("PUT", `${PAY}/environments/prod`, { approvers: ["mark3r"] });
  for (const name of ["pay%2Fapi:KEY", "pay%2Fapi:prod:MARK3R", "MARK3R"]) {
    await cluster.call("PUT", `/secrets/${name}`, { value: "a value of a secret" });
  }
  // Labels and names do not make a run part of a repository.
  const definition = { name: "mark3r", steps: [{ delay: "1ms" }] };
  await cluster.ended((await cluster.call("POST", "/runs", { definition, labels: { repo: "web/shop" } })).runId);

  const runOf = (file) =>
    eventually(`${file} has a run`, async () => (await items(`/runs?workflow=${file}.yaml`))[0].id);
  const [run, green, red] = await Promise.all(Object.keys(PAY_FILES).map((file) => runOf(`pay/api/.orc/${file}`)));
  const webRun = await runOf("web/shop/.orc/ci");
  for (const id of [green, red, webRun]) await cluster.ended(id);
  await eventually("both approvals wait", async () => (await items("/approvals")).length === 2);
  const marked = async (path, marker) => (await items(path)).find((item) => marker.test(JSON.stringify(item)));
  const token = async (repos, roles = ROLES) =>
    (await cluster.call("POST", "/access/tokens", { name: "team", roles, repos })).token;
  return {
    ...{ cluster, run, green, red, webRun, token },
    approval: await marked("/approvals", /mark3r\?/),
    calledApproval: await marked("/approvals", CALLED),
    artifact: await marked(`/runs/${run}/artifacts`, MARKER),
    cache: await marked("/caches", MARKER),
    calledCache: await marked("/caches", CALLED),
    schedule: await eventually("the schedule exists", async () =>
      (await cluster.call("GET", PAY)).schedules.find(({ file }) => file.includes("green")),
    ),
    owner: await token(["pay/*"]),
    stranger: await token(["web/*", "pay"]),
    send: (...args) => send(cluster, ...args),
  };
}

/** `text` becomes the folder, the branch, the commit's message and the names of the workflows. */
export async function connect(cluster, name, text, files) {
  const url = join(temporaryFolder(), text);
  mkdirSync(join(url, ".orc"), { recursive: true });
  const triggers = { push: {}, cron: [{ schedule: "0 3 29 2 *" }] };
  for (const [file, steps] of Object.entries(files)) {
    writeFileSync(join(url, `.orc/${file}.yaml`), JSON.stringify({ name: text, triggers, steps }));
  }
  for (const args of [["init", "-b", text], ["add", "."], ["commit", "-m", text]]) {
    execFileSync("git", ["-c", "user.name=CI", "-c", "user.email=ci@example.test", ...args], { cwd: url });
  }
  await cluster.call("POST", "/repos", { url, name, settings: { poll: "1d", grantWorkflows: ["*"] } });
  const { items } = await cluster.call("GET", `/repos/${encodeURIComponent(name)}/files`);
  assert.deepEqual(items.flatMap(({ error }) => error ?? []), []);
}

/** Calls a path below `/api/v1`, without a credential if `token` is undefined. It also reads streams. */
function send(cluster, token, method, path, body) {
  const headers = { ...(token && { authorization: `Bearer ${token}` }) };
  const options = { method, headers, ca: readFileSync(cluster.env.ORC_CA) };
  return new Promise((resolve, reject) => {
    const read = (response) => {
      let text = "";
      if (/event-stream/.test(response.headers["content-type"])) response.setTimeout(SILENCE_MS, () => response.destroy());
      response.on("data", (piece) => (text += piece)).on("close", () => resolve({ status: response.statusCode, text }));
    };
    request(`${cluster.url}/api/v1${path}`, options, read).on("error", reject).end(body && JSON.stringify(body));
  });
}
