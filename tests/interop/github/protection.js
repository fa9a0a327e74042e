// GitHub's protection of `main`. No account may bypass it.
//
//   github.protection = { contexts: ["orc/ci.yaml (push)"], strict: true, requiresPullRequest: true };
//
// `contexts` are the required statuses. With `strict`, a pull request must contain the head of `main`.
// With `isLinear`, no merge commit may land. With `isHidden`, the token can read neither `strict` nor `isLinear`.
//
// `github.settings` has fields of the repository, such as `allow_merge_commit`. `github.rulesets` has the rules of `main`
// in the form of the API. The double enforces those about the shape of a merge.

import { refusal } from "./server.js";

const PASSING = ["success", "neutral", "skipped"];

/** The `mergeable_state` of a pull request. `isBlocked` stands for a missing review. */
export function mergeableState(github, pull) {
  const { repository, protection } = github;
  if (repository.hasConflict(pull.sha)) return "dirty";
  if (protection?.strict && protection.contexts?.length && !repository.contains(pull.sha, repository.defaultBranch)) return "behind";
  if (pull.isBlocked || missingStatus(github, pull.sha)) return "blocked";
  return [...results(github, pull.sha).values()].every((result) => PASSING.includes(result)) ? "clean" : "unstable";
}

const isLinear = ({ protection, rulesets }) => protection?.isLinear || rulesets.some(({ type }) => type === "required_linear_history");

/** GitHub's refusals of a method share no words. */
export function refuseMethod(github, method) {
  const setting = { merge: "allow_merge_commit", squash: "allow_squash_merge", rebase: "allow_rebase_merge" }[method];
  const isListed = github.rulesets.every(({ parameters }) => parameters?.allowed_merge_methods?.includes(method) ?? true);
  if (github.settings[setting] === false) return refusal(405, `${method} merges are not allowed on this repository.`);
  if (!isListed) return refusal(405, "Repository rule violations found");
  return method === "merge" && isLinear(github) ? refusal(405, "The history has to be linear.") : undefined;
}

export function refuseMerge(github, pull, sha = pull.sha) {
  const state = mergeableState(github, pull);
  if (pull.mergedAs || state === "dirty") return refusal(405, "Pull Request is not mergeable");
  if (sha !== pull.sha) return refusal(409, "Head branch was modified. Review and try the merge again.");
  // The statuses of a branch that is behind do not count.
  if (state === "behind") return refusal(405, required(github.protection.contexts[0], "expected"));
  if (state === "blocked") return refusal(405, missingStatus(github, sha) ?? "At least 1 approving review is required.");
  return undefined;
}

/** A commit with the required statuses may be pushed, also where it must be the head of a pull request. */
export function refusePush(github, { sha, isForced }) {
  const isProposed = github.repository.pulls.some((pull) => pull.sha === sha && !pull.isBlocked);
  const cause =
    (isForced && "Cannot force-push to a protected branch") ||
    (github.protection.requiresPullRequest && !isProposed && "Changes must be made through a pull request.") ||
    (isLinear(github) && github.repository.git("rev-list", "--merges", `main..${sha}`) && "This branch must not contain merge commits.") ||
    missingStatus(github, sha);
  const text = `error: GH006: Protected branch update failed for refs/heads/main.\nerror: ${cause}`;
  return cause && { reason: "protected branch hook declined", text };
}

/** Describes the first required status that has not passed. */
function missingStatus(github, sha) {
  const found = results(github, sha);
  const context = github.protection?.contexts?.find((name) => !PASSING.includes(found.get(name)));
  if (!context) return undefined;
  const words = { pending: "pending", error: "errored" };
  return required(context, found.has(context) ? (words[found.get(context)] ?? "failing") : "expected");
}

const required = (context, word) => `Required status check "${context}" is ${word}.`;

/** The newest result of each status and each check, by its name. */
function results(github, sha) {
  return new Map([
    ...github.statuses(sha).map(({ context, state }) => [context, state]),
    ...github.checks(sha).map(({ name, conclusion }) => [name, conclusion ?? "pending"]),
  ]);
}
