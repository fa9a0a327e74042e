// Gives the real Gitea and the doubles of GitHub and GitLab the same few operations of a user.
// The accounts `dev` and `ann` may write to the repository, and `guest` may only read it.

import { connect } from "../gitea/connect.js";
import { startCourier } from "../gitea/courier.js";
import { startGitea } from "../gitea/server.js";
import { startGitHub } from "../github/double.js";
import { Repository } from "../github/repository.js";
import { startGitLab } from "../gitlab/double.js";

const GRANTS = "--grant-actions=agent,repo.*,repo.land";

/** The workflow file for the command `/orc merge`. */
export const MERGE = JSON.stringify({ name: "Merge", triggers: { comment: { command: "/orc merge" } }, steps: [{ action: "repo.land" }] });

/** Whether a comment has the state and the ledger of an agent's landing. */
export const isState = ({ body }) => body.includes("<!-- orc:state -->") && body.includes('"isOfAgent":true');

/** Gives a pull request the `state` of its agent's landing, which is empty without one. */
export const withState = (pull, comments = []) => ({ ...pull, state: comments.find(isState)?.body ?? "" });

export const HOSTS = {
  gitea: async (t, ...rest) => (await shareGitea(t))(t, ...rest),
  github: async (t, cluster, files, name = "hub/shop") => connectDouble(await startGitHub(t), name, cluster, files),
  gitlab: async (t, cluster, files, name = "lab/web/shop") => connectDouble(await startGitLab(t), name, cluster, files),
};

/** Acts once, before the double handles the next request whose method and path match, and whose query has `parameter`. */
export function beforeRequest({ double }, pattern, act, parameter) {
  return new Promise((resolve) => {
    double.intercept = (request, handle) => {
      if (pattern.test(`${request.method} ${request.pathname}`) && (!parameter || request.query.has(parameter))) {
        double.intercept = undefined;
        resolve(act());
      }
      return handle(request);
    };
  });
}

/** Starts Gitea, and returns a function like those of `HOSTS`. Each of its calls creates another repository. */
export async function shareGitea(t, options) {
  const gitea = await startGitea(t, options);
  const reviewers = { guest: await gitea.user("guest"), ann: await gitea.user("ann") };
  let count = 0;
  return (...rest) => connectGitea({ gitea, reviewers, name: `shop${count++ || ""}` }, ...rest);
}

/** With `account`, the cluster has the token of that new collaborator instead of the owner's. */
async function connectGitea({ gitea, reviewers, name }, t, cluster, files, account = "dev") {
  const [repository, courier] = await Promise.all([gitea.repository(name, files), startCourier(t, cluster)]);
  const { guest, ann } = reviewers;
  await repository.allow(guest, "read");
  await repository.allow(ann, "write");
  await repository.call("POST", "/branch_protections", { rule_name: "main", enable_push: true });
  const addLabel = async (name) => (await repository.call("POST", "/labels", { name, color: "#ff0000" })).id;
  const labels = [await addLabel("agent")];
  await addLabel("bug");
  if (account !== "dev") await repository.allow(await gitea.user(account), "admin");
  const token = await gitea.token(account, ["write:repository", "write:issue", "read:user"]);
  await connect(cluster, { url: repository.url, owner: { token } }, [GRANTS, ...courier.flags]);
  const pullOf = ({ number, body, head }) => ({ number, body, branch: head.label, sha: head.sha });
  const fetch = () => repository.git("fetch", "--update-head-ok", "origin", "+refs/heads/*:refs/heads/*");
  return {
    ...{ gitea, repository, courier, guest, ann, labels },
    open: async (body) => (await repository.call("POST", "/issues", { title: "Issue", body, labels })).number,
    close: (number) => repository.call("PATCH", `/issues/${number}`, { state: "closed" }),
    comments: (number) => repository.call("GET", `/issues/${number}/comments`),
    reply: (number, author, body) => repository.call("POST", `/issues/${number}/comments`, { body }, reviewers[author]),
    isMerged: async (number) => (await repository.call("GET", `/pulls/${number}`)).merged,
    branchOf: async (number) => (await repository.call("GET", `/pulls/${number}`)).head.ref,
    hasBranch: async (name) => (await repository.git("ls-remote", "origin", `refs/heads/${name}`)) !== "",
    setStatus: (sha, state) => repository.call("POST", `/statuses/${sha}`, { context: "other", state }),
    review(number, author, isVeto, { commit, body = "Read", lines = [] } = {}) {
      const event = { true: "REQUEST_CHANGES", false: "APPROVED", null: "COMMENT" }[isVeto];
      const comments = lines.map(({ path, line, body }) => ({ path, body, new_position: line }));
      return repository.call("POST", `/pulls/${number}/reviews`, { event, body, comments, commit_id: commit }, reviewers[author]);
    },
    pulls: async () => (await repository.call("GET", "/pulls?state=all&limit=50")).map(pullOf),
    pull: async (number) => withState(pullOf(await repository.call("GET", `/pulls/${number}`)), await repository.call("GET", `/issues/${number}/comments`)),
    pullComments: async (number) => (await repository.call("GET", `/issues/${number}/comments`)).filter((comment) => !isState(comment)),
    say: (number, author, body) => repository.call("POST", `/issues/${number}/comments`, { body }, reviewers[author]),
    closePull: (number) => repository.call("PATCH", `/pulls/${number}`, { state: "closed" }),
    mergePull: (number) => repository.call("POST", `/pulls/${number}/merge`, { Do: "merge" }, ann),
    allowFastForward: (isAllowed) =>
      repository.call("PATCH", "", { has_pull_requests: true, allow_fast_forward_only_merge: isAllowed }),
    git: (...args) => fetch().then(() => repository.git(...args)),
    async push(changed, branch = "main") {
      await fetch();
      await repository.git("reset", "--hard");
      return repository.push(changed, { branch });
    },
  };
}

