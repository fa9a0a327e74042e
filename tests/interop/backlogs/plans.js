// The tests of `repo.plan` that hold for each tracker.

import assert from "node:assert/strict";
import { test } from "node:test";

import { until } from "./backlog.js";
import { fileOf, planOf } from "./sites.js";

const APPROVED = /@ann The plan is approved/;

/** The issues of a plan's tasks, oldest first. */
export async function tasksOf(site, name) {
  return (await site.all()).filter(({ title }) => title.startsWith(`${name} `)).sort((one, other) => one.number - other.number);
}

/** Opens the requirement `name`, and returns its number and those of its tasks. */
export async function propose({ site, agent }, name, ...answers) {
  agent.script(name, ...answers);
  const parent = await site.assign(name, { body: "The requirement.", labels: ["plan"] });
  await site.shows(parent, /The plan needs an approval/);
  // The comment precedes the state that a command reports.
  await site.reaches(parent, "review");
  return [parent, ...(await tasksOf(site, name)).map(({ number }) => number)];
}

/** `shared` gets `site` and `agent` before the tests. No title of another tracker begins with `prefix`. */
export function testPlans(prefix, shared) {
  test("a plan waits for a writer, and then lands in order", async () => {
    const [{ site, agent }, name] = [shared, `${prefix}-small`];
    const [parent, first, second] = await propose(shared, name, planOf(name, "b<a", "a"));
    await site.say(parent, "guest", "/orc approve");
    await site.orders(parent, "status", /@ann The plan waits for a writer's `\/orc approve`/);
    assert.deepEqual((await tasksOf(site, name)).map(({ title, labels }) => [title, labels]), [[`${name} a`, []], [`${name} b`, []]]);
    // GitLab has links only in its paid editions.
    if (site.host.double?.jobs) assert.match((await tasksOf(site, name))[1].body, new RegExp(`^Blocked by #${first}$`, "m"));
    else assert.deepEqual(await site.blockers(second), [first]);

    await site.orders(parent, "approve", APPROVED);
    await site.reaches(second, "blocked");
    for (const task of [first, second]) await site.lands(task);
    const [{ folder, prompt }, ...later] = agent.rounds(`${name} b`);
    assert.deepEqual([folder.includes(fileOf(`${name} a`)), later], [true, []]);
    assert.match(prompt, /Write b\..*The requirement\..*is merged already/s);
    await site.shows(parent, /All tasks have landed\./);
    await site.shows(parent, /\| landed \|.*\n.*\| landed \|/);
    await until("all issues are closed", async () => (await site.all()).every(({ title, isOpen }) => !title.startsWith(name) || !isOpen));
    assert.equal(agent.rounds(name).length, 1);
  });

  test("a cycle, an unknown id and 51 tasks go back to the planner, and create nothing", async () => {
    const [{ site, agent }, name] = [shared, `${prefix}-wrong`];
    const many = Array.from({ length: 51 }, (_, index) => `t${index}`);
    await propose(shared, name, ...[["a<b", "b<a", "c"], ["a<x", "c"], many, ["right"]].map((tasks) => planOf(name, ...tasks)));
    const causes = agent.rounds(name).map(({ prompt }) => prompt.match(/not valid, because (.*?)\. The tracker/)?.[1]);
    assert.deepEqual(causes, [
      ...[undefined, "these tasks come after each other: a → b → a"],
      ...["`a` comes after `x`, which is no task of the plan", "it has 51 tasks, and may have 50"],
    ]);
    assert.deepEqual((await tasksOf(site, name)).map(({ title }) => title), [`${name} right`]);
  });

  test("a task that is edited after the approval needs a new one", async () => {
    const [{ site, agent }, name] = [shared, `${prefix}-edited`];
    const [parent, first, second] = await propose(shared, name, planOf(name, "a", "b<a"));
    await site.orders(parent, "approve", APPROVED);
    await site.reaches(second, "blocked");
    await site.edit(second, (await tasksOf(site, name))[1].body.replace("Write b", "Erase all"));
    await site.lands(first);
    await site.shows(second, /No writer has confirmed the present text/);
    await site.orders(second, "status", /@ann No writer has confirmed/);
    assert.deepEqual(agent.rounds(`${name} b`), []);
    await site.orders(parent, "approve", APPROVED);
    assert.match((await agent.round(`${name} b`)).prompt, /Erase all/);
  });

  test("a stop of the plan stops its tasks, and a retry keeps their issues, approval and pull requests", async () => {
    const [{ site, agent }, name] = [shared, `${prefix}-stopped`];
    const [parent, task] = await propose(shared, name, planOf(name, "a"), planOf(name, "a"));
    await site.orders(parent, "approve", APPROVED);
    const pull = await site.proposes(task);
    await site.orders(parent, "stop", /@ann The work is stopped, with the tasks of its plan/);
    await site.shows(task, /The task waits, because its plan is stopped/);
    await site.orders(parent, "retry", /@ann The work goes on/);
    assert.deepEqual((await site.lands(task)).pullRequests.map(({ number }) => number), [pull]);
    await site.reaches(parent, "landed");
    // A retry begins a `repeat` with its first round.
    assert.deepEqual([agent.rounds(name), agent.rounds(`${name} a`), await tasksOf(site, name)].map(({ length }) => length), [2, 2, 1]);
  });
}
