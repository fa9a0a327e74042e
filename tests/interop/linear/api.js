// A double of Linear's API. It validates and executes every request against Linear's real schema.
//
//   const linear = await startLinear(t);
//   await startBridge(t, cluster, linear);   // `orc bridge linear --team ENG`
//   // … run a workflow with a `linear.*` action or the message `pipeline-failed` …
//   const [{ identifier, title, description, state, comments, attachments }] = linear.workspace.issues;

import { createHmac, randomBytes, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

import { execute, getOperationAST, parse, validate } from "graphql";

import { eventually } from "../cluster.js";
import { HOST, listen, post } from "../servers.js";
import { linearSchema } from "./schema.js";
import { Workspace } from "./workspace.js";

const HOUR_MS = 3_600_000;

export async function startLinear(t) {
  const linear = new Linear();
  const server = createServer((request, response) =>
    linear.serve(request, response).catch((error) => response.writeHead(500).end(error.stack)),
  );
  linear.url = `http://${HOST}:${await listen(server)}/graphql`;
  t.after(() => server.close().closeAllConnections());
  return linear;
}

/** Starts a bridge as the user `bot`, and waits until it is connected. */
export async function startBridge(t, cluster, linear, { name = "linear-integration", env = {} } = {}) {
  const connections = async () =>
    (await cluster.call("GET", `/events?types=component.connected&component=${name}`)).items.length;
  const before = await connections();
  const args = ["bridge", "linear", "--team=ENG", `--name=${name}`, `--api-url=${linear.url}`];
  const bridge = cluster.start(t, args, { LINEAR_API_KEY: linear.keys.bot, ...env });
  await eventually("the bridge connects", async () => bridge.child.exitCode !== null || (await connections()) > before);
  if (bridge.child.exitCode !== null) throw new Error(`the bridge ended: ${bridge.output}`);
  return bridge;
}

/** Returns an answer for `Linear.disturb` in the form of Linear's errors. */
export function errorAnswer(status, type, code, message = type) {
  return { status, body: { errors: [{ message, extensions: { type, code } }] } };
}

class Linear {
  workspace = new Workspace();
  /** The personal key of each user. */
  keys = Object.fromEntries(
    this.workspace.users.map(({ name }) => [name, `lin_api_${randomBytes(20).toString("hex")}`]),
  );
  /** The one valid OAuth token, which belongs to `bot`. */
  oauthToken = `lin_oauth_${randomBytes(32).toString("hex")}`;
  /** The top-level `field`, the `status` and the time `at` of each request. */
  requests = [];
  /** The `body` and `signature` of each webhook, with a promise of the receiver's `response`. */
  deliveries = [];
  /** The errors of the queries, variables and answers that do not fit the schema. */
  violations = [];
  /** The requests of an hour. */
  requestsMax = 1_000_000;
  #schema = linearSchema();
  #faults = [];
  #budget = { remaining: 0, resetAt: 0 };

  constructor() {
    this.workspace.onChange = (change) => this.#deliver(change);
  }

  /** Allows `remaining` more requests until the budget is reset. Returns the time of the reset. */
  limit(remaining, resetInMs) {
    this.#budget = { remaining, resetAt: Date.now() + resetInMs };
    return this.#budget.resetAt;
  }

  /**
   * Disturbs the next requests for a top-level field, one for each fault.
   * An object with `status`, `body` and `headers` is sent instead of executing the request.
   * A function runs after the execution: the reply is withheld if it returns "hang", and lost if it returns "drop".
   */
  disturb(field, ...faults) {
    this.#faults.push(...faults.map((fault) => ({ field, fault })));
  }

  /** Sends a signed webhook for each later change. */
  addWebhook(url, secret) {
    this.workspace.webhooks.push({ id: randomUUID(), url, secret, resourceTypes: ["Issue", "Comment"] });
  }

  #deliver({ actor, ...change }) {
    const { id, name, email } = actor;
    const isWanted = ({ teamId, resourceTypes }) =>
      resourceTypes.includes(change.type) && [undefined, (change.data.issue ?? change.data).teamId].includes(teamId);
    for (const { url, secret } of this.workspace.webhooks.filter(isWanted)) {
      const body = JSON.stringify({ ...change, actor: { id, name, email, type: "user" }, webhookTimestamp: Date.now() });
      const signature = createHmac("sha256", secret).update(body).digest("hex");
      const headers = { "linear-event": change.type, "linear-delivery": randomUUID(), "linear-signature": signature };
      // A receiver may be down.
      this.deliveries.push({ body, signature, response: post(url, body, headers).catch((error) => ({ error })) });
    }
  }

  async serve(request, response) {
    const { query, variables } = await json(request);
    const document = parse(query);
    const field = getOperationAST(document).selectionSet.selections[0].name.value;
    const index = this.#faults.findIndex((each) => each.field === field);
    const fault = index < 0 ? undefined : this.#faults.splice(index, 1)[0].fault;
    const answer = typeof fault === "object" ? fault : this.#answer(request.headers.authorization, document, variables);
    this.requests.push({ field, status: answer.status, at: Date.now() });
    const effect = typeof fault === "function" && fault();
    if (effect === "drop") response.destroy();
    else if (effect !== "hang") {
      response.writeHead(answer.status, { "content-type": "application/json", ...answer.headers });
      response.end(JSON.stringify(answer.body));
    }
  }

  #answer(authorization, document, variableValues) {
    const isBot = (name) => name === "bot" && authorization === `Bearer ${this.oauthToken}`;
    const actor = this.workspace.users.find(({ name }) => authorization === this.keys[name] || isBot(name));
    if (!actor) return errorAnswer(400, "authentication error", "AUTHENTICATION_ERROR", "Authentication required");

    if (Date.now() >= this.#budget.resetAt) this.limit(this.requestsMax, HOUR_MS);
    const isLimited = this.#budget.remaining === 0;
    const headers = {
      "x-ratelimit-requests-limit": this.requestsMax,
      "x-ratelimit-requests-remaining": isLimited ? 0 : --this.#budget.remaining,
      "x-ratelimit-requests-reset": this.#budget.resetAt,
    };
    if (isLimited) return { ...errorAnswer(400, "ratelimited", "RATELIMITED", "Rate limit exceeded"), headers };

    const [invalid] = validate(this.#schema, document);
    if (invalid) this.violations.push(invalid.message);
    if (invalid) return { ...errorAnswer(400, "graphql error", "GRAPHQL_VALIDATION_FAILED", invalid.message), headers };
    const rootValue = this.workspace.resolvers(actor);
    const body = execute({ schema: this.#schema, document, variableValues, rootValue });
    this.violations.push(...(body.errors ?? []).filter(({ extensions }) => !extensions.userError).map(({ message }) => message));
    return { status: 200, headers, body };
  }
}
