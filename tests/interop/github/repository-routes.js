// The calls and deliveries of GitHub's double for a connected repository. Answers are based on GitHub's examples.

import { randomUUID } from "node:crypto";

import { validate } from "@octokit/graphql-schema";
import { sign } from "@octokit/webhooks-methods";

import { example, push } from "./deliveries.js";
import { addPull, describeFork } from "./forks.js";
import { eventsOf, isChangedSince, labelsOf } from "./issues.js";
import { operation } from "./openapi.js";
import { mergeableState, refuseMerge, refuseMethod } from "./protection.js";
import { post, refusal } from "./server.js";

const COMPARED_FILES_MAX = 300;
const SUB_ISSUES_MAX = 100;
/** The id of an issue is not its number. */
const FIRST_ISSUE_ID = 70_000;
// The example of a single issue has another shape than the answer.
const [ISSUE] = operation("GET /repos/{owner}/{repo}/issues").example;

const labelNamed = ({ labels }, name) => labels.find((label) => label.toLowerCase() === name.toLowerCase());

export const REPOSITORY_ROUTES = Object.entries({
  "GET ": ({ repository, settings }) => ({ full_name: repository.name, default_branch: repository.defaultBranch, ...settings }),
  "GET /labels": ({ repository }, { example }) => repository.labels.map((name) => ({ ...example[0], name })),
  "POST /labels": ({ repository }, { body }) =>
    labelNamed(repository, body.name) ? refusal(422, "Validation Failed") : repository.labels.push(body.name) && body,
  "GET /hooks": ({ repository }, { example }) => repository.hooks.map((hook) => ({ ...example[0], ...hook })),
  "POST /hooks": ({ repository }, { body }) => repository.addHook(body),
  "DELETE /hooks/{hook_id}": ({ repository }, { hook_id }) => repository.removeHook(hook_id),
  "POST /hooks/{hook_id}/pings": (github, { hook_id: id }) => {
    const hooks = github.repository.hooks.filter((hook) => hook.id === Number(id));
    send(github, "ping", example("ping"), hooks).catch((error) => github.violations.push(error.message));
    return {};
  },
  "GET /git/commits/{commit_sha}": ({ repository }, { commit_sha: sha, example }) =>
    repository.typeOf(sha) && {
      sha,
      message: repository.message(sha),
      parents: repository.parents(sha).map((parent) => ({ ...example.parents[0], sha: parent })),
    },
  "GET /git/trees/{tree_sha}": ({ repository }, { tree_sha: sha, example }) =>
    repository.typeOf(sha) && { sha, tree: repository.tree(sha).map((entry) => ({ ...example.tree[0], ...entry })) },
  "GET /contents/{path}": contents,
  "GET /branches/{branch}": ({ protection }) => {
    const contexts = protection?.contexts ?? [];
    const required_status_checks = { enforcement_level: protection ? "everyone" : "off", contexts, checks: [] };
    return { protected: protection !== undefined, protection: { enabled: protection !== undefined, required_status_checks } };
  },
  "GET /branches/{branch}/protection": ({ protection }, { example }) =>
    protection && !protection.isHidden
      ? {
          required_status_checks: { ...example.required_status_checks, strict: protection.strict === true, checks: [] },
          required_pull_request_reviews: { dismiss_stale_reviews: false, require_code_owner_reviews: false },
          required_linear_history: { enabled: protection.isLinear === true },
          lock_branch: { enabled: false },
        }
      : undefined,
  "GET /rules/branches/{branch}": ({ repository, rulesets }, { branch }) => (branch === repository.defaultBranch ? rulesets : []),
  "GET /compare/{basehead}": ({ repository }, { basehead, example }) => ({
    status: repository.contains(...basehead.split("...").reverse()) ? "ahead" : "diverged",
    files: repository
      .changed(basehead)
      .slice(0, COMPARED_FILES_MAX)
      .map((filename) => ({ ...example.files[0], filename })),
  }),
  "GET /pulls": ({ repository }, { query, example }) => repository.pullsFor(query).map((pull) => pullView(example[0], pull)),
  "GET /pulls/{pull_number}": readPull,
  "GET /pulls/{pull_number}/files": ({ repository }, { pull_number, example }) =>
    repository
      .changed(`${repository.defaultBranch}...${repository.pulls[pull_number - 1].sha}`)
      .map((filename) => ({ ...example[0], filename, patch: repository.hunks(repository.pulls[pull_number - 1], filename) })),
  "POST /pulls/{pull_number}/reviews": addReview,
  "GET /activity": ({ repository }, { query, example }) =>
    repository.pulls
      .filter(({ branch }) => `refs/heads/${branch}` === query.get("ref"))
      .map((pull) => ({ ...example[0], after: pull.sha, timestamp: repository.pushedAt(pull) })),
  "GET /pulls/{pull_number}/reviews": ({ repository }, { pull_number, example }) =>
    (repository.pulls[pull_number - 1].reviews ?? []).map(({ author, isVeto, commit = null, body = "" }, id) => ({
      ...textView(example[0], { id, body, author }),
      state: { true: "CHANGES_REQUESTED", false: "APPROVED", null: "COMMENTED" }[isVeto],
      commit_id: commit,
    })),
  "GET /pulls/{pull_number}/comments": ({ repository }, { pull_number, example }) =>
    (repository.pulls[pull_number - 1].reviews ?? []).flatMap(({ author, lines = [] }, review) =>
      lines.map(({ path, line, body }, index) => ({
        ...textView(example[0], { id: 100 * review + index, body, author }),
        ...{ path, line, pull_request_review_id: review },
      })),
    ),
  "POST /pulls": (github, { body, example }) =>
    github.repository.typeOf(body.base) ? pullView(example, addPull(github, body)) : refusal(422, "Validation Failed"),
  "PATCH /pulls/{pull_number}": ({ repository }, { pull_number, body, example }) =>
    pullView(example, Object.assign(repository.pulls[pull_number - 1], body)),
  "PUT /pulls/{pull_number}/merge": mergePull,
  "PUT /pulls/{pull_number}/update-branch": updateBranch,
  "GET /issues": listIssues,
  "POST /issues": ({ repository }, { body }) => issueView(repository, repository.tracker.open(body, "dev")),
  "GET /issues/{issue_number}": ofIssue(issueView),
  "PATCH /issues/{issue_number}": ofIssue((repository, issue, { body }) => {
    repository.tracker.edit(issue, body);
    if (body.state === "closed") repository.tracker.close(issue, "dev");
    return issueView(repository, issue);
  }),
  "POST /issues/{issue_number}/labels": ofIssue((repository, issue, { body, example }) => {
    for (const name of body.labels) repository.tracker.setLabel(issue, labelNamed(repository, name) ?? name, "dev");
    return labelsOf(issue).map((name) => ({ ...example[0], name }));
  }),
  "GET /issues/{issue_number}/events": ofIssue((_, issue, { example: [example] }) =>
    eventsOf(issue).map(({ id, event, label, sender, at }) => ({
      ...{ ...example, id, event, actor: { ...example.actor, login: sender }, created_at: at },
      label: label && { name: label, color: "red" },
    })),
  ),
  "GET /issues/{issue_number}/dependencies/blocked_by": ofIssue((repository, issue) =>
    repository.tracker.blockersOf(issue).map((blocker) => issueView(repository, blocker)),
  ),
  "POST /issues/{issue_number}/dependencies/blocked_by": ofIssue((repository, issue, { body }) => {
    const blocker = repository.tracker.find(body.issue_id - FIRST_ISSUE_ID);
    return blocker && (repository.tracker.block(issue, blocker) ? issueView(repository, issue) : refusal(422, "Validation Failed"));
  }),
  "DELETE /issues/{issue_number}/dependencies/blocked_by/{issue_id}": ofIssue((repository, issue, { issue_id }) => {
    const place = issue.blockers?.findIndex(({ number }) => number === issue_id - FIRST_ISSUE_ID);
    return place >= 0 && issue.blockers.splice(place, 1) && issueView(repository, issue);
  }),
  "POST /issues/{issue_number}/sub_issues": ofIssue((repository, issue, { body }) => {
    const child = repository.tracker.find(body.sub_issue_id - FIRST_ISSUE_ID);
    if (!child) return undefined;
    if (child.parent && !body.replace_parent) return refusal(422, "Sub issue may only have one parent");
    if (repository.tracker.all().filter(({ parent }) => parent === issue.number).length >= SUB_ISSUES_MAX)
      return refusal(422, `Parent cannot have more than ${SUB_ISSUES_MAX} sub-issues`);
    child.parent = issue.number;
    return issueView(repository, issue);
  }),
  "GET /issues/{issue_number}/parent": ofIssue((repository, { parent }) =>
    parent ? issueView(repository, repository.tracker.find(parent)) : refusal(404, "No parent issue found"),
  ),
  // The double numbers issues and pull requests separately. A number that no issue has names a pull request.
  "GET /issues/{issue_number}/comments": ({ repository: { issues, pulls } }, { issue_number, example }) =>
    ((issues[issue_number - 1] ?? pulls[issue_number - 1]).comments ?? []).map((comment) => textView(example[0], comment)),
  "POST /issues/{issue_number}/comments": ({ repository }, { issue_number, body, example }) =>
    textView(example, repository[repository.issues[issue_number - 1] ? "addComment" : "addPullComment"](issue_number, body.body)),
  "PATCH /issues/comments/{comment_id}": ({ repository }, { comment_id, body, example }) => {
    const comment = repository.editComment(comment_id, body.body);
    return comment && textView(example, comment);
  },
  "GET /collaborators/{username}/permission": ({ repository }, { username }) => ({
    permission: repository.writers.includes(username) ? "write" : "read",
    user: null,
  }),
  "GET /commits/{ref}/statuses": (github, { ref, example }) =>
    github.statuses(ref).map((status, id) => ({ ...example[0], ...status, id })),
}).map(([route, handler]) => [
  route.replace(" ", " /repos/{owner}/{repo}"),
  ["token", "installation"],
  (github, call) => (call.repository === github.repository?.name ? handler(github, call) : route === "GET " && describeFork(github, call)),
]);

