// Connects the double of GitHub or GitLab to a cluster, and gives both the same few operations of a user.

import assert from "node:assert/strict";

import { eventually } from "../cluster.js";
import { connect, pathOf } from "../gitea/connect.js";
import { startGitLab } from "../gitlab/double.js";
import { startGitHub } from "./double.js";
import { Repository } from "./repository.js";

export const [PUSH, PULL] = ["orc/ci.yaml (push)", "orc/ci.yaml (pull request)"];

const KINDS = {
  github: { start: startGitHub, pullsOf: (name) => `/repos/${name}/pulls` },
  gitlab: { start: startGitLab, pullsOf: (name) => `/projects/${encodeURIComponent(name)}/merge_requests` },
};
let repositoryCount = 0;

/** Each call has a double and a repository of its own. `files` has objects for workflows, and texts. */
export async function connectDouble(t, cluster, kind, files, flags = []) {
  const name = `acme/shop${++repositoryCount}`;
  // Cleanups run in the order of their registration, and the removal needs the double.
  t.after(() => cluster.request("DELETE", pathOf({ name })));
  const host = await KINDS[kind].start(t);
  const repository = (host.repository = new Repository(name));
  const texts = Object.entries(files).map(([path, file]) => [path, typeof file === "string" ? file : JSON.stringify(file)]);
  const first = repository.commit(Object.fromEntries(texts)).after;
  const url = new URL(`/${name}`, host.url).href;
  await connect(cluster, { url, owner: host }, flags);

  /** Calls the API below the repository's pull requests. */
  async function callPulls(method, path, body) {
    const options = { method, headers: { authorization: `Bearer ${host.token}` }, body: JSON.stringify(body) };
    const response = await fetch(host.url + KINDS[kind].pullsOf(name) + path, options);
    return { status: response.status, headers: response.headers, body: await response.json() };
  }

  return {
    ...{ host, repository, first, url, callPulls },
    /** Commits to a branch, and delivers the push. The branch's pull request follows, without a delivery. */
    async push(changed, branch = "main") {
      const change = repository.commit(changed, `refs/heads/${branch}`);
      for (const pull of repository.pulls.filter((each) => each.branch === branch)) pull.sha = change.after;
      await host.deliverPush(change);
      return change.after;
    },
    /** Waits until the newest status of this name matches `STATE: DESCRIPTION`. */
    shows: (sha, context, pattern) =>
      eventually(`${context} shows ${pattern}`, () => {
        const last = host.statuses(sha).findLast((status) => (status.context ?? status.name) === context);
        assert.match(`${last?.state ?? last?.status}: ${last?.description}`, pattern);
        return last;
      }),
  };
}
