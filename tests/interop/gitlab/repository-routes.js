// The calls and deliveries of GitLab's double for a connected repository.

import { randomUUID } from "node:crypto";

import { eventsOf, isChangedSince, labelsOf } from "../github/issues.js";
import { post, refusal } from "../github/server.js";
import { headPipeline, isPreparing, may, mergeStatus, refuseMerge } from "./protection.js";

export const PROJECT_ID = 1;

const diffs = (paths) => paths.map((path) => ({ old_path: path, new_path: path }));

export const REPOSITORY_ROUTES = {
  "GET ": ({ repository, pipelineMustSucceed, mergeQueue, mergeMethod = "merge" }) => ({
    id: PROJECT_ID,
    path_with_namespace: repository.name,
    merge_requests_enabled: true,
    merge_method: mergeMethod,
    only_allow_merge_if_pipeline_succeeds: pipelineMustSucceed,
    ...(mergeQueue && { merge_pipelines_enabled: true, merge_trains_enabled: true }),
  }),
  "GET /labels": ({ repository }) => repository.labels.map((name) => ({ name })),
  "POST /labels": ({ repository }, { body }) => repository.labels.push(body.name) && { name: body.name },
  "GET /hooks": ({ repository }) => repository.hooks.map(({ id, url, note_events }) => ({ id, url, note_events })),
  "POST /hooks": ({ repository }, { body }) => ({ id: repository.addHook(body).id, url: body.url }),
  "DELETE /hooks/{hook_id}": ({ repository }, { hook_id }) => repository.removeHook(hook_id) && {},
  "POST /hooks/{hook_id}/test/{trigger}": (gitlab) => {
    const commits = gitlab.repository.git("rev-list", "-3", "main").split("\n");
    const change = { ref: "refs/heads/main", before: commits.at(-1), after: commits[0] };
    deliverPush(gitlab, change).catch((error) => gitlab.violations.push(error.message));
    return {};
  },
  "GET /repository/commits/{sha}": ({ repository }, { sha }) =>
    repository.typeOf(sha) && {
      id: sha,
      author_name: "Dev",
      message: repository.message(sha),
      parent_ids: repository.parents(sha),
    },
  "GET /repository/branches/{branch}": (gitlab) => ({ can_push: may(gitlab, "push") }),
  "GET /repository/tree": ({ repository }, { query }) =>
    repository.entries(query.get("ref"), query.get("path") ?? ""),
  "GET /repository/files/{file_path}/raw": ({ repository }, { file_path, query }) =>
    repository.file(query.get("ref"), decodeURIComponent(file_path)),
  "GET /repository/compare": ({ repository }, { query }) => ({
    compare_timeout: false,
    diffs: diffs(repository.changed(`${query.get("from")}..${query.get("to")}`)),
  }),
  "GET /merge_requests": ({ repository }, { query }) =>
    repository
      .pullsFor(query)
      .filter(({ branch }) => [null, branch].includes(query.get("source_branch")))
      .map(requestView),
  "GET /merge_requests/{merge_request_iid}": readRequest,
  "GET /merge_requests/{merge_request_iid}/diffs": (gitlab, { merge_request_iid }) => {
    const pull = gitlab.repository.pulls[merge_request_iid - 1];
    return diffs(changesOf(gitlab, pull) ?? []).map((file) => ({ ...file, diff: gitlab.repository.hunks(pull, file.new_path) }));
  },
  "GET /merge_requests/{merge_request_iid}/versions": ({ repository }, { merge_request_iid }) => {
    const pull = repository.pulls[merge_request_iid - 1];
    return [{ head_commit_sha: pull.sha, created_at: repository.pushedAt(pull) }];
  },
  "POST /merge_requests/{noteable_id}/discussions": addThread,
  "GET /merge_requests/{merge_request_iid}/reviewers": ({ repository }, { merge_request_iid }) => {
    const last = new Map(repository.pulls[merge_request_iid - 1].reviews?.map(({ author, isVeto }) => [author, isVeto]));
    return [...last].map(([username, isVeto]) => ({ user: { username }, state: isVeto ? "requested_changes" : "approved" }));
  },
  "POST /merge_requests": ({ repository }, { body }) =>
    body.title ? linkView(repository.addPull(body.source_branch, body.description)) : refusal(400, "title is missing"),
  "PUT /merge_requests/{merge_request_iid}": ({ repository }, { merge_request_iid, body }) =>
    linkView(Object.assign(repository.pulls[merge_request_iid - 1], { body: body.description })),
  "PUT /merge_requests/{merge_request_iid}/merge": mergeRequest,
  "GET /merge_trains": ({ mergeQueue }) => (mergeQueue ? [...mergeQueue].map(carView) : refusal(403, "403 Forbidden")),
  "POST /merge_trains/merge_requests/{merge_request_iid}": enterTrain,
  "POST /merge_requests/{merge_request_iid}/cancel_merge_when_pipeline_succeeds": ({ mergeQueue }, { merge_request_iid }) =>
    mergeQueue?.delete(Number(merge_request_iid)) ? {} : refusal(406, "Can't cancel the automatic merge"),
  "GET /issues": ({ repository }, { query }) =>
    repository.tracker.all().filter((issue) => isChangedSince(issue, query.get("updated_after"))).map(issueView),
  "POST /issues": ({ repository }, { body }) =>
    body.title ? issueView(repository.tracker.open({ title: body.title, body: body.description }, "dev")) : refusal(400, "title is missing"),
  "GET /issues/{issue_iid}": ofIssue(issueView),
  "PUT /issues/{issue_iid}": ofIssue((issue, { tracker }, body) => {
    tracker.edit(issue, { title: body.title, body: body.description });
    if (body.add_labels) tracker.setLabel(issue, body.add_labels, "dev");
    if (body.state_event === "close") tracker.close(issue, "dev");
    return issueView(issue);
  }),
  "GET /issues/{issue_iid}/links": ofIssue((issue, { name, tracker }) =>
    tracker.blockersOf(issue).map((blocker) => ({
      ...{ iid: blocker.number, state: issueView(blocker).state, link_type: "is_blocked_by" },
      references: { full: `${name}#${blocker.number}` },
    })),
  ),
  "GET /issues/{issue_iid}/closed_by": ofIssue(({ closer }) =>
    closer ? [{ iid: closer.number, state: "merged", sha: closer.sha, merge_commit_sha: closer.mergedAs, squash_commit_sha: null }] : [],
  ),
  "GET /issues/{eventable_id}/resource_label_events": ofIssue((issue) =>
    eventsOf(issue)
      .filter(({ label }) => label)
      .map((event) => ({ ...eventView(event), action: event.event === "labeled" ? "add" : "remove", label: { name: event.label } })),
  ),
  "GET /issues/{eventable_id}/resource_state_events": ofIssue((issue) =>
    eventsOf(issue)
      .filter(({ label }) => !label)
      .map((event) => ({ ...eventView(event), state: event.event })),
  ),
  "GET /issues/{noteable_id}/notes": ({ repository }, { noteable_id }) => [
    { id: 0, body: "changed the description", system: true, created_at: repository.issues[noteable_id - 1].editedAt },
    { id: 0, body: "<p>changed title from", system: true, created_at: repository.issues[noteable_id - 1].renamedAt },
    ...repository.issues[noteable_id - 1].comments.map(noteView),
  ],
  "POST /issues/{noteable_id}/notes": ({ repository }, { noteable_id, body }) =>
    noteView(repository.addComment(noteable_id, body.body)),
  "PUT /issues/{noteable_id}/notes/{note_id}": editNote,
  "PUT /merge_requests/{noteable_id}/notes/{note_id}": editNote,
  "GET /merge_requests/{noteable_id}/notes": ({ repository }, { noteable_id }) =>
    (repository.pulls[noteable_id - 1].comments ?? []).map(noteView),
  "POST /merge_requests/{noteable_id}/notes": ({ repository }, { noteable_id, body }) =>
    noteView(repository.addPullComment(noteable_id, body.body)),
  "GET /members/all": ({ repository }, { query }) =>
    repository.writers
      .filter((name) => name.includes(query.get("query")))
      .map((username) => ({ username, state: "active", access_level: 30 })),
};

