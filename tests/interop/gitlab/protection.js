// GitLab's protection of `main`, and its setting *Pipelines must succeed*.
//
//   gitlab.role = DEVELOPER;                                  // the role of the token
//   gitlab.protection = { push: NO_ONE, merge: MAINTAINER };  // the lowest roles that may do each
//   gitlab.pipelineMustSucceed = true;

import { refusal } from "../github/server.js";

export const [DEVELOPER, MAINTAINER, NO_ONE] = [30, 40, Infinity];

export const may = ({ role, protection }, action) => role >= (protection?.[action] ?? DEVELOPER);

/** Either right allows a merge, and a status on the branch. */
export const mayUpdateMain = (gitlab) => may(gitlab, "push") || may(gitlab, "merge");

/** The `detailed_merge_status` of a merge request. `isBlocked` stands for a missing approval. */
export function mergeStatus(gitlab, pull) {
  if (pull.mergedAs) return "not_open";
  if (isPreparing(gitlab, pull)) return "preparing";
  if (gitlab.repository.hasConflict(pull.sha)) return "conflict";
  if (pull.isBlocked) return "not_approved";
  const status = headPipeline(gitlab, pull)?.status;
  if (!gitlab.pipelineMustSucceed || status === "success") return "mergeable";
  return ["pending", "running"].includes(status) ? "ci_still_running" : "ci_must_pass";
}

/** GitLab compares the branches of a merge request in the background. */
export const isPreparing = (gitlab, { number, sha }) => gitlab.isLate(`${number} ${sha}`);

/** The pipeline that decides a merge request, with its status. The pipeline of an earlier head does not count. */
export function headPipeline(gitlab, { pipeline, sha, branch, isFork }) {
  const isCurrent = pipeline && (pipeline.sha === sha || gitlab.repository.parents(pipeline.sha)[1] === sha);
  const isOfBranch = (each) => !isFork && each.sha === sha && each.ref === branch;
  const found = isCurrent ? pipeline : gitlab.pipelines.findLast(isOfBranch);
  return found && { ...found, status: statusOf(gitlab, found) };
}

/** Only the newest job of each name counts. A pipeline is not over before all its jobs are. */
function statusOf({ jobs }, { id }) {
  const newest = new Map(jobs.filter((job) => job.pipeline_id === id).map(({ name, status }) => [name, status]));
  const states = [...newest.values()];
  if (states.every((state) => state === "pending")) return "pending";
  if (states.includes("pending")) return "running";
  return ["running", "failed", "canceled", "success"].find((state) => states.includes(state)) ?? "skipped";
}

export function refuseMerge(gitlab, pull, sha = pull.sha) {
  // GitLab answers a missing right in the same way as a wrong token.
  if (!mayUpdateMain(gitlab)) return refusal(401, "401 Unauthorized");
  if (mergeStatus(gitlab, pull) !== "mergeable") return refusal(405, "405 Method Not Allowed");
  return sha === pull.sha ? undefined : refusal(409, `SHA does not match HEAD of source branch: ${pull.sha}`);
}

/** Pipelines have no say in a push. */
export function refusePush(gitlab, { isForced }) {
  const denied = isForced ? "force push code to a protected branch" : "push code to protected branches";
  const text = `GitLab: You are not allowed to ${denied} on this project.`;
  return (isForced || !may(gitlab, "push")) && { reason: "pre-receive hook declined", text };
}
