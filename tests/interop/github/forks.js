// The fork of the token's account in the double. It is `github.fork`, and has all objects of its parent, as on GitHub.
// Only an administrator can read `github.forkRules`, which a private repository has.

import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { Repository } from "./repository.js";

const FORK_ID = 77;

export const FORK_ROUTES = [
  ["POST /repos/{owner}/{repo}/forks", ["token"], createFork],
  ["POST /repos/{owner}/{repo}/merge-upstream", ["token"], ({ fork }, { repository }) => repository === fork?.name && {}],
  ["GET /repos/{owner}/{repo}/actions/permissions/fork-pr-workflows-private-repos", ["token"], ({ forkRules }) => forkRules],
];

function createFork(github) {
  const { repository } = github;
  github.fork ??= new Repository(`bot/${repository.name.split("/")[1]}`);
  writeFileSync(join(github.fork.folder, ".git/objects/info/alternates"), join(repository.folder, ".git/objects"));
  return { id: FORK_ID, full_name: github.fork.name };
}

export function describeFork({ fork }, { repository, example }) {
  return repository === fork?.name && { id: FORK_ID, full_name: fork.name, parent: { ...example.parent, id: example.id } };
}

/** The head of a fork's pull request has the form `OWNER:BRANCH`. */
export function addPull(github, { head, head_repo, body }) {
  const [, branch] = head.split(":");
  if (!branch) return github.repository.addPull(head, body);
  if (head_repo !== github.fork.name) github.violations.push("a fork in the same organization would need `head_repo`");
  const pull = Object.assign(github.repository.addPull(github.repository.defaultBranch, body), { branch, isFork: true, sourceId: FORK_ID });
  followFork(github);
  return pull;
}

/** Follows each push to the fork. */
export function followFork({ repository, fork }) {
  for (const pull of repository.pulls.filter(({ sourceId, branch }) => sourceId === FORK_ID && fork.git("branch", "--list", branch))) {
    repository.git("fetch", "--quiet", fork.folder, `+${pull.branch}:refs/pull/${pull.number}/head`);
    pull.sha = fork.git("rev-parse", pull.branch);
  }
}
