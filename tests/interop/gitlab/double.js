// A double of GitLab's commit statuses, with the transitions that GitLab allows and the words of its refusals.

import { randomUUID } from "node:crypto";

import { refusal, serve } from "../github/server.js";

const STATES = ["pending", "running", "success", "failed", "canceled", "skipped"];
const FIELDS = ["state", "ref", "name", "context", "target_url", "description", "coverage", "pipeline_id"];

export async function startGitLab(t) {
  const jobs = [];
  const gitlab = await serve(t, "/api/v4", ({ method, path, headers, body }) => {
    const token = headers["private-token"] ?? headers.authorization?.replace("Bearer ", "");
    const [, project, sha] = path.match(/^\/projects\/([^/]+)\/statuses\/(\w+)$/) ?? [];
    if (!(method === "POST" ? sha : path === "/user"))
      return { status: 404, body: { error: "404 Not Found" } };
    if (token !== gitlab.token) return refusal(401, "401 Unauthorized");
    if (method === "GET") return { status: 200, body: { id: 1, username: "bot" } };
    return setStatus(jobs, { project: decodeURIComponent(project), sha }, body);
  });
  return Object.assign(gitlab, {
    token: `glpat-${randomUUID()}`,
    /** The statuses of a commit, oldest first. GitLab updates an open status, and adds one after a final one. */
    statuses: (sha) => jobs.filter((job) => job.sha === sha),
  });
}

function setStatus(jobs, commit, body) {
  const { state, ref = "main", name = "default", ...fields } = body;
  if (!STATES.includes(state)) return { status: 400, body: { error: "state does not have a valid value" } };
  const isWrong = ([field, value]) => !FIELDS.includes(field) || [...String(value)].length > 255;
  const [wrong] = Object.entries(body).find(isWrong) ?? [];
  if (wrong) return refusal(400, { [wrong]: ["is unknown or too long"] });

  const identity = { ...commit, ref, name };
  const isSame = (job) => Object.entries(identity).every(([field, value]) => job[field] === value);
  const open = jobs.find((job) => isSame(job) && ["pending", "running"].includes(job.status));
  if (open && (state === "pending" || state === open.status)) {
    const event = state === "pending" ? "enqueue" : "run";
    const reason = `(Reason(s): Status cannot transition via "${event}")`;
    return refusal(400, `Cannot transition status via :${event} from :${open.status} ${reason}`);
  }
  if (!open) jobs.push({ id: jobs.length + 1, ...identity });
  return { status: 201, body: Object.assign(open ?? jobs.at(-1), fields, { status: state }) };
}
