// A team of Linear's double as the tracker of a repository on the double of GitHub.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { HOSTS } from "./changes/hosts.js";
import { scope } from "./cluster.js";
import { startLinear } from "./linear/api.js";
import { until } from "./backlogs/backlog.js";
import { propose, tasksOf, testPlans } from "./backlogs/plans.js";
import { FILES, planOf, siteOf, startAgent } from "./backlogs/sites.js";
import { trackerOfLinear } from "./backlogs/trackers.js";

const file = scope();
const started = startAgent(file);
after(() => file.close());

let count = 0;

/** Connects a new repository to a new workspace, with the key of `account`. */
async function connect(account, ...flags) {
  const [{ cluster, agent }, linear] = await Promise.all([started, startLinear(file)]);
  const host = await HOSTS.github(file, cluster, FILES, `hub/shop${count++}`);
  linear.workspace.pageSize = 4;
  const tracker = ["--tracker=linear:ENG", `--tracker-url=${linear.url}`, ...flags];
  const site = await siteOf(cluster, host, tracker, trackerOfLinear(linear), { LINEAR_API_KEY: linear.keys[account] });
  const check = async () => (await cluster.orc(["repo", "check", host.repository.name])).output;
  return { cluster, agent, linear, site, check };
}

function share(...args) {
  const shared = {};
  before(async () => Object.assign(shared, await connect(...args)));
  after(() => assert.deepEqual(shared.linear.violations, []));
  return shared;
}

const isIn = (site, number, state) => until(`${site.name(number)} is ${state}`, () => site.find(number).state.name === state);

