// A double of the parts of GitHub's API that `orc bridge github` and `orc repo` use.
//
//   const github = await startGitHub(t);
//   cluster.start(t, ["bridge", "github", "--api-url", github.url], { GITHUB_TOKEN: github.token });
//   await deliver(cluster, "ci/github", secret, "push", push("acme/shop", sha));   // see deliveries.js
//   await eventually("a green status", () => github.statuses(sha).at(-1)?.state === "success");
//   assert.deepEqual(github.violations, []);

import { createHash, generateKeyPairSync, randomUUID, verify } from "node:crypto";

import { ACTIONS_ROUTES, counted, startRun, storedLog } from "./actions.js";
import { FORK_ROUTES } from "./forks.js";
import { operation } from "./openapi.js";
import { pageOfGitHub } from "./pages.js";
import { refusePush } from "./protection.js";
import { Quota } from "./quota.js";
import { REPOSITORY_ROUTES, deliverComment, deliverIssue, deliverPull, deliverPush, graphql } from "./repository-routes.js";
import { patternOf, refusal, serve } from "./server.js";

const APP_ID = 1234;
const keys = generateKeyPairSync("rsa", { modulusLength: 2048 });

/** Each route has the credentials that it accepts, and its handler. */
const ROUTES = [
  ["GET /rate_limit", ["token", "installation"], () => ({})],
  ["GET /user", ["token"], () => ({ id: 7, login: "bot" })],
  ["GET /app", ["jwt"], () => ({ id: APP_ID })],
  ["GET /repos/{owner}/{repo}/installation", ["jwt"], findInstallation],
  ["POST /app/installations/{installation_id}/access_tokens", ["jwt"], createToken],
  ["POST /repos/{owner}/{repo}/statuses/{sha}", ["token", "installation"], createStatus],
  ["POST /repos/{owner}/{repo}/check-runs", ["installation"], createCheck],
  ["PATCH /repos/{owner}/{repo}/check-runs/{check_run_id}", ["installation"], updateCheck],
  ["GET /repos/{owner}/{repo}/commits/{ref}/check-runs", ["token", "installation"], listChecks],
  ...ACTIONS_ROUTES,
  ...FORK_ROUTES,
  ...REPOSITORY_ROUTES,
].map(([route, accepted, handler]) => ({
  pattern: patternOf(route),
  accepted,
  handler,
  ...operation(route),
}));

/** `violations` lists the requests and answers that GitHub's description or its documented limits forbid. */
export async function startGitHub(t) {
  const state = { statuses: [], checks: [], runs: [], owners: [], tokens: new Map() };
  const github = await serve(t, "/api/v3", (request) => metered(github, request));
  return Object.assign(github, {
    state,
    logStore: await serve(t, "", (request) => storedLog(github, request)),
    token: `ghp_${randomUUID()}`,
    app: { id: APP_ID, key: (type) => keys.privateKey.export({ type, format: "pem" }) },
    tokenLifetimeMs: 3_600_000,
    /** The limit of an hour. The answer 304 does not count. */
    quota: new Quota(5000, 3600),
    /** See protection.js. */
    protection: undefined,
    settings: {},
    rulesets: [],
    /** Those of a classic token, which every answer then lists. */
    scopes: undefined,
    /** With a `Set`, `main` has a merge queue with these numbers. The test merges or removes them. */
    mergeQueue: undefined,
    /** See actions.js. */
    hidden: [],
    disabledWorkflows: [],
    startRun: (...values) => startRun(github, ...values),
    refusePush: (push) => refusePush(github, push),
    violations: [],
    deliverPush: (change) => deliverPush(github, change),
    deliverIssue: (issue, action) => deliverIssue(github, issue, action),
    deliverComment: (number, comment) => deliverComment(github, number, comment),
    deliverPull: (pull) => deliverPull(github, pull),
    /** All statuses that a commit has received, oldest first. */
    statuses: (sha) => state.statuses.filter((status) => status.sha === sha),
    checks: (sha) => state.checks.filter((check) => check.head_sha === sha),
  });
}

function metered(github, request) {
  const { quota } = github;
  quota.renew();
  const answered = quota.remaining > 0 ? answer(github, request) : refusal(403, "API rate limit exceeded");
  const etag = `"${createHash("sha256").update(JSON.stringify(answered)).digest("hex")}"`;
  const isKnown = answered.status === 200 && request.headers["if-none-match"] === etag;
  quota.used = Math.min(quota.limit, quota.used + Number(!isKnown));
  const headers = {
    etag,
    "x-ratelimit-limit": quota.limit,
    "x-ratelimit-used": quota.used,
    "x-ratelimit-remaining": quota.remaining,
    "x-ratelimit-reset": quota.resetAt,
    ...(github.scopes && { "x-oauth-scopes": github.scopes.join(", ") }),
    ...answered.headers,
  };
  return isKnown ? { status: 304, headers } : { ...answered, headers };
}

