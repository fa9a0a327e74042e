// Sign-in through a real Gitea, and through doubles of GitHub, GitLab and an OpenID provider.
// Every sign-in begins on one node and ends on another.

import assert from "node:assert/strict";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";
import { connect } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";
import { connectDouble } from "./github/connected.js";
import { Browser, atGitea } from "./sign-in/browser.js";
import { CLIENT, addToGitHub, addToGitLab, startOpenId } from "./sign-in/providers.js";

const LEVELS = [undefined, ["read"], ["read", "write", "approve"], ["read", "write", "approve", "operate"]];
const [REFUSED, PROVIDER] = ["SIGN_IN_REFUSED", "SIGN_IN_PROVIDER"];
const ANN = { sub: "a-1", preferred_username: "Ann", groups: ["web", "Other Team"] };

function fails({ body, text }, code, pattern = /./) {
  assert.equal(body.code, code, text);
  assert.match(body.detail, pattern);
}

/** Runs `orc` with the local key, and returns its output. */
async function local(cluster, line, { input = "", succeeds = true } = {}) {
  const program = cluster.start(scope(), ["--local", cluster.nodes.at(-1).dataDir, ...line.split(" ")]);
  program.child.stdin.end(input);
  assert.equal((await program.exited) === 0, succeeds, program.output);
  return program.output;
}

const setProvider = (cluster, target, { id, secret } = CLIENT, succeeds = true) =>
  local(cluster, `access sign-in set ${target} --client-id ${id}`, { input: `${secret}\n`, succeeds });

