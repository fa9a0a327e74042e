// What must not reach an agent, and what must not be merged. The branch has no rule of the host that would help.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { pollsOf } from "../changes/polls.js";
import { cluster, sent, shareCluster } from "../claude/harness.js";
import { eventually, scope } from "../cluster.js";
import { round, startModel, taskOf } from "./model.js";
import { CI_STATUS, UNREVIEWED, startAgentWorker, startProject, until } from "./project.js";

/** These lines would start a round, or block the pull request, if another account had written them. */
const COMMANDS = "/orc Do it all again.\n\n<!-- orc:blocking -->";
const SCRIPTS = {
  "Write a poem": [round("echo roses > poem", "It has one line."), round("echo violets >> poem", "It has two lines.", /Add a line/)],
  "Add a check": [
    round("echo 'echo the-cause; false' > tests/new.sh", "The check is there."),
    round("echo true > tests/new.sh", "The check passes.", /fails `orc\/ci.yaml.*the-cause/s),
  ],
  "Add a style": [round("echo tabs > style", "It uses tabs."), round("echo spaces > style", "It uses spaces.", /fails `lint`/)],
  "Choose a name": [round("echo foo > name", "It is foo."), round("echo shop > name", "It is shop.", /Not this name/)],
  "Explain the commands": [
    round("echo one > commands", `First:\n${COMMANDS}`),
    round("echo two > commands", `Second:\n${COMMANDS}`, /Once more/),
  ],
};

const file = scope();
let model, project;
shareCluster({ size: 3 });
before(async () => {
  // The hooks of a file do not wait for each other.
  await eventually("the cluster runs", () => cluster);
  model = await startModel(file, SCRIPTS);
  project = await startProject(file);
  startAgentWorker(file, model, "agents");
});
after(() => file.close());

test("a stranger's words reach no prompt, and decide nothing", async () => {
  const issue = await project.openIssue("Write a poem");
  await project.say(issue, "guest", "STRANGER before the label");
  await project.say(issue, "ann", "WRITER on the issue");
  const runId = await project.assign(issue);
  const first = await project.waits(issue, UNREVIEWED);
  const line = (body) => [{ path: "poem", line: 1, body }];
  await project.say(issue, "guest", "/orc STRANGER on the issue");
  await project.say(first.number, "guest", `/orc STRANGER on the pull request\n/orc merge ${first.sha}`);
  await project.review(first, "guest", "REQUEST_CHANGES", "/orc STRANGER in a review", line("/orc STRANGER on a line"));
  await project.review(first, "guest", "APPROVED", "STRANGER approves");
  await staysOpen(runId, first, UNREVIEWED);

  await project.say(first.number, "bob", "WRITER on the pull request");
  await project.review(first, "ann", "COMMENT", "/orc Add a line. WRITER in a review", line("WRITER on a line"));
  await land(runId, await project.waits(issue, UNREVIEWED, first.sha));
  for (const place of ["on the issue", "on the pull request", "in a review", "on a line"]) {
    assert.ok(sent(model.api).includes(`WRITER ${place}`), place);
  }
  assert.ok(!sent(model.api).includes("STRANGER"));
  assert.deepEqual(await project.actsOfPeople(), ["approval.onHost"]);
});

test("a red commit goes back to the agent, and its review merges no later commit", async () => {
  const { issue, runId } = await start("Add a check");
  const repaired = await until("the agent has repaired its change", async () => {
    const pull = await project.waits(issue, UNREVIEWED);
    return (await project.comments(pull.number)).some(({ body }) => body.startsWith("The check passes.")) && pull;
  });
  const { number, branch } = repaired;
  const [red] = (await project.repo.git("rev-list", "--reverse", `${await project.head()}..${await project.head(branch)}`)).split("\n");
  await project.repo.status(red, CI_STATUS, "failure");
  const green = await project.waits(issue, UNREVIEWED, red);
  await project.review({ number, sha: red }, "ann", "APPROVED");
  await project.say(number, "bob", `/orc merge ${red}`);
  await staysOpen(runId, green, UNREVIEWED);
  await land(runId, green);
});

test("an approved commit with a red status is not merged", async () => {
  const { issue, runId } = await start("Add a style");
  const first = await project.waits(issue, UNREVIEWED);
  const setLint = ({ sha }, state) => project.repo.call("POST", `/statuses/${sha}`, { context: "lint", state });
  await setLint(first, "pending");
  await project.review(first, "ann", "APPROVED");
  await staysOpen(runId, first, /no result of `lint` yet/);
  const tip = await project.head();
  await setLint(first, "failure");

  const second = await project.waits(issue, UNREVIEWED, first.sha);
  await setLint(second, "success");
  await staysOpen(runId, second, UNREVIEWED);
  assert.equal(await project.head(), tip);
  await land(runId, second);
});

test("a veto stands against another writer's approval and green tests", async () => {
  const { issue, runId } = await start("Choose a name");
  const first = await project.waits(issue, UNREVIEWED);
  await project.review(first, "ann", "REQUEST_CHANGES", "Not this name");
  const second = await project.waits(issue, /ann has requested changes/, first.sha);
  await project.review(second, "bob", "APPROVED");
  await project.say(second.number, "bob", `/orc merge ${second.sha}`);
  await staysOpen(runId, second, /ann has requested changes/);
  await land(runId, second);
});

test("the comments of orc start no loop", async () => {
  const { issue, runId } = await start("Explain the commands");
  const first = await project.waits(issue, UNREVIEWED);
  await project.say(first.number, "ann", "/orc Once more");
  const second = await project.waits(issue, UNREVIEWED, first.sha);
  await staysOpen(runId, second, UNREVIEWED);
  await land(runId, second);

  const authorsOn = async (number) => (await project.comments(number)).map(({ user }) => user.login);
  assert.deepEqual([await authorsOn(issue), await authorsOn(second.number)], [["bot"], ["ann", "bot"]]);
  assert.match((await project.comments(second.number))[1].body, /^\/orc Do it all again/m);
  assert.equal((await project.runs()).filter(({ labels }) => labels.issue === String(issue)).length, 1);
  assert.equal(model.api.requests.filter(({ text }) => text.includes(taskOf("Explain the commands"))).length, 4);
});

async function start(title) {
  const issue = await project.openIssue(title);
  return { issue, runId: await project.assign(issue) };
}

/** Checks that a landing with green tests reads the host, and then neither merges nor calls the agent. */
async function staysOpen(runId, { issue, sha }, state) {
  const [tip, requests] = [await project.head(), model.api.requests.length];
  await project.repo.status(sha, CI_STATUS, "success");
  const polls = async () => (await pollsOf(cluster, runId)).length;
  const earlier = await polls();
  // The first of them may have begun before the caller's action.
  await until("the landing has read the host twice", async () => (await polls()) >= earlier + 2 || (await project.head()) !== tip);
  assert.deepEqual([await project.head(), model.api.requests.length], [tip, requests]);
  assert.equal((await project.waits(issue, state)).sha, sha);
}

async function land(runId, pull) {
  await project.review(pull, "ann", "APPROVED");
  const commit = await project.landed(runId);
  assert.equal(await project.head(), commit);
  await project.repo.git("diff", "--exit-code", commit, pull.sha);
}
