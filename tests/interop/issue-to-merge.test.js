// Follows docs/agents/issue-to-merge.md with the real Claude Code in its sandbox and a real Gitea. The file with an
// approval in `orc` runs on three nodes that require tokens. Only the model and the package registry are stand-ins.

import assert from "node:assert/strict";
import { readFileSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";

import { startRegistry } from "./changes/registry.js";
import { claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { approvalOf, bash, cluster, log, orc, shareCluster, startWorker, usd } from "./claude/harness.js";
import { eventually, scope, startProgram, temporaryFolder } from "./cluster.js";
import { connect, runOf } from "./gitea/connect.js";
import { startGitea } from "./gitea/server.js";
import { freePorts } from "./servers.js";

const WITHIN_MS = 240_000;
const source = (path) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
const [ISSUE, REPAIR] = ["issue", "repair"].map((name) => source(`examples/agents/${name}.yaml`));
const WITH_APPROVAL = source("tests/interop/changes/approval.yaml");
const PAGE = source("docs/agents/issue-to-merge.md");
const PROJECT = {
  Makefile: "test:\n\t@sh tests/total.sh\n",
  "tests/total.sh": 'total=$(sh total.sh 2 3); [ "$total" = 5 ] || { echo "expected 5, got $total"; exit 1; }\n',
  "total.sh": "echo $(($1 - $2))\n",
};
const FIX = bash("echo 'echo $(($1 + $2))' > total.sh");
const QUESTION = {
  question: "Which version gets the fix?",
  header: "Version",
  multiSelect: false,
  options: ["1.0.1", "2.0.0"].map((label) => ({ label, description: `Release ${label}` })),
};

const file = scope();
let gitea, ann, approverToken;
shareCluster({ size: 3 });
before(async () => {
  gitea = await startGitea(file);
  ann = await gitea.user("ann");
});
after(() => file.close());

test("the manual shows the files that these tests run", () => {
  assert.ok(ISSUE.trimEnd().split("\n").length <= 20);
  assert.equal(source("cli/src/init/issue.yaml"), ISSUE);
  assert.ok(source("README.md").includes(ISSUE));
  assert.ok(PAGE.includes(ISSUE));
});

test("the six steps lead to a pull request of a project with a dependency, and a review to a second round", async (t) => {
  const steps = PAGE.match(/^\d+\. .*/gm);
  assert.equal(steps.length, 6);
  const command = (number) => steps[number - 1].match(/: `([^`]+)`$/)[1];
  const registry = await startRegistry(t, "add", "module.exports = (a, b) => a + b;\n");
  const repo = await gitea.repository("first", {
    "package.json": JSON.stringify({ dependencies: { add: "1.0.0" }, scripts: { test: "node test.js" } }),
    ".npmrc": `registry=http://${registry}/\naudit=false\nupdate-notifier=false\npackage-lock=false\n`,
    ".gitignore": "node_modules\n",
    "test.js": 'require("assert").equal(require("./total")(2, 3), 5); console.log("total-is", 5);\n',
    "total.js": "module.exports = (a, b) => a - b;\n",
  });
  const model = await startModel(t, {
    fix: bash(`echo 'module.exports = require("add");' > total.js && npm install && npm test`),
    propose: { text: "The total adds its arguments." },
    revise: bash("echo 1.0.1 > VERSION"),
    finish: { text: "The version is new." },
  });

  const shell = await startDev(t, command(1).replace("=KEY", "=not-a-key"), model, registry, repo);
  const token = await gitea.token("dev", ["write:repository", "write:issue", "read:user"]);
  assert.ok((await shell(command(3))).includes(command(4)));
  assert.equal(readFileSync(join(repo.folder, ".orc/issue.yaml"), "utf8"), ISSUE.replace("registry.npmjs.org", `"${registry}"`));
  await shell(command(4));
  const report = await shell(command(5).replace("URL", repo.url), { ORC_REPO_TOKEN: token });
  assert.doesNotMatch(report, /no network/);
  assert.match(report, /orc runs watch @last.*if the tests of the default branch pass/s);
  assert.deepEqual(model.paid, []);
  const labels = (await repo.call("GET", "/labels")).map(({ id }) => id);
  await repo.call("POST", "/issues", { title: "The total is wrong", body: "2 and 3 give -1.", labels });

  const first = await pullOf(repo);
  assert.match(model.received.fix, /The total is wrong.*2 and 3 give -1/);
  assert.match(model.received.propose, /total-is 5/);
  assert.match(first.body, /Closes #1.*The total adds its arguments/s);
  await repo.status(first.head.sha, "orc/ci.yaml (pull request)", "success");

  await review(repo, first, "REQUEST_CHANGES", "Raise the version.");
  const second = await pullOf(repo, ({ head }) => head.sha !== first.head.sha);
  assert.match(model.received.revise, /Raise the version/);
  await repo.git("fetch", "origin", second.head.ref);
  assert.equal(await repo.git("diff", "--name-only", "main", second.head.sha), "VERSION\ntotal.js");
  assert.deepEqual(model.paid, ["fix", "propose", "revise", "finish"]);
});

