// The manual's review agent reads a person's and an agent's pull request. The landing repairs the second one.

import assert from "node:assert/strict";
import { test } from "node:test";

import { bash, shareCluster } from "../claude/harness.js";
import { startModel } from "./model.js";
import { UNREVIEWED, shownIn, startAgentWorker, startProject, until } from "./project.js";

const FINDING = "This divides by zero for an empty list.";
const divide = (name) => `# Divides a sum by a count.\n${name}() { echo $(($1 / $2)); }\n`;
const SCRIPTS = {
  "Compute the mean": [
    { answers: [bash(`printf '%s' '${divide("mean")}' > src/mean.sh`), { text: "It computes the mean." }] },
    {
      after: new RegExp(`on src/mean.sh, line 2:\n${FINDING}`),
      answers: [bash("sed -i 's/{ echo/{ [ $2 != 0 ] \\&\\& echo/' src/mean.sh"), { text: "It checks the count." }],
    },
  ],
};

shareCluster({ size: 3 });

test("a review agent comments on lines, and the agent's pull request is repaired without a person", async (t) => {
  const model = await startModel(t, SCRIPTS);
  model.intercept = reviewDiff;
  const files = { ".orc/review.yaml": shownIn("docs/agents/reviews.md", "repo.review") };
  const project = await startProject(t, { files, grants: "agent,repo.review,repo.comment,repo.land" });
  startAgentWorker(t, model, "agents");
  const { repo } = project;
  const reviewsOf = (pull, count) =>
    until(`#${pull.number} has ${count} reviews`, async () => {
      const reviews = await project.reviews(pull);
      return reviews.length >= count && reviews;
    });
  const assertFinding = async ({ number }, { id, user, state }, path) => {
    const lines = await repo.call("GET", `/pulls/${number}/reviews/${id}/comments`);
    assert.deepEqual([user.login, state, lines.map((line) => [line.path, line.position])], ["bot", "COMMENT", [[path, 2]]]);
    assert.ok(lines[0].body.includes(FINDING), lines[0].body);
  };

  const sha = await repo.push({ "src/share.sh": divide("share") }, { branch: "share" });
  const personal = { number: await repo.pullRequest("share"), sha };
  const issue = await project.openIssue("Compute the mean");
  const runId = await project.assign(issue);

  const [ofPerson] = await reviewsOf(personal, 1);
  assert.equal(ofPerson.commit_id, sha);
  await assertFinding(personal, ofPerson, "src/share.sh");

  const pull = await until("the agent has a pull request", async () => (await project.pulls()).find((each) => each.issue === issue));
  const [blocking, content] = await reviewsOf(pull, 2);
  await assertFinding(pull, blocking, "src/mean.sh");
  const repaired = await project.waits(issue, UNREVIEWED, blocking.commit_id);
  assert.deepEqual([content.commit_id, content.comments_count], [repaired.sha, 0]);
  const voices = [...(await project.reviews(pull)), ...(await project.comments(pull.number)), ...(await project.comments(issue))];
  assert.deepEqual([...new Set(voices.map(({ user }) => user.login))], ["bot"]);

  await project.review(repaired, "ann", "APPROVED");
  const commit = await project.landed(runId);
  assert.equal(await project.head(), commit);
  assert.match(await repo.git("show", `${commit}:src/mean.sh`), /\[ \$2 != 0 \] && echo/);
  assert.deepEqual([model.given.map(({ round }) => round), model.strays], [[0, 0, 1, 1], []]);
  // Each summary has the reviewer's own command, which has started no further review.
  assert.equal((await project.runs()).filter(({ git }) => git.file === ".orc/review.yaml").length, 3);
  assert.deepEqual([await project.head("share"), (await project.reviews(personal)).length], [sha, 1]);
});

/** Answers as the reviewer. It runs the command of its prompt, and finds the bug only in the output of that command. */
function reviewDiff({ text, toolResults: [diff] }) {
  const command = text.match(/Review `(git diff [^`]+)`/)?.[1];
  if (!command) return undefined;
  if (diff === undefined) return bash(command);
  const path = diff.match(/^\+\+\+ b\/(.+)$/m)?.[1];
  const comments = /^\+\w+\(\) \{ echo \$\(\(\$1 \/ \$2/m.test(diff) ? [{ path, line: 2, body: FINDING }] : [];
  return { json: { summary: `I have read ${path}. To repeat this review, comment:\n/review`, blocking: comments.length > 0, comments } };
}
