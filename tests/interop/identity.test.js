// Identity tokens. `jose` takes the place of a cloud: it knows only the issuer's address and the audience.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { createRemoteJWKSet, customFetch, jwtVerify } from "jose";

import { eventually, scope, startCluster } from "./cluster.js";
import { connect, pathOf, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";
import { Repository } from "./github/repository.js";

const ISSUER = "https://id.example.test/orc";
const AUDIENCE = "cloud.example.test";
const UNKNOWN_KEY = { code: "ERR_JWKS_NO_MATCHING_KEY" };
const READS_TOKEN = { env: { TOKEN: "${{ secrets.ORC_ID_TOKEN }}" }, retry: { limit: 1 } };

async function orc(cluster, ...args) {
  const { code, output } = await cluster.orc(args);
  assert.equal(code, 0, output);
  return output;
}

/** Acts as the proxy at the issuer's address, which passes a request without a credential to a running node. */
async function published(cluster, url) {
  assert.ok(url.startsWith(`${ISSUER}/`), url);
  const { status, text } = await cluster.request("GET", url.replace(ISSUER, "/../.."), undefined, { authorization: "" });
  return new Response(text, { status });
}

const discover = async (cluster) => (await published(cluster, `${ISSUER}/.well-known/openid-configuration`)).json();

/** Returns a verifier that keeps the keys of its first call. */
async function verifier(cluster) {
  const { issuer, jwks_uri: address, id_token_signing_alg_values_supported: algorithms } = await discover(cluster);
  assert.equal(issuer, ISSUER);
  const options = { [customFetch]: (url) => published(cluster, url), cooldownDuration: Infinity };
  const keys = createRemoteJWKSet(new URL(address), options);
  return (token, wanted) => jwtVerify(token, keys, { issuer, algorithms, audience: AUDIENCE, ...wanted });
}

const verify = async (cluster, ...args) => (await verifier(cluster))(...args);

// The worker is played here, so the tests see what leaves the node, and only the node hides anything.
describe("three nodes and Gitea", () => {
  const shared = scope();
  const reader = (id, fields) => ({ id, run: "x", image: "base", continueOnError: true, ...READS_TOKEN, ...fields });
  const steps = [
    reader("deploy", { environment: "live", timeout: "10m" }),
    reader("outside"),
    reader("plain", { environment: "plain" }),
    { id: "call", environment: "live", workflow: "publish", secrets: ["ORC_ID_TOKEN"], continueOnError: true },
  ];
  const triggers = { push: { branches: ["main", "side"] }, pullRequest: {} };
  const file = JSON.stringify({ name: "CI", triggers, checkout: false, workspace: false, steps });
  let gitea, cluster, repo, first;

  before(async () => {
    [gitea, cluster] = await Promise.all([startGitea(shared), startCluster(shared, { size: 3, access: true })]);
    repo = await gitea.repository("shop");
    await connect(cluster, repo, ["--grant-workflows=publish"]);
    const called = { name: "publish", secrets: ["ORC_ID_TOKEN"], steps: [{ id: "inner", run: "x", ...READS_TOKEN }] };
    await cluster.call("PUT", "/workflows/publish", called);
    await orc(cluster, "identity", "enable", `--issuer=${ISSUER}/`);
    await orc(cluster, "repo", "env", "set", repo.name, "live", `--audience=${AUDIENCE}`);
    await orc(cluster, "repo", "env", "set", repo.name, "live", "--branches=main", "--approvers=admin");
    await orc(cluster, "repo", "env", "set", repo.name, "plain");
    first = await work((await runOf(cluster, repo, await repo.push({ ".orc/ci.yaml": file }))).id);
  });
  after(() => shared.close());

  /** Approves and executes a run. Returns it with the tasks that the worker got, and the errors of its steps. */
  async function work(id) {
    const labels = { "orc.setup": "1", "orc.script": "2", "orc.checkout": "1", "orc.container": "true", "orc.forks": "true" };
    await cluster.call("PUT", "/components/worker", { type: "worker", capabilities: ["run"], slots: 4, labels });
    const tasks = [];
    const run = await eventually(`${id} ends`, async () => {
      for (const request of (await cluster.call("GET", "/approvals")).items) {
        await cluster.call("POST", `/approvals/${request.id}/approve`, {});
      }
      for (const { taskId, token, payload } of (await cluster.call("POST", "/components/worker/poll", { wait: 50 })).tasks) {
        const text = `got ${payload.env.TOKEN}.`;
        tasks.push({ taskId, value: payload.env.TOKEN });
        await cluster.call("POST", `/tasks/${taskId}/logs?token=${token}`, { text }, { "content-type": "application/x-ndjson" });
        await cluster.call("POST", `/tasks/${taskId}/complete`, { token, output: { text } });
      }
      const found = await cluster.call("GET", `/runs/${id}`);
      return found.endedAt && found;
    });
    const errors = Object.fromEntries(run.steps.map((step) => [step.id, step.error?.message]));
    return { run, tasks, errors, token: tasks[0]?.value };
  }

  const deployAgain = async () => work((await cluster.call("POST", `/runs/${first.run.id}/rerun`, {})).runId);

  test("a token names the repository, the environment, the commit and the approver", async () => {
    const { payload } = await verify(cluster, first.token);
    const { iat, nbf, exp, jti, ...facts } = payload;
    const sub = `repo:dev/shop@${(await repo.call("GET", "")).id}:environment:live`;
    assert.deepEqual(facts, {
      ...{ iss: ISSUER, aud: AUDIENCE, sub, repo: "dev/shop", environment: "live", ref: "refs/heads/main" },
      ...{ sha: first.run.git.sha, file: ".orc/ci.yaml", event: "push", run: first.run.id, approved_by: "admin" },
    });
    assert.ok(jti && nbf < iat && exp - iat > 500 && exp - iat <= 600, JSON.stringify(payload));
    assert.deepEqual(Object.keys(payload).sort(), (await discover(cluster)).claims_supported.sort());
    assert.equal((await cluster.call("GET", `${pathOf(repo)}/environments`)).items[0].subject, sub);
    await assert.rejects(verify(cluster, first.token, { audience: "other" }), { claim: "aud" });
  });

  test("other steps, an environment without an audience and a called workflow get none", () => {
    assert.equal(first.tasks.length, 1);
    assert.match(first.errors.outside, /give the step an `environment`/);
    assert.match(first.errors.plain, /orc repo env set dev\/shop plain --audience/);
    assert.match(first.errors.call, /a stored workflow gets no identity token/);
  });

  test("the node hides a token in logs and outputs", async () => {
    const task = `/tasks/${first.tasks[0].taskId}`;
    for (const path of [`${task}/logs`, `/runs/${first.run.id}`, "/events?since=0&limit=500"]) {
      const text = JSON.stringify(await cluster.call("GET", path));
      if (!path.startsWith("/events")) assert.match(text, /got \*\*\*\./, path);
      for (const part of first.token.split(".")) assert.ok(!text.includes(part), path);
    }
  });

  test("an excluded branch and a fork's main get none", async () => {
    const side = await work((await runOf(cluster, repo, await repo.push({}, { branch: "side" }))).id);
    assert.match(side.errors.deploy, /refs\/heads\/side may not deploy/);
    const user = await gitea.user("ann");
    await repo.allow(user, "write");
    const fork = await repo.fork(user);
    await fork.push({ name: "fork" });
    const pr = await repo.pullRequest("main", { from: fork });
    const pulled = await work((await runOf(cluster, repo, fork.head, { pr })).id);
    assert.match(pulled.errors.deploy, /a pull request cannot deploy/);
    assert.match(pulled.errors.outside, /a fork gets no identity token/);
    assert.deepEqual([...side.tasks, ...pulled.tasks], []);
  });

  test("a stored secret with the same name keeps its value", async () => {
    const path = "/secrets/dev%2Fshop:ORC_ID_TOKEN";
    await cluster.call("PUT", path, { value: "stored" });
    assert.deepEqual((await deployAgain()).tasks.map(({ value }) => value), Array(4).fill("stored"));
    await cluster.call("DELETE", path);
  });

  test("a repository's operator cannot move a subject away from reserved workers", async () => {
    const path = `${pathOf(repo)}/environments/reserved`;
    await cluster.token("worker");
    await cluster.call("PUT", path, { workers: "worker" });
    const { token } = await cluster.call("POST", "/access/tokens", { name: "team", roles: ["operator"], repos: ["*"] });
    const remove = () => cluster.request("DELETE", path, undefined, { authorization: `Bearer ${token}` });
    assert.equal((await remove()).status, 403);
    await cluster.call("PUT", path, { workers: "" });
    assert.equal((await remove()).status, 204);
  });

  test("old and new tokens are valid across a rotation and a failover", async () => {
    await orc(cluster, "identity", "rotate");
    const [old, next] = (await cluster.call("GET", "/identity")).keys;
    const cached = await verifier(cluster);
    assert.equal((await cached((await deployAgain()).token)).protectedHeader.kid, old.id);

    assert.match(await orc(cluster, "identity", "rotate", "--now"), /retired.*\n.*signing/);
    await (await cluster.leader()).kill();
    await cluster.leader();
    const { token } = await deployAgain();
    for (const check of [cached, await verifier(cluster)]) {
      assert.equal((await check(token)).protectedHeader.kid, next.id);
      assert.equal((await check(first.token)).protectedHeader.kid, old.id);
    }
  });

  test("disabling withdraws all keys", async () => {
    const check = await verifier(cluster);
    await orc(cluster, "identity", "disable", "--yes");
    await assert.rejects(check(first.token), UNKNOWN_KEY);
    assert.match((await deployAgain()).errors.deploy, /orc identity enable/);
    const { items } = await cluster.call("GET", "/access/log?what=identity.*");
    assert.deepEqual(items.map(({ data }) => data.what.split(".")[1]).sort(), ["disable", "enable", "rotate", "rotate"]);
  });

  test("a node without a quorum does not claim that there are no keys", async () => {
    await (await cluster.leader()).kill();
    assert.equal((await published(cluster, `${ISSUER}/.well-known/jwks.json`)).status, 503);
  });
});

test("signing keys outlast the cluster key, but not a restore", async (t) => {
  const [cluster, repository] = [await startCluster(t, { access: true }), new Repository("shop")];
  const [[node], [saved, backup, key]] = [cluster.nodes, ["token", "backup", "key"].map((name) => join(cluster.folder, name))];
  const run = `printf %s $TOKEN >${saved}; echo $TOKEN; printf %s $TOKEN | base64 -w0`;
  const encode = `for user in a: ab: abc:; do printf %s $user$(cat ${saved}) | base64 -w0; echo; echo $user$(cat ${saved}) | base64; done`;
  const steps = [{ id: "deploy", environment: "live", timeout: "2h", run, ...READS_TOKEN }, { id: "later", run: encode }];
  const triggers = { push: { branches: ["other"] } };
  repository.commit({ ".orc/ci.yaml": JSON.stringify({ name: "CI", triggers, checkout: false, steps }) });
  const deploy = async () => (await cluster.orc(["repo", "run", "shop", "--file=.orc/ci.yaml", "--watch"])).output;
  const enable = () => orc(cluster, "identity", "enable", `--issuer=${ISSUER}`);
  await orc(cluster, "repo", "add", repository.folder, "--name=shop", "--poll=1d");
  await orc(cluster, "repo", "env", "set", "shop", "live", `--audience=${AUDIENCE}`);
  await enable();
  const { keys } = await cluster.call("GET", "/identity");

  assert.equal((await cluster.call("POST", "/access/key/rotate")).secrets, 2, "the repository's credentials and the keys");
  await node.kill();
  delete cluster.env.ORC_CA;
  await node.start();
  await enable();
  cluster.start(t, ["worker", "--allow=run"]);
  const printed = await deploy();
  assert.match(printed, /\*\*\*/);
  assert.doesNotMatch(printed, /[\w-]{70}/);
  const token = readFileSync(saved, "utf8");
  const { payload, protectedHeader } = await verify(cluster, token);
  assert.deepEqual([protectedHeader.kid, payload.exp - payload.iat, payload.approved_by], [keys[0].id, 3600, undefined]);
  assert.match(payload.sub, /^repo:shop@orc-\d+:environment:live$/);

  await orc(cluster, "cluster", "backup", backup);
  await node.kill();
  copyFileSync(join(node.dataDir, "cluster.pem"), key);
  rmSync(node.dataDir, { recursive: true });
  await orc(cluster, "cluster", "restore", backup, `--data-dir=${node.dataDir}`, "--node-id=1", `--cluster-key=${key}`);
  await node.start();
  await orc(cluster, "repo", "env", "set", "shop", "live", "--release");
  assert.equal((await cluster.request("POST", "/identity/rotate")).status, 409);
  assert.equal((await discover(cluster)).status, 404);
  assert.match(await deploy(), /the cluster was restored/);
  await enable();
  await deploy();
  await verify(cluster, readFileSync(saved, "utf8"));
  await assert.rejects(verify(cluster, token), UNKNOWN_KEY);

  await cluster.call("PUT", "/access", { mode: "observe" });
  assert.match(await deploy(), /need access control/);
});

test("lines after the end of a run lose their base64 only if its file asks for a token", async (t) => {
  const [cluster, repository] = [await startCluster(t, { access: true }), new Repository("shop")];
  const late = { run: `trap 'sleep 0.3; echo late ${btoa("OrdinaryText")}' TERM; echo ready; sleep 60 & wait` };
  const file = (...steps) => JSON.stringify({ name: "CI", triggers: { push: { branches: ["other"] } }, checkout: false, steps });
  repository.commit({ ".orc/plain.yaml": file(late), ".orc/token.yaml": file(late, { environment: "live", run: "true", ...READS_TOKEN }) });
  await orc(cluster, "repo", "add", repository.folder, "--name=shop", "--poll=1d");
  await orc(cluster, "repo", "env", "set", "shop", "live", `--audience=${AUDIENCE}`);
  await orc(cluster, "identity", "enable", `--issuer=${ISSUER}`);
  cluster.start(t, ["worker", "--allow=run"]);
  for (const [name, expected] of Object.entries({ plain: btoa("OrdinaryText"), token: "***" })) {
    const [id] = (await cluster.orc(["repo", "run", "shop", `--file=.orc/${name}.yaml`])).output.match(/run_[\w-]+/);
    const logged = (pattern) => eventually(`the log has ${pattern}`, async () => JSON.stringify(await cluster.call("GET", `/runs/${id}/logs`)).match(pattern));
    await logged(/"ready"/);
    await cluster.call("POST", `/runs/${id}/terminate`, {});
    assert.equal((await logged(/"late (.*?)"/))[1], expected);
  }
});
