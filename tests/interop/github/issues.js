// The issues of a double's repository: their labels, events, links and dates.
//
// An issue has `number`, `body`, `author`, `at` and `comments`, and may have `title`, `isClosed`, `changedAt`, `blockers` and
// `parent`. One without `events` has only the label `agent`, which its `sender` has added at its creation.

/** GitHub dates issues, their events and their comments in whole seconds. */
const wholeSecond = () => new Date().toISOString().replace(/\.\d+/, "");

export const eventsOf = ({ number, events, sender, at }) => events ?? [{ id: number, event: "labeled", label: "agent", sender, at }];

export function labelsOf(issue) {
  const last = new Map(eventsOf(issue).map(({ event, label }) => [label, event]));
  return [...last].filter(([, event]) => event === "labeled").map(([label]) => label);
}

export const isChangedSince = ({ at, changedAt = at }, since) => !(Date.parse(changedAt) < Date.parse(since));

export class Issues {
  /** Receives the issue and the action of each change that a host delivers. A link is not among them. */
  onChange = () => {};
  #repository;
  #eventCount = 1_000;

  constructor(repository) {
    this.#repository = repository;
  }

  find(number) {
    const issue = this.#repository.issues[number - 1];
    return issue?.isDeleted ? undefined : issue;
  }

  all() {
    return this.#repository.issues.filter(({ isDeleted }) => !isDeleted);
  }

  open({ title, body }, author) {
    const { issues } = this.#repository;
    issues.push({ number: issues.length + 1, title, body, author, at: wholeSecond(), comments: [], events: [] });
    return this.#changed(issues.at(-1), "opened");
  }

  edit(issue, { title = issue.title, body = issue.body }) {
    if (title === issue.title && body === issue.body) return issue;
    const dates = { ...(title !== issue.title && { renamedAt: wholeSecond() }), ...(body !== issue.body && { editedAt: wholeSecond() }) };
    return this.#changed(Object.assign(issue, { title, body }, dates), "edited");
  }

  setLabel(issue, label, sender, isSet = true) {
    if (labelsOf(issue).includes(label) !== isSet) this.#record(issue, isSet ? "labeled" : "unlabeled", { label, sender });
  }

  /** `closer` is the pull request whose merge closes it. */
  close(issue, sender, closer) {
    if (!issue.isClosed) this.#record(Object.assign(issue, { isClosed: true, closer }), "closed", { sender });
  }

  /** Closes the issues that a merged pull request names. */
  closeBy(pull) {
    for (const [, number] of (pull.body ?? "").matchAll(/\bcloses #(\d+)/gi)) {
      if (this.find(number)?.events) this.close(this.find(number), pull.author, pull);
    }
  }

  delete(issue) {
    this.#changed(Object.assign(issue, { isDeleted: true }), "deleted");
  }

  blockersOf({ blockers = [] }) {
    return blockers.filter(({ isDeleted }) => !isDeleted);
  }

  /** Returns false for a link that exists in either direction. A link dates neither issue. */
  block(issue, blocker) {
    if (issue === blocker || issue.blockers?.includes(blocker) || blocker.blockers?.includes(issue)) return false;
    (issue.blockers ??= []).push(blocker);
    return true;
  }

  /** Dates the issue, and returns that date. */
  touch(issue) {
    return (issue.changedAt = issue.events ? wholeSecond() : new Date().toISOString());
  }

  #record(issue, event, fields) {
    issue.events = [...eventsOf(issue), { id: ++this.#eventCount, event, at: wholeSecond(), ...fields }];
    this.#changed(issue, event);
  }

  #changed(issue, action) {
    this.touch(issue);
    this.onChange(issue, action);
    return issue;
  }
}
