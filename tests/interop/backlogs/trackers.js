// Gives the issues of a real Gitea and of the doubles the same operations of a user. `dev` and `ann` may write, and `guest`
// may not. `all` lists the issues with `number`, `title`, `body`, `isOpen` and `labels`.

import { labelsOf } from "../github/issues.js";

export function trackerOfGitea(repository, users) {
  const call = (method, path, body, author) => repository.call(method, `/issues${path}`, body, users[author]);
  const idOf = async (label) => (await repository.call("GET", "/labels")).find(({ name }) => name === label).id;
  const [owner, repo] = repository.name.split("/");
  return {
    name: (number) => `#${number}`,
    open: async (title, body = "", author) => (await call("POST", "", { title, body }, author)).number,
    edit: (number, body, author) => call("PATCH", `/${number}`, { body }, author),
    label: (number, label = "agent") => call("POST", `/${number}/labels`, { labels: [label] }),
    unlabel: async (number, label = "agent") => call("DELETE", `/${number}/labels/${await idOf(label)}`),
    close: (number) => call("PATCH", `/${number}`, { state: "closed" }),
    delete: (number) => call("DELETE", `/${number}`),
    block: (number, index) => call("POST", `/${number}/dependencies`, { owner, repo, index }),
    blockers: async (number) => (await call("GET", `/${number}/dependencies`)).map((blocker) => blocker.number),
    say: (number, author, body) => call("POST", `/${number}/comments`, { body }, author),
    comments: (number) => call("GET", `/${number}/comments`),
    all: async () =>
      (await call("GET", "?state=all&type=issues&limit=50")).map(({ number, title, body, state, labels }) => ({
        ...{ number, title, body, isOpen: state === "open", labels: labels.map(({ name }) => name) },
      })),
  };
}

/** For the double of GitHub or GitLab, which from now on delivers each change of an issue. */
export function trackerOfDouble(double) {
  const { repository } = double;
  const { tracker } = repository;
  // The cluster may be down.
  tracker.onChange = (issue, action) => double.deliverIssue(issue, action).catch(() => {});
  return {
    name: (number) => `#${number}`,
    open: (title, body = "", author = "dev") => tracker.open({ title, body }, author).number,
    edit: (number, body) => tracker.edit(tracker.find(number), { body }),
    label: (number, label = "agent") => tracker.setLabel(tracker.find(number), label, "ann"),
    close: (number) => tracker.close(tracker.find(number), "ann"),
    delete: (number) => tracker.delete(tracker.find(number)),
    block: (number, blocker) => tracker.block(tracker.find(number), tracker.find(blocker)),
    blockers: (number) => tracker.blockersOf(tracker.find(number)).map((blocker) => blocker.number),
    say: (number, author, body) => double.deliverComment(number, repository.addComment(number, body, author)),
    comments: (number) => tracker.find(number).comments,
    all: () => tracker.all().map((issue) => ({ ...issue, isOpen: !issue.isClosed, labels: labelsOf(issue) })),
  };
}

/** For the team ENG. */
export function trackerOfLinear({ workspace }) {
  const as = (name = "dev") => workspace.resolvers(workspace.users.find((user) => user.name === name));
  const name = (number) => `ENG-${number}`;
  const numberOf = ({ identifier }) => Number(identifier.split("-")[1]);
  const find = (number) => workspace.issue(name(number));
  const update = (number, input, author) => as(author).issueUpdate({ id: name(number), input });
  const idsOf = (label) => [workspace.labels.find((each) => each.name === label).id];
  const [team] = workspace.teams;
  return {
    ...{ name, find, update },
    open: (title, description = "", author) => numberOf(as(author).issueCreate({ input: { teamId: team.id, title, description } }).issue),
    edit: (number, description, author) => update(number, { description }, author),
    label: (number, label = "agent", author) => update(number, { addedLabelIds: idsOf(label) }, author),
    close: (number) => update(number, { stateId: workspace.states.find((state) => state.team === team && state.type === "canceled").id }),
    delete: (number) => as().issueDelete({ id: name(number) }),
    block: (number, blocker) => as().issueRelationCreate({ input: { issueId: name(blocker), relatedIssueId: name(number), type: "blocks" } }),
    blockers: (number) => workspace.relations.filter((each) => each.relatedIssue === find(number)).map(({ issue }) => numberOf(issue)),
    say: (number, author, body) => as(author).commentCreate({ input: { issueId: name(number), body } }),
    comments: (number) => find(number).comments,
    all: () =>
      workspace.issues
        .filter(({ trashed }) => !trashed)
        .map((issue) => ({
          ...{ number: numberOf(issue), title: issue.title, body: issue.description },
          ...{ isOpen: !["completed", "canceled"].includes(issue.state.type), labels: workspace.labelsOf(issue).map((label) => label.name) },
        })),
  };
}