function readRequest(gitlab, { merge_request_iid }) {
  const pull = gitlab.repository.pulls[merge_request_iid - 1];
  if (!pull) return undefined;
  const changes = changesOf(gitlab, pull);
  return {
    ...requestView(pull),
    changes_count: changes && String(changes.length),
    description: pull.body,
    merge_commit_sha: pull.mergedAs,
    detailed_merge_status: mergeStatus(gitlab, pull),
    diff_refs: changes && refsOf(gitlab, pull),
    head_pipeline: headPipeline(gitlab, pull),
  };
}

function refsOf({ repository }, { sha }) {
  return { base_sha: repository.git("merge-base", "main", sha), start_sha: repository.git("rev-parse", "main"), head_sha: sha };
}

/** An unchanged line needs both of its numbers, and an added one must have only the new one. */
function addThread({ repository }, { noteable_id, body: { body, position } }) {
  const [pull, { new_path: path, new_line: line }] = [repository.pulls[noteable_id - 1], position];
  const isValid = position.base_sha && position.start_sha && position.head_sha === pull.sha;
  if (!isValid || repository.shownLine(pull, path, line)?.kept !== "old_line" in position) return refusal(400, "must be a valid line code");
  return { id: String(repository.addPullComment(noteable_id, body, "dev", { path, line }).id) };
}

