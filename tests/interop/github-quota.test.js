// What polling costs on GitHub, and how a repository connects as an app. `REPOSITORIES=50` gives the full size.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { eventually, startCluster } from "./cluster.js";
import { pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startGitHub } from "./github/double.js";
import { Repository } from "./github/repository.js";

const REPOSITORIES = Number(process.env.REPOSITORIES ?? 2);
const POLLS = Number(process.env.POLLS ?? 3);
const FILES = {
  ".orc/ci.yaml": "name: CI\nsteps: [{ delay: 1ms }]\n",
  ".orc/agent.yaml": "name: Agent\ntriggers: { issue: { label: agent } }\nsteps: [{ delay: 1ms }]\n",
  ".orc/review.yaml": "name: Review\ntriggers: { review: {}, comment: { command: /review } }\nsteps: [{ delay: 1ms }]\n",
};

async function start(t, files = FILES) {
  const [cluster, host] = await Promise.all([startCluster(t), startGitHub(t)]);
  const repository = (host.repository = new Repository("acme/shop"));
  const first = repository.commit(files).after;
  const isGreen = (sha) => eventually(`${sha} is green`, () => host.statuses(sha).at(-1)?.state === "success");
  const lists = (name) => host.requests.filter(({ path }) => path.endsWith(`/${name}`)).length;
  const afterPolls = async (count) => {
    const wanted = lists("pulls") + count;
    await eventually("the leader has polled", () => lists("pulls") >= wanted, 30_000 + 2_000 * count);
  };
  return { cluster, host, repository, first, isGreen, lists, afterPolls, url: new URL("/acme/shop", host.url).href };
}

test("idle repositories use none of the quota, and polls leave its last tenth to statuses", async (t) => {
  const { cluster, host, repository, isGreen, lists, afterPolls, url } = await start(t);
  repository.addPull("main", "");
  // Each repository has its own path and id, with the same content.
  host.intercept = (request, handle) => {
    const answer = handle({ ...request, path: request.path.replace(/shop-\d+/, "shop") });
    const [, name, index] = request.path.match(/^\/repos\/(acme\/shop-(\d+))$/) ?? [];
    if (answer.body?.full_name && name) Object.assign(answer.body, { full_name: name, id: Number(index) + 1 });
    return answer;
  };
  for (let index = 0; index < REPOSITORIES; index++) {
    await cluster.call("POST", "/repos", { url: `${url}-${index}`, token: host.token, settings: { poll: "1s" } });
  }
  await eventually("all statuses are closed", async () => {
    const { items } = await cluster.call("GET", "/events?types=repository.statusClosed&limit=500");
    return items.length === REPOSITORIES;
  });
  await afterPolls(3 * REPOSITORIES);
  const [used, issues] = [host.quota.used, lists("issues")];
  await afterPolls(POLLS * REPOSITORIES);
  assert.ok(lists("issues") > issues);
  assert.equal(host.quota.used, used);

  host.quota.used = 0.91 * host.quota.limit;
  await isGreen(repository.commit({ code: "1" }).after);
  const pulls = lists("pulls");
  await isGreen(repository.commit({ code: "2" }).after);
  assert.equal(lists("pulls"), pulls);
});

test("refs that lag behind a delivery do not run the earlier commit again", async (t) => {
  const { cluster, host, repository, first, isGreen, afterPolls, url } = await start(t);
  await cluster.call("POST", "/repos", { url, token: host.token });
  await cluster.call("PATCH", pathOf(repository), { poll: "1s" });
  host.staleRefs = repository.listRefs();
  const change = repository.commit({ code: "new" });
  await host.deliverPush(change);
  await isGreen(change.after);
  await afterPolls(3);
  host.staleRefs = undefined;
  await afterPolls(2);
  assert.deepEqual((await runsOf(cluster, repository)).map(({ git }) => git.sha), [change.after, first]);
});

test("an app connects a repository, and renews its tokens", async (t) => {
  const { cluster, host, repository, first, isGreen, url } = await start(t, { ".orc/ci.yaml": "name: CI\nsteps: [{ run: ls .orc }]\n" });
  cluster.start(t, ["worker", "--allow=run"]);
  const key = join(cluster.folder, "app.pem");
  writeFileSync(key, host.app.key("pkcs1"));
  const add = (id) => cluster.orc(["repo", "add", url, `--app-id=${id}`, `--app-key=${key}`]);
  assert.match((await add(host.app.id + 1)).output, /GitHub rejected the app.*install it on acme\/shop/s);
  host.tokenLifetimeMs = 302_000;
  const { code, output } = await add(host.app.id);
  assert.equal(code, 0, output);
  await isGreen(first);
  const count = host.state.tokens.size;
  await eventually("a push gets a new token", async () => {
    const change = repository.commit({ code: `${Date.now()}` });
    await host.deliverPush(change);
    await cluster.ended((await runOf(cluster, repository, change.after)).id);
    await isGreen(change.after);
    return host.state.tokens.size > count;
  });
  assert.deepEqual(host.violations, []);
});

test("the address for SSH gets the advice to use HTTPS", async (t) => {
  const { output } = await (await startCluster(t)).orc(["repo", "add", "git@git.example.test:acme/shop.git"]);
  assert.match(output, /add https:\/\/git\.example\.test\/acme\/shop instead/);
});
