// `repo.plan` on a real Gitea, and on the doubles of GitHub and GitLab.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { HOSTS } from "./changes/hosts.js";
import { scope } from "./cluster.js";
import { pathOf } from "./gitea/connect.js";
import { refusal } from "./github/server.js";
import { until } from "./backlogs/backlog.js";
import { propose, tasksOf, testPlans } from "./backlogs/plans.js";
import { FILES, landing, planOf, siteOf, startAgent } from "./backlogs/sites.js";

const file = scope();
const started = startAgent(file);
after(() => file.close());

/** The repository is removed at the end of `t`, because its polls would slow down the later tests. */
async function connect(t, kind, ...rest) {
  const [{ cluster, agent }, own] = [await started, scope()];
  t.after(() => own.close());
  const host = await HOSTS[kind](own, cluster, FILES, ...rest);
  own.after(() => cluster.call("DELETE", pathOf(host.repository)));
  if (kind === "gitea") await host.repository.call("POST", "/labels", { name: "plan", color: "#ff0000" });
  // The doubles deliver no review and no status.
  return { agent, site: await siteOf(cluster, host, host.double ? ["--poll=2s"] : []) };
}

/** The tests of a suite share a repository. */
function share(...args) {
  const [shared, suite] = [{}, scope()];
  before(async () => Object.assign(shared, await connect(suite, ...args)));
  after(async () => {
    await suite.close();
    assert.deepEqual(shared.site.host.double?.violations ?? [], []);
  });
  return shared;
}

