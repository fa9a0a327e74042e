// A team's repository on a real Gitea, connected to three nodes that require tokens. `dev` owns it, `ann` and `bob`
// review, `guest` may only read, and the cluster has the token of `bot`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { isState, withState } from "../changes/hosts.js";
import { claudeEnvironment } from "../claude/api.js";
import { cluster, log, orc, startWorker } from "../claude/harness.js";
import { eventually } from "../cluster.js";
import { connect, runsOf } from "../gitea/connect.js";
import { startCourier } from "../gitea/courier.js";
import { startGitea } from "../gitea/server.js";
import { taskOf } from "./model.js";

export const CI_STATUS = "orc/ci.yaml (pull request)";
export const UNREVIEWED = /needs a writer's approving review/;
const WITHIN_MS = 600_000;
/** Each probe costs Gitea a few processes of git. */
const PROBE_PAUSE_MS = 1_000;

// The script names the tree of the files that it sees, without trusting the checkout's own `.git`.
const TEST_SCRIPT = `set -e
scratch=$(mktemp -d)
tree=$(export GIT_DIR="$scratch" GIT_WORK_TREE=. && git init -q && git add -A && git write-tree)
rm -rf "$scratch"
echo "testing tree $tree"
for file in src/*.sh tests/*.sh; do . "./$file"; done
echo "passed tree $tree"
`;
const FILES = {
  ".orc/ci.yaml": "name: CI\ntriggers: { pullRequest: {} }\nsteps: [{ id: test, run: sh test.sh }]\n",
  "test.sh": TEST_SCRIPT,
  "src/total.sh": "total() { echo $(($1 + $2)); }\n",
  "tests/total.sh": '[ "$(total 2 3)" = 5 ]\n',
};

export const until = (what, probe) => eventually(what, probe, WITHIN_MS, PROBE_PAUSE_MS);

/** Returns the first workflow file of a page of the manual that contains `text`. */
export function shownIn(page, text) {
  const source = readFileSync(new URL(`../../../${page}`, import.meta.url), "utf8");
  const file = [...source.matchAll(/^```yaml\n(.*?)^```/gms)].map(([, block]) => block).find((block) => block.includes(text));
  assert.ok(file, `${page} shows no file with ${text}`);
  return file;
}

/** Starts a worker for agents and tests, with a disk of its own. */
export function startAgentWorker(t, model, name) {
  return startWorker(t, claudeEnvironment(model.api), [`--name=${name}`, "--allow=agent,run"]);
}

/**
 * `protection` is Gitea's rule for `main`. With `usesActions`, the repository has only `files` and the file for issues.
 * `flags` are those of `orc repo add`, and `setUp(repo)` may run further commands as an administrator.
 * After this call, the test has only a viewer's token for the cluster.
 */
export async function startProject(t, { files = {}, protection = {}, grants = "agent,repo.land", usesActions = false, flags, setUp } = {}) {
  // The courier stands in for a load balancer in front of the nodes.
  const [gitea, courier] = await Promise.all([startGitea(t, { hasActions: usesActions }), startCourier(t, cluster)]);
  const repo = await gitea.repository("shop", { ...(usesActions ? {} : FILES), ".orc/issue.yaml": shownIn("README.md", "repo.land"), ...files });
  const users = {};
  for (const [name, permission] of Object.entries({ ann: "write", bob: "write", guest: "read", bot: "admin" })) {
    await repo.allow((users[name] = await gitea.user(name)), permission);
  }
  if (usesActions) await establish(gitea, repo);
  await repo.call("POST", "/branch_protections", { rule_name: "main", enable_push: true, ...protection });
  const label = await repo.call("POST", "/labels", { name: "agent", color: "#3b4cca" });
  const token = await gitea.token("bot", ["write:repository", "write:issue", "read:user"]);
  startWorker(t, {}, ["--name=repo", "--allow=repo"]);
  await connect(cluster, { url: repo.url, owner: { token } }, [...(flags ?? [`--grant-actions=${grants}`]), ...courier.flags]);
  if (usesActions && !flags) await orc("repo", "set", repo.name, "--agent-fork=auto");
  await setUp?.(repo);
  const asAdmin = { authorization: `Bearer ${cluster.env.ORC_TOKEN}` };
  cluster.env.ORC_TOKEN = await cluster.token("viewer");
  const auditSince = async (seq) => (await cluster.call("GET", `/access/log?since=${seq}&limit=500`, undefined, asAdmin)).items;
  const { seq } = (await auditSince(0)).at(-1);
  return new Project(repo, users, label.id, () => auditSince(seq));
}

