// The data of a Linear workspace in memory, and the resolvers of the queries and mutations that tests need.

import { randomUUID } from "node:crypto";

import { GraphQLError } from "graphql";

const UUID_V4 = /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;
const PAGE_MAX = 250;
/** The history lacks the changes in an issue's first minutes, and has one entry for an account's changes within this time. */
const GROUPED_FOR_MS = 180_000;
const FINAL_TYPES = ["completed", "canceled"];
// The order differs from the positions, as it does in Linear.
const STATES = [
  ["In Review", "started", 3],
  ["Backlog", "backlog", 0],
  ["Todo", "unstarted", 1],
  ["In Progress", "started", 2],
  ["Done", "completed", 4],
  ["Canceled", "canceled", 5],
];

/**
 * Has the teams ENG and OPS, and the labels Bug, Triaged, CI (ENG) and Pager (OPS). `bot` is an administrator, `ann` and
 * `dev` are members, and `guest` and `app` are what their names say.
 */
export class Workspace {
  teams = ["ENG", "OPS"].map((key) => ({ id: randomUUID(), key, name: `Team ${key}`, issueCount: 0 }));
  states = this.teams.flatMap((team) =>
    STATES.map(([name, type, position]) => ({ id: randomUUID(), team, name, type, position })),
  );
  users = ["bot", "ann", "dev", "guest", "app"].map((name) => ({
    ...{ id: randomUUID(), name, displayName: name, email: `${name}@example.test` },
    ...{ active: true, admin: name === "bot", guest: name === "guest", app: name === "app" },
  }));
  labels = [];
  /** Each issue has its `team`, `state`, `assignee`, `labelIds`, `comments`, `attachments`, `history` and `parent`. */
  issues = [];
  /** In each, `issue` blocks `relatedIssue`, unless the `type` has become `related`. */
  relations = [];
  webhooks = [];
  /** A lower number shortens the pages of the lists that grow, so that a caller has to follow them. */
  pageSize = PAGE_MAX;
  /** Receives the `action`, `type`, `data`, `actor` and `updatedFrom` of each change. */
  onChange = () => {};
  #usedIds = new Set();

  constructor() {
    for (const team of this.teams) team.states = (args) => page(this.states.filter((state) => state.team === team), args);
    for (const [name, teamKey] of [["Bug"], ["Triaged"], ["CI", "ENG"], ["Pager", "OPS"]]) this.addLabel(name, teamKey);
  }

  addLabel(name, teamKey) {
    const team = this.teams.find(({ key }) => key === teamKey) ?? null;
    this.labels.push({ id: randomUUID(), name, team, isGroup: false });
  }

  addGroup(name, children, groupType = null) {
    const parent = { id: randomUUID(), name, team: null, isGroup: true, groupType };
    const child = (name) => ({ id: randomUUID(), name, team: null, isGroup: false, parent });
    this.labels.push(parent, ...children.map(child));
  }

  labelsOf(issue) {
    return this.labels.filter(({ id }) => issue.labelIds.includes(id));
  }

  issue(id) {
    return found("Issue", this.issues, (issue) => issue.id === id || issue.identifier === id);
  }

  /** Moves an issue's past back, so that its next change gets an entry of its own in the history. */
  age(issue) {
    const earlier = (date) => new Date(Date.parse(date) - GROUPED_FOR_MS).toISOString();
    issue.agedAt = earlier(issue.agedAt ?? issue.createdAt);
    for (const entry of issue.history) entry.agedAt = earlier(entry.agedAt ?? entry.createdAt);
  }