describe("Linear as a tracker", { concurrency: true }, () => {
  describe("plans", () => testPlans("linear", share("bot")));

  describe("with a hook", () => {
    const shared = share("bot");

    test("one command creates the labels and the hook, and the check names the account", async () => {
      const { site, linear, check } = shared;
      assert.match(await check(), /orc acts as bot in the team ENG of Linear.*Linear has the label `agent`, `plan`/s);
      await site.orc("set", "--tracker=linear:ENG");
      assert.equal(linear.workspace.webhooks.length, 1);
      assert.ok(!(site.output + (await site.orc("get"))).includes(linear.keys.bot));
    });

    test("a ticket moves through its states, and gets the link of its pull request", async () => {
      const { site, agent, linear } = shared;
      const release = agent.hold("States");
      const ticket = await site.assign("States");
      await isIn(site, ticket, "In Progress");
      await site.orders(ticket, "Use tabs", /@ann The agent gets this/);
      release();
      assert.match((await agent.round("States", 2)).prompt, /Use tabs/);
      await isIn(site, ticket, "In Review");
      const [{ number, url }] = (await site.lands(ticket)).pullRequests;
      await isIn(site, ticket, "Done");
      assert.deepEqual(site.find(ticket).attachments.map((attachment) => attachment.url), [url]);
      assert.match((await site.host.pull(number)).body, new RegExp(`^Issue: \\[ENG-${ticket}\\]`));
      await site.shows(ticket, /All changes are merged/);
      assert.equal((await site.commentsWith(ticket, /Pull request: /)).length, 1);
      for (const { response } of linear.deliveries) assert.ok((await response).status < 300, JSON.stringify(await response));
    });

    test("a label that returns within minutes is no dead end", async () => {
      const { site, agent } = shared;
      agent.hold("Relabel");
      const ticket = await site.assign("Relabel");
      await agent.round("Relabel");
      site.update(ticket, { removedLabelIds: site.find(ticket).labelIds });
      const { reason } = await site.reaches(ticket, "stopped");
      site.label(ticket);
      await site.orders(ticket, "retry", /@ann The work goes on/);
      await agent.round("Relabel", 2);
      assert.match(reason, /comment `\/orc retry` if that starts nothing/);
    });

    test("the labels and commands of a guest and of an app start nothing", async () => {
      const { site, agent, linear } = shared;
      for (const [author, sender] of [["guest", "guest"], ["dev", "guest"], ["dev", "app"]]) {
        const ticket = site.open("Foreign", "", author);
        if (author === "dev") linear.workspace.age(site.find(ticket));
        site.label(ticket, "agent", sender);
        site.say(ticket, sender, "/orc start");
        await site.orders(ticket, "status", /@ann/);
        assert.deepEqual([await site.row(ticket), agent.rounds("Foreign")], [undefined, []]);
      }
    });

    test("a guest's edit of a member's waiting ticket needs a start, and so does a cancelled blocker", async () => {
      const { site, agent } = shared;
      const blocker = site.open("Needless");
      const ticket = await site.assign("Waiting", { body: "Harmless", blockers: [blocker] });
      await site.shows(ticket, new RegExp(`waits for ENG-${blocker}`));
      site.close(blocker);
      await site.shows(ticket, new RegExp(`the blocker ENG-${blocker} is closed`));
      site.edit(ticket, "Harmful", "guest");
      await site.shows(ticket, /No writer has confirmed the present text/);
      assert.deepEqual(agent.rounds("Waiting"), []);
      await site.orders(ticket, "start", /@ann The work goes on/);
      await agent.round("Waiting");
    });

    test("a lost answer to the creation of a task doubles no ticket", async () => {
      shared.linear.disturb("issueCreate", () => "drop");
      const [parent] = await propose(shared, "Lost", planOf("Lost", "a", "b<a"));
      const tasks = (await tasksOf(shared.site, "Lost")).map(({ number }) => shared.site.find(number));
      assert.deepEqual(tasks.map((task) => [task.title, task.parent.identifier]), ["a", "b"].map((id) => [`Lost ${id}`, `ENG-${parent}`]));
    });

    test("a ticket that is cancelled after its review is not merged, also if that delivery is lost", async () => {
      const { site, linear, cluster } = shared;
      const ticket = await site.assign("Cancelled");
      const pull = await site.proposes(ticket);
      linear.workspace.webhooks.length = 0;
      const { sha } = site.host.pull(pull);
      site.host.setStatus(sha, "success");
      site.host.review(pull, "ann", false);
      site.close(ticket);
      await cluster.ended((await site.reaches(ticket, "dropped")).runId);
      assert.deepEqual([site.host.isMerged(pull), site.find(ticket).state.name], [false, "Canceled"]);
    });
  });

  test("a member's key gets no hook, and polls find labels and commands, also after a rate limit", async () => {
    const { site, linear, check, agent } = await connect("dev");
    assert.match(site.output, /Linear has no hook/);
    assert.match(await check(), /Linear has no hook.*--poll/s);
    await site.orc("set", "--poll=1s");
    const resetAt = linear.limit(0, 5_000);
    for (let index = 0; index < 9; index++) site.open("Other");
    const ticket = await site.assign("Polled");
    for (let index = 0; index < 9; index++) site.open("Other");
    await site.proposes(ticket);
    assert.equal(linear.requests.filter(({ status, at }) => status === 400 && at < resetAt).length, 1);
    await site.orders(ticket, "stop", /@ann The work is stopped/);
    assert.deepEqual([agent.rounds("Polled").length, linear.deliveries, linear.violations], [1, [], []]);
  });

  test("a label in another case starts its file", async () => {
    const { site, agent, linear, check } = await connect("bot");
    linear.workspace.labels.find(({ name }) => name === "agent").name = "Agent";
    assert.match(await check(), /Linear has the label `agent`/);
    await site.assign("Respelled", { labels: ["Agent"] });
    await agent.round("Respelled");
  });

  test("a wrong key or team changes nothing", async () => {
    const { cluster, site, linear } = await connect("bot");
    const set = (team, key) => cluster.orc(["repo", "set", site.host.repository.name, `--tracker=linear:${team}`], { LINEAR_API_KEY: key });
    assert.match((await set("ENG", "lin_api_wrong")).output, /Linear did not accept the key/);
    assert.match((await set("NONE", linear.keys.bot)).output, /Linear has no team NONE/);
    assert.match(await site.orc("get"), /linear:ENG/);
    await site.orc("set", "--tracker=host");
    assert.deepEqual(linear.workspace.webhooks, []);
  });
});