/** Moves the repository to an organization that `bot` owns too, gives its CI a secret, and allows only squashes. */
async function establish(gitea, repo) {
  await gitea.call("POST", "/orgs", { username: "acme" });
  const [owners] = await gitea.call("GET", "/orgs/acme/teams");
  for (const name of ["bot", "ann"]) await gitea.call("PUT", `/teams/${owners.id}/members/${name}`);
  await repo.call("POST", "/transfer", { new_owner: "acme" });
  Object.assign(repo, { name: "acme/shop", url: `${gitea.url}/acme/shop` });
  await repo.git("remote", "set-url", "origin", repo.url);
  await repo.call("PUT", "/actions/secrets/UPLOAD_TOKEN", { data: "a-secret-value" });
  const styles = { allow_merge_commits: false, allow_rebase: false, allow_rebase_explicit: false, allow_fast_forward_only_merge: false };
  await repo.call("PATCH", "", { has_pull_requests: true, ...styles, default_merge_style: "squash" });
}

class Project {
  #label;
  #readAudit;
  #lastPush = Promise.resolve();

  constructor(repo, users, label, readAudit) {
    this.repo = repo;
    this.users = users;
    this.#label = label;
    this.#readAudit = readAudit;
  }

  async openIssue(title) {
    return (await this.repo.call("POST", "/issues", { title, body: taskOf(title) })).number;
  }

  /** Adds the label, and returns the id of the run that it starts. */
  async assign(issue) {
    await this.repo.call("POST", `/issues/${issue}/labels`, { labels: [this.#label] });
    return until(`#${issue} has a run`, async () => (await this.runs()).find(({ labels }) => labels.issue === String(issue))?.id);
  }

  runs() {
    return runsOf(cluster, this.repo);
  }

  /** Each pull request has `number`, `body`, `state`, `branch`, `sha`, `isMerged`, `mergedAs`, and the `issue` of its agent. */
  async pulls() {
    const view = async ({ number, body, head, merged, merge_commit_sha }) => ({
      ...withState({ number, body, branch: head.label, sha: head.sha }, await this.repo.call("GET", `/issues/${number}/comments`)),
      ...{ isMerged: merged, mergedAs: merge_commit_sha, issue: Number(head.label.match(/^orc-agent\/issue-(\d+)-/)?.[1]) },
    });
    return Promise.all((await this.repo.call("GET", "/pulls?state=all&limit=50")).map(view));
  }

  /** Waits until the issue's pull request shows a state for a head other than `earlier`. */
  waits(issue, state, earlier) {
    return until(`the pull request of #${issue}: ${state}`, async () => {
      const pull = (await this.pulls()).find((each) => each.issue === issue);
      assert.match(pull.state, state);
      return pull.sha !== earlier && pull.state.includes(pull.sha) && pull;
    });
  }

  /** `event` is `APPROVED`, `REQUEST_CHANGES` or `COMMENT`. */
  review({ number, sha }, author, event, body = "", lines = []) {
    const comments = lines.map(({ path, line, body }) => ({ path, body, new_position: line }));
    return this.repo.call("POST", `/pulls/${number}/reviews`, { event, body, comments, commit_id: sha }, this.users[author]);
  }

  /** Gitea lists a review as a draft while it stores the comments. */
  async reviews({ number }) {
    return (await this.repo.call("GET", `/pulls/${number}/reviews`)).filter(({ state }) => state !== "PENDING");
  }

  say(number, author, body) {
    return this.repo.call("POST", `/issues/${number}/comments`, { body }, this.users[author]);
  }

  async comments(number) {
    return (await this.repo.call("GET", `/issues/${number}/comments`)).filter((comment) => !isState(comment));
  }

  /** Returns the head of a branch on the host. */
  async head(branch = "main") {
    await this.repo.git("fetch", "origin", branch);
    return this.repo.git("rev-parse", `origin/${branch}`);
  }

  /** `dev` pushes a commit, and starts again if the branch has moved meanwhile. */
  push(files, branch = "main") {
    const attempt = async () => {
      await this.repo.git("switch", "--force-create", branch, await this.head(branch));
      return this.repo.push(files, { branch });
    };
    // The commands of the clone must not overlap.
    return (this.#lastPush = this.#lastPush.then(() => eventually(`dev pushes to ${branch}`, attempt)));
  }

  /** Waits for the end of a run, and returns the commit that it has landed. */
  async landed(runId) {
    const run = await until(`${runId} ends`, async () => {
      const report = await cluster.call("GET", `/runs/${runId}`);
      return report.endedAt && report;
    });
    assert.equal(run.status, "completed", run.error?.message);
    const { land } = (await cluster.call("GET", `/runs/${runId}/steps/work`)).output;
    assert.ok(land.merged, JSON.stringify(land));
    return land.commit;
  }

  /** Returns the actions in the audit log since the set-up, without those of workers and the test's own reads. */
  async actsOfPeople() {
    const records = (await this.#readAudit()).map(({ data }) => data);
    return records.filter(({ name, what }) => name !== "worker" && what !== "audit.read").map(({ what }) => what);
  }

  /** Returns each run of the test script, with its `tree` and whether it has `passed`. */
  async testRuns() {
    const all = [];
    for (const { id } of (await this.runs()).filter(({ git }) => git.file === ".orc/ci.yaml")) {
      const text = await log(id, "test");
      const tree = text.match(/testing tree (\w+)/)?.[1];
      if (tree) all.push({ tree, passed: text.includes(`passed tree ${tree}`) });
    }
    return all;
  }
}