function answer(github, request) {
  const { method, path, pathname, query, headers, body } = request;
  if (pathname === "/api/graphql") return graphql(github, body);
  const route = ROUTES.find(({ pattern }) => pattern.test(`${method} ${path}`));
  if (!route) return refusal(404, "Not Found", { "x-github-request-id": randomUUID() });
  const parameters = route.pattern.exec(`${method} ${path}`).groups ?? {};
  const caller = authenticate(github, headers.authorization?.split(" ")[1] ?? "");
  if (!caller) return refusal(401, "Bad credentials");
  if (!route.accepted.includes(caller.kind)) return refusal(403, "Resource not accessible");
  if (caller.owner && parameters.owner && caller.owner !== parameters.owner) return refusal(404, "Not Found");

  const findings = [...route.checkRequest(query, body), ...exceededLimits(body ?? {})];
  if (!headers["user-agent"]) findings.push("no User-Agent");
  github.violations.push(...findings.map((finding) => `${method} ${path}: ${finding}`));
  if (findings.length > 0) return refusal(422, "Validation Failed");

  const isLate = namesLateCommit(github, request);
  if (/^0+$/.test(parameters.sha) || (isLate && parameters.sha))
    return refusal(422, `No commit found for SHA: ${parameters.sha}`);
  if (isLate) return refusal(404, "Not Found");
  const repository = `${parameters.owner}/${parameters.repo}`;
  const fields = route.handler(github, {
    ...parameters,
    repository,
    query,
    headers,
    body,
    example: route.example,
  });
  if (!fields) return refusal(404, "Not Found");
  if (fields.status >= 300) return fields;
  if (Buffer.isBuffer(fields)) return { status: 200, body: fields };
  const answered = Array.isArray(fields) ? fields : { ...route.example, ...fields };
  github.violations.push(...route.checkAnswer(answered).map((finding) => `answer to ${path}: ${finding}`));
  const isPaged = route.isPaged && Array.isArray(answered);
  return isPaged ? pageOfGitHub(answered, request) : { status: route.status, body: answered };
}

/** GitHub announces a commit before all its servers have it. The id of a tree has no lag of its own. */
function namesLateCommit(github, { path, query }) {
  const ids = `${path} ${query.get("ref")}`.match(/\b[0-9a-f]{40}\b/g) ?? [];
  return ids.some((id) => github.isLate(id) && github.repository?.typeOf(id) !== "tree");
}

function authenticate(github, token) {
  if (token === github.token) return { kind: "token" };
  const installation = github.state.tokens.get(token);
  if (installation?.expires > Date.now()) return { kind: "installation", owner: installation.owner };
  const [header, payload, signature = ""] = token.split(".");
  const signed = Buffer.from(`${header}.${payload}`);
  if (!verify("RSA-SHA256", signed, keys.publicKey, Buffer.from(signature, "base64url"))) return undefined;
  const [{ alg }, { iss, iat, exp }] = [header, payload].map((part) =>
    JSON.parse(Buffer.from(part, "base64url")),
  );
  const now = Date.now() / 1000;
  const isValid = alg === "RS256" && Number(iss) === APP_ID && iat <= now && now < exp && exp <= now + 600;
  return isValid ? { kind: "jwt" } : undefined;
}

/** The limits that GitHub enforces, but that its description does not express. */
function exceededLimits({ description, output, status, conclusion }) {
  const characters = [...(description ?? "")];
  return [
    characters.length > 140 && "the description is too long",
    characters.some((character) => character.length > 1) && "the description has a character of four bytes",
    Buffer.byteLength(output?.summary ?? "") > 65_535 && "the summary is too long",
    status === "completed" && !conclusion && "a completed check needs a conclusion",
    ["waiting", "requested", "pending"].includes(status) && "only GitHub Actions may use this status",
  ].filter(Boolean);
}

function findInstallation({ state }, { owner }) {
  if (!state.owners.includes(owner)) state.owners.push(owner);
  return { id: state.owners.indexOf(owner) + 1, app_id: APP_ID, account: null };
}

function createToken({ state, tokenLifetimeMs }, { installation_id }) {
  const [token, expires] = [`ghs_${randomUUID()}`, Date.now() + tokenLifetimeMs];
  state.tokens.set(token, { owner: state.owners[installation_id - 1], expires });
  return { token, expires_at: new Date(expires).toISOString().replace(/\.\d+/, ""), repositories: [] };
}

function createStatus({ state }, { repository, sha, body }) {
  state.statuses.push({ repository, sha, ...body });
  return { id: state.statuses.length, ...body };
}

function createCheck({ state }, { repository, body }) {
  const check = { id: state.checks.length + 1, repository, status: "queued", conclusion: null, ...body };
  state.checks.push(check);
  return checkView(check);
}

function updateCheck({ state }, { repository, check_run_id, body }) {
  const check = state.checks[check_run_id - 1];
  if (check?.repository !== repository) return undefined;
  // A completed check cannot be reopened.
  return checkView(Object.assign(check, body, check.status === "completed" && { status: "completed" }));
}

function listChecks(github, { repository, ref, query }) {
  const isWanted = (check) => check.repository === repository && [null, check.name].includes(query.get("check_name"));
  const named = github.checks(ref).filter(isWanted);
  // GitHub removes older checks of a name only within one suite.
  const latest = new Map(named.map((check) => [`${check.check_suite?.id} ${check.name}`, check]));
  const found = query.get("filter") === "all" ? named : [...latest.values()];
  return counted(github, "checks", "check_runs", found.map(checkView), query);
}

function checkView(check) {
  const { example } = ROUTES.find(({ handler }) => handler === createCheck);
  return { ...example, ...check, log: undefined, steps: undefined, annotations: undefined, output: { ...example.output, ...check.output } };
}
