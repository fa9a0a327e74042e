// The inputs, schedules, verdicts and badge of a repository's files.

import assert from "node:assert/strict";
import { test } from "node:test";

import { eventually } from "./cluster.js";
import { startTeam } from "./jobs/team.js";

const PASS = [{ id: "pause", delay: "1ms" }];
const FAIL = [{ id: "fail", stop: { as: "failed", reason: "broken" } }];
const RELEASE = ".orc/release.yaml";
const file = (triggers, steps, fields) => JSON.stringify({ name: "Other", triggers, steps, ...fields });

test("a file takes inputs, and is listed with its schedule", async (t) => {
  const team = await startTeam(t);
  const { cluster } = team;
  const inputs = { version: { type: "string", required: true }, count: { type: "integer", default: 1 } };
  const cron = [{ schedule: "0 3 1 1 *", inputs: { version: "yearly" } }];
  const sha = team.commit(PASS, { [RELEASE]: file({ cron }, PASS, { inputs }) });
  const pushed = await team.runOf(sha);
  await eventually("the schedule is read", async () => (await cluster.call("GET", "/repos/app")).schedules);
  const { items } = await cluster.call("GET", "/repos/app/files");
  assert.deepEqual(items.map((one) => [one.file, one.inputs]), [[".orc/ci.yaml", undefined], [RELEASE, inputs]]);
  assert.match(await team.orc("workflow", "list"), /app\/.orc\/release.yaml +Other/);
  assert.match(await team.orc("schedule", "list"), /app\/.orc\/release.yaml:cron-1 +active +0 3 1 1 \*/);
  const name = `app/${RELEASE}:cron-1`;
  const path = `/schedules/${encodeURIComponent(name)}`;
  assert.match(await team.orc("schedule", "pause", name), /is paused/);
  const [paused] = (await cluster.call("GET", "/repos/app")).schedules;
  assert.deepEqual([paused.name, paused.paused, paused.next], [name, true, undefined]);
  assert.match(await team.orc("schedule", "resume", name), /is active/);
  assert.deepEqual((await cluster.call("GET", `${path}/next?n=1`)).items, [(await cluster.call("GET", path)).next]);
  assert.equal((await cluster.request("POST", `${path}0/pause`, {})).status, 404);
  assert.equal((await cluster.request("DELETE", path)).status, 400);
  assert.equal(await team.orc("workflow", "list", "--quiet"), "");

  for (const wrong of [{}, { version: "1", count: "many" }, { version: "1", verison: "2" }]) {
    const { status, body } = await cluster.request("POST", "/repos/app/runs", { file: RELEASE, inputs: wrong });
    assert.deepEqual([status, body.errors?.length], [422, 1], JSON.stringify(body));
  }
  const flags = [`--file=${RELEASE}`, "-i", "version=3.10", '--input={"count": 2}', "--quiet"];
  const manual = (await team.orc("repo", "run", "app", ...flags)).trim();
  assert.deepEqual((await cluster.ended(manual)).inputs, { version: "3.10", count: 2 });

  const found = async (query) => (await cluster.call("GET", `/runs?${query}`)).items.map(({ id }) => id);
  assert.deepEqual(await found(`q=${sha.slice(0, 7)}`), [manual, pushed]);
  const listed = await team.orc("runs", "list", `--label=sha=${sha.slice(0, 7)}`, "--quiet");
  assert.deepEqual(listed.trim().split("\n"), [manual, pushed]);
  assert.deepEqual(await found("trigger=manual"), [manual]);
  assert.deepEqual(await found("trigger=push,cron"), [pushed]);
  assert.deepEqual(await found("trigger=webhook,api"), []);
});

