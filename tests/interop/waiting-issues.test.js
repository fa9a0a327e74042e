// What blocked issues cost on GitHub while nothing happens. `ISSUES=200 IDLE_SECONDS=3600` gives the full size.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { HOSTS } from "./changes/hosts.js";
import { runsOf } from "./gitea/connect.js";
import { paging } from "./github/pages.js";
import { until } from "./backlogs/backlog.js";
import { FILES, siteOf, startAgent } from "./backlogs/sites.js";

const ISSUES = Number(process.env.ISSUES ?? 5);
const IDLE_SECONDS = Number(process.env.IDLE_SECONDS ?? 15);
/** The leader looks at one waiting issue every three minutes, so a shorter time is rounded up. An hour has 100. */
const COUNTED_MAX = 5 * Math.ceil(IDLE_SECONDS / 180);

paging.isFussy = false;

test("waiting issues hold no slot, and cost at most 100 counted requests in an idle hour", async (t) => {
  const { cluster, agent } = await startAgent(t);
  const site = await siteOf(cluster, await HOSTS.github(t, cluster, FILES));
  const { double, repository } = site.host;
  const [blocker, last] = [site.open("Blocker"), site.open("Last blocker")];
  for (let index = 1; index <= ISSUES; index++) await site.assign(`Waiting ${index}`, { blockers: [index < ISSUES ? blocker : last] });
  await until("all issues wait", async () => (await site.rows()).filter(({ phase }) => phase === "blocked").length === ISSUES);
  await site.orc("set", "--poll=1s");
  // A changed issue stays in the polled list for a minute.
  await until("two polls in a row are free", () => {
    const changedAt = Math.max(...site.all().map((issue) => Date.parse(issue.changedAt ?? issue.at)));
    const isLater = ({ path, query }) => path.endsWith("/issues") && Date.parse(query.get("since")) > changedAt;
    return double.requests.filter((request) => isLater(request) && request.status === 304).length >= 4;
  });

  const earlier = double.requests.splice(0).filter(({ status }) => status !== 304).length;
  await sleep(1000 * IDLE_SECONDS);
  const counted = double.requests.filter(({ status }) => status !== 304).map(({ method, url }) => `${method} ${url}`);
  const polls = double.requests.filter(({ path }) => path.endsWith("/pulls")).length;
  t.diagnostic(`${ISSUES} issues: ${earlier} counted requests until they wait`);
  t.diagnostic(`then ${counted.length} counted of ${double.requests.length} requests, in ${IDLE_SECONDS} s with ${polls} polls`);
  assert.ok(polls >= IDLE_SECONDS / 5 && counted.length <= COUNTED_MAX, counted.join("\n"));
  assert.deepEqual(await runsOf(cluster, repository), []);

  site.host.push({ handmade: "" }, "topic");
  repository.merge(repository.addPull("topic", `Closes #${last}`));
  await agent.round(`Waiting ${ISSUES}`);
  assert.deepEqual(double.violations, []);
});