// This process serves all doubles, and each call of git blocks it. So each wait grows with the number of running tests.
describe("plans", { concurrency: 2 }, () => {
  for (const [kind, ...rest] of [["gitea", "bot"], ["github"], ["gitlab"]]) {
    describe(kind, { concurrency: 2 }, () => {
      const shared = share(kind, ...rest);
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

      if (kind === "github") return;
      test("a requirement that becomes confidential gets no public tasks", async () => {
        const [{ site, agent }, answer] = [shared, Promise.withResolvers()];
        agent.script("Secret", answer.promise);
        const parent = await site.assign("Secret", { labels: ["plan"] });
        await agent.round("Secret");
        site.host.repository.tracker.find(parent).confidential = true;
        answer.resolve(planOf("Secret", "a"));
        const { runId } = await until("the step has the plan", () => site.row(parent).then((row) => row.phase !== "working" && row));
        assert.deepEqual(await tasksOf(site, "Secret"), []);
        assert.match((await (await started).cluster.ended(runId)).error.message, /has become confidential/);
      });

      test("a line of a task that begins with a slash reaches its agent without a backslash", async () => {
        const { site, agent } = shared;
        const body = "```js\n// The route\n```\n\n/close the file";
        const [parent] = await propose(shared, "Slash", { text: JSON.stringify({ tasks: [{ id: "a", title: "Slash a", body }] }) });
        assert.doesNotMatch((await tasksOf(site, "Slash"))[0].body, /^\//m);
        await site.orders(parent, "approve", /is approved/);
        const { prompt } = await agent.round("Slash a");
        assert.ok(prompt.includes(body), prompt);
      });

      test("the text of a task that becomes confidential reaches neither the public table nor the planner", async () => {
        const [{ site, agent }, name] = [shared, "Private"];
        const [parent, task] = await propose(shared, name, planOf(name, "a"), { text: planOf(name, "a", "b").text.replace("Write a.", "A guess") });
        Object.assign(site.host.repository.tracker.find(task), { confidential: true, title: "Injection in the login", body: "Injection" });
        await site.orders(task, "stop", /@ann The work is stopped/);
        await site.reaches(task, "stopped");
        await site.say(parent, "ann", "/orc Add b");
        const table = await site.shows(parent, /\| stopped \|.*\n.*\| proposed \|/);
        assert.deepEqual([table, agent.rounds(name)[1].prompt].filter((text) => text.includes("Injection")), []);
        assert.equal(site.host.repository.tracker.find(task).body, "Injection");
      });

      test("the tasks of a requirement that becomes confidential publish nothing until it is public again", async () => {
        const [{ site, agent }, name] = [shared, "Embargo"];
        const release = agent.hold(`${name} a`);
        const [parent, first, second] = await propose(shared, name, planOf(name, "a", "b"));
        await site.orders(second, "stop", /@ann The work is stopped/);
        await site.orders(parent, "approve", /is approved/);
        await agent.round(`${name} a`);
        const requirement = site.host.repository.tracker.find(parent);
        requirement.confidential = true;
        release();
        const row = await until("the task has ended or published", () => site.row(first).then((row) => /failed|review/.test(row.phase) && row));
        assert.deepEqual([row.phase, row.pullRequests], ["failed", []]);
        await site.orders(second, "retry", /@ann The work goes on/);
        await site.shows(second, new RegExp(`No agent can start, because its requirement #${parent} has become confidential`));
        await site.reaches(parent, "failed");
        assert.deepEqual([agent.rounds(name).length, agent.rounds(`${name} b`)], [1, []]);
        requirement.confidential = false;
        await agent.round(`${name} b`);
      });
    });
  }

  describe("what people see and change on Gitea", { concurrency: false }, () => {
    const shared = share("gitea", "bot");

    test("the approver sees the titles of links, and a text that stays hidden goes back to the planner", async () => {
      const { site, agent } = shared;
      const answer = (body) => ({ text: JSON.stringify({ tasks: [{ id: "a", title: "Hidden a", body }] }) });
      const body = '# Steps {title="word1"}\n\nSee [this](/a "word2"), ![word3](/b.png), [](word4) and [[that|word5]].';
      const more = [`${site.host.gitea.url}/${site.host.repository.name}/issues/1#word6`, "| a |\n|---|\n| b | word7 |", "a\n:-\nb|word8", "&lsqb;&lsqb;a|word9&rsqb;&rsqb;"];
      await propose(shared, "Hidden", answer("Compute $x % word0$"), answer([body, ...more].join("\n\n")));
      const [task] = await tasksOf(site, "Hidden");
      const { text } = await site.host.gitea.request("POST", "/markup", { Text: task.body, Mode: "comment", Context: `/${site.host.repository.name}` });
      assert.deepEqual(text.replaceAll(/<[^>]*>/g, "").match(/word\d/g), Array.from("123456789", (digit) => `word${digit}`));
      assert.match(agent.rounds("Hidden")[1].prompt, /may hide as part of a formula/);
    });

    test("a label that is deleted before the approval is created again", async () => {
      const { site, agent } = shared;
      const [parent] = await propose(shared, "Unlabelled", planOf("Unlabelled", "a"));
      await site.host.repository.call("DELETE", `/labels/${site.host.labels[0]}`);
      await site.orders(parent, "approve", /is approved/);
      assert.deepEqual((await tasksOf(site, "Unlabelled"))[0].labels, ["agent"]);
      await agent.round("Unlabelled a");
    });

    test("an approval is refused while no file takes the label of the tasks", async () => {
      const { site, agent } = shared;
      const [parent] = await propose(shared, "Renamed", planOf("Renamed", "a"));
      await site.host.push({ ".orc/issue.yaml": landing({ issue: { label: "other" } }) });
      const reply = await site.orders(parent, "approve", /@ann/);
      await site.host.push({ ".orc/issue.yaml": landing() });
      assert.match(reply, /Nothing is approved, because exactly one file/);
      await site.orders(parent, "approve", /The plan is approved/);
      await agent.round("Renamed a");
    });

    test("a requirement that depends on its own task does not hold that task", async () => {
      const { site } = shared;
      const [parent, task] = await propose(shared, "Epic", planOf("Epic", "a"));
      await site.block(parent, task);
      await site.orders(parent, "approve", /is approved/);
      await site.lands(task);
      await site.shows(parent, /All tasks have landed\./);
    });

    test("a task that depends on its requirement names the cycle", async () => {
      const { site } = shared;
      const [parent, task] = await propose(shared, "Circle", planOf("Circle", "a"));
      await site.block(task, parent);
      await site.orders(parent, "approve", /is approved/);
      assert.match(await site.shows(task, /orc:waits/), new RegExp(`block each other: #${task} → #${parent} → #${task}`));
    });
  });

  test("a lost answer to the creation of a task doubles no issue", async (t) => {
    const shared = await connect(t, "github", "hub/lost");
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

  test("labels of GitHub in another case start a plan and its task", async (t) => {
    const { site, agent } = await connect(t, "github", "hub/case");
    site.host.repository.labels = ["Agent", "Plan"];
    agent.script("Case", planOf("Case", "a"));
    const parent = await site.assign("Case", { labels: ["Plan"] });
    await site.shows(parent, /The plan needs an approval/);
    await site.orders(parent, "approve", /is approved/);
    await site.lands((await tasksOf(site, "Case"))[0].number);
  });

  test("a task that is transferred to another repository is dropped", async (t) => {
    const shared = await connect(t, "github", "hub/moved");
    const { double, repository } = shared.site.host;
    const [, task] = await propose(shared, "Moved", planOf("Moved", "a"));
    const issue = repository.tracker.find(task);
    const view = await (await fetch(`${double.url}/repos/hub/moved/issues/${task}`, { headers: { authorization: `Bearer ${double.token}` } })).json();
    // No list of the earlier repository has it any more.
    issue.isDeleted = true;
    double.intercept = (request, handle) => {
      if (request.path.startsWith("/repositories/9/")) return { status: 200, body: { ...view, number: 7, repository_url: `${double.url}/repos/hub/other` } };
      if (!request.path.endsWith(`/issues/${task}`)) return handle(request);
      return { status: 301, headers: { location: `${double.url}/repositories/9/issues/7` }, body: {} };
    };
    await double.deliverIssue(issue, "transferred");
    await shared.site.reaches(task, "dropped");
  });

  describe("changes after the proposal", { concurrency: 3 }, () => {
    const shared = share("github", "hub/changes");

    test("a stop from an outage of more than 48 hours counts, and an approval from then gets a reply", async () => {
      const { site } = shared;
      const [parent] = await propose(shared, "Weekend", planOf("Weekend", "a"));
      for (const order of ["approve", "stop"]) {
        site.host.repository.addComment(parent, `/orc ${order}`, "ann");
        site.comments(parent).at(-1).at = new Date(Date.now() - 49 * 3_600_000).toISOString();
      }
      assert.match(await site.orders(parent, "status", /@ann .*Rounds/), /The work is stopped/);
      await site.shows(parent, /Nothing has happened, because the comment is older than 48 hours/);
    });

    test("a task that a new plan removes does not start while that plan waits for its approval", async () => {
      const { site, agent } = shared;
      const [parent, first, second] = await propose(shared, "Less", planOf("Less", "a", "b<a"), planOf("Less", "a"));
      await site.orders(parent, "approve", /is approved/);
      await site.reaches(second, "blocked");
      await site.orders(parent, "Drop b", /@ann The agent gets this/);
      await site.shows(parent, new RegExp(`Removed: #${second}`));
      await site.lands(first);
      await until("its blocker is no cause any more", async () => (await site.row(second)).phase !== "blocked");
      assert.equal((await site.row(second)).phase, "stuck");
      await site.orders(parent, "approve", /is approved/);
      await site.shows(parent, new RegExp(`All tasks have landed, except .*: #${second}\\.`));
      assert.deepEqual(agent.rounds("Less b"), []);
    });

    test("a task that a person's merge has closed counts as landed", async () => {
      const { site } = shared;
      const [parent, task] = await propose(shared, "Manual", planOf("Manual", "a"));
      site.host.push({ manual: "" }, "manual");
      site.host.repository.merge(site.host.repository.addPull("manual", `Closes #${task}`));
      assert.match(await site.shows(parent, /All tasks/), /All tasks have landed\./);
      await until("the requirement is closed", () => !site.all().find(({ number }) => number === parent).isOpen);
    });

    test("a task that a plan of its own has resolved counts as landed", async () => {
      const { site, agent } = shared;
      const [parent, task] = await propose(shared, "Outer", planOf("Outer", "a"));
      agent.script("Outer a", planOf("Inner", "a"));
      await site.label(task, "plan");
      await site.shows(task, /The plan needs an approval/);
      await site.orders(task, "approve", /is approved/);
      await site.lands((await tasksOf(site, "Inner"))[0].number);
      assert.match(await site.shows(parent, /All tasks/), /All tasks have landed\./);
    });

    test("a task that a person has linked to a dropped one waits for the blockers of that one", async () => {
      const { site } = shared;
      const [parent, first, second, third] = await propose(shared, "Chain", planOf("Chain", "a", "b<a", "c"));
      site.block(third, second);
      site.close(second);
      await site.reaches(second, "dropped");
      await site.orders(parent, "approve", /is approved/);
      assert.deepEqual(site.blockers(third), [second, first]);
      await site.reaches(third, "blocked");
    });

    test("a new blocker of the requirement holds its tasks", async () => {
      const { site, agent } = shared;
      const [parent, first, second] = await propose(shared, "Held", planOf("Held", "a", "b<a"));
      await site.orders(parent, "approve", /is approved/);
      await site.reaches(first, "review");
      const blocker = site.open("Decide first");
      site.block(parent, blocker);
      await site.orders(parent, "status", /@ann .*Rounds/);
      await site.shows(second, /its plan is stopped, closed or blocked/);
      await until("the first task waits too", async () => /is blocked: the issue waits for/.test((await site.row(first)).reason));
      assert.deepEqual(agent.rounds("Held b"), []);
      site.close(blocker);
      // A start covers only the blockers that are known to be closed.
      await until("the first task reports that", async () => /is blocked: the blocker .* is closed/.test((await site.row(first)).reason));
      await site.orders(parent, "start", /@ann/);
      await site.lands(first);
      await site.lands(second);
      await site.shows(parent, /All tasks have landed\./);
    });

    /** Returns an approved plan whose only task waits for a blocker of the requirement, and that blocker. */
    async function proposeBlocked(name) {
      const { site } = shared;
      const [[parent, task], blocker] = [await propose(shared, name, planOf(name, "a")), site.open(`Before ${name}`)];
      site.block(parent, blocker);
      await site.orders(parent, "approve", /is approved/);
      await site.shows(task, /its plan is stopped, closed or blocked/);
      return [parent, blocker];
    }

    test("a plan whose blocker is closed without a merge asks for a writer's start", async () => {
      const { site, agent } = shared;
      const [parent, blocker] = await proposeBlocked("Asking");
      site.close(blocker);
      await site.shows(parent, new RegExp(`The plan waits, because the blocker #${blocker} is closed.*\`/orc start\``));
      await site.orders(parent, "start", /@ann The run is active/);
      await agent.round("Asking a");
    });

    test("the tasks start as soon as the blocker of their requirement has landed", async () => {
      const { site, agent } = shared;
      const [parent, blocker] = await proposeBlocked("Released");
      // A poll that examines the requirement itself would also visit its tasks.
      await until("the requirement is quiet", () => Date.now() > Date.parse(site.host.repository.tracker.find(parent).changedAt) + 20_000);
      site.host.push({ released: "" }, "released");
      site.host.repository.merge(site.host.repository.addPull("released", `Closes #${blocker}`));
      await agent.round("Released a");
    });

    test("the agent of a task gets the planner's text without escapes", async () => {
      const { site, agent } = shared;
      const body = "Install @types/node, return Vec<Item>, and add `<!-- prettier-ignore -->`.";
      const [parent] = await propose(shared, "Exact", { text: JSON.stringify({ tasks: [{ id: "a", title: "Exact a", body }] }) });
      await site.orders(parent, "approve", /is approved/);
      assert.ok((await agent.round("Exact a")).prompt.includes(body));
    });

    test("new work under the id of a task that has ended is not lost", async () => {
      const { site, agent } = shared;
      const renumbered = { text: JSON.stringify({ tasks: [{ id: "a", title: "Reuse c", body: "Write c." }] }) };
      const [parent, first] = await propose(shared, "Reuse", planOf("Reuse", "a", "b"), renumbered, planOf("Reuse", "c"));
      site.close(first);
      await site.reaches(first, "dropped");
      await site.say(parent, "ann", "/orc Write only c");
      await site.shows(parent, /The plan needs an approval/, 2);
      assert.deepEqual((await tasksOf(site, "Reuse")).map(({ title }) => title), ["Reuse a", "Reuse b", "Reuse c"]);
      assert.match(agent.rounds("Reuse")[2].prompt, /the id `a` belongs to a task with another title/);
    });

    test("an approval directly after advice does not start the earlier plan", async () => {
      const { site } = shared;
      const [parent] = await propose(shared, "Hasty", planOf("Hasty", "a", "b"), planOf("Hasty", "a"));
      site.host.repository.addComment(parent, "/orc Drop b", "ann");
      await site.say(parent, "ann", "/orc approve");
      assert.match(await site.shows(parent, /@ann The plan/), /has changed since this command/);
      assert.deepEqual((await tasksOf(site, "Hasty")).flatMap(({ labels }) => labels), []);
    });

    test("a planner that repeats a cut text shortens no task", async () => {
      const { site, agent } = shared;
      const answer = (body) => ({ text: JSON.stringify({ tasks: ["a", "b"].map((id) => ({ id, title: `Long ${id}`, body })) }) });
      const second = Promise.withResolvers();
      const [parent] = await propose(shared, "Long", answer(`${"word ".repeat(3600)}end`), second.promise);
      await site.say(parent, "ann", "/orc Think again");
      second.resolve(answer((await agent.round("Long", 2)).prompt.match(/: Long a\n(.*\n\[cut])/)[1]));
      await site.shows(parent, /The plan needs an approval/, 2);
      for (const { body } of await tasksOf(site, "Long")) assert.ok(body.includes("word end"), body.slice(-80));
    });

    test("the tasks follow a requirement that has got another branch", async () => {
      const { site } = shared;
      site.host.push({ old: "" }, "release-1");
      const [parent] = await propose(shared, "Backport", planOf("Backport", "a"), planOf("Backport", "a"));
      await site.orders(parent, "stop", /@ann The work is stopped/);
      site.edit(parent, "Branch: release-1");
      await site.orders(parent, "retry", /@ann The work goes on/);
      await site.shows(parent, /The plan needs an approval/, 2);
      assert.match((await tasksOf(site, "Backport"))[0].body, /^Branch: `release-1`/);
    });

    test("a planner gets the order of its tasks, and their texts as it has written them", async () => {
      const { site, agent } = shared;
      const [parent] = await propose(shared, "Again", planOf("Again", "a", "b<a"), planOf("Again", "a", "b<a"));
      await site.say(parent, "ann", "/orc Think again");
      assert.match((await agent.round("Again", 2)).prompt, /- id `b`, after \["a"\], .*: Again b\nWrite b\./);
    });
  });

  describe("sub-issues on GitHub", { concurrency: false }, () => {
    const shared = share("github", "hub/links");

    const isLink = ({ path }) => path.endsWith("/sub_issues");
    const parentsOf = async (name) => (await tasksOf(shared.site, name)).map(({ parent }) => parent);
    const warningsOf = async (parent) =>
      (await started).cluster.nodes[0].program.output.split("\n").filter((line) => /WARN.*sub-issue/.test(line) && line.match(`parent\\W+${parent}\\b`));
    const warns = (parent, reason) => until(`the node warns of ${reason}`, async () => (await warningsOf(parent)).some((line) => reason.test(line)));

    test("a link whose answer is lost or an outage is added once, without a warning", async () => {
      // The second request repeats the first link, and the third one is for the second task.
      const faults = [(request, handle) => (handle(request), null), (request, handle) => handle(request), () => refusal(503, "Unavailable")];
      shared.site.host.double.intercept = (request, handle) => (isLink(request) && faults.length > 0 ? faults.shift()(request, handle) : handle(request));
      const [parent] = await propose(shared, "Outage", planOf("Outage", "a", "b"));
      assert.deepEqual([await parentsOf("Outage"), faults, await warningsOf(parent)], [[parent, parent], [], []]);
    });

    test("a parent with 100 sub-issues gets its plan, and a warning has the reason", async () => {
      const { double, repository } = shared.site.host;
      const others = Array.from({ length: 99 }, () => repository.tracker.find(shared.site.open("Older")));
      double.intercept = (request, handle) => {
        if (isLink(request)) for (const other of others) other.parent = Number(request.path.split("/").at(-2));
        return handle(request);
      };
      const [parent] = await propose(shared, "Full", planOf("Full", "a", "b"));
      assert.deepEqual(await parentsOf("Full"), [parent, undefined]);
      await warns(parent, /more than 100 sub-issues/);
    });

    for (const [name, status, reason] of [["Denied", 403, "Resource not accessible"], ["Old", 404, "Not Found"]]) {
      test(`a link that is refused with ${status} stops no plan, and a warning has the reason`, async () => {
        shared.site.host.double.intercept = (request, handle) => (/\/(sub_issues|parent)$/.test(request.path) ? refusal(status, reason) : handle(request));
        const [parent] = await propose(shared, name, planOf(name, "a"));
        assert.deepEqual(await parentsOf(name), [undefined]);
        await warns(parent, new RegExp(reason));
      });
    }
  });
});
