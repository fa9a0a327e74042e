// Webhook deliveries of GitHub, made from the examples that Octokit publishes.

import { randomBytes, randomUUID } from "node:crypto";
import { createRequire } from "node:module";

import { sign } from "@octokit/webhooks-methods";

const events = createRequire(import.meta.url)("@octokit/webhooks-examples");

export const newSha = () => randomBytes(20).toString("hex");

/** Returns a copy of the first example of an event that passes `test`. */
export function example(event, test = () => true) {
  return structuredClone(events.find(({ name }) => name === event).examples.find(test));
}

export function push(repository, sha) {
  const body = example("push", ({ ref, head_commit }) => ref.startsWith("refs/heads/") && head_commit);
  body.repository.full_name = repository;
  body.after = body.head_commit.id = sha;
  return body;
}

/** A pull request from a fork. */
export function pullRequest(repository, sha) {
  const body = example("pull_request", ({ action }) => action === "opened");
  body.repository.full_name = body.pull_request.base.repo.full_name = repository;
  body.pull_request.head.repo.full_name = "contributor/fork";
  body.pull_request.head.sha = sha;
  return body;
}

/** Sends a signed delivery to `hook`, such as `ci/github`, and returns the id of its run. */
export async function deliver(cluster, hook, secret, event, body) {
  const text = JSON.stringify(body);
  const headers = {
    "x-github-event": event,
    "x-github-delivery": randomUUID(),
    "x-hub-signature-256": await sign(secret, text),
  };
  return (await cluster.call("POST", `/hooks/${hook}`, text, headers)).runId;
}
