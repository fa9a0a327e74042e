// Runs the script for a person's scratch repository against the double, where Actions really execute the tests.

import assert from "node:assert/strict";
import { test } from "node:test";

import { runTests } from "./changes/node-tests.js";
import { startGitHub } from "./github/double.js";
import { operation } from "./github/openapi.js";
import { Repository } from "./github/repository.js";
import { tryRepository } from "./github/scratch.js";
import { patternOf } from "./github/server.js";

const TOKEN_OF_ANN = "the-token-of-ann";
/** The writes that the double has only for the cluster's account, or not at all. */
const WRITES = {
  "PATCH /repos/{owner}/{repo}": (github, body) => (github.settings = body),
  "PUT /repos/{owner}/{repo}/contents/{path}": ({ repository }, { content }, { path }) => ({ commit: { sha: repository.commit({ [path]: atob(content) }).after } }),
  "POST /repos/{owner}/{repo}/issues": ({ repository: { issues } }, { body }) =>
    issues.push({ number: issues.length + 1, body, author: "ann", sender: "ann", at: new Date().toISOString(), comments: [] }),
  "POST /repos/{owner}/{repo}/pulls/{pull_number}/reviews": ({ repository }, { commit_id: commit }, { pull_number }) =>
    (repository.pulls[pull_number - 1].reviews = [{ author: "ann", isVeto: false, commit }]),
};

test("the script for a scratch repository passes", async (t) => {
  const github = await startGitHub(t);
  const repository = (github.repository = new Repository("ann/scratch"));
  repository.commit({ "README.md": "Scratch" });
  repository.writers.push("ann");
  // No issue may have the number of a pull request.
  repository.issues.length = 100;
  github.intercept = (request, handle) => (request.headers.authorization?.endsWith(TOKEN_OF_ANN) ? answerAnn(github, request, handle) : handle(request));
  runActions(t, github);

  const url = new URL(`/${repository.name}`, github.url).href;
  await tryRepository(t, { url, token: TOKEN_OF_ANN, repoToken: github.token, pauseMs: 300, say: (text) => t.diagnostic(text) });
  assert.equal(repository.git("ls-tree", "--name-only", "main", "broken", "fix", "moved"), "fix\nmoved");
  // A check of the token's rights sends requests without a title.
  assert.deepEqual(github.violations.filter((text) => !/^POST \S+\/(issues|pulls): /.test(text)), []);
});

function answerAnn(github, request, handle) {
  for (const [route, write] of Object.entries(WRITES)) {
    const parameters = patternOf(route).exec(`${request.method} ${request.path}`)?.groups;
    if (!parameters) continue;
    github.violations.push(...operation(route).checkRequest(request.query, request.body).map((finding) => `${route}: ${finding}`));
    return { status: 200, body: write(github, request.body, parameters) };
  }
  return handle({ ...request, headers: { ...request.headers, authorization: `Bearer ${github.token}` } });
}

function runActions(t, github) {
  const [{ repository }, tested] = [github, new Set()];
  async function start(sha, event) {
    if (tested.has(sha) || !repository.file(sha, ".github/workflows/ci.yml")) return;
    tested.add(sha);
    const run = github.startRun(sha, "ci.yml", event);
    const { isGreen, lines } = await runTests(repository.folder, sha);
    run.job("test", isGreen ? "success" : "failure", { log: lines });
    run.end(isGreen ? "success" : "failure");
  }
  const timer = setInterval(() => {
    start(repository.git("rev-parse", "main"), "push");
    for (const { sha } of repository.pulls) start(sha, "pull_request");
  }, 500);
  t.after(() => clearInterval(timer));
}
