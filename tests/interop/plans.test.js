// `repo.plan` on a real Gitea, and on the doubles of GitHub and GitLab.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { HOSTS } from "./changes/hosts.js";
import { scope } from "./cluster.js";
import { propose, tasksOf, testPlans } from "./backlogs/plans.js";
import { FILES, planOf, siteOf, startAgent } from "./backlogs/sites.js";

const file = scope();
const started = startAgent(file);
after(() => file.close());

async function connect(kind, ...rest) {
  const { cluster, agent } = await started;
  const host = await HOSTS[kind](file, cluster, FILES, ...rest);
  if (kind === "gitea") await host.repository.call("POST", "/labels", { name: "plan", color: "#ff0000" });
  // The doubles deliver no review and no status.
  return { agent, site: await siteOf(cluster, host, host.double ? ["--poll=2s"] : []) };
}

describe("plans", { concurrency: true }, () => {
  for (const [kind, ...rest] of [["gitea", "bot"], ["github"], ["gitlab"]]) {
    describe(kind, () => {
      const shared = {};
      before(async () => Object.assign(shared, await connect(kind, ...rest)));
      after(() => assert.deepEqual(shared.site.host.double?.violations ?? [], []));
      testPlans(kind, shared);

      if (kind === "gitea") return;
      test("a link holds an issue until a person's merge has closed the blocker", async () => {
        const { site, agent } = shared;
        const [blocker, title, { repository }] = [site.open("By hand"), `After a person on ${kind}`, site.host];
        await site.reaches(await site.assign(title, { blockers: [blocker] }), "blocked");
        site.host.push({ handmade: "" }, "topic");
        repository.merge(repository.addPull("topic", `Closes #${blocker}`));
        assert.ok((await agent.round(title)).folder.includes("handmade"));
      });
    });
  }

  test("a lost answer to the creation of a task doubles no issue", async () => {
    const shared = await connect("github", "hub/lost");
    const { double } = shared.site.host;
    double.intercept = (request, handle) => {
      if (request.method !== "POST" || !request.path.endsWith("/issues")) return handle(request);
      double.intercept = undefined;
      handle(request);
      return null;
    };
    const [parent, first, second] = await propose(shared, "Lost", planOf("Lost", "a", "b<a"));
    assert.deepEqual((await tasksOf(shared.site, "Lost")).map((task) => [task.title, task.parent]), [["Lost a", parent], ["Lost b", parent]]);
    assert.deepEqual(shared.site.blockers(second), [first]);
  });
});
