// `orc bridge gitlab` against a double of GitLab, and a real node that requires HTTPS and tokens.

import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { after, before, test } from "node:test";

import { Gitlab } from "@gitbeaker/rest";

import { eventually, scope, startCluster } from "./cluster.js";
import { Repository } from "./github/repository.js";
import { refusal } from "./github/server.js";
import { SECRET, SECRET_ENV, decide, storeWorkflows } from "./github/workflows.js";
import { startGitLab } from "./gitlab/double.js";

const PROJECT = { path_with_namespace: "acme/web/shop" };

const file = scope();
let cluster, gitlab, developerToken, bridge;

before(async () => {
  cluster = await startCluster(file, { access: true, env: SECRET_ENV });
  gitlab = await startGitLab(file);
  gitlab.repository = new Repository(PROJECT.path_with_namespace);
  gitlab.repository.commit({ "README.md": "" });
  await storeWorkflows(cluster);
  developerToken = await cluster.token("developer");
  await startBridge();
});
after(() => file.close());

async function startBridge(...flags) {
  const env = { GITLAB_TOKEN: gitlab.token, ORC_TOKEN: developerToken };
  bridge = cluster.start(file, ["bridge", "gitlab", `--api-url=${gitlab.url}/`, ...flags], env);
  await eventually("the bridge starts", () => bridge.output.includes("Reporting runs to GitLab"));
}

const newSha = () => randomBytes(20).toString("hex");

async function deliver(workflow, event, body) {
  const headers = { "x-gitlab-event": event, "x-gitlab-token": SECRET, "idempotency-key": randomUUID() };
  return (await cluster.call("POST", `/hooks/${workflow}/git`, { project: PROJECT, ...body }, headers)).runId;
}

async function push(workflow, { sha = newSha(), branch = "main" } = {}) {
  const body = { object_kind: "push", ref: `refs/heads/${branch}`, after: sha, checkout_sha: sha };
  return { sha, runId: await deliver(workflow, "Push Hook", body) };
}

/** Waits until a commit has exactly these statuses, and returns the last one. */
function shows(sha, ...expected) {
  return eventually(`the commit shows ${expected}`, () => {
    const statuses = gitlab.statuses(sha);
    assert.deepEqual(
      statuses.map(({ ref, status }) => `${ref} ${status}`),
      expected,
    );
    return statuses.at(-1);
  });
}

test("a status only moves forward, and a rerun starts it again", async () => {
  const first = await push("deploy");
  await shows(first.sha, "main running");
  const { sha, runId } = await push("deploy");
  await shows(sha, "main pending");
  await cluster.call("POST", `/runs/${first.runId}/cancel`);
  await shows(first.sha, "main canceled");
  await shows(sha, "main running");
  await decide(cluster, runId, true);
  const approval = await eventually(
    "an approval",
    async () => (await cluster.call("GET", "/approvals")).items[0],
  );
  await cluster.call("POST", `/approvals/${approval.id}/reject`, {});
  const { project, name, description, target_url } = await shows(sha, "main failed");
  assert.deepEqual(
    [project, name, description, target_url],
    ["acme/web/shop", "orc/deploy", "Rejected at step Release", (await cluster.ended(runId)).url],
  );
  assert.deepEqual(
    gitlab.requests.filter(({ status }) => status === 400),
    [],
  );

  const rerun = await cluster.call("POST", `/runs/${runId}/rerun`, {});
  assert.equal((await shows(sha, "main failed", "main running")).target_url, rerun.url);
});

test("tags, branches and the forks of merge requests have their own statuses", async () => {
  const [sha, head] = [newSha(), newSha()];
  await deliver("quick", "Tag Push Hook", {
    object_kind: "tag_push",
    ref: "refs/tags/v1",
    after: head,
    checkout_sha: sha,
  });
  await shows(sha, "v1 success");
  await push("wordy", { sha, branch: "fix/ä" });
  await shows(sha, "v1 success", "fix/ä failed");

  const source = { path_with_namespace: "ann/shop" };
  const object_attributes = { source, target: PROJECT, source_branch: "fix", last_commit: { id: head } };
  await deliver("quick", "Merge Request Hook", { object_kind: "merge_request", object_attributes });
  assert.equal((await shows(head, "fix success")).project, "ann/shop");
});

