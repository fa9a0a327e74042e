// Runs `orc bridge linear` against a double of Linear. The workflows of its guide are part of the test.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { AuthenticationLinearError, InvalidInputLinearError, LinearClient, RatelimitedLinearError } from "@linear/sdk";
import { LinearWebhookClient } from "@linear/sdk/webhooks";

import { eventually, scope, startCluster } from "./cluster.js";
import { errorAnswer, startBridge, startLinear } from "./linear/api.js";

const GUIDE = ["integrations/linear.md", "guides/older-ways.md"]
  .map((page) => readFileSync(new URL(`../../docs/${page}`, import.meta.url), "utf8"))
  .join("");
const HOOK_SECRET = "lin_wh_test";
const drop = () => "drop";

const file = scope();
let cluster;

before(async () => {
  cluster = await startCluster(file, { env: { ORC_SECRET_LINEAR_HOOK: HOOK_SECRET } });
  cluster.start(file, ["worker", "--allow=run", `--workdir=${cluster.folder}`]);
});
after(() => file.close());

/** Starts an empty Linear and a bridge for one test. */
async function setUp(t) {
  const linear = await startLinear(t);
  const bridge = await startBridge(t, cluster, linear);
  return { linear, bridge, workspace: linear.workspace, issues: linear.workspace.issues };
}

async function start(definition, on = cluster) {
  return (await on.call("POST", "/runs", { definition })).runId;
}

async function run(definition, on = cluster) {
  return finished(await start(definition, on), on);
}

async function finished(id, on = cluster) {
  await on.ended(id);
  return on.call("GET", `/runs/${id}`);
}

function oneStep(action, payload, options) {
  return { name: "Act", steps: [{ action: `linear.${action}`, with: payload, retry: { delay: 1 }, ...options }] };
}

/** Runs one action, and returns its step. */
async function attempt(action, payload, options) {
  return (await run(oneStep(action, payload, options))).steps[0];
}

/** Runs one action that must succeed in its first attempt, and returns its output. */
async function act(action, payload) {
  const { status, attempts, error, output } = await attempt(action, payload);
  assert.deepEqual({ status, attempts, error }, { status: "completed", attempts: 1, error: null });
  return output;
}

/** Stores a workflow of the guide, with one attempt for each step. */
async function applyFromGuide(name, adapt = (text) => text) {
  const [text] = GUIDE.match(new RegExp(`^name: ${name}\n[^]*?(?=^\`\`\`)`, "m"));
  writeFileSync(join(cluster.folder, "guide.yaml"), `${adapt(text)}defaults: { retry: 1 }\n`);
  const { code, output } = await cluster.orc(["workflow", "apply", "guide.yaml"]);
  assert.equal(code, 0, output);
}

async function runStored(workflow) {
  return finished((await cluster.call("POST", "/runs", { workflow })).runId);
}