test("an issue becomes the approved commit, although a worker and the leader are lost", async (t) => {
  const model = await startModel(t, {
    guess: bash("sed -i 's/-/*/' total.sh && echo guessed >> NOTES"),
    claim: { text: "The total is right now." },
    fix: bash("sed -i 's/[*]/+/' total.sh && echo fixed >> NOTES && echo in-$PWD"),
    ask: { tool: "AskUserQuestion", input: { questions: [QUESTION] } },
    release: bash("echo 1.0.1 > VERSION"),
    propose: { text: "The total adds its arguments." },
    revise: bash("echo revised >> NOTES"),
    finish: { text: "The notes are complete." },
  });
  const [beforeClaim, beforeAsk, beforeFinish] = ["claim", "ask", "finish"].map(model.hold);
  const first = startAgentWorker(t, model, "first");
  startRepoWorker(t);
  const { repo, runId, issue } = await openIssue("shop");

  // A late checkpoint of the first edit could be mistaken for that of the fix.
  const hasLogged = async (pattern) => pattern.test(await log(runId, "review"));
  await whileLive(runId, "the first edit is stored", () => beforeClaim.isReached && hasLogged(/guessed.*Stored a checkpoint/s));
  beforeClaim.release();

  // The check has failed, and the agent has made its fix. Then its machine is lost.
  await whileLive(runId, "the agent has made its fix", () => beforeAsk.isReached);
  assert.match(model.received.guess, /The total is wrong.*2 and 3 give -1/);
  assert.match(model.received.fix, /expected 5, got 6/);
  await whileLive(runId, "the fix, made in the sandbox, is stored", () => hasLogged(/in-\/workspace.*Stored a checkpoint/s));
  await whileLive(runId, "three answers are recorded", async () => (await read(runId)).costUsd === usd(3));
  // A workspace moves after twelve times this period, once another worker is free.
  await setDisconnectGrace("500ms");
  await first.destroy();
  startAgentWorker(t, model, "second");
  await eventually("the workspace is given up", async () => {
    const { items } = await cluster.call("GET", "/events?types=workflow.workspaceMoved");
    return items.length > 0;
  });
  await setDisconnectGrace("60s");

  const question = await approvalOf(runId, ({ request }) => request.kind === "question", WITHIN_MS);
  assert.match(question.request.prompt, /Which version gets the fix/);
  await whileLive(runId, "the agent holds no slot", async () => (await read(runId)).status === "waiting");
  await asApprover("answer", question.id, "The next patch release");

  const rejected = await changeOf(runId);
  assert.match(model.received.release, /The next patch release/);
  const shown = await asApprover("get", rejected.id);
  for (const part of ["+echo $(($1 + $2))", "make -f Makefile test", rejected.pullRequest.url]) assert.ok(shown.includes(part), shown);
  assert.deepEqual(rejected.check, { command: "make -f Makefile test", passed: true, runs: 2 });
  await asApprover("reject", rejected.id, "--comment=Complete the notes.");

  // The leader is lost while the agent works on the second round.
  await whileLive(runId, "the agent has revised its change", () => beforeFinish.isReached);
  assert.match(model.received.revise, /Complete the notes/);
  const leader = await cluster.leader();
  await leader.kill();
  t.after(() => leader.start());
  beforeFinish.release();

  const approved = await changeOf(runId, rejected);
  assert.deepEqual(approved.pullRequest, rejected.pullRequest);
  const stale = await cluster.request("POST", `/approvals/${approved.id}/approve`, { digest: rejected.digest });
  assert.equal(stale.body.code, "DIGEST_MISMATCH");
  await asApprover("approve", approved.id, `--digest=${approved.digest}`);
  const run = await cluster.ended(runId);

  assert.equal(run.status, "completed", run.error?.message);
  assert.deepEqual(await headOfMain(repo), [approved.commit, approved.tree]);
  assert.equal(await repo.git("show", "origin/main:NOTES"), "guessed\nfixed\nrevised");
  assert.ok((await repo.call("GET", `/pulls/${approved.pullRequest.number}`)).merged);
  await eventually("the issue is closed", async () => (await repo.call("GET", `/issues/${issue}`)).state === "closed");
  assert.deepEqual(model.paid, ["guess", "claim", "fix", "ask", "release", "propose", "revise", "finish"]);
  assert.equal(run.costUsd, usd(model.paid.length));
  assert.match(
    await orc("runs", "transcript", runId, "--step=code"),
    /echo guessed.*check failed.*echo fixed.*attempt 2.*question: .*answered by approver.*check passed.*echo revised/s,
  );
});

