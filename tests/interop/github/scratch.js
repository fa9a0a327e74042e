// Lands one change beside GitHub Actions, and prints each step. README.md says how to run it against the real GitHub.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { testFile } from "../changes/node-tests.js";
import { eventually, scope, startCluster } from "../cluster.js";

const WITHIN_MS = 900_000;
const WORKFLOW = ".github/workflows/ci.yml";
const FILES = {
  "price.test.js": testFile("the price keeps its tax", `!require("node:fs").existsSync("broken")`),
  ".orc/land.yaml": readFileSync(new URL("../changes/land.yaml", import.meta.url), "utf8"),
  [WORKFLOW]: `name: CI
on: { push: { branches: [main] }, pull_request: {} }
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: node --test
`,
};
/** The scripted agent breaks the test, and repairs it in its second round. */
const TASK = "if [ $round = 0 ]; then echo > broken; else rm -f broken; fi; echo > fix";

/** `token` is the person's. `orc` uses `repoToken`, or the app that `flags` name. */
export async function tryRepository(t, { url, token, repoToken, flags = [], pauseMs = 5_000, say = console.log }) {
  const { hostname, origin, pathname } = new URL(url);
  const [name, api] = [pathname.slice(1), hostname === "github.com" ? "https://api.github.com" : `${origin}/api/v3`];
  async function call(method, path, body) {
    const headers = { authorization: `Bearer ${token}`, "user-agent": "orc-scratch", "content-type": "application/json" };
    const response = await fetch(`${api}/repos/${name}${path}`, { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(60_000) });
    assert.ok(response.ok, `${method} ${path}: ${response.status} ${await response.clone().text()}`);
    return response.json();
  }
  const add = async (path, text) => (await call("PUT", `/contents/${path}`, { message: `Add ${path}`, content: btoa(text) })).commit.sha;
  const until = (what, probe) => say(`waiting until ${what}`) ?? eventually(what, probe, WITHIN_MS, pauseMs);

  say("setting the repository up");
  assert.equal((await call("GET", "")).default_branch, "main");
  assert.deepEqual((await call("GET", "/pulls?state=all")).length, 0, "the repository is not new");
  await call("PATCH", "", { allow_squash_merge: true, allow_merge_commit: false, allow_rebase_merge: false });
  for (const [path, text] of Object.entries(FILES)) await add(path, text);

  const cluster = await startCluster(t);
  cluster.start(t, ["worker", "--allow=repo,run", "--agent=sh=sh"]);
  const added = await cluster.orc(["repo", "add", url, "--poll=5s", "--grant-actions=agent,repo.land", ...flags], repoToken && { ORC_REPO_TOKEN: repoToken });
  assert.equal(added.code, 0, added.output);
  await until("the verdict of main has the workflow", async () => (await cluster.orc(["repo", "verdicts", name])).output.includes(`${WORKFLOW} passed`));
  const { output: report } = await cluster.orc(["repo", "check", name, "--create-labels"]);
  say(report);
  for (const finding of [/ci.yml tests each commit/, /may read checks/, /the host's `squash`/]) assert.match(report, finding);

  await call("POST", "/issues", { title: "Fix the price", body: TASK, labels: ["agent"] });
  const { number } = await until("the agent opens a pull request", async () => (await call("GET", "/pulls"))[0]);
  const comment = async (pattern) => (await call("GET", `/issues/${number}/comments`)).find(({ body }) => pattern.test(body));
  await until("the agent quotes the failed test from the job's log", () => comment(/^Done.*- the price keeps its tax/s));
  const head = await until("the second round asks for a review", async () => {
    const { sha } = (await call("GET", `/pulls/${number}`)).head;
    const { message } = await call("GET", `/git/commits/${sha}`);
    return message.startsWith("Revise") && (await comment(new RegExp(`approving review.*${sha.slice(0, 12)}`))) && sha;
  });

  const tip = await add("moved", "The queue must test this file too.\n");
  await call("POST", `/pulls/${number}/reviews`, { event: "APPROVE", commit_id: head });
  await until("the pull request is merged", () => comment(/Merged as/));
  const { parents } = await call("GET", `/git/commits/${(await call("GET", `/pulls/${number}`)).merge_commit_sha}`);
  assert.deepEqual(parents.map(({ sha }) => sha), [tip], "the result is no squash on the tested commit");
  say("passed");
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [url, ...flags] = process.argv.slice(2);
  const { GITHUB_TOKEN: token, ORC_REPO_TOKEN: repoToken } = process.env;
  assert.ok(url && token && (repoToken || flags.length > 0), "name a repository and both accounts, as tests/interop/README.md shows");
  const t = scope();
  await tryRepository(t, { url, token, repoToken, flags }).finally(() => t.close());
}