test("a green run joins the pipeline of a merge request, and does not replace it", async () => {
  const { repository } = gitlab;
  for (const kind of ["head", "merge"]) {
    const [number, branch] = [repository.pulls.length + 1, `with-${kind}`];
    const { after: sha } = repository.commit({ code: kind }, `refs/heads/${branch}`);
    const merged = repository.git("commit-tree", "-p", "main", "-p", sha, "-m", "Merge", `${sha}^{tree}`);
    const ref = `refs/merge-requests/${number}/${kind}`;
    const pipeline = gitlab.addPipeline(kind === "head" ? sha : merged, ref, "merge_request_event");
    repository.pulls.push({ number, sha, branch, author: "dev", isFork: false, pipeline });
    await push("quick", { sha, branch });
    assert.equal((await shows(pipeline.sha, `${ref} success`)).pipeline_id, pipeline.id);
    assert.equal(repository.pulls.at(-1).pipeline, pipeline);
  }
  assert.deepEqual(gitlab.violations, []);
});

test("a status ends in the pipeline where it began, and then in a later one", async () => {
  const { sha } = await push("ci");
  const { pipeline_id } = await shows(sha, "main running");
  const later = gitlab.addPipeline(sha, "main", "push");
  // A newer run does not inherit what the bridge knew, so it has to find the open job.
  await decide(cluster, (await push("ci", { sha })).runId, true);
  await shows(sha, "main success", "main success");
  assert.deepEqual(gitlab.statuses(sha).map((job) => job.pipeline_id), [pipeline_id, later.id]);
});

test("a transition that is repeated after a lost response counts as done", async () => {
  gitlab.intercept = (request, handle) => {
    if (request.method === "GET") return handle(request);
    gitlab.intercept = undefined;
    handle(request);
    return null;
  };
  const { sha, runId } = await push("ci");
  await eventually("GitLab refuses", () =>
    gitlab.requests.some(({ path, status }) => path.endsWith(sha) && status === 400),
  );
  assert.equal(await bridge.kill("SIGTERM"), 0);
  assert.doesNotMatch(bridge.output, /Cannot transition/);
  await decide(cluster, runId, true);
  await startBridge();
  await shows(sha, "main success");
});

test("a newer run replaces a green status that the bridge does not remember", async () => {
  const older = await push("ci");
  // A bridge that crashes just after it has sent the end of a run leaves this state behind.
  (await shows(older.sha, "main running")).status = "success";
  await push("ci", older);
  await shows(older.sha, "main success", "main running");
});

test("narrower flags also apply to the statuses that were open before a restart", async () => {
  const { sha, runId } = await push("ci");
  await shows(sha, "main running");
  await bridge.kill();
  await decide(cluster, runId, true);
  await cluster.ended(runId);
  await startBridge("--workflow=quick");
  // A project is served in order, so the older status would have been sent before this one.
  await shows((await push("quick")).sha, "main success");
  assert.equal(gitlab.statuses(sha).at(-1).status, "running");
  await bridge.kill();
  await startBridge();
  await shows(sha, "main success");
});

test("a protected branch or an unknown commit holds up no other commit", async () => {
  const unknown = newSha();
  gitlab.intercept = (request, handle) => {
    if (request.path.endsWith(unknown)) return refusal(404, "404 Commit Not Found");
    return request.body?.ref === "stable" ? refusal(403, "403 Forbidden") : handle(request);
  };
  await push("quick", { sha: unknown });
  const guarded = await push("quick", { branch: "stable" });
  await shows((await push("quick")).sha, "main success");
  gitlab.intercept = undefined;
  await shows(guarded.sha, "stable success");
});

test("a token that GitLab or the cluster rejects ends the bridge", async () => {
  const table = [
    [{ GITLAB_TOKEN: "wrong" }, /GitLab rejected the credential/],
    [{ GITLAB_TOKEN: gitlab.token, ORC_TOKEN: await cluster.token("viewer") }, /write|developer/],
  ];
  for (const [env, expected] of table) {
    const { code, output } = await cluster.orc(
      ["bridge", "gitlab", `--api-url=${gitlab.url}`, "--name=other"],
      env,
    );
    assert.match(output, expected);
    assert.ok(code > 0, output);
  }
});

test("the double serves the client Gitbeaker", async () => {
  const { Commits } = new Gitlab({ host: new URL(gitlab.url).origin, token: gitlab.token });
  const sha = newSha();
  const set = (state) =>
    Commits.editStatus("acme/shop", sha, state, { name: "a", targetUrl: "https://example.com" });
  assert.equal((await set("running")).target_url, "https://example.com");
  await assert.rejects(set("running"), /Cannot transition status via :run from :running/);
  assert.equal((await set("success")).status, "success");
});