test("the pause of a schedule needs a writer, is audited, and outlasts the leader", async (t) => {
  const team = await startTeam(t, {}, 3);
  const { cluster } = team;
  const name = `app/${RELEASE}:cron-1`;
  const path = `/schedules/${encodeURIComponent(name)}`;
  const commit = async (schedule) => {
    team.commit(PASS, { [RELEASE]: file({ cron: [{ schedule }] }, PASS) });
    return eventually("the schedule is read", async () => {
      const read = await cluster.call("GET", path);
      return read.cron === schedule && read;
    });
  };
  const [viewer, developer] = [await cluster.token("viewer"), await cluster.token("developer")];
  const send = (verb, token) => cluster.request("POST", `${path}/${verb}`, {}, { authorization: `Bearer ${token}` });
  await commit("0 3 1 1 *");

  assert.equal((await send("pause", viewer)).status, 403);
  assert.equal((await cluster.call("GET", path)).paused, false);
  assert.equal((await send("pause", developer)).body.paused, true);
  assert.equal((await send("resume", viewer)).status, 403);

  await (await cluster.leader()).kill();
  assert.equal((await commit("0 4 1 1 *")).paused, true);
  const { paused, next } = (await send("resume", developer)).body;
  assert.deepEqual([paused, next?.slice(5, 16)], [false, "01-01T04:00"]);

  const { items } = await cluster.call("GET", "/access/log?since=0&name=developer");
  assert.deepEqual(items.map(({ data, subject }) => `${data.what} ${subject}`), [
    `schedule.pause ${name}`,
    `schedule.resume ${name}`,
  ]);
});

test("a verdict belongs to the head, and neither a skip nor a manual run hides a failure", async (t) => {
  const team = await startTeam(t);
  const { cluster } = team;
  await team.orc("repo", "set", "app", "--poll=1s");
  const verdictOf = (sha) =>
    eventually(`${sha} has a verdict`, async () => {
      const { items } = await cluster.call("GET", "/repos/app/verdicts");
      return items.find((verdict) => verdict.sha === sha && !["running", "waiting"].includes(verdict.status));
    });
  const badge = (name) => cluster.request("GET", `/repos/${name}/badge.svg`, undefined, { authorization: "" });
  const commitWithoutRun = () => {
    team.git("commit", "--allow-empty", "--message=Note [skip ci]");
    return team.git("rev-parse", "HEAD");
  };

  const green = team.commit(PASS, { ".orc/web.yaml": file({ push: { paths: ["web"] } }, PASS) });
  assert.equal((await verdictOf(green)).status, "passed");
  const skipped = await verdictOf(commitWithoutRun());
  assert.deepEqual([skipped.status, skipped.testedSha], ["skipped", green]);

  const labels = { sha: "short", event: "own", branch: "other" };
  const red = team.commit(PASS, { ".orc/lint.yaml": file({ push: {} }, FAIL, { labels }) });
  const started = (await verdictOf(red)).files.filter(({ runId }) => runId);
  const [lint] = await Promise.all(started.map(({ runId }) => cluster.ended(runId)));
  assert.deepEqual([lint.labels.sha, lint.labels.event], [labels.sha, labels.event]);
  await team.orc("repo", "run", "app", "--file=.orc/web.yaml", "--watch");
  await cluster.call("DELETE", `/runs/${lint.id}`);
  const { status, files } = await verdictOf(red);
  assert.deepEqual(
    [status, ...files.map((one) => `${one.file} ${one.status}`)],
    ["failed", ".orc/lint.yaml failed", ".orc/ci.yaml passed", ".orc/web.yaml skipped"],
  );
  assert.equal((await verdictOf(commitWithoutRun())).status, "failed");
  assert.match(await team.orc("repo", "list"), /app .* failed/);

  const [hidden, unknown] = [await badge("app"), await badge("other")];
  assert.deepEqual([hidden.status, hidden.body.detail], [404, unknown.body.detail]);
  assert.match(await team.orc("repo", "set", "app", "--public-badge"), /repos\/app\/badge.svg/);
  const { text } = await badge("app");
  assert.match(text, /<title>CI: failed</);
  assert.doesNotMatch(text, /app|main|lint/);

  team.git("checkout", "-b", "fix");
  assert.equal((await verdictOf(team.commit(PASS, { ".orc/lint.yaml": file({ push: {} }, PASS) }))).status, "passed");
  const first = await cluster.call("GET", "/repos/app/verdicts?limit=1");
  const second = await cluster.call("GET", `/repos/app/verdicts?cursor=${first.nextCursor}`);
  assert.deepEqual([...first.items, ...second.items].map(({ ref, status }) => `${ref} ${status}`), [
    "refs/heads/fix passed",
    "refs/heads/main failed",
  ]);
});
