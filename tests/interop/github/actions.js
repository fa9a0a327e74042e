// GitHub Actions in the double. A test starts each run and ends each job, so both can be as late as it likes.
//
//   const run = github.startRun(sha, "ci.yml");
//   run.job("build", "success");
//   run.end("success");
//
// A job has no check until the test names it, as with `needs`. `github.hidden` has the permissions that the token lacks.

import { refusal } from "./server.js";

const FOLDER = ".github/workflows";


export const ACTIONS_ROUTES = [
  ["GET /repos/{owner}/{repo}/actions/runs", ["token", "installation"], listRuns],
  ["GET /repos/{owner}/{repo}/actions/workflows", ["token", "installation"], listWorkflows],
  ["GET /repos/{owner}/{repo}/actions/jobs/{job_id}", ["token", "installation"], describeJob],
  ["GET /repos/{owner}/{repo}/actions/jobs/{job_id}/logs", ["token", "installation"], redirectToLog],
  ["GET /repos/{owner}/{repo}/check-runs/{check_run_id}/annotations", ["token", "installation"], listAnnotations],
];

export function startRun({ state, repository }, sha, file, event = "pull_request", branch = "main") {
  const id = 1000 + state.runs.length;
  const run = { id, check_suite_id: id, head_sha: sha, head_branch: branch, path: `${FOLDER}/${file}`, event, status: "queued", conclusion: null };
  state.runs.push(run);
  return {
    /** `details` may have `log`, `output`, `annotations`, and the conclusion of each of the `steps`. */
    job(name, conclusion, details) {
      const own = { repository: repository.name, head_sha: sha, check_suite: { id } };
      state.checks.push({ id: state.checks.length + 1, ...own, name, status: "completed", conclusion, ...details });
      run.status = "in_progress";
    },
    end: (conclusion) => Object.assign(run, { status: "completed", conclusion }),
  };
}

/** The page of `items` that `query` names, as the field `name` beside their number. */
export function counted(github, permission, name, items, query) {
  if (github.hidden.includes(permission)) return refusal(403, "Resource not accessible by personal access token");
  const size = Math.min(100, Number(query.get("per_page") ?? 30));
  const start = size * (Number(query.get("page") ?? 1) - 1);
  return { total_count: items.length, [name]: items.slice(start, start + size) };
}

function listRuns(github, { query, example }) {
  const runs = github.state.runs.filter((run) => run.head_sha === query.get("head_sha")).reverse();
  const views = runs.map((run) => ({ ...example.workflow_runs[0], ...run }));
  return counted(github, "actions", "workflow_runs", views, query);
}

function listWorkflows(github, { query, example }) {
  const { repository, disabledWorkflows } = github;
  const paths = repository.git("ls-tree", "--name-only", repository.defaultBranch, `${FOLDER}/`).split("\n").filter(Boolean);
  const stateOf = (path) => (disabledWorkflows.some((file) => path.endsWith(`/${file}`)) ? "disabled_manually" : "active");
  const views = paths.map((path) => ({ ...example.workflows[0], path, state: stateOf(path) }));
  return counted(github, "actions", "workflows", views, query);
}

function describeJob({ state }, { job_id, example }) {
  const { steps = ["failure"] } = state.checks[job_id - 1];
  return { steps: steps.map((conclusion) => ({ ...example.steps[0], conclusion })) };
}

function listAnnotations({ state }, { check_run_id, example }) {
  return (state.checks[check_run_id - 1].annotations ?? []).map((note) => ({ ...example[0], annotation_level: "failure", ...note }));
}

/** The store has another origin. */
function redirectToLog({ state, logStore }, { job_id }) {
  return state.checks[job_id - 1].log && { status: 302, headers: { location: `${logStore.url}/${job_id}` } };
}

export function storedLog({ state, violations }, { pathname, headers }) {
  if (headers.authorization) violations.push("the store of logs has received the token");
  const lines = state.checks[pathname.slice(1) - 1].log.map((line) => `2027-01-05T10:00:00.0000000Z ${line}\n`);
  return { status: 200, body: Buffer.from(lines.join("")) };
}
