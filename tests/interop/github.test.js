// `orc bridge github` against a real node and a double that is checked with GitHub's OpenAPI description.

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { createAppAuth } from "@octokit/auth-app";
import { request as octokit } from "@octokit/request";

import { eventually, scope, startCluster } from "./cluster.js";
import { deliver, example, newSha, pullRequest, push } from "./github/deliveries.js";
import { startGitHub } from "./github/double.js";
import { refusal, serve } from "./github/server.js";
import { SECRET, SECRET_ENV, decide, storeWorkflows } from "./github/workflows.js";
import { HOST, startRelay } from "./servers.js";

const file = scope();
let cluster;
const doubles = [];

before(async () => {
  cluster = await startCluster(file, {
    env: SECRET_ENV,
    settings: { "public-url": "https://orc.example.com" },
  });
  await storeWorkflows(cluster);
});
after(() => file.close());

/** Starts a double and a bridge. The bridge has the name of an owner, and serves only that owner. */
async function setUp(t, { flags = [], keyType, on = cluster, isStarted = true } = {}) {
  const github = await startGitHub(t);
  const owner = `owner${doubles.push(github)}`;
  const args = [
    "bridge",
    "github",
    `--api-url=${github.url}`,
    `--name=${owner}`,
    `--repo=${owner}/*`,
    ...flags,
  ];
  if (keyType) {
    writeFileSync(join(on.folder, `${owner}.pem`), github.app.key(keyType));
    args.push(`--app-id=${github.app.id}`, `--app-key=${owner}.pem`);
  }
  const world = {
    github,
    owner,
    repository: `${owner}/shop`,
    async start(env = {}) {
      world.bridge = on.start(t, args, keyType ? env : { GITHUB_TOKEN: github.token, ...env });
      await eventually("the bridge starts", () => world.bridge.output.includes("Reporting runs to GitHub"));
    },
    send: (workflow, event, body) => deliver(on, `${workflow}/git`, SECRET, event, body),
    async push(workflow, { sha = newSha(), repository = world.repository } = {}) {
      return { sha, runId: await world.send(workflow, "push", push(repository, sha)) };
    },
    /** Waits until the latest status or check of a commit matches, and returns it. */
    shows: (sha, pattern) =>
      eventually(`the commit shows ${pattern}`, () => {
        const last = (keyType ? github.checks(sha) : github.statuses(sha)).at(-1);
        const state = last.state ?? last.conclusion ?? last.status;
        assert.match(`${state}: ${last.description ?? last.output.title}`, pattern);
        return last;
      }),
    /** A repository is served in order, so earlier changes have been sent once a later run is reported. */
    settled: async () => world.shows((await world.push("quick")).sha, /^success/),
  };
  if (isStarted) await world.start();
  return world;
}

const approve = async (runId) => {
  const { items } = await cluster.call("GET", "/approvals");
  await cluster.call("POST", `/approvals/${items.find((item) => item.runId === runId).id}/approve`, {
    by: "ann",
  });
};
const isWrite = ({ method, path }) => method !== "GET" && path.startsWith("/repos/");

