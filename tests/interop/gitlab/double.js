// A double of GitLab's statuses and pipelines, with the transitions that GitLab allows and the words of its refusals.

import { randomUUID } from "node:crypto";

import { pageOfGitLab } from "../github/pages.js";
import { Quota } from "../github/quota.js";
import { patternOf, refusal, serve } from "../github/server.js";
import { findings } from "./openapi.js";
import { MAINTAINER, mayUpdateMain, refusePush } from "./protection.js";
import { PROJECT_ID, REPOSITORY_ROUTES, deliverComment, deliverIssue, deliverPull, deliverPush } from "./repository-routes.js";

const STATES = ["pending", "running", "success", "failed", "canceled", "skipped"];
const FIELDS = ["state", "ref", "name", "context", "target_url", "description", "coverage", "pipeline_id"];

const ROUTES = Object.entries({
  "POST /statuses/{sha}": setStatus,
  "GET /repository/commits/{sha}/statuses": (gitlab, { sha, query }) =>
    gitlab
      .statuses(sha)
      .filter(({ name }) => [null, name].includes(query.get("name")))
      .map(jobView),
  "GET /pipelines": ({ pipelines }, { query }) =>
    pipelines
      .filter(({ sha, source }) => sha === query.get("sha") && [null, source].includes(query.get("source")))
      .reverse(),
  ...REPOSITORY_ROUTES,
}).map(([short, handler]) => {
  const route = short.replace(" ", " /projects/{id}");
  return { route, pattern: patternOf(route), handler, needsRepository: short in REPOSITORY_ROUTES };
});

export async function startGitLab(t) {
  const gitlab = await serve(t, "/api/v4", (request) => metered(gitlab, request));
  return Object.assign(gitlab, {
    token: `glpat-${randomUUID()}`,
    /** The default of an instance that turns the limit on. Every request counts, also a refused one. */
    quota: new Quota(7200, 3600),
    /** See protection.js for these three. */
    role: MAINTAINER,
    protection: undefined,
    pipelineMustSucceed: false,
    /** With a `Set`, `main` has a merge train with these numbers. The test merges or removes them. */
    mergeQueue: undefined,
    refusePush: (push) => refusePush(gitlab, push),
    jobs: [],
    pipelines: [],
    violations: [],
    deliverPush: (change) => deliverPush(gitlab, change),
    deliverIssue: (issue) => deliverIssue(gitlab, issue),
    deliverComment: (number, comment) => deliverComment(gitlab, number, comment),
    deliverPull: (pull) => deliverPull(gitlab, pull),
    /** The statuses of a commit, oldest first. GitLab updates an open status, and adds one after a final one. */
    statuses: (sha) => gitlab.jobs.filter((job) => job.sha === sha),
    addPipeline(sha, ref, source) {
      gitlab.pipelines.push({ id: gitlab.pipelines.length + 1, project_id: PROJECT_ID, sha, ref, source });
      return gitlab.pipelines.at(-1);
    },
  });
}

function metered(gitlab, request) {
  const { quota } = gitlab;
  quota.renew();
  const answered = ++quota.used > quota.limit ? throttled(quota) : answer(gitlab, request);
  const headers = {
    "ratelimit-name": "throttle_authenticated_api",
    // This header is converted to one minute. The other counts are those of the whole period.
    "ratelimit-limit": Math.ceil((quota.limit * 60) / quota.periodSeconds),
    "ratelimit-observed": quota.used,
    "ratelimit-remaining": quota.remaining,
    "ratelimit-reset": quota.resetAt,
    ...answered.headers,
  };
  return { ...answered, headers };
}

function throttled({ resetAt }) {
  const headers = {
    "content-type": "text/plain",
    "retry-after": resetAt - Math.floor(Date.now() / 1000),
    "ratelimit-resettime": new Date(resetAt * 1000).toUTCString(),
  };
  return { status: 429, headers, body: Buffer.from("Retry later\n") };
}

function answer(gitlab, request) {
  const { method, path, headers } = request;
  const found = ROUTES.find(({ pattern }) => pattern.test(`${method} ${path}`));
  if (!found && !["/user", "/version"].includes(path))
    return { status: 404, body: { error: "404 Not Found" } };
  const token = headers["private-token"] ?? headers.authorization?.replace("Bearer ", "");
  if (token !== gitlab.token) return refusal(401, "401 Unauthorized");
  if (!found) return { status: 200, body: { id: 1, username: "bot" } };

  const { id, ...parameters } = found.pattern.exec(`${method} ${path}`).groups;
  const project = decodeURIComponent(id);
  if (found.needsRepository && project !== gitlab.repository?.name)
    return refusal(404, "404 Project Not Found");
  const body = found.handler(gitlab, { ...request, ...parameters, project }) ?? refusal(404, "404 Not found");
  if (body.status >= 400) return body;
  gitlab.violations.push(...findings(found.route, request, body));
  return Array.isArray(body) && method === "GET"
    ? pageOfGitLab(body, request)
    : { status: { GET: 200, PUT: 200, POST: 201, DELETE: 204 }[method], body };
}

function jobView(job) {
  return { ...job, project: undefined };
}

/** The newest pipeline that matches, or a new one. It then decides the branch's merge requests. */
function pipelineFor(gitlab, sha, ref, id) {
  const ofRef = gitlab.pipelines.filter((pipeline) => pipeline.sha === sha && pipeline.ref === ref);
  const pipeline =
    ofRef.findLast((each) => [undefined, each.id].includes(id)) ?? gitlab.addPipeline(sha, ref, "external");
  for (const pull of gitlab.repository?.pulls ?? []) {
    if (!pull.isFork && pull.branch === ref && pull.sha === sha) pull.pipeline = pipeline;
  }
  return pipeline;
}

function setStatus(gitlab, { project, sha, body }) {
  const { jobs } = gitlab;
  const { state, ref = "main", name = "default", pipeline_id, ...fields } = body;
  if (/^0+$/.test(sha)) return refusal(404, "404 Commit Not Found");
  if (ref === "main" && !mayUpdateMain(gitlab)) return refusal(403, "403 Forbidden");
  if (!STATES.includes(state)) return { status: 400, body: { error: "state does not have a valid value" } };
  const isWrong = ([field, value]) => !FIELDS.includes(field) || [...String(value)].length > 255;
  const [wrong] = Object.entries(body).find(isWrong) ?? [];
  if (wrong) return refusal(400, { [wrong]: ["is unknown or too long"] });

  const identity = { project, sha, ref, name, pipeline_id: pipelineFor(gitlab, sha, ref, pipeline_id).id };
  const isSame = (job) => Object.entries(identity).every(([field, value]) => job[field] === value);
  const open = jobs.find((job) => isSame(job) && ["pending", "running"].includes(job.status));
  if (open && (state === "pending" || state === open.status)) {
    const event = state === "pending" ? "enqueue" : "run";
    const reason = `(Reason(s): Status cannot transition via "${event}")`;
    return refusal(400, `Cannot transition status via :${event} from :${open.status} ${reason}`);
  }
  if (!open) jobs.push({ id: jobs.length + 1, ...identity });
  return jobView(Object.assign(open ?? jobs.at(-1), fields, { status: state }));
}
