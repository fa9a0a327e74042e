// The workflow examples/bridges/preview.yaml from end to end: three nodes, git, the real Claude Code CLI,
// and the doubles of GitHub and Linear.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

// The double may have to download its schema, so it precedes the model, whose import takes the network away.
import { startBridge, startLinear } from "./linear/api.js";
import { USD_PER_ANSWER, claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";
import { deliver, pullRequest } from "./github/deliveries.js";
import { startGitHub } from "./github/double.js";

const WORKFLOW = readFileSync(new URL("../../examples/bridges/preview.yaml", import.meta.url), "utf8");
const SECRET = "a secret of the hook";
const PUBLIC_URL = "https://orc.example.com";

const file = scope();
let cluster, github, linear;

before(async () => {
  const options = { size: 3, settings: { "public-url": PUBLIC_URL }, env: { ORC_SECRET_GITHUB_HOOK: SECRET } };
  [cluster, github, linear] = await Promise.all([startCluster(file, options), startGitHub(file), startLinear(file)]);
  writeFileSync(join(cluster.folder, "preview.yaml"), WORKFLOW);
  const applied = await cluster.orc(["workflow", "apply", "preview.yaml"]);
  assert.equal(applied.code, 0, applied.output);

  cluster.start(file, ["worker", "--allow=agent,run"], claudeEnvironment(await startClaudeApi(file, review)));
  const args = ["bridge", "github", "--workflow=preview", `--api-url=${github.url}`];
  const bridge = cluster.start(file, args, { GITHUB_TOKEN: github.token });
  await startBridge(file, cluster, linear);
  await eventually("the bridge to GitHub starts", () => bridge.output.includes("Reporting runs to GitHub"));
});
after(() => file.close());

test("a pull request with a bug is not deployed, and gets a red status and an issue", async () => {
  const { sha, runId, deployment } = await openPullRequest(6, "return price / 0;");
  const run = await cluster.ended(runId);

  assert.equal(run.status, "failed");
  assert.equal((await status(sha, /^failure: Failed at step gate/)).target_url, run.url);
  assert.equal(issueOf(run).title, "Preview failed: Pull request 6");
  assert.ok(!existsSync(deployment));
});

test("a good pull request is reviewed, approved, deployed and reported, although the leader is killed", async () => {
  const { sha, runId, deployment } = await openPullRequest(7, "return price / 2;");
  await status(sha, /^pending: Waiting for approval at step ask/);
  const [approval] = (await cluster.call("GET", "/approvals")).items;
  assert.match(JSON.stringify(approval), /The agent says: Found 0 bugs/);
  assert.ok(!existsSync(deployment));

  await (await cluster.leader()).kill();
  const approved = await cluster.orc(["approval", "approve", approval.id, "--by=reviewer"]);
  assert.equal(approved.code, 0, approved.output);
  const run = await cluster.ended(runId);

  assert.equal(run.status, "completed", run.error?.message);
  assert.equal(readFileSync(deployment, "utf8"), `${sha}\n`);
  const { context, target_url } = await status(sha, /^success/);
  assert.deepEqual([context, target_url], ["orc/preview", run.url]);
  assert.ok(run.url.startsWith(PUBLIC_URL), run.url);
  const { title, description } = issueOf(run);
  assert.deepEqual([title, description], ["Check the preview of pull request 7", "Found 0 bugs"]);
  const { agent } = run.steps.find(({ id }) => id === "review").output;
  assert.equal(agent.costUsd.toFixed(4), (2 * USD_PER_ANSWER).toFixed(4));
  assert.deepEqual(github.violations, []);
});

/** The model searches the checkout, and judges by what the tool has found. */
function review({ turn, toolResults }) {
  if (turn === 0) return { tool: "Grep", input: { pattern: "return", output_mode: "content" } };
  const blocking = toolResults[0].includes("price / 2") ? 0 : 1;
  return { json: { blocking, summary: `Found ${blocking} bugs` } };
}

/** Commits `code` to a new repository, and delivers the pull request. Its script deploys to the file `deployment`. */
async function openPullRequest(number, code) {
  const repository = temporaryFolder();
  const deployment = join(temporaryFolder(), "deployed");
  const env = { PATH: process.env.PATH };
  const git = (...args) => execFileSync("git", args, { cwd: repository, env, encoding: "utf8" }).trim();
  writeFileSync(join(repository, "discount.js"), `${code}\n`);
  writeFileSync(join(repository, "deploy.sh"), `#!/bin/sh\ngit rev-parse HEAD > '${deployment}'\n`, { mode: 0o755 });
  git("init", "--quiet");
  git("add", ".");
  git("-c", "user.name=Test", "-c", "user.email=test@example.test", "commit", "--quiet", "--message=Add a discount");

  const sha = git("rev-parse", "HEAD");
  const body = { ...pullRequest("acme/shop", sha), number };
  body.repository.clone_url = repository;
  return { sha, deployment, runId: await deliver(cluster, "preview/github", SECRET, "pull_request", body) };
}

function status(sha, pattern) {
  return eventually(`the commit shows ${pattern}`, () => {
    const last = github.statuses(sha).at(-1);
    assert.match(`${last.state}: ${last.description}`, pattern);
    return last;
  });
}

/** Returns the only issue that links to the run. */
function issueOf(run) {
  const issues = linear.workspace.issues.filter(({ attachments }) => attachments.some(({ url }) => url === run.url));
  assert.equal(issues.length, 1);
  return issues[0];
}