describe("sign-in", () => {
  const shared = scope();
  let cluster, gitea, client;
  const browser = () => new Browser(cluster);
  const as = (name) => atGitea(gitea, name);
  const orc = (...args) => local(cluster, ...args);
  const isSignedOut = async (person) => fails(await person.request("GET", "/repos"), "UNAUTHENTICATED", /has ended/);
  async function switchTo(...args) {
    await cluster.request("DELETE", "/access/sign-in");
    return setProvider(cluster, ...args);
  }

  before(async () => {
    [cluster, gitea] = await Promise.all([startCluster(shared, { size: 2, access: true }), startGitea(shared)]);
    const workflow = { name: "CI", steps: [{ id: "ask", approval: { prompt: "Ship?", approvers: ["user:Writer"] } }] };
    await gitea.repository("shop", { ".orc/ci.yaml": JSON.stringify(workflow) });
    await Promise.all(["reader", "writer", "stranger"].map((name) => gitea.user(name)));
    await gitea.call("POST", "/orgs", { username: "web" });
    const team = await gitea.call("POST", "/orgs/web/teams", { name: "w", permission: "write", units: ["repo.code"] });
    await gitea.call("POST", "/repos/dev/shop/transfer", { new_owner: "web", team_ids: [team.id] });
    await gitea.call("PUT", `/teams/${team.id}/members/writer`);
    await gitea.call("PUT", "/repos/web/shop/collaborators/reader", { permission: "read" });
    await connect(cluster, { url: `${gitea.url}/web/shop`, owner: gitea.owner });
    const { redirectUrl } = await cluster.call("GET", "/access/sign-in");
    const application = { name: "orc", confidential_client: true, redirect_uris: [redirectUrl] };
    const register = () => gitea.call("POST", "/user/applications/oauth2", application);
    // Gitea keeps the scopes of a person's first consent, so each kind needs its own application.
    const [host, oidc] = [await register(), await register()].map((one) => ({ id: one.client_id, secret: one.client_secret }));
    client = { host, oidc };
    assert.match(await setProvider(cluster, gitea.url, host), /\(gitea\)/);
  });
  after(() => shared.close());

  test("people have their rights on Gitea, and a stranger gets no session", async () => {
    const people = { reader: browser(), writer: browser(), dev: browser() };
    for (const [index, [name, person]] of Object.entries(people).entries()) {
      const me = await person.signIn(as(name));
      assert.deepEqual([me.name, me.repos, me.repoPermissions], [`user:${name}`, ["web/shop"], { "web/shop": LEVELS[index + 1] }]);
      const secret = await person.request("PUT", "/secrets/web%2Fshop:KEY", { value: "a long value" });
      assert.equal(secret.status, name === "dev" ? 201 : 403);
      fails(await person.request("GET", "/cluster"), "FORBIDDEN");
      assert.match((await person.request("GET", "/status")).body.hint, /a role for the whole cluster/);
      assert.match((await person.request("GET", "/repos/other")).body.hint, /sign in again/);
    }
    const { id } = await eventually("the run asks", async () => (await people.reader.call("GET", "/approvals")).items[0]);
    for (const name of ["reader", "dev"]) fails(await people[name].request("POST", `/approvals/${id}/approve`, {}), "FORBIDDEN");
    await people.writer.call("POST", `/approvals/${id}/approve`, {});
    fails(await browser().attempt(as("stranger")), REFUSED, /user:stranger has no grant/);
    assert.doesNotMatch(await orc("access grants"), /stranger/);
    assert.match(await orc("audit --name user:writer"), /user\.bind[^]*session\.create[^]*approval\.approve/);
  });

  test("a reused code, a foreign state, a foreign code and a foreign return address are refused", async () => {
    const [reader, writer] = [browser(), browser()];
    const [own, foreign] = [await reader.begin(as("reader"), "/ui/runs?repo=web%2Fshop"), await writer.begin(as("writer"))];
    const cookies = new Map(reader.cookies);
    fails(await browser().finish(own), REFUSED, /has begun no sign-in/);
    fails(await reader.finish(foreign), REFUSED, /`state`/);
    fails(await reader.finish("error=x&error_description=call+us"), REFUSED, /`state`/);
    fails(await reader.finish(`state=${own.get("state")}&code=${foreign.get("code")}`), REFUSED, /another sign-in/);
    fails(await reader.finish(`state=${own.get("state")}&error=access_denied`), REFUSED, /did not confirm/);
    fails(await reader.finish(`${own}&iss=${gitea.url}0`), REFUSED, /another issuer/);
    assert.deepEqual((await reader.finish(own)).body, { name: "user:reader", returnTo: "/ui/runs?repo=web%2Fshop" });
    fails(await reader.finish(own), REFUSED, /has begun no sign-in/);
    reader.cookies = cookies;
    fails(await reader.finish(own), REFUSED, /was used already/);
    const targets = [`${gitea.url}/ui/`, "//localhost/ui/", "/ui//localhost", "/ui/\\x", "/ui/../x", "/ui/%2E./x", "/ui/\t/x"];
    for (const returnTo of [...targets, "/ui/".padEnd(1025, "x")]) {
      fails(await reader.request("POST", "/access/sign-in/start", { returnTo }), "VALIDATION_FAILED", /below \/ui\//);
    }
  });

  test("signing out or in again revokes the session", async () => {
    const [person, copy] = [browser(), browser()];
    await person.signIn(as("reader"));
    for (const end of [() => person.signIn(as("reader")), () => person.call("DELETE", "/access/session")]) {
      copy.cookies = new Map(person.cookies);
      await end();
      await isSignedOut(copy);
    }
  });

  test("a role for the cluster adds to the roles in repositories, and a change signs the person out", async () => {
    const writer = browser();
    await writer.signIn(as("writer"));
    assert.match(await orc("access grant user:Writer --role viewer"), /user:writer is viewer in the cluster/);
    await isSignedOut(writer);
    const me = await writer.signIn(as("writer"));
    assert.deepEqual([me.permissions, me.repos, me.repoPermissions], [["read"], undefined, { "web/shop": LEVELS[2] }]);
    const definition = { name: "other", steps: [{ delay: "1h" }] };
    const { runId } = await cluster.call("POST", "/runs", { definition });
    await writer.call("GET", `/runs/${runId}`);
    fails(await writer.request("POST", `/runs/${runId}/cancel`, {}), "FORBIDDEN");
    fails(await writer.request("POST", "/runs", { definition }), "FORBIDDEN");
    await writer.call("POST", "/repos/web%2Fshop/runs", {});
    await orc("access revoke user:writer");
    await isSignedOut(writer);
  });

  test("`orc login` takes a code once, and only the code of its own link", async (t) => {
    const [person, env] = [browser(), { HOME: temporaryFolder(), ORC_TOKEN: undefined, ORC_CONTEXT: undefined }];
    await person.signIn(as("writer"));
    async function login(codeFor) {
      const program = cluster.start(t, ["login", "--browser"], env);
      const [, challenge] = await eventually("the link", () => program.output.match(/\/ui\/login\?challenge=(\w+)\n/), 20_000);
      program.child.stdin.end(`${await codeFor(challenge)}\n`);
      await program.exited;
      return program.output;
    }
    const create = async (challenge) => (await person.call("POST", "/access/sign-in/codes", { challenge })).code;
    const [verifier, challenge] = ["abc", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"];
    const code = await create(challenge);
    assert.match(await login(() => code), /another `orc login`/);
    const redeem = (node) => browser().request("POST", "/access/sign-in/tokens", { code, verifier }, node);
    assert.deepEqual((await Promise.all(cluster.nodes.map(redeem))).map(({ status }) => status).sort(), [200, 403]);
    fails(await cluster.request("POST", "/access/sign-in/codes", { challenge }), "SIGN_IN_STALE");

    assert.match(await login(create), /Logged in as user:writer/);
    const metrics = await cluster.request("GET", "/../../metrics");
    assert.match(metrics.text, /orc_access_refused_total/);
    assert.doesNotMatch(metrics.text, /reason="missing"\} [1-9]/, "a login must not count as a refused call");
    const { output } = await cluster.orc(["whoami"], env);
    assert.match(output, /^user:writer\n[^]*web\/shop \(read, write, approve\)/);
    const path = `/access/tokens/${output.match(/token +(\w+)/)[1]}`;
    await cluster.call("GET", path);
    assert.equal((await cluster.orc(["logout"], env)).code, 0);
    fails(await cluster.request("GET", path), "NOT_FOUND");
  });

  test("a login that another account has taken over is refused until an admin releases it", async () => {
    const former = browser();
    await orc("access grant user:reader --role admin");
    await gitea.call("POST", "/admin/users/reader/rename", { new_username: "former" });
    await gitea.call("POST", "/admin/users/stranger/rename", { new_username: "Reader" });
    await gitea.call("PUT", "/repos/web/shop/collaborators/Reader", { permission: "read" });
    fails(await browser().attempt(as("Reader")), REFUSED, /user:reader belongs to another account/);
    assert.equal((await former.signIn(as("former"))).name, "user:reader");
    await former.call("GET", "/access/tokens");
    await orc("access release user:reader --yes");
    await isSignedOut(former);
    assert.deepEqual((await browser().signIn(as("Reader"))).roles, ["viewer"]);
    assert.equal((await former.signIn(as("former"))).name, "user:former");
  });

  test("Gitea also serves OpenID Connect, where its groups grant nothing", async () => {
    const [target, person] = [`${gitea.url} --kind oidc`, browser()];
    await person.signIn(as("writer"));
    assert.match(await setProvider(cluster, target, client.oidc, false), /sign-in remove/);
    await orc("access sign-in remove --yes");
    await isSignedOut(person);
    await setProvider(cluster, target, client.oidc);
    fails(await person.attempt(as("writer")), REFUSED, /no grant/);
    assert.match(await orc("access grant group:web --role viewer", { succeeds: false }), /any user can create one/);
    assert.match(await orc("access grant user:writer --role admin", { succeeds: false }), /add `--account ID`/);
    const { id } = await gitea.call("GET", "/users/writer");
    await orc(`access grant user:writer --role viewer --repos web/* --account ${id}`);
    assert.deepEqual((await person.signIn(as("writer"))).repoPermissions, { "web/*": ["read"] });
  });

  test("a wrong secret and an outage name their cause, and stop only new sign-ins", async () => {
    await switchTo(gitea.url, client.host);
    const person = browser();
    await person.signIn(as("writer"));
    await setProvider(cluster, gitea.url, { ...client.host, secret: "mistyped" });
    fails(await person.attempt(as("writer")), PROVIDER, /invalid client secret/);
    const query = await person.begin(as("writer"));
    await gitea.stop();
    fails(await person.finish(query), PROVIDER, /is unavailable \(Connection refused/);
    fails(await person.request("POST", "/access/sign-in/start"), PROVIDER, /is unavailable/);
    await person.call("GET", "/repos/web%2Fshop");
    await orc("access sign-in remove --yes");
  });

  for (const [kind, addOAuth] of Object.entries({ github: addToGitHub, gitlab: addToGitLab })) {
    test(`the rights on ${kind} apply by the id of a repository, and only on that host`, async (t) => {
      const { host, repository } = await connectDouble(t, cluster, kind, { "README.md": "shop" }, ["--poll=1h"]);
      addOAuth(host);
      const { origin } = new URL(host.url);
      assert.match(await switchTo(origin), new RegExp(kind));
      for (const [level, permissions] of LEVELS.entries()) {
        host.person = { id: 10 + level, login: `Person-${level}`, level };
        if (!permissions) fails(await browser().attempt(), REFUSED, /user:person-0 has no grant/);
        else assert.deepEqual((await browser().signIn()).repoPermissions, { [repository.name]: permissions });
      }
      const person = browser();
      fails(await person.finish(`code=unknown&state=${(await person.begin()).get("state")}`), REFUSED, /was used already/);
      await setProvider(cluster, origin, { ...CLIENT, secret: "mistyped" });
      fails(await person.attempt(), PROVIDER, /secret or redirect address may be wrong/);
      assert.deepEqual(host.violations, []);
    });
  }

  test("groups of OpenID Connect give roles, and a wrong issuer or audience is refused", async (t) => {
    const [provider, ann] = [await startOpenId(t), browser()];
    await switchTo(`${provider.url} --scopes groups`);
    await orc("access grant group:web --role developer --repos web/*");
    provider.person = ANN;
    assert.deepEqual((await ann.signIn()).repoPermissions, { "web/*": ["read", "write"] });
    const echo = { error: "invalid_client", error_description: `<b>\u001b${CLIENT.secret}` };
    for (const [change, pattern, code = PROVIDER] of [
      [{ claims: { iss: `${provider.url}2` } }, /the ID token has the issuer/],
      [{ claims: { aud: "other" } }, /the audience "other"/],
      [{ claims: { aud: [CLIENT.id, "other"], azp: "other" } }, /not issued to the client/],
      [{ claims: { exp: 1 } }, /has expired/],
      [{ claims: { sub: "b-2" } }, /different accounts/],
      [{ document: { issuer: cluster.url } }, /the discovery document has the issuer/],
      [{ document: { authorization_endpoint: "javascript:1" } }, /no usable `authorization_endpoint`/],
      [{ tokenAnswer: { status: 401, body: echo } }, /invalid_client: <b> \*\*\*$/],
      [{ tokenAnswer: { status: 307, headers: { location: provider.url } } }, /answered 307/],
      [{ tokenAnswer: { status: 200, body: Buffer.alloc(3 << 20) } }, /larger than 2 MiB/],
      [{ claims: { ...ANN, sub: "b-2" } }, /another account/, REFUSED],
      [{ claims: { ...ANN, sub: "b-2", preferred_username: "a,b" } }, /a login has only/, "VALIDATION_FAILED"],
      [{ claims: { groups: ["Web"] } }, /no grant/, REFUSED],
    ]) {
      const query = await ann.begin();
      Object.assign(provider, change);
      fails(await ann.finish(query), code, pattern);
      delete provider[Object.keys(change)[0]];
    }
    await orc("access grant group:web --role viewer --repos web/*");
    await isSignedOut(ann);

    await setProvider(cluster, `${provider.url} --login-claim email --groups-claim teams`);
    provider.person = { sub: "c-3", email: "cy@example.test", teams: "web" };
    fails(await ann.attempt(), PROVIDER, /no verified `email`/);
    provider.person.email_verified = true;
    assert.equal((await ann.signIn()).name, "user:cy@example.test");
    provider.person.email_verified = "true";
    assert.equal((await ann.signIn()).name, "user:cy@example.test");
    provider.person = { ...provider.person, teams: undefined, _claim_names: { teams: "src1" } };
    fails(await ann.attempt(), REFUSED, /has left out their groups/);
    await orc("access grant user:cy@example.test --role viewer");
    assert.equal((await ann.signIn()).name, "user:cy@example.test");
    const change = cluster.start(t, ["access", "sign-in", "set", provider.url, "--client-id", "second"]);
    change.child.stdin.end("a secret");
    assert.equal(await change.exited, 0, change.output);
    assert.match(change.output, /warning: the client was .* its own account ids/);
    assert.doesNotMatch((await orc("audit --limit 500 -o json")) + (await orc("access sign-in status -o json")), /s3cret/);
  });
});

test("the provider, the users and the grants outlast a new cluster key and a restore", async (t) => {
  const [cluster, provider] = await Promise.all([startCluster(t, { access: true }), startOpenId(t)]);
  const [[node], backup, key] = [cluster.nodes, join(cluster.folder, "backup"), join(cluster.folder, "key.pem")];
  await setProvider(cluster, provider.url);
  await local(cluster, "access grant user:ann --role viewer --account a-1");
  provider.person = ANN;
  await new Browser(cluster).signIn();
  await local(cluster, "cluster key rotate --yes");
  await local(cluster, `cluster backup ${backup}`);
  await node.kill("SIGTERM");
  renameSync(join(node.dataDir, "cluster.pem"), key);
  rmSync(node.dataDir, { recursive: true });
  const restored = await cluster.orc(["cluster", "restore", backup, `--data-dir=${node.dataDir}`, "--node-id=1", `--cluster-key=${key}`]);
  assert.equal(restored.code, 0, restored.output);
  delete cluster.env.ORC_CA;
  await node.start();
  provider.person = { ...ANN, sub: "b-2" };
  fails(await new Browser(cluster).attempt(), REFUSED, /another account/);
  provider.person = ANN;
  assert.deepEqual((await new Browser(cluster).signIn()).roles, ["viewer"]);
});