  /** The root value of a request by `actor`. */
  resolvers(actor) {
    const comments = () => this.issues.flatMap((issue) => issue.comments);
    const succeeded = (result) => ({ success: true, lastSyncId: 1, ...result });
    const forAdmin = (resolve) => (args) => {
      if (!actor.admin) throw forbidden("Invalid role: admin required");
      return resolve(args);
    };
    return {
      viewer: actor,
      teams: (args) => page(this.teams, args),
      workflowStates: (args) => page(this.states, args),
      issueLabels: (args) => page(this.labels, args),
      users: (args) => page(this.users, args),
      issues: (args) => {
        const { nodes, pageInfo } = this.#shortPage(this.issues.toReversed(), args);
        return { nodes: nodes.map((issue) => this.#withPages(issue)), pageInfo };
      },
      issue: ({ id }) => this.#withPages(this.issue(id)),
      comment: ({ id }) => found("Comment", comments(), (comment) => comment.id === id),
      issueCreate: ({ input }) => succeeded({ issue: this.#createIssue(input, actor) }),
      issueUpdate: ({ id, input }) => succeeded({ issue: this.#updateIssue(this.issue(id), input, actor) }),
      commentCreate: ({ input }) => succeeded({ comment: this.#createComment(input, actor) }),
      attachmentCreate: ({ input }) => succeeded({ attachment: this.#attach(input) }),
      issueDelete: ({ id }) => succeeded({ entity: this.#trash(this.issue(id), actor) }),
      commentUpdate: ({ id, input }) => {
        const comment = byId("Comment", comments(), id);
        if (comment.user !== actor) throw forbidden("Only its author can edit a comment");
        return succeeded({ comment: Object.assign(comment, { body: edited(input.body) }) });
      },
      issueLabelCreate: ({ input: { name, teamId } }) => {
        const team = byId("Team", this.teams, teamId);
        if (this.labels.some((label) => label.name.toLowerCase() === name.toLowerCase() && [null, team].includes(label.team))) throw inputError("Duplicate label name");
        return succeeded(this.addLabel(name, team.key));
      },
      issueRelationCreate: ({ input }) => succeeded({ issueRelation: this.#relate(input) }),
      issueRelationDelete: ({ id }) => succeeded(remove("IssueRelation", this.relations, id)),
      webhooks: forAdmin((args) => this.#shortPage(this.webhooks, args)),
      webhookCreate: forAdmin(({ input }) => succeeded({ webhook: this.webhooks[this.webhooks.push({ id: randomUUID(), ...input }) - 1] })),
      webhookDelete: forAdmin(({ id }) => succeeded(remove("Webhook", this.webhooks, id))),
    };
  }

  #withPages(issue) {
    const labels = (args) => page(this.labelsOf(issue), args);
    const newestFirst = (all) => (args) => this.#shortPage(all.toReversed(), args);
    const inverseRelations = newestFirst(this.relations.filter(({ relatedIssue }) => relatedIssue === issue));
    return { ...issue, labels, inverseRelations, comments: newestFirst(issue.comments), history: newestFirst(issue.history) };
  }

  #shortPage(all, { first = 50, ...args }) {
    return page(all, { ...args, first: first > PAGE_MAX ? first : Math.min(first, this.pageSize) });
  }

  #createIssue({ id, teamId, ...input }, actor) {
    const team = byId("Team", this.teams, teamId);
    const state = this.states.find((each) => each.team === team && each.type === "backlog");
    const issue = { team, state, priority: 0, assignee: null, labelIds: [], comments: [], attachments: [], history: [] };
    Object.assign(issue, { creator: actor, createdAt: now(), updatedAt: now() });
    Object.assign(issue, this.#changes(issue, input), { id: this.#claimId("Issue", id) });
    issue.identifier = `${team.key}-${++team.issueCount}`;
    issue.url = `https://linear.example.test/acme/issue/${issue.identifier}`;
    this.issues.push(issue);
    this.onChange({ action: "create", type: "Issue", data: this.#payload(issue), actor });
    return issue;
  }

  #updateIssue(issue, input, actor) {
    const before = this.#payload(issue);
    const data = this.#payload(Object.assign(issue, this.#changes(issue, input), { updatedAt: now() }));
    const differs = ([name, value]) => JSON.stringify(value) !== JSON.stringify(data[name]);
    const updatedFrom = Object.fromEntries(Object.entries(before).filter(differs));
    this.#record(issue, updatedFrom, actor);
    this.#releaseBlocked(issue);
    this.onChange({ action: "update", type: "Issue", data, actor, updatedFrom });
    return issue;
  }

  #record(issue, old, actor) {
    const isRecent = ({ createdAt, agedAt = createdAt }) => Date.now() < Date.parse(agedAt) + GROUPED_FOR_MS;
    if (isRecent(issue) || Object.keys(old).length === 0) return;
    const last = issue.history.at(-1);
    if (last?.actor !== actor || !isRecent(last)) {
      issue.history.push({ id: randomUUID(), createdAt: now(), actor, fromLabelIds: old.labelIds ?? issue.labelIds });
    }
    const entry = issue.history.at(-1);
    Object.assign(entry, {
      ...{ updatedAt: now(), addedLabelIds: issue.labelIds.filter((id) => !entry.fromLabelIds.includes(id)) },
      ...("state" in old && { toState: issue.state }),
      ...("title" in old && { toTitle: issue.title }),
      ...("description" in old && { updatedDescription: true }),
    });
  }

  #releaseBlocked(issue) {
    if (!FINAL_TYPES.includes(issue.state.type)) return;
    for (const relation of this.relations.filter((each) => each.issue === issue)) relation.type = "related";
  }

  #trash(issue, actor) {
    Object.assign(issue, { trashed: true, archivedAt: now(), updatedAt: now() });
    this.relations = this.relations.filter((each) => each.issue !== issue && each.relatedIssue !== issue);
    this.onChange({ action: "remove", type: "Issue", data: this.#payload(issue), actor });
    return issue;
  }

  /** Two issues have at most one relation, which dates neither of them. */
  #relate({ issueId, relatedIssueId, type }) {
    const pair = [this.issue(issueId), this.issue(relatedIssueId)];
    if (pair[0] === pair[1]) throw inputError("An issue cannot be related to itself");
    this.relations = this.relations.filter(({ issue, relatedIssue }) => !pair.includes(issue) || !pair.includes(relatedIssue));
    this.relations.push({ id: randomUUID(), type, issue: pair[0], relatedIssue: pair[1] });
    return this.relations.at(-1);
  }

  #changes(issue, { stateId, assigneeId, parentId, labelIds, addedLabelIds = [], removedLabelIds = [], ...changes }) {
    const isUsable = ({ team }) => team === null || team === issue.team;
    if (stateId !== undefined) changes.state = byId("WorkflowState", this.states.filter(isUsable), stateId);
    if (assigneeId !== undefined) changes.assignee = assigneeId && byId("User", this.users, assigneeId);
    if (parentId) changes.parent = this.issue(parentId);
    if (changes.description) changes.description = edited(changes.description);
    if (removedLabelIds.some((id) => !issue.labelIds.includes(id))) throw inputError("Label not on issue");
    const ids = [...(labelIds ?? issue.labelIds), ...addedLabelIds].filter((id) => !removedLabelIds.includes(id));
    changes.labelIds = [...new Set(ids)].map((id) => byId("IssueLabel", this.labels.filter(isUsable), id).id);
    const exclusive = this.labelsOf(changes).filter(({ parent }) => parent && parent.groupType !== "multiSelect");
    if (new Set(exclusive.map(({ parent }) => parent)).size < exclusive.length) throw inputError("Labels of one group");
    return changes;
  }

  /** A comment does not date its issue. */
  #createComment({ id, issueId, body: text }, actor) {
    const [issue, body] = [this.issue(issueId), edited(text)];
    const comment = { id: this.#claimId("Comment", id), body, issue, user: actor, createdAt: now() };
    issue.comments.push(comment);
    const { identifier, title, url, teamId, team } = this.#payload(issue);
    const data = { id: comment.id, body, issueId: issue.id, issue: { id: issue.id, identifier, title, url, teamId, team } };
    this.onChange({ action: "create", type: "Comment", data, actor });
    return comment;
  }

  #attach({ issueId, ...input }) {
    const { attachments } = this.issue(issueId);
    const existing = attachments.find(({ url }) => url === input.url);
    if (!existing) attachments.push({ id: randomUUID(), ...input });
    return Object.assign(existing ?? attachments.at(-1), input);
  }

  #claimId(type, id = randomUUID()) {
    if (!UUID_V4.test(id)) throw inputError("Argument Validation Error", "id must be a UUID.");
    if (this.#usedIds.has(id)) {
      throw inputError(`conflict on insert of ${type}`, `Entity ${type} with id ${id} already exists.`);
    }
    this.#usedIds.add(id);
    return id;
  }

  /** A part of the schema's `IssueWebhookPayload`. */
  #payload(issue) {
    const { id, identifier, url, title, description, priority, labelIds, team, state, assignee } = issue;
    return {
      ...{ id, identifier, url, title, description, priority, labelIds },
      ...{ teamId: team.id, stateId: state.id, assigneeId: assignee?.id },
      team: { id: team.id, key: team.key, name: team.name },
      state: { id: state.id, name: state.name, type: state.type },
      labels: this.labelsOf(issue).map((label) => ({ id: label.id, name: label.name })),
    };
  }
}

const now = () => new Date().toISOString();

/** Linear stores a text in the format of its editor, which has no HTML comments. */
const edited = (text) => text.replaceAll(/\n*^<!--.*?-->/gms, "");

function page(all, { filter = {}, first = 50, after, includeArchived }) {
  if (first > PAGE_MAX) throw inputError("Argument Validation Error", `first must not be greater than ${PAGE_MAX}.`);
  const matching = all.filter((each) => matches(each, filter) && (includeArchived || !each.archivedAt));
  const start = matching.findIndex(({ id }) => id === after) + 1;
  const nodes = matching.slice(start, start + first);
  return { nodes, pageInfo: { hasNextPage: start + first < matching.length, endCursor: nodes.at(-1)?.id } };
}

/** A comparator that is missing here matches nothing. */
function matches(value, filter) {
  const comparators = {
    eq: (operand) => value === operand,
    eqIgnoreCase: (operand) => value.toLowerCase() === operand.toLowerCase(),
    gte: (operand) => Date.parse(value) >= Date.parse(operand),
    some: (operand) => value.some((each) => matches(each, operand)),
    in: (operand) => operand.includes(value),
    null: (operand) => (value === null) === operand,
    or: (operand) => operand.some((each) => matches(value, each)),
  };
  const fieldMatches = (name, operand) => value?.[name] !== undefined && matches(value[name], operand);
  return Object.entries(filter).every(([name, operand]) => comparators[name]?.(operand) ?? fieldMatches(name, operand));
}

function byId(type, all, id) {
  return found(type, all, (each) => each.id === id);
}

function remove(type, all, id) {
  all.splice(all.indexOf(byId(type, all, id)), 1);
  return { entityId: id };
}

function found(type, all, isWanted) {
  const entity = all.find(isWanted);
  if (!entity) throw inputError(`Entity not found: ${type}`, `Could not find referenced ${type}.`);
  return entity;
}

function forbidden(message) {
  return new GraphQLError(message, { extensions: { type: "forbidden", code: "FORBIDDEN", userError: true } });
}

function inputError(message, userPresentableMessage) {
  const extensions = { type: "invalid input", code: "INPUT_ERROR", userError: true, userPresentableMessage };
  return new GraphQLError(message, { extensions });
}