function contents({ repository }, { path, query, headers, example }) {
  const place = [query.get("ref"), decodeURIComponent(path)];
  const entries = repository.entries(...place);
  if (entries)
    return entries.map(({ type, path }) => ({ ...example, path, type: type === "blob" ? "file" : "dir" }));
  const file = repository.file(...place);
  return (
    file &&
    (headers.accept === "application/vnd.github.raw+json" ? file : { content: file.toString("base64") })
  );
}

/** GitHub finds out in the background whether a new head can be merged. */
function readPull(github, { pull_number, example }) {
  const pull = github.repository.pulls[pull_number - 1];
  if (!pull) return undefined;
  const isKnown = !pull.mergedAs && !github.isLate(`${pull.number} ${pull.sha}`);
  const mergeable_state = isKnown ? mergeableState(github, pull) : "unknown";
  const view = pullView(example, pull);
  // The double keeps the branches of forks in its one repository.
  view.head.repo.full_name = github.repository.name;
  return {
    ...view,
    ...{ mergeable_state, mergeable: isKnown ? mergeable_state !== "dirty" : null },
    // The state does not show this.
    draft: pull.isDraft === true,
    changed_files: github.repository.changed(`${github.repository.defaultBranch}...${pull.sha}`).length,
  };
}

/** Updates the branch of a fork, which the double knows only as the head of its pull request. */
function updateBranch({ repository }, { pull_number, body }) {
  const pull = repository.pulls[pull_number - 1];
  if (body.expected_head_sha !== pull.sha) return refusal(422, "expected head sha didn't match current head ref.");
  const tree = repository.git("merge-tree", "--write-tree", pull.sha, repository.defaultBranch);
  pull.sha = repository.git("commit-tree", "-p", pull.sha, "-p", repository.defaultBranch, "-m", "Merge branch 'main'", tree);
  repository.git("update-ref", `refs/pull/${pull.number}/head`, pull.sha);
  return {};
}