function changesOf(gitlab, pull) {
  return isPreparing(gitlab, pull) ? null : gitlab.repository.changed(`main...${pull.sha}`);
}

function mergeRequest(gitlab, { merge_request_iid, body }) {
  const pull = gitlab.repository.pulls[merge_request_iid - 1];
  const refused = refuseMerge(gitlab, pull, body.sha);
  if (refused) return refused;
  gitlab.repository.merge(pull, body.squash);
  return {};
}

function editNote({ repository }, { note_id, body }) {
  const comment = repository.editComment(note_id, body.body);
  return comment && noteView(comment);
}

function enterTrain(gitlab, { merge_request_iid, body }) {
  const pull = gitlab.repository.pulls[merge_request_iid - 1];
  const refused = refuseMerge(gitlab, pull, body.sha);
  if (refused) return refused.status === 405 ? refusal(400, "Failed to merge") : refused;
  return [...gitlab.mergeQueue.add(pull.number)].map(carView);
}

const carView = (iid) => ({ merge_request: { iid }, target_branch: "main", status: "fresh" });
const linkView = ({ number }) => ({ iid: number, web_url: `https://gitlab.example.test/${number}` });
const noteView = ({ id, body, author, at, path, line }) => ({
  ...{ id, body, author: { username: author }, created_at: at },
  position: path && { new_path: path, new_line: line },
});

const eventView = ({ id, sender, at }) => ({ id, user: { username: sender }, created_at: at });

function ofIssue(handler) {
  return ({ repository }, { issue_iid, eventable_id, body }) => {
    const issue = repository.tracker.find(issue_iid ?? eventable_id);
    return issue && handler(issue, repository, body);
  };
}

function issueView(issue) {
  const { number, title = "Issue", body, author, at, changedAt = at, isClosed, confidential = false } = issue;
  const state = isClosed ? "closed" : "opened";
  const texts = { title, description: body, labels: labelsOf(issue) };
  return { iid: number, ...texts, author: { username: author }, state, confidential, updated_at: changedAt };
}

function requestView({ number, sha, branch, author, isFork, isClosed, mergedAs }) {
  return {
    iid: number,
    sha,
    state: mergedAs ? "merged" : isClosed ? "closed" : "opened",
    title: `Merge ${branch}`,
    author: { username: author },
    source_branch: branch,
    target_branch: "main",
    source_project_id: PROJECT_ID + Number(isFork),
    target_project_id: PROJECT_ID,
  };
}

export function deliverPush(gitlab, change) {
  const body = {
    object_kind: "push",
    ...change,
    checkout_sha: change.after,
    user_username: "dev",
    commits: [],
  };
  return send(gitlab, "push_events", "Push Hook", body);
}

export function deliverPull(gitlab, pull) {
  const { sha, author, ...request } = requestView(pull);
  const object_attributes = { ...request, action: "open", last_commit: { id: sha } };
  return send(gitlab, "merge_requests_events", "Merge Request Hook", {
    object_kind: "merge_request",
    user: author,
    object_attributes,
  });
}

export function deliverIssue(gitlab, { number, isClosed, confidential }) {
  const object_attributes = { iid: number, action: isClosed ? "close" : "open" };
  const hook = confidential ? ["confidential_issues_events", "Confidential Issue Hook"] : ["issues_events", "Issue Hook"];
  return send(gitlab, ...hook, { object_kind: "issue", object_attributes });
}

export function deliverComment(gitlab, iid, comment) {
  const thread = gitlab.repository.issues[iid - 1]?.comments.includes(comment) ? "issue" : "merge_request";
  return send(gitlab, "note_events", "Note Hook", { object_kind: "note", object_attributes: { note: comment.body }, [thread]: { iid } });
}

async function send({ repository }, subscription, event, body) {
  const text = JSON.stringify({
    ...body,
    project: { path_with_namespace: repository.name, default_branch: "main" },
  });
  for (const { url, token } of repository.hooks.filter((hook) => hook[subscription])) {
    await post(url, text, {
      "x-gitlab-event": event,
      "x-gitlab-token": token,
      "idempotency-key": randomUUID(),
    });
  }
}