describe("commit statuses", { concurrency: 4 }, () => {
  test("a commit shows each stage of its run once, with a link", async (t) => {
    const { github, owner, repository, push, shows } = await setUp(t);
    const first = await push("deploy");
    await shows(first.sha, /^pending: Running$/);
    const { sha, runId } = await push("deploy");
    await shows(sha, /^pending: Queued$/);
    await cluster.call("POST", `/runs/${first.runId}/cancel`);
    await shows(first.sha, /^error: Cancelled$/);
    await shows(sha, /^pending: Running$/);
    await decide(cluster, runId, true);
    await shows(sha, /^pending: Waiting for approval at step Release$/);
    await approve(runId);
    const last = await shows(sha, /^success: Completed in \d/);

    const { url } = await cluster.ended(runId);
    assert.match(url, /^https:\/\/orc\.example\.com\//);
    assert.deepEqual([last.repository, last.context, last.target_url], [repository, `${owner}/deploy`, url]);
    const descriptions = github.statuses(sha).map(({ description }) => description);
    descriptions.forEach((text, index) => assert.notEqual(text, descriptions[index - 1]));
  });

  test("an ending names its step, within GitHub's limits", async (t) => {
    const { push, shows } = await setUp(t);
    const names = ["ci", "gate", "slow", "late", "wordy"];
    const [failed, gated, slow, late, wordy] = await Promise.all(names.map((name) => push(name)));
    for (const { runId } of [failed, gated]) await decide(cluster, runId, false);
    await shows(failed.sha, /^failure: Failed at step Unit tests$/);
    await shows(gated.sha, /^success: Gated at step Unit tests$/);
    await shows(slow.sha, /^failure: Failed at step Build$/);
    await shows(late.sha, /^failure: Timed out/);
    const { description } = await shows(wordy.sha, /^failure: Failed at step @ann .*äx+…$/);
    assert.equal([...description].length, 140);
  });

  test("a step in a block is named, and a tolerated failure is not", async (t) => {
    const { push, shows } = await setUp(t);
    const { sha, runId } = await push("nested");
    await shows(sha, /^pending: Running$/);
    await decide(cluster, runId, true);
    const { approvalId } = await eventually("the run waits for an approval", async () => {
      const { pipeline } = await cluster.call("GET", `/runs/${runId}`);
      return pipeline.innerSteps.find((step) => step.approvalId);
    });
    await shows(sha, /^pending: Waiting for approval at step Sign off$/);
    await cluster.call("POST", `/approvals/${approvalId}/reject`, { by: "ann" });
    await shows(sha, /^failure: Rejected at step Sign off$/);
  });

  test("pull requests and merge groups have a commit, and a deleted branch has none", async (t) => {
    const { github, repository, send, shows, settled } = await setUp(t);
    const [head, merged] = [newSha(), newSha()];
    const [deleted, group] = [example("push", (body) => body.deleted), example("merge_group")];
    deleted.repository.full_name = group.repository.full_name = repository;
    group.merge_group.head_sha = merged;
    await send("quick", "push", deleted);
    await send("quick", "pull_request", pullRequest(repository, head));
    await send("quick", "merge_group", group);
    for (const sha of [head, merged]) assert.equal((await shows(sha, /^success/)).repository, repository);
    await settled();
    assert.equal(new Set(github.state.statuses.map(({ sha }) => sha)).size, 3);
  });

  test("a rerun takes over the status, and an older run cannot take it back", async (t) => {
    const { github, push, shows, settled } = await setUp(t);
    const older = await push("ci");
    const { sha, runId } = await push("ci", older);
    await decide(cluster, runId, false);
    await shows(sha, /^failure/);
    await decide(cluster, older.runId, true);
    await cluster.ended(older.runId);
    await settled();
    assert.equal(github.statuses(sha).at(-1).state, "failure");

    const rerun = await cluster.call("POST", `/runs/${runId}/rerun`);
    await shows(sha, /^pending/);
    await decide(cluster, rerun.runId, true);
    assert.equal((await shows(sha, /^success/)).target_url, rerun.url);
    assert.equal(new Set(github.statuses(sha).map(({ context }) => context)).size, 1);
  });

  test("a caller chooses the commit only with --trust-labels, and never for an inline workflow", async (t) => {
    for (const flags of [[], ["--trust-labels"]]) {
      const world = await setUp(t, { flags: [...flags, "--workflow=qu*"] });
      const labels = (sha) => ({ "github.repo": world.repository, "github.sha": sha });
      const [labelled, refused] = [newSha(), newSha()];
      const body = push(world.repository, refused);
      const trigger = { type: "webhook", headers: { "x-github-event": "push" }, body };
      const definition = { name: "quick", steps: [{ id: "fine", condition: "true" }] };
      await cluster.call("POST", "/runs?wait=30000", { workflow: "quick", labels: labels(labelled) });
      await cluster.call("POST", "/runs", { definition, labels: labels(refused) });
      await cluster.call("POST", "/runs", { workflow: "quick", trigger, labels: { "orc.delivery": "1" } });
      await world.push("wordy", { sha: refused });
      await world.push("quick", { sha: refused, repository: "stranger/shop" });
      await world.settled();
      assert.deepEqual(world.github.statuses(refused), []);
      assert.equal(world.github.statuses(labelled).length > 0, flags.length > 0);
    }
  });

  test("a killed bridge reports the runs that ended, began or were deleted without it", async (t) => {
    const world = await setUp(t);
    const [ended, deleted] = [await world.push("ci"), await world.push("ci")];
    for (const { sha } of [ended, deleted]) await world.shows(sha, /^pending/);
    await world.bridge.kill();
    for (const { runId } of [ended, deleted]) await decide(cluster, runId, true);
    await cluster.ended(deleted.runId);
    await cluster.call("DELETE", `/runs/${deleted.runId}`);
    const begun = await world.push("quick");
    await world.start();
    for (const { sha } of [ended, begun]) await world.shows(sha, /^success/);
    await world.shows(deleted.sha, /^error: The run was deleted/);

    assert.equal(await world.bridge.kill("SIGTERM"), 0);
    const count = world.github.statuses(ended.sha).length + world.github.statuses(begun.sha).length;
    await world.start();
    await world.settled();
    assert.equal(world.github.statuses(ended.sha).length + world.github.statuses(begun.sha).length, count);
  });

  test("a stop while the bridge records a status does not repeat that status", async (t) => {
    const world = await setUp(t, { isStarted: false });
    const relay = await startRelay(t, cluster.nodes[0].port, 0);
    await world.start({ ORC_ADDR: `http://${HOST}:${relay.port}` });
    let mend;
    world.github.intercept = (request, handle) => {
      if (request.body?.state === "success") mend ??= relay.cut();
      return handle(request);
    };
    const { sha } = await world.push("quick");
    await world.shows(sha, /^success/);
    // The pauses place the signal inside the failing write. A correct bridge passes with any timing.
    await sleep(200);
    const stopped = world.bridge.kill("SIGTERM");
    await sleep(100);
    mend();
    assert.equal(await stopped, 0);
    await world.start();
    await world.settled();
    assert.equal(world.github.statuses(sha).filter(({ state }) => state === "success").length, 1);
  });

  test("the first start reports the live runs, but not the history", async (t) => {
    const world = await setUp(t, { isStarted: false });
    const [ended, live] = [await world.push("quick"), await world.push("ci")];
    await cluster.ended(ended.runId);
    await world.start();
    await world.shows(live.sha, /^pending/);
    await world.settled();
    assert.deepEqual(world.github.statuses(ended.sha), []);
  });

  test("a rate limit stops all requests, and the newest status follows it", async (t) => {
    const { github, owner, push, shows } = await setUp(t);
    let limited;
    github.intercept = (request, handle) => {
      if (limited) return handle(request);
      limited = request;
      return refusal(403, "You have exceeded a secondary rate limit", { "retry-after": "2" });
    };
    const first = await push("ci");
    await eventually("the limit is reached", () => limited);
    await decide(cluster, first.runId, true);
    const other = await push("quick", { repository: `${owner}/other` });
    for (const { sha } of [first, other]) await shows(sha, /^success/);
    assert.ok(github.requests[github.requests.indexOf(limited) + 1].at - limited.at >= 2_000);
  });

  test("a repository that fails or hangs holds up no other, and catches up", async (t) => {
    const world = await setUp(t);
    const { github, owner } = world;
    let release;
    const released = new Promise((resolve) => (release = resolve));
    github.intercept = (request, handle) => {
      if (request.path.includes("/hidden/")) return refusal(404, "Not Found");
      return request.path.includes("/hanging/") ? released : handle(request);
    };
    const stuck = [];
    for (const name of ["hidden", "hanging"])
      stuck.push(await world.push("ci", { repository: `${owner}/${name}` }));
    await world.settled();
    await eventually("a warning names the repository", () =>
      /hidden.*404 Not Found/.test(world.bridge.output),
    );
    for (const { runId } of stuck) await decide(cluster, runId, true);
    github.intercept = undefined;
    release(refusal(502, "Bad Gateway"));
    for (const { sha } of stuck) await world.shows(sha, /^success/);
    assert.ok(!world.bridge.output.includes(github.token));
  });

  test("a status follows a renamed repository, but not to another server or in a circle", async (t) => {
    const { github, bridge, owner, push, shows } = await setUp(t);
    const other = await serve(t, "/api/v3", () => refusal(404, "Not Found"));
    github.intercept = (request, handle) => {
      const base = { old: github.url, circle: github.url, away: other.url }[request.path.split("/")[3]];
      if (!base) return handle(request);
      return refusal(307, "Moved", { location: base + request.path.replace("/old/", "/new/") });
    };
    const { sha } = await push("quick", { repository: `${owner}/old` });
    assert.equal((await shows(sha, /^success/)).repository, `${owner}/new`);
    for (const name of ["away", "circle"]) {
      await push("quick", { repository: `${owner}/${name}` });
      await eventually("a warning names the redirect", () => bridge.output.match(`${name}.*307 Temporary`));
    }
    assert.deepEqual(other.requests, []);
  });

  test("a bridge outlives its node, and lists the runs whose events are gone", async (t) => {
    const own = await startCluster(t, { env: SECRET_ENV });
    await storeWorkflows(own);
    const world = await setUp(t, { on: own });
    const open = await world.push("ci");
    await world.shows(open.sha, /^pending/);
    await own.nodes[0].kill();
    await own.nodes[0].start();
    await decide(own, open.runId, true);
    await world.shows(open.sha, /^success/);

    await world.bridge.kill();
    const missed = await world.push("quick");
    // A position outside the stored events is what a bridge finds after they were deleted.
    const key = `/state/keys/bridge.github.${world.owner}.cursor`;
    const { value } = await own.call("GET", key);
    await own.call("PUT", key, { value: { ...value, seq: 1e9 } });
    await world.start();
    await world.shows(missed.sha, /^success/);
  });
});

describe("checks", { concurrency: 4 }, () => {
  test("an app updates one check for a run, and a rerun gets a new one", async (t) => {
    const { github, push, shows } = await setUp(t, { keyType: "pkcs1" });
    const { sha, runId } = await push("ci");
    await shows(sha, /^in_progress: Running$/);
    await decide(cluster, runId, false);
    const check = await shows(sha, /^failure: Failed at step Unit tests$/);
    const run = await cluster.ended(runId);
    assert.deepEqual(
      [check.external_id, check.details_url, check.completed_at],
      [runId, run.url, run.endedAt],
    );
    assert.match(check.output.summary, /^- `Unit tests`: failed .*\(`CONDITION_FALSE`\)$/m);

    const rerun = await cluster.call("POST", `/runs/${runId}/rerun`);
    await decide(cluster, rerun.runId, true);
    await shows(sha, /^success/);
    assert.deepEqual(
      github.checks(sha).map(({ conclusion }) => conclusion),
      ["failure", "success"],
    );
    assert.equal(github.state.tokens.size, 1);
  });

  test("no check stays open after a lost response, a newer run or a crash", async (t) => {
    const world = await setUp(t, { keyType: "pkcs8" });
    const { github } = world;
    github.intercept = (request, handle) => {
      const answer = handle(request);
      if (!isWrite(request)) return answer;
      github.intercept = undefined;
      return null;
    };
    const { sha } = await world.push("gate");
    await world.shows(sha, /^in_progress/);
    const { runId } = await world.push("gate", { sha });
    await eventually("the newer run has the check", () => github.checks(sha)[0].external_id === runId);
    await world.bridge.kill();
    await decide(cluster, runId, false);
    await world.start();
    await world.shows(sha, /^neutral: Gated/);
    assert.equal(github.checks(sha).length, 1);
  });

  test("the app's key is read again from its file", async (t) => {
    const { github, owner, push, shows } = await setUp(t, { keyType: "pkcs1" });
    const keyFile = join(cluster.folder, `${owner}.pem`);
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    writeFileSync(keyFile, privateKey.export({ type: "pkcs8", format: "pem" }));
    const { sha } = await push("quick");
    await eventually("the other key is rejected", () => github.requests.some(({ status }) => status === 401));
    writeFileSync(keyFile, github.app.key("pkcs1"));
    await shows(sha, /^success/);
  });

  test("a token is replaced after it was revoked, and before it ends", async (t) => {
    const { github, settled } = await setUp(t, { keyType: "pkcs1" });
    await settled();
    github.state.tokens.clear();
    github.tokenLifetimeMs = 200_000;
    await settled();
    const count = github.state.tokens.size;
    await settled();
    assert.ok(github.state.tokens.size > count);
    assert.equal(github.requests.filter(({ status }) => status === 401).length, 1);
  });
});

test("all requests and answers so far follow GitHub's description", () => {
  assert.deepEqual(
    doubles.flatMap(({ violations }) => violations),
    [],
  );
});

test("a wrong flag or credential ends the bridge with the cause", async (t) => {
  const github = await startGitHub(t);
  const url = `--api-url=${github.url}`;
  const table = [
    [[url], {}, /GITHUB_TOKEN is not set/],
    [
      [url],
      { GITHUB_TOKEN: "hunter2" },
      /GitHub rejected the credential \(401 Unauthorized: Bad credentials\)/,
    ],
    [[`${url}/wrong`], { GITHUB_TOKEN: "hunter2" }, /is not the API of GitHub/],
    [[url.replace("//", "//ann:hunter2@")], { GITHUB_TOKEN: "a" }, /no user, password or query/],
    [[url, "--app-id=1"], { GITHUB_APP_KEY: "hunter2" }, /not an unencrypted RSA key/],
    [[url, "--app-id=1"], { GITHUB_APP_KEY: github.app.key("pkcs1") }, /rejected the credential/],
  ];
  for (const [flags, env, expected] of table) {
    const { code, output } = await cluster.orc(["bridge", "github", ...flags], env);
    assert.match(output, expected);
    assert.ok(code > 0 && !/hunter2|PRIVATE/.test(output), output);
  }
});

test("the double serves GitHub's own client", async (t) => {
  const github = await startGitHub(t);
  const request = octokit.defaults({ baseUrl: github.url });
  const [commit, headers] = [
    { owner: "acme", repo: "shop", sha: newSha() },
    { authorization: `token ${github.token}` },
  ];
  const setStatus = (state) =>
    request("POST /repos/{owner}/{repo}/statuses/{sha}", { ...commit, state, headers });
  assert.equal((await setStatus("success")).data.state, "success");

  const { hook } = createAppAuth({
    appId: github.app.id,
    privateKey: github.app.key("pkcs8"),
    installationId: 1,
    request,
  });
  const asApp = (route, fields) =>
    request(route, { owner: "acme", repo: "shop", ...fields, request: { hook } });
  await asApp("GET /repos/{owner}/{repo}/installation");
  const created = await asApp("POST /repos/{owner}/{repo}/check-runs", { name: "a", head_sha: commit.sha });
  const ending = { check_run_id: created.data.id, status: "completed", conclusion: "success" };
  await asApp("PATCH /repos/{owner}/{repo}/check-runs/{check_run_id}", ending);
  const listed = await asApp("GET /repos/{owner}/{repo}/commits/{ref}/check-runs", {
    ref: commit.sha,
    check_name: "a",
  });
  assert.equal(listed.data.check_runs[0].conclusion, "success");
  assert.deepEqual(github.violations, []);
  await assert.rejects(setStatus("green"), { status: 422 });
});