function mergePull(github, { pull_number, body }) {
  const pull = github.repository.pulls[pull_number - 1];
  const refused = refuseMethod(github, body.merge_method) ?? refuseMerge(github, pull, body.sha);
  if (refused) return refused;
  if (body.merge_method === "rebase") github.repository.rebase(pull);
  else github.repository.merge(pull, body.merge_method === "squash");
  return { sha: pull.mergedAs };
}

/** The token's account has opened the pull requests of agents, so it can only comment on them. */
function addReview({ repository }, { pull_number, body: { event, commit_id: commit, body, comments: lines } }) {
  const pull = repository.pulls[pull_number - 1];
  if (event !== "COMMENT") return refusal(422, "Can not request changes on your own pull request");
  if (lines.some(({ path, line }) => !repository.shownLine(pull, path, line))) return refusal(422, "Line could not be resolved");
  return { id: (pull.reviews ??= []).push({ author: "dev", isVeto: null, commit, body, lines }) - 1 };
}

function textView(example, { id = example.id, body, author, at, isEdited }) {
  const times = at && { created_at: at, updated_at: at };
  return { ...example, ...times, ...(isEdited && { updated_at: "2999-01-01T00:00:00Z" }), id, body, user: { ...example.user, login: author } };
}

function ofIssue(handler) {
  return ({ repository }, call) => {
    const issue = repository.issues[call.issue_number - 1];
    return issue?.isDeleted ? refusal(410, "This issue was deleted") : issue && handler(repository, issue, call);
  };
}

/** The list includes pull requests, which the double dates by their last comment. */
function listIssues({ repository }, { query }) {
  const isRecent = (item) => isChangedSince(item, query.get("since"));
  const issues = repository.tracker.all().filter((issue) => isRecent(issue) && (query.get("state") === "all" || !issue.isClosed));
  const views = issues.reverse().map((issue) => issueView(repository, issue));
  if (query.get("sort") === "updated") views.sort((one, other) => Date.parse(other.updated_at) - Date.parse(one.updated_at));
  const pulls = repository.listedPulls.filter(({ comments }) => comments?.some(isRecent));
  return [...views, ...pulls.map(({ number }) => ({ ...ISSUE, number }))];
}