function writeScript(name, text) {
  writeFileSync(join(cluster.folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

function requestCount(linear, field) {
  return linear.requests.filter((request) => request.field === field).length;
}

test("Linear's SDK works with the double, and recognizes its errors", async (t) => {
  const linear = await startLinear(t);
  const { teams, issues } = linear.workspace;
  const sdk = new LinearClient({ apiKey: linear.keys.ann, apiUrl: linear.url });
  const { issueId } = await sdk.createIssue({ teamId: teams[0].id, title: "First" });
  const oauth = new LinearClient({ accessToken: linear.oauthToken, apiUrl: linear.url });
  assert.ok((await oauth.updateIssue(issueId, { title: "Second" })).success);
  assert.ok((await sdk.createComment({ issueId, body: "Hello" })).success);
  assert.deepEqual([issues[0].id, issues[0].title, issues[0].comments[0].body], [issueId, "Second", "Hello"]);

  await assert.rejects(sdk.createIssue({ id: issueId, teamId: teams[0].id, title: "Again" }), InvalidInputLinearError);
  await assert.rejects(sdk.client.rawRequest("{ viewer { shoeSize } }"), /Cannot query field "shoeSize"/);
  const stranger = new LinearClient({ apiKey: "lin_api_wrong", apiUrl: linear.url });
  await assert.rejects(stranger.updateIssue(issueId, {}), AuthenticationLinearError);
  const resetAt = linear.limit(0, 60_000);
  const limited = await sdk.updateIssue(issueId, {}).catch((error) => error);
  assert.ok(limited instanceof RatelimitedLinearError);
  assert.deepEqual([limited.requestsRemaining, limited.requestsResetAt], [0, resetAt]);
});

test("actions", async (t) => {
  const { linear, workspace, issues } = await setUp(t);
  const summary = (issue) => ({
    ...{ title: issue.title, description: issue.description, priority: issue.priority, state: issue.state.name },
    ...{ labels: workspace.labelsOf(issue).map(({ name }) => name), assignee: issue.assignee?.name },
  });
  const text = { title: 'Fix "ü" } $id \\', description: "**One**\n\nTwo" };

  await t.test("an issue is created from names, and links to its run", async () => {
    const names = { state: "started", labels: ["bug", "CI"], priority: "high", assignee: "Ann@example.test" };
    const { url, outputs } = await run(oneStep("create_issue", { ...text, ...names }));
    const [issue] = issues;
    const expected = { ...text, priority: 2, state: "In Progress", labels: ["Bug", "CI"], assignee: "ann" };
    assert.deepEqual(summary(issue), expected);
    assert.deepEqual(outputs, {
      id: issue.id,
      identifier: "ENG-1",
      url: issue.url,
      state: "In Progress",
      created: true,
    });
    assert.deepEqual([issue.attachments.length, issue.attachments[0].url], [1, url]);
  });

  await t.test("an update changes only its fields, and uses cached names", async () => {
    await act("update_issue", { issue: "ENG-1", state: "in review", addLabels: ["Triaged"], removeLabels: ["Bug"] });
    const expected = { ...text, priority: 2, state: "In Review", labels: ["Triaged", "CI"], assignee: "ann" };
    assert.deepEqual(summary(issues[0]), expected);
    const changes = { title: "New", description: "Short", priority: 0 };
    await act("update_issue", { issue: issues[0].id, ...changes, assignee: "None", state: null });
    assert.deepEqual(summary(issues[0]), { ...expected, ...changes, assignee: undefined });
    const lookups = ["teams", "workflowStates", "issueLabels"].map((field) => requestCount(linear, field));
    assert.deepEqual(lookups, [1, 1, 1]);
  });

  await t.test("mistakes fail at once and name the valid choices", async () => {
    const [create, missing, invalid] = ["create_issue", "LINEAR_NOT_FOUND", "INVALID_PAYLOAD"];
    const cases = [
      [create, { title: "a", team: "WEB" }, missing, /no team with the key "WEB"; the keys are: ENG, OPS$/],
      [create, { title: "a", state: "Doing" }, missing, /Backlog \(backlog\), Todo \(unstarted\), In Progress/],
      [create, { title: "a", labels: ["Pager"] }, missing, /its labels are: Bug, CI, Triaged$/],
      [create, { title: "a", assignee: "bob@example.test" }, missing, /no active user/],
      [create, { titel: "a" }, invalid, /unknown field `titel`, expected one of .*`title`/],
      [create, {}, invalid, /needs a `title`/],
      ["update_issue", { issue: "ENG-99", state: "Done" }, missing, /no issue "ENG-99"/],
      ["comment", { issue: "ENG-1", key: "k", body: "a" }, invalid, /either `issue`/],
    ];
    const check = async ([action, payload, code, message]) => {
      const { attempts, error } = await attempt(action, payload);
      assert.deepEqual([attempts, error?.code], [1, code], JSON.stringify(payload));
      assert.match(error.message, message);
    };
    await Promise.all(cases.map(check));
    assert.equal(issues.length, 1);
  });

  await t.test("a label that was just added is found on a later page", async () => {
    for (let number = 1; number <= 450; number++) workspace.addLabel(`area-${number}`, "ENG");
    await act("update_issue", { issue: "ENG-1", addLabels: ["area-450"] });
    assert.ok(summary(issues[0]).labels.includes("area-450"));
  });

  await t.test("a label that was replaced since it was cached is found", async () => {
    workspace.labels = workspace.labels.filter(({ name }) => name !== "Bug");
    workspace.addLabel("Bug");
    await act("update_issue", { issue: "ENG-1", addLabels: ["Bug"] });
    assert.ok(summary(issues[0]).labels.includes("Bug"));
  });

  await t.test("a label replaces its sibling, unless the group allows several", async () => {
    workspace.addGroup("Risk", ["Low", "High"]);
    workspace.addGroup("System", ["Linux", "macOS"], "multiSelect");
    const { id: issue } = await act("create_issue", { title: "Grouped", labels: ["Bug", "Risk/Low", "Linux"] });
    await act("update_issue", { issue, addLabels: ["Risk/High", "macOS"] });
    assert.deepEqual(summary(issues.at(-1)).labels, ["Bug", "High", "Linux", "macOS"]);
  });

  await t.test("items in a block link to the run of their workflow, and a called workflow to its own", async () => {
    await cluster.call("POST", "/workflows", { ...oneStep("create_issue", { title: "Called" }), name: "Called" });
    const comments = {
      foreach: { items: ["a", "b"] },
      action: "linear.comment",
      with: { issue: "OPS-1", body: "${{ item }}" },
    };
    const create = { action: "linear.create_issue", with: { team: "ops", title: "Nested" } };
    const { url, steps } = await run({
      name: "Nested",
      steps: [{ steps: [create, comments] }, { workflow: "called" }],
    });
    const [nested, called] = issues.slice(-2);
    assert.deepEqual(nested.comments.map(({ body }) => body).sort(), ["a", "b"]);
    assert.deepEqual([nested.attachments.length, nested.attachments[0].url], [1, url]);
    assert.ok(called.attachments[0].url.endsWith(steps[1].childRunId));
  });

  await t.test("a report names a step that timed out", async () => {
    const steps = [{ id: "build", wait: { signal: "never", timeout: "1ms" } }];
    await run({ name: "Slow", steps, onFailure: [{ action: "linear.report_failure" }] });
    assert.match(issues.at(-1).description, /^Failed steps: `build`$/m);
  });

  await t.test("a task without a run creates an issue without a link", async () => {
    const payload = '--payload={"title": "Alone"}';
    const { code, output } = await cluster.orc([
      "task",
      "schedule",
      "a",
      "--action=linear.create_issue",
      payload,
      "--wait",
    ]);
    assert.equal(code, 0, output);
    assert.deepEqual([issues.at(-1).title, issues.at(-1).attachments], ["Alone", []]);
  });
});

test("faults", async (t) => {
  const { linear, bridge, issues } = await setUp(t);

  await t.test("lost replies create nothing twice", async () => {
    for (const field of ["issueCreate", "attachmentCreate", "commentCreate", "issueUpdate"])
      linear.disturb(field, drop);
    assert.equal((await act("create_issue", { title: "Once", labels: ["Bug"] })).created, true);
    await act("comment", { issue: "ENG-1", body: "Once" });
    await act("update_issue", { issue: "ENG-1", removeLabels: ["Bug"] });
    assert.deepEqual([issues.length, issues[0].comments.length, issues[0].attachments.length], [1, 1, 3]);
    assert.deepEqual([requestCount(linear, "issueCreate"), requestCount(linear, "commentCreate")], [3, 2]);
  });

  await t.test("an outage is waited out or retried, and a refusal is not", async () => {
    const down = { status: 503, body: "down" };
    linear.disturb("issueCreate", down, errorAnswer(200, "lock timeout"), down, down);
    await act("create_issue", { title: "After the outage" });
    linear.disturb("issueCreate", down);
    const retried = await attempt("create_issue", { title: "No time to wait" }, { timeout: "5s" });
    assert.deepEqual([retried.status, retried.history[0].error.code], ["completed", "LINEAR_UNAVAILABLE"]);

    linear.disturb("issueCreate", errorAnswer(200, "forbidden", "FORBIDDEN", "Invalid scope"));
    const { attempts, error } = await attempt("create_issue", { title: "Refused" });
    assert.deepEqual(
      [attempts, error.code, error.message],
      [1, "LINEAR_REFUSED", "Linear refused the request: Invalid scope"],
    );
  });

  await t.test("a refused link does not fail the step", async () => {
    linear.disturb("attachmentCreate", errorAnswer(200, "invalid input"));
    await act("create_issue", { title: "No link" });
    assert.deepEqual(issues.at(-1).attachments, []);
  });

  await t.test("a killed bridge creates no second issue", async () => {
    const count = issues.length;
    linear.disturb("issueCreate", () => "hang");
    const id = await start(oneStep("create_issue", { title: "Killed" }));
    await eventually("the issue exists", () => issues.length > count);
    await bridge.kill();
    const restarted = await startBridge(t, cluster, linear);
    const { outputs, url } = await finished(id);
    assert.deepEqual([issues.length, outputs.id, issues.at(-1).attachments[0].url], [count + 1, issues.at(-1).id, url]);
    assert.equal(await restarted.kill("SIGTERM"), 0);
  });
});

test("an update of a killed bridge does not close the key's next issue", async (t) => {
  const { linear, issues, bridge } = await setUp(t);
  const report = { key: "again", title: "Broken" };
  const first = await act("create_issue", report);
  linear.disturb("issueUpdate", () => "hang");
  const id = await start(oneStep("update_issue", { key: "again", state: "completed" }));
  await eventually("the issue is closed", () => issues[0].state.name === "Done");
  await cluster.orc(["runs", "pause", id]);
  await bridge.kill();
  await startBridge(t, cluster, linear);
  await act("create_issue", report);
  await cluster.orc(["runs", "resume", id]);
  assert.deepEqual([(await finished(id)).outputs.id, issues[1].state.name], [first.id, "Backlog"]);
});

test("rate limits", async (t) => {
  const { linear, issues } = await setUp(t);
  const statuses = (from) => linear.requests.slice(from).map(({ status }) => status);

  await t.test("a spent budget pauses the calls before Linear refuses one", async () => {
    const from = linear.requests.length;
    linear.limit(1, 1_500);
    await act("create_issue", { title: "Last request" });
    assert.deepEqual(statuses(from), [200, 200]);
  });

  await t.test("429 pauses all tasks for its Retry-After", async () => {
    const from = linear.requests.length;
    linear.disturb("issueCreate", { status: 429, body: "slow down", headers: { "retry-after": "2" } });
    const first = act("create_issue", { title: "Refused once" });
    await eventually("Linear refuses", () => linear.requests.length > from);
    await Promise.all([first, act("comment", { issue: "ENG-1", body: "Waits too" })]);
    const [refused, next] = linear.requests.slice(from);
    assert.ok(next.at - refused.at >= 1_990, `the next request came after ${next.at - refused.at} ms`);
  });

  await t.test("a task that cannot wait fails once, and is retried after the reset", async () => {
    const from = linear.requests.length;
    linear.disturb("issueCreate", {
      ...errorAnswer(400, "ratelimited", "RATELIMITED"),
      get headers() {
        return { "x-ratelimit-requests-remaining": 0, "x-ratelimit-requests-reset": Date.now() + 2_000 };
      },
    });
    const { status, attempts, history } = await attempt("create_issue", { title: "Short" }, { timeout: "6s" });
    assert.deepEqual([status, attempts, history[0].error.code], ["completed", 2, "LINEAR_RATE_LIMITED"]);
    assert.deepEqual([statuses(from), issues.at(-1).title], [[400, 200, 200], "Short"]);
  });
});

test("keys", async (t) => {
  const { linear, workspace, issues } = await setUp(t);
  const close = (issue) => (issue.state = workspace.states.find(({ type }) => type === "completed"));
  const report = (key) => act("create_issue", { key, title: "Broken" });

  await t.test("the guide's workflow keeps one issue open while it fails", async () => {
    await applyFromGuide("Nightly");
    const nightly = async (script) => {
      writeScript("test.sh", script);
      return runStored("nightly");
    };
    assert.deepEqual([(await nightly("true")).outputs.id, issues.length], [null, 0]);
    const first = await nightly("echo '``` [a](b)' >&2; exit 3");
    const second = await nightly("exit 4");
    const [{ title, description, priority, comments, attachments }] = issues;
    assert.deepEqual([issues.length, title, priority, comments.length], [1, "Nightly failed", 2, 1]);
    assert.ok(description.includes(`](${first.url})`), description);
    assert.ok(description.includes("Failed steps: `test`\n\n````\nEXIT_3: exit code 3: ``` [a](b)\n````"), description);
    assert.match(comments[0].body, /^Reported again: `Nightly failed`\n[^]*EXIT_4/);
    assert.deepEqual([attachments[0].url, attachments[1].url], [first.url, second.url]);
    await nightly("true");
    await nightly("exit 5");
    assert.deepEqual([issues.length, issues[0].state.name, issues[1].state.name], [2, "Done", "Backlog"]);
  });

  await t.test("a lost reply adds nothing, even if the issue is closed before the repeat", async () => {
    const count = issues.length;
    const closeAndDrop = () => close(issues.at(-1)) && "drop";
    linear.disturb("issueCreate", closeAndDrop, drop);
    assert.deepEqual([(await report("lost")).created, (await report("lost")).created], [true, true]);
    linear.disturb("commentCreate", drop, () => {}, closeAndDrop);
    assert.deepEqual([(await report("lost")).created, (await report("lost")).created], [false, false]);
    assert.deepEqual([issues.length, issues.at(-2).comments.length, issues.at(-1).comments.length], [count + 2, 0, 2]);
  });

  await t.test("a lost reply does not hide the issue that an update or a comment has reached", async () => {
    const updated = await report("closed");
    linear.disturb("issueUpdate", drop);
    assert.equal((await act("update_issue", { key: "closed", state: "completed" })).id, updated.id);
    const commented = await report("closed");
    linear.disturb("commentCreate", () => close(issues.at(-1)) && "drop");
    assert.equal((await act("comment", { key: "closed", body: "Late" })).id, commented.id);
  });

  await t.test("archived and deleted issues are replaced, and a reopened one is used again", async () => {
    const archived = workspace.issue((await report("gone")).id);
    archived.archivedAt = new Date().toISOString();
    assert.equal((await report("gone")).created, true);
    issues.pop();
    assert.equal((await report("gone")).created, true);
    close(issues.at(-1));
    archived.archivedAt = null;
    assert.equal((await act("comment", { key: "gone", body: "Back" })).id, archived.id);
  });

  await t.test("a report that loses the race for the id comments on the winner's issue", async () => {
    const winner = await report("race");
    linear.disturb("issues", { status: 200, body: { data: { result: { nodes: [] } } } });
    assert.deepEqual(await report("race"), { ...winner, created: false });
    assert.equal(issues.at(-1).comments.length, 1);
  });

  await t.test("concurrent reports on two bridges create one issue", async () => {
    const second = await startBridge(t, cluster, linear, { name: "linear-2" });
    const count = issues.length;
    await run(oneStep("create_issue", { key: "many", title: "Broken" }, { foreach: { items: "lists.range(8)" } }));
    assert.deepEqual([issues.length, issues.at(-1).comments.length], [count + 1, 7]);
    await second.kill("SIGTERM");
  });
});

test("the message pipeline-failed files one issue for a run", async (t) => {
  const { issues } = await setUp(t);
  writeScript("test.sh", "exit 7");
  await applyFromGuide("Pipeline");
  const { id, url } = await runStored("pipeline");
  assert.deepEqual([issues[0].title, issues[0].attachments[0].url], ["Pipeline failed", url]);
  assert.match(issues[0].description, /EXIT_7/);

  const send = (payload) =>
    cluster.call("POST", "/components/linear-integration/messages", { type: "pipeline-failed", payload });
  assert.equal((await send({ run: id })).payload.identifier, "ENG-1");
  assert.equal((await send({ run: id, team: "OPS", labels: ["Pager"] })).payload.identifier, "OPS-1");
  assert.equal((await send({})).error.code, "INVALID_PAYLOAD");
  assert.equal(issues.length, 2);
});

test("the guide's webhook starts runs, except for the bridge's own changes", async (t) => {
  const { linear, bridge, workspace, issues } = await setUp(t);
  const [, userId] = bridge.output.match(/user id ([\w-]+)/);
  await applyFromGuide("Triage", (text) => text.replace("BRIDGE_USER_ID", userId));
  linear.addWebhook(`${cluster.url}/api/v1/hooks/triage/linear`, HOOK_SECRET);
  writeScript("triage.sh", 'test "$TITLE" != Unreadable && printf "Looked at %s" "$TITLE"');

  const ann = new LinearClient({ apiKey: linear.keys.ann, apiUrl: linear.url });
  for (const title of ["Slow page", "Unreadable"]) {
    await ann.createIssue({ teamId: workspace.teams[0].id, title });
    await cluster.ended(JSON.parse((await linear.deliveries.at(-1).response).text).runId);
  }
  const [{ state, comments }] = issues;
  assert.deepEqual(
    [state.name, workspace.labelsOf(issues[0])[0].name, comments[0].body],
    ["Todo", "Triaged", "Looked at Slow page"],
  );
  assert.equal(issues[2].title, "Triage failed: ENG-2");

  const outcome = async ({ body, signature, response }) => {
    assert.ok(new LinearWebhookClient(HOOK_SECRET).verify(Buffer.from(body), signature));
    const { actor, action, type } = JSON.parse(body);
    const { status, text } = await response;
    assert.equal(status, 200);
    return `${actor.name} ${action} ${type}: ${JSON.parse(text).started}`;
  };
  assert.deepEqual(await Promise.all(linear.deliveries.map(outcome)), [
    ...["ann create Issue: true", "bot create Comment: false", "bot update Issue: false"],
    ...["ann create Issue: true", "bot create Issue: false"],
  ]);
});

test("a wrong key or flag ends the bridge at once, and no message shows the key", async (t) => {
  const linear = await startLinear(t);
  linear.disturb("viewer", { status: 404, body: "no such page" });
  const cases = [
    [linear.keys.bot, [], /404 Not Found\. Check --api-url/],
    ["", [], /set LINEAR_API_KEY or LINEAR_API_KEY_FILE/],
    ["lin_api_wrong", [], /Linear did not accept the key/],
    [linear.keys.bot, ["--team=WEB"], /--team: .* the keys are: ENG, OPS/],
    [linear.keys.bot, ["--name=Not an id"], /refuses the session/],
  ];
  for (const [key, flags, message] of cases) {
    const { code, output } = await cluster.orc(["bridge", "linear", ...flags], {
      LINEAR_API_KEY: key,
      LINEAR_API_URL: linear.url,
    });
    assert.ok(code > 0, output);
    assert.match(output, message);
    assert.doesNotMatch(output, /lin_api_/);
  }
});

test("the bridge starts while Linear is down, and reads a replaced OAuth token", async (t) => {
  const linear = await startLinear(t);
  const keyFile = join(cluster.folder, "linear.key");
  writeFileSync(keyFile, "lin_oauth_expired\n");
  linear.disturb("viewer", { status: 502, body: "down" });
  const bridge = await startBridge(t, cluster, linear, { env: { LINEAR_API_KEY: "", LINEAR_API_KEY_FILE: keyFile } });
  const { error } = await attempt("create_issue", { title: "Expired" }, { retry: 1, timeout: "5s" });
  assert.equal(error.code, "LINEAR_UNAUTHORIZED");
  writeFileSync(keyFile, linear.oauthToken);
  await act("create_issue", { title: "Renewed" });
  assert.equal(await bridge.kill("SIGTERM"), 0);
});

test("with access on, actions need the role worker, and the message also needs viewer", async (t) => {
  const [secure, linear] = await Promise.all([startCluster(t, { access: true }), startLinear(t)]);
  const limited = await secure.orc(["token", "create", "linear", "--role=worker", "--actions=linear.*", "--quiet"]);
  await startBridge(t, secure, linear, { env: { ORC_TOKEN: limited.stdout.trim() } });
  const steps = [{ condition: "false", onFalse: "fail" }];
  const { id, url } = await run({ name: "Secure", steps, onFailure: [{ action: "linear.report_failure" }] }, secure);
  assert.equal(linear.workspace.issues[0].attachments[0].url, url);

  const send = (name) =>
    secure.call("POST", `/components/${name}/messages`, { type: "pipeline-failed", payload: { run: id } });
  assert.match((await send("linear-integration")).error.message, /role `viewer`/);
  await startBridge(t, secure, linear, { name: "reader", env: { ORC_TOKEN: await secure.token("worker", "viewer") } });
  assert.equal((await send("reader")).payload.identifier, "ENG-2");
});

test("an issue is read with its comments, and stays unchanged", async (t) => {
  const { issues } = await setUp(t);
  const { identifier: issue } = await act("create_issue", { title: "Slow", description: "Very", labels: ["Bug"] });
  for (const body of ["first", "second"]) await act("comment", { issue, body });
  const { title, description, labels, open, comments, truncated } = await act("get_issue", { issue });
  assert.deepEqual([title, description, labels, open, truncated], ["Slow", "Very", ["Bug"], true, false]);
  assert.equal(comments.map(({ body }) => body).join(), "first,second");
  assert.equal(issues[0].attachments.length, 3);
  assert.match((await attempt("get_issue", { issue: "ENG-99" })).error.message, /has no issue/);
});