test("a push after the approval prevents the merge", async (t) => {
  const model = await startModel(t, { fix: FIX, propose: { text: "Done." }, insist: { text: "It is right." } });
  startAgentWorker(t, model, "third");
  const merger = startRepoWorker(t);
  const { repo, runId } = await openIssue("pushed");
  const before = await headOfMain(repo);
  // A rejection needs no comment, and the next round need not change anything.
  const rejected = await changeOf(runId);
  await asApprover("reject", rejected.id);
  const change = await changeOf(runId, rejected);

  await merger.kill("SIGTERM");
  await asApprover("approve", change.id, `--digest=${change.digest}`);
  const branch = (await repo.call("GET", `/pulls/${change.pullRequest.number}`)).head.ref;
  await repo.git("fetch", "origin", `${branch}:${branch}`);
  await repo.push({ unseen: "No person has approved this." }, { branch });
  startRepoWorker(t);

  const merge = (await cluster.ended(runId)).steps.at(-1);
  assert.deepEqual([merge.error?.code, merge.output], ["HEAD_MOVED", { merged: false }]);
  assert.deepEqual(await headOfMain(repo), before);
});

test("an agent repairs a red build of the default branch", async (t) => {
  const model = await startModel(t, { fix: FIX, propose: { text: "Done." } });
  startAgentWorker(t, model, "fourth");
  startRepoWorker(t);
  const ci = "name: CI\ntriggers: { push: {}, pullRequest: {} }\nsteps: [{ id: test, run: make test }]\n";
  const repo = await connected("red", { ".orc/ci.yaml": ci, ".orc/repair.yaml": REPAIR });
  const { id } = await runOf(cluster, repo, repo.head, { event: "failure" });

  const pull = await pullOf(repo);
  assert.match(model.received.fix, /expected 5, got -1/);
  assert.equal(pull.title, "Repair the build");
  const commit = await approveAndLand(repo, pull);

  assert.equal((await cluster.ended(id)).status, "completed");
  await repo.status(commit, "orc/ci.yaml (push)", "success");
});

/** Runs the command of the first step, and returns a function that runs a line in the user's second terminal. */
async function startDev(t, command, { api }, registry, repo) {
  const [[port], programs, machine] = [await freePorts(1), temporaryFolder(), claudeEnvironment(api)];
  symlinkSync(resolve(process.env.ORC_BIN), join(programs, "orc"));
  const common = { HOME: machine.HOME, PATH: `${programs}:${machine.PATH}`, ORC_CONTEXT: "none" };
  const disk = ["low-percent", "low-bytes", "full-percent"].map((name) => `--set=disk.${name}=0`);
  const flags = [`--allow-private-host=${registry}`, `--port=${port}`, ...disk].join(" ");
  const env = { ...machine, ...common, ANTHROPIC_API_KEY: "" };
  // This comes before the SIGKILL of `startProgram`, which would leave the node behind.
  t.after(() => dev.kill("SIGTERM"));
  const dev = startProgram(t, "sh", ["-c", `exec env ${command} ${flags}`], { env });
  const [, ORC_ADDR] = await eventually("the node has started", () => dev.stdout.match(/pid \d+ (\S+)/));

  const settings = {
    "user.name": "dev",
    "user.email": "dev@example.test",
    "push.default": "current",
    "http.extraHeader": `Authorization: ${gitea.authorization(repo.owner)}`,
  };
  const GIT_CONFIG_GLOBAL = join(programs, "gitconfig");
  for (const setting of Object.entries(settings)) await repo.git("config", `--file=${GIT_CONFIG_GLOBAL}`, ...setting);
  const terminal = { ...common, ORC_ADDR, GIT_CONFIG_GLOBAL };
  const shell = async (line, variables = {}) => {
    const program = startProgram(t, "sh", ["-c", line], { env: { ...terminal, ...variables }, cwd: repo.folder });
    assert.equal(await program.exited, 0, program.output);
    return program.output;
  };
  await eventually("the worker is connected", async () => /dev-worker/.test(await shell("orc component list")));
  return shell;
}

function pullOf(repo, matches = () => true) {
  return eventually("the agent has proposed a commit", async () => (await repo.call("GET", "/pulls")).find(matches), WITHIN_MS);
}

async function review(repo, { number, head }, event, body) {
  await repo.allow(ann, "write");
  await repo.call("POST", `/pulls/${number}/reviews`, { event, body, commit_id: head.sha }, ann);
}

