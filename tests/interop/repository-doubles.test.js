// `orc repo add` against the doubles of GitHub and GitLab. The tests of a host build on each other.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { eventually, scope, startCluster } from "./cluster.js";
import { pathOf, runOf, runsOf } from "./gitea/connect.js";
import { startGitHub } from "./github/double.js";
import { Repository } from "./github/repository.js";
import { refusal } from "./github/server.js";
import { startGitLab } from "./gitlab/double.js";

const [PUSH, PULL] = ["orc/ci.yaml (push)", "orc/ci.yaml (pull request)"];
const WORKFLOW = `
name: CI
triggers:
  push: { paths: ["**", "!docs/**"] }
  pullRequest: { paths: ["**", "!docs/**"] }
steps:
  - { id: test, run: grep good verdict }
`;
const HOSTS = [
  { kind: "github", start: startGitHub, name: "acme/shop", pulls: "refs/pull" },
  { kind: "gitlab", start: startGitLab, name: "acme/web/shop", pulls: "refs/merge-requests" },
];

for (const { kind, start, name, pulls } of HOSTS) {
  describe(kind, () => {
    const suite = scope();
    let cluster, host, repository, first;

    before(async () => {
      const env = { ORC_INTEGRATION_TIMEOUT: "12s" };
      [cluster, host] = await Promise.all([startCluster(suite, { env }), start(suite)]);
      cluster.start(suite, ["worker", "--allow=run,repo", "--slots=4"]);
      repository = host.repository = new Repository(name);
      first = repository.commit({ ".orc/README.md": "", ".orc/ci.yaml": WORKFLOW, verdict: "good" }).after;
    });
    after(() => suite.close());

    const add = (token = host.token) =>
      cluster.orc(["repo", "add", new URL(`/${name}`, host.url).href], { ORC_REPO_TOKEN: token });

    async function push(files, ref) {
      const change = repository.commit(files, ref);
      await host.deliverPush(change);
      return change.after;
    }

    async function open(files, fields) {
      const number = repository.pulls.length + 1;
      const { after: sha } = repository.commit(files, `${pulls}/${number}/head`);
      repository.pulls.push({
        number,
        sha,
        branch: `fix-${number}`,
        author: "dev",
        isFork: false,
        ...fields,
      });
      await host.deliverPull(repository.pulls.at(-1));
      return sha;
    }

    const shows = (sha, context, pattern) =>
      eventually(`${context} shows ${pattern}`, () => {
        const last = host.statuses(sha).findLast((status) => (status.context ?? status.name) === context);
        assert.match(`${last?.state ?? last?.status}: ${last?.description}`, pattern);
        return last;
      });

    test("a wrong token and a missing permission each name their fix", async (t) => {
      t.after(() => (host.intercept = undefined));
      assert.match((await add("wrong")).output, /rejected the token.*create a token/s);
      for (const call of ["statuses", "hooks"]) {
        host.intercept = (request, handle) =>
          request.path.includes(call) ? refusal(403, "Forbidden") : handle(request);
        assert.match((await add()).output, new RegExp(`no permission to .* ${call} .* it needs`, "s"));
      }
      assert.deepEqual((await cluster.call("GET", "/repos")).items, []);
    });

    test("one command finds the host, creates the hook and runs the default branch once", async () => {
      const { code, output } = await add();
      assert.equal(code, 0, output);
      assert.equal((await cluster.call("GET", pathOf(repository))).host, kind);
      await shows(first, PUSH, /^success: Completed/);
      assert.equal((await runsOf(cluster, repository)).length, 1);
    });

    test("a push or a pull request that changes no watched path is skipped", async () => {
      await shows(await push({ "docs/a": "" }), PUSH, /^success: Skipped/);
      await shows(await open({ "docs/b": "", "docs/c": "" }), PULL, /^success: Skipped/);
      await shows(await open({ "docs/b": "", verdict: "bad" }), PULL, /^fail.*at step test/);
    });

    test("an early 404 or 422 decides nothing", async (t) => {
      t.after(() => (host.intercept = undefined));
      const calls = kind === "github" ? [/contents\/\.orc$/, /ci\.yaml$/] : [/repository\/tree$/, /ci\.yaml\/raw$/];
      function failOnce(matches, status) {
        host.intercept = (request, handle) => {
          if (!matches(request)) return handle(request);
          host.intercept = undefined;
          return refusal(status, "Not Found");
        };
      }
      for (const call of calls) {
        failOnce(({ path }) => call.test(path), 404);
        await shows(await push({ code: `${call}` }), PUSH, /^success: Completed/);
        assert.equal(host.intercept, undefined);
      }
      failOnce(({ body }) => body?.description === "Skipped", 422);
      await shows(await push({ "docs/a": "late" }), PUSH, /^success: Skipped/);
      assert.equal(host.intercept, undefined);
    });

    test("a commit is not green before all its files have a status", async () => {
      const [ref, red] = ["refs/heads/two", "name: Red\ntriggers: { push: {} }\nsteps: [{ run: 'false' }]\n"];
      await shows(await push({ ".orc/red.yaml": red }, ref), PUSH, /^success: Completed/);
      const sha = await push({ "docs/a": "two" }, ref);
      await shows(sha, PUSH, /^success: Skipped/);
      const [first] = host.statuses(sha);
      assert.equal(first.context ?? first.name, "orc/red.yaml (push)");
    });

    if (kind === "github") {
      test("the branch of a merge queue gets the status of its pull request", async () => {
        const sha = await push({ code: "queued" }, `refs/heads/gh-readonly-queue/main/pr-100-${first}`);
        await shows(sha, PULL, /^success: Completed/);
        assert.deepEqual((await runsOf(cluster, repository, sha)).map(({ git }) => [git.pr, git.base]), [[100, "main"]]);
      });
    } else {
      test("the last status goes to a pipeline that GitLab has created meanwhile", async () => {
        const file = "name: CI\nsteps: [{ wait: { signal: go } }]\n";
        const sha = await push({ ".orc/ci.yaml": file }, "refs/heads/race");
        await shows(sha, PUSH, /^running/);
        const own = host.addPipeline(sha, "race", "push");
        await cluster.call("POST", `/runs/${(await runOf(cluster, repository, sha)).id}/signals/go`, {});
        await eventually("both pipelines have the result", () => host.statuses(sha).length === 2);
        assert.deepEqual(host.statuses(sha).map(({ status }) => status), ["success", "success"]);
        assert.equal(host.statuses(sha).at(-1).pipeline_id, own.id);
      });

      test("a fork's failure gets a comment, because GitLab does not count its status", async () => {
        const file = "name: CI\nsteps: [{ stop: { as: failed } }]\n";
        const sha = await open({ ".orc/ci.yaml": file }, { isFork: true });
        const [comment] = await eventually("the request has a comment", () => repository.pulls.at(-1).comments);
        assert.match(comment.body, new RegExp(`commit ${sha} has failed: .*run_`));
      });
    }

    test("a fork waits for an approval, also if its branch is called main", async () => {
      const sha = await open({ code: "" }, { branch: "main", author: "de", isFork: true });
      const { git } = await runOf(cluster, repository, sha);
      assert.deepEqual([git.fork, git.branch], [true, undefined]);
      assert.notEqual((await shows(sha, PULL, /^pending: Waiting for approval/)).ref, "main");
    });

    test("the files of a rejected fork stop waiting, and an approved retry runs them", async () => {
      const sha = await open({ ".orc/ci.yaml": "name: CI\nsteps: [{ delay: 2ms }]\n" }, { author: "de", isFork: true });
      const find = async () => (await cluster.call("GET", "/approvals")).items.find(({ request }) => request.sha === sha);
      const answer = async (verb) => cluster.call("POST", `/approvals/${(await eventually("the fork asks", find)).id}/${verb}`, { by: "ann" });
      await shows(sha, PULL, /^pending: Waiting for approval/);
      await answer("reject");
      await shows(sha, PULL, /^(error|canceled): Not approved/);
      await cluster.call("POST", `/runs/${(await runOf(cluster, repository, sha)).id}/retry`, {});
      await answer("approve");
      await shows(sha, PULL, /^success/);
    });

    test("an approved fork that has dropped the trigger gets a final status", async () => {
      const file = "name: CI\ntriggers: { push: {} }\nsteps: [{ delay: 1ms }]\n";
      const sha = await open({ ".orc/ci.yaml": file }, { author: "de", isFork: true });
      await shows(sha, PULL, /^pending: Waiting for approval/);
      const find = async () => (await cluster.call("GET", "/approvals")).items.find(({ request }) => request.sha === sha);
      await cluster.call("POST", `/approvals/${(await eventually("the fork asks", find)).id}/approve`, { by: "ann" });
      await shows(sha, PULL, /^fail.*update this branch/);
    });

    test("a result reaches the host after an outage and a crash of the leader", async (t) => {
      t.after(() => (host.intercept = undefined));
      host.intercept = (request, handle) => (request.path.includes("statuses") ? null : handle(request));
      const sha = await push({ verdict: "bad" }, "refs/heads/broken");
      await cluster.ended((await runOf(cluster, repository, sha)).id);
      await cluster.nodes[0].kill();
      host.intercept = undefined;
      await cluster.nodes[0].start();
      await shows(sha, PUSH, /^fail.*at step test/);
    });

    test("statuses that cannot be sent show in the cluster's status, without the token", async (t) => {
      t.after(() => (host.intercept = undefined));
      host.intercept = (request, handle) =>
        request.path.includes("statuses") ? refusal(401, `Not for ${host.token}`) : handle(request);
      const failure = async () =>
        (await cluster.call("GET", "/status")).integrations.find((each) => each.name === `statuses/${name}`)?.error;
      const sha = await push({ code: "denied" }, "refs/heads/denied");
      assert.match(await eventually("the failure is shown", failure), /401 Unauthorized: Not for \*\*\*/);
      host.intercept = undefined;
      await shows(sha, PUSH, /^success/);
      await eventually("the failure ends", async () => !(await failure()));
    });

    test("a checkout and an action wait for the new token during a rotation", async () => {
      assert.equal((await cluster.orc(["repo", "set", name, "--grant-actions=repo.*"])).code, 0);
      repository.issues.push({ number: 1, body: "", author: "dev", at: new Date().toISOString(), comments: [] });
      const steps = [
        { id: "hold", wait: { signal: "go" } },
        { id: "build", needs: ["hold"], retry: 1, run: "test -f verdict" },
        { id: "read", needs: ["hold"], retry: 1, action: "repo.get_issue", with: { issue: 1 } },
      ];
      const sha = await push({ ".orc/ci.yaml": JSON.stringify({ name: "CI", steps }) });
      const { id } = await runOf(cluster, repository, sha);
      const [count, ownPath] = [host.requests.length, kind === "github" ? name : encodeURIComponent(name)];
      host.token += "-new";
      await cluster.call("POST", `/runs/${id}/signals/go`, {});
      const isRefusedRead = ({ path, status }, index) => index >= count && path.endsWith(ownPath) && status === 401;
      await eventually("both are refused", () => host.refusedGitCalls > 2 && host.requests.some(isRefusedRead));
      await cluster.call("POST", `${pathOf(repository)}/repair`, { token: host.token });
      assert.equal((await cluster.ended(id)).status, "completed");
    });

    test("a repair leaves one hook, and a removal neither a hook nor a running status", async () => {
      const sha = await push({ ".orc/ci.yaml": "name: CI\nsteps: [{ delay: 30m }]\n" });
      await shows(sha, PUSH, /Running/);
      await cluster.call("POST", `${pathOf(repository)}/repair`, {});
      assert.equal(repository.hooks.length, 1);
      await cluster.call("DELETE", pathOf(repository));
      assert.deepEqual(repository.hooks, []);
      await shows(sha, PUSH, /^(error|canceled): Cancelled/);
    });

    test("all calls fit the published description", () => assert.deepEqual(host.violations, []));
  });
}