async function connectDouble(double, name, cluster, files) {
  const repository = (double.repository = new Repository(name));
  const { issues, pulls } = repository;
  repository.commit(files);
  repository.writers.push("ann");
  await connect(cluster, { url: new URL(`/${name}`, double.url).href, owner: double }, [GRANTS]);
  return {
    ...{ repository, double },
    async open(body, author = "dev", fields = {}) {
      const number = issues.length + 1;
      issues.push({ number, body, author, sender: author, at: new Date().toISOString(), comments: [], ...fields });
      await double.deliverIssue(issues.at(-1));
      return number;
    },
    close: (number) => double.deliverIssue(Object.assign(issues[number - 1], { isClosed: true })),
    comments: (number) => issues[number - 1].comments,
    reply: (number, author, body) => repository.addComment(number, body, author),
    isMerged: (number) => pulls[number - 1].mergedAs !== undefined,
    branchOf: (number) => pulls[number - 1].branch,
    hasBranch: (name) => repository.git("branch", "--list", name) !== "",
    setStatus(sha, state) {
      if (!double.jobs) return double.state.statuses.push({ sha, context: "other", state });
      return double.jobs.push({ id: double.jobs.length + 1, sha, name: "other", status: state.replace("failure", "failed") });
    },
    review(number, author, isVeto, { commit = pulls[number - 1].sha, body, lines = [] } = {}) {
      const isGitLab = double.jobs !== undefined;
      if (!isGitLab || isVeto !== null) (pulls[number - 1].reviews ??= []).push({ author, isVeto, commit, body, lines });
      // GitLab keeps the texts of a review as notes.
      for (const { body: text, ...place } of isGitLab ? [{ body }, ...lines] : []) {
        if (text) repository.addPullComment(number, text, author, place);
      }
    },
    pulls: () => pulls.map((pull) => ({ ...pull })),
    pull: (number) => withState(pulls[number - 1], pulls[number - 1].comments),
    pullComments: (number) => (pulls[number - 1].comments ?? []).filter((comment) => !isState(comment)),
    say: (number, author, body) => repository.addPullComment(number, body, author),
    closePull: (number) => (pulls[number - 1].isClosed = true),
    mergePull: (number) => repository.merge(pulls[number - 1]),
    allowFastForward: (isAllowed) => repository.git("config", "receive.denyCurrentBranch", isAllowed ? "ignore" : "refuse"),
    git: (...args) => repository.git(...args),
    push: (changed, branch = "main") => repository.commit(changed, `refs/heads/${branch}`).after,
  };
}