/** Returns the new commit of the default branch, which must have the approved tree. */
async function approveAndLand(repo, pull) {
  await review(repo, pull, "APPROVED", "Good.");
  await eventually("the pull request is merged", async () => (await repo.call("GET", `/pulls/${pull.number}`)).merged, WITHIN_MS);
  const [commit, tree] = await headOfMain(repo);
  await repo.git("fetch", "origin", `refs/pull/${pull.number}/head`);
  assert.equal(tree, await repo.git("rev-parse", `${pull.head.sha}^{tree}`));
  return commit;
}

/**
 * Starts a model that gives the first of `answers` that the conversation lacks. It has no memory of its own, so a
 * forgotten turn appears twice in `paid`. `received` has the conversation before each answer.
 */
async function startModel(t, answers) {
  const [paid, received, holds] = [[], {}, new Map()];
  const gist = ({ text, input }) => text ?? input?.command ?? input?.questions[0].question;
  const api = await startClaudeApi(t, async ({ body: { messages } }) => {
    const given = messages.flatMap(({ role, content }) => (role === "assistant" ? content : [])).map(gist);
    const name = Object.keys(answers).find((each) => !given.includes(gist(answers[each])));
    received[name] = JSON.stringify(messages);
    const hold = holds.get(name);
    if (hold && !hold.isReached) await new Promise((release) => Object.assign(hold, { isReached: true, release }));
    paid.push(name);
    return answers[name] ?? { text: "All answers are used." };
  });
  /** The first request for this answer waits for `release`. */
  const hold = (name) => holds.set(name, { isReached: false }).get(name);
  return { api, paid, received, hold };
}

/** Starts a worker with a disk of its own. `destroy` kills it and deletes that disk. */
function startAgentWorker(t, { api }, name) {
  const env = { ...claudeEnvironment(api), ORC_ASK_GRACE_MS: "0" };
  const worker = startWorker(t, env, [`--name=${name}`, "--allow=agent,run", "--checkpoint-interval=0s"]);
  return {
    async destroy() {
      await worker.kill();
      await Promise.all(api.requests.map(({ closed }) => closed));
      const files = readdirSync(env.HOME, { recursive: true });
      assert.ok(files.some((path) => path.endsWith("/NOTES")), "the workspace is on this disk");
      for (const folder of [env.HOME, env.TMPDIR]) rmSync(folder, { recursive: true });
    },
  };
}

function startRepoWorker(t) {
  return startWorker(t, {}, ["--name=repo", "--allow=repo"]);
}

async function connected(name, workflows) {
  const repo = await gitea.repository(name, { ...PROJECT, ...workflows });
  await connect(cluster, repo, ["--grant-actions=agent,repo.*,repo.land"]);
  return repo;
}

async function openIssue(name) {
  const repo = await connected(name, { ".orc/issue.yaml": WITH_APPROVAL });
  const label = await repo.call("POST", "/labels", { name: "agent", color: "#3b4cca" });
  const { number } = await repo.call("POST", "/issues", { title: "The total is wrong", body: "2 and 3 give -1." });
  await repo.call("POST", `/issues/${number}/labels`, { labels: [label.id] });
  return { repo, issue: number, runId: (await runOf(cluster, repo, repo.head, { event: "issue" })).id };
}

/** Waits for the approval of a change, and returns the change with the approval's `id` and `digest`. */
async function changeOf(runId, earlier) {
  const isNew = ({ id, request }) => request.subject && id !== earlier?.id;
  const { id, digest, request } = await approvalOf(runId, isNew, WITHIN_MS);
  return { id, digest, ...request.subject };
}

async function asApprover(...args) {
  approverToken ??= await cluster.token("approver");
  const { code, output } = await cluster.orc(["approval", ...args], { ORC_TOKEN: approverToken });
  assert.equal(code, 0, output);
  return output;
}

/** Like `eventually`, but fails with the run's error as soon as the run has ended. */
async function whileLive(runId, what, probe) {
  await eventually(what, async () => (await probe()) || (await read(runId)).endedAt, WITHIN_MS);
  const { endedAt, error } = await read(runId);
  assert.ok(!endedAt, `the run ended before ${what}: ${error?.message}`);
}

function read(runId) {
  return cluster.call("GET", `/runs/${runId}`);
}

function setDisconnectGrace(period) {
  return orc("cluster", "config", `--set=components.disconnectGrace=${period}`);
}

/** The commit and the tree of the default branch on the host. */
async function headOfMain(repo) {
  await repo.git("fetch", "origin", "main");
  return (await repo.git("rev-parse", "origin/main", "origin/main^{tree}")).split("\n");
}