function issueView({ name }, issue) {
  const { number, title = ISSUE.title, isClosed, at, changedAt = at } = issue;
  return {
    ...textView(ISSUE, { ...issue, id: FIRST_ISSUE_ID + number }),
    ...{ number, title, labels: labelsOf(issue).map((label) => ({ name: label })), state: isClosed ? "closed" : "open" },
    ...{ html_url: `https://github.example.test/${number}`, repository_url: `https://github.example.test/api/v3/repos/${name}` },
    ...{ updated_at: changedAt, pull_request: undefined },
  };
}

/** Answers the calls of GraphQL that fit GitHub's schema. */
export function graphql(github, { query, variables }) {
  const errors = validate(query).map(({ message }) => ({ message }));
  github.violations.push(...errors.map(({ message }) => `GraphQL: ${message}`));
  if (errors.length > 0) return { status: 200, body: { errors } };
  if (variables.url) return issueEdits(github, variables);
  if (query.includes("CLOSED_EVENT")) return issueCloser(github, variables);
  const { repository, mergeQueue } = github;
  const number = Number(variables.number ?? variables.id);
  if (query.includes("enqueuePullRequest")) {
    const pull = repository.pulls[number - 1];
    const isReady = variables.head === pull.sha && mergeableState(github, pull) === "clean";
    if (!isReady) return { status: 200, body: { errors: [{ message: "Pull request is not mergeable" }] } };
    mergeQueue.add(number);
  }
  if (query.includes("dequeuePullRequest")) mergeQueue.delete(number);
  const pullRequest = { id: String(number), isMergeQueueEnabled: !!mergeQueue, isInMergeQueue: !!mergeQueue?.has(number) };
  return { status: 200, body: { data: { repository: { pullRequest } } } };
}

function issueEdits({ repository }, { url }) {
  const { editedAt = null, renamedAt } = repository.issues[url.split("/").at(-1) - 1];
  const nodes = renamedAt ? [{ createdAt: renamedAt }] : [];
  return { status: 200, body: { data: { resource: { lastEditedAt: editedAt, timelineItems: { nodes } } } } };
}

function issueCloser({ repository }, variables) {
  const issue = repository.tracker.find(variables.issue);
  if (!issue) {
    const errors = [{ type: "NOT_FOUND", message: `Could not resolve to an Issue with the number of ${variables.issue}.` }];
    return { status: 200, body: { data: { repository: { issue: null } }, errors } };
  }
  const nodes = issue.isClosed ? [{ closer: issue.closer ? { mergeCommit: { oid: issue.closer.mergedAs } } : null }] : [];
  return { status: 200, body: { data: { repository: { issue: { timelineItems: { nodes } } } } } };
}

function pullView(example, { number, sha, branch, author, isFork, sourceId, isClosed, body = "", mergedAs = null, target = "main" }) {
  const repo = { ...example.head.repo, id: sourceId ?? example.base.repo.id + Number(isFork) };
  const [head, base] = [
    { ...example.head, sha, ref: branch, repo },
    { ...example.base, ref: target },
  ];
  return {
    ...textView(example, { body, author }),
    ...{ number, head, base, state: mergedAs || isClosed ? "closed" : "open" },
    ...{ merged: mergedAs !== null, merge_commit_sha: mergedAs, mergeable: null, mergeable_state: "unknown" },
  };
}

export function deliverIssue(github, issue, action = issue.isClosed ? "closed" : "labeled") {
  const body = example("issues", (each) => each.action === "labeled");
  return send(github, "issues", { ...body, action, issue: issueView(github.repository, issue) });
}

export function deliverPush(github, change) {
  return send(github, "push", { ...push(github.repository.name, change.after), ...change });
}

export function deliverPull(github, pull) {
  const body = example("pull_request", ({ action }) => action === "opened");
  body.sender.login = pull.author;
  return send(github, "pull_request", { ...body, pull_request: pullView(body.pull_request, pull) });
}

export function deliverComment(github, number, comment) {
  const body = example("issue_comment", ({ action }) => action === "created");
  const issue = { ...body.issue, number, pull_request: github.repository.issues[number - 1]?.comments.includes(comment) ? undefined : ISSUE.pull_request };
  return send(github, "issue_comment", { ...body, issue, comment: textView(body.comment, comment) });
}

async function send({ repository }, event, body, hooks = repository.hooks) {
  const about = { ...body.repository, full_name: repository.name, default_branch: repository.defaultBranch };
  const text = JSON.stringify({ ...body, repository: about });
  for (const { config } of hooks.filter(({ events }) => ["ping", ...events].includes(event))) {
    const signature = await sign(config.secret, text);
    await post(config.url, text, {
      "x-github-event": event,
      "x-github-delivery": randomUUID(),
      "x-hub-signature-256": signature,
    });
  }
}
