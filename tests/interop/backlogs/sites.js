// A cluster with a scripted agent, and repositories whose issues it resolves. The test is the host's CI and its reviewer.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { fileURLToPath } from "node:url";

import { startCluster } from "../cluster.js";
import { HOST, listen } from "../servers.js";
import { backlogOf, until } from "./backlog.js";
import { trackerOfDouble, trackerOfGitea } from "./trackers.js";

const PROGRAM = fileURLToPath(new URL("agent.js", import.meta.url));
const OF_ISSUE = "Title: ${{ trigger.issue.title }}\n${{ trigger.issue.text }}";

/** A file that repeats the agent and the step `next`. */
function loop(triggers, until, next, fields) {
  const previous = (name) => `\${{ repeat.previous.${next.id}.${name} }}`;
  const agent = { provider: "scripted", prompt: `${OF_ISSUE}\n${previous("feedback")}`, change: { onto: previous("onto") }, ...fields };
  const steps = [{ id: "code", sandbox: false, agent }, next];
  return JSON.stringify({ name: next.id, triggers, steps: [{ id: "work", repeat: { until, max: 10 }, steps }] });
}

const LAND = { id: "land", action: "repo.land", with: { change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" } };
const PLAN = { id: "plan", action: "repo.plan", with: { tasks: "${{ steps.code.outputs.tasks }}", label: "agent" } };

export const landing = (triggers = { issue: { label: "agent" } }) => loop(triggers, "output.land.done", LAND);
export const FILES = {
  ".orc/issue.yaml": landing(),
  ".orc/plan.yaml": loop({ issue: { label: "plan" } }, "output.plan.done", PLAN, { outputSchema: "plan" }),
};

/** The file that the agent writes for an issue, unless it has a script. */
export const fileOf = (title) => title.toLowerCase().replaceAll(/\W+/g, "-");

/** The planner's answer. `b<a` is the task `b`, which comes after `a`. Its title is `name` and its id. */
export function planOf(name, ...tasks) {
  const task = ([id, ...after]) => ({ id, title: `${name} ${id}`, body: `Write ${id}.`, after });
  return { text: JSON.stringify({ tasks: tasks.map((text) => task(text.split("<"))) }) };
}

/**
 * Starts a node and a worker. `agent.rounds(title)` lists the `prompt` and the `folder` of each round for an issue.
 * `agent.script(title, ...answers)` sets the first answers. Each has `files`, `text` or an exit `code`, and may be a promise.
 */
export async function startAgent(t) {
  const [rounds, scripts] = [{}, {}];
  const agent = {
    rounds: (title) => (rounds[title] ??= []),
    script: (title, ...answers) => (scripts[title] = answers),
    round: (title, count = 1) => until(`"${title}" has round ${count}`, () => agent.rounds(title)[count - 1]),
    /** The first round lasts until the returned function is called. */
    hold(title) {
      let release;
      agent.script(title, new Promise((resolve) => (release = () => resolve())));
      return release;
    },
  };
  const server = createServer(async (request, response) => {
    const round = await json(request);
    const [, title] = round.prompt.match(/^Title: (.*)/m);
    const count = agent.rounds(title).push(round);
    response.end(JSON.stringify((await scripts[title]?.[count - 1]) ?? { files: { [fileOf(title)]: `${count}\n` } }));
  });
  const command = `${process.execPath} ${PROGRAM} http://${HOST}:${await listen(server)}`;
  t.after(() => server.close().closeAllConnections());
  const cluster = await startCluster(t, { access: true });
  cluster.start(t, ["worker", "--allow=repo,run", "--allow-forks", "--slots=16", "--agent=sh=sh", `--agent=scripted=${command}`], { ORC_TOKEN: await cluster.token("worker") });
  return { cluster, agent };
}

/** `host` is one of changes/hosts.js. `flags` are those of `orc repo set`. */
export async function siteOf(cluster, host, flags = [], tracker = undefined, env = {}) {
  const { repository, double, ann, guest } = host;
  const orc = async (command, ...args) => {
    const { code, output } = await cluster.orc(["repo", command, repository.name, ...args], env);
    assert.equal(code, 0, output);
    return output;
  };
  if (double) {
    // No issue may have the number of a pull request.
    repository.issues.length = 100;
    // Each item of a list costs a request here, and a slow machine polls for longer. waiting-issues.test.js counts requests.
    double.quota.limit = 1_000_000;
  }
  const output = await orc("set", "--grant-actions=agent,repo.*,repo.land,repo.plan", ...flags);
  const backlog = backlogOf(cluster, repository, tracker ?? (double ? trackerOfDouble(double) : trackerOfGitea(repository, { ann, guest })));
  const [tested, approved] = [new Set(), new Set()];

  /** Gives the newest commit of a pull request a green status, and an approval if it asks for one. */
  async function tend(number, isApproving = true) {
    const { sha, state } = await host.pull(number);
    if (!tested.has(sha)) await host.setStatus(sha, "success");
    tested.add(sha);
    if (isApproving && !approved.has(sha) && /approving review/.test(state) && state.includes(`merge ${sha.slice(0, 12)}`)) {
      // GitLab does not name the commit of an approval.
      await (double?.jobs ? host.say(number, "ann", `/orc merge ${sha}`) : host.review(number, "ann", false, { commit: sha }));
      approved.add(sha);
    }
    return state;
  }

  return {
    ...{ ...backlog, host, orc, output, tend },
    /** Waits until an issue's pull request asks for a review, and returns its number. */
    proposes: async (number) => (await backlog.reaches(number, "review")).pullRequests.at(-1).number,
    /** Tends the pull requests of an issue until it has landed, and returns its row. */
    lands: (number) =>
      until(`${backlog.name(number)} lands`, async () => {
        const row = await backlog.row(number);
        for (const pull of row.pullRequests.filter(({ state }) => state === "open")) await tend(pull.number);
        return row.phase === "landed" ? row : assert.fail(JSON.stringify(row));
      }),
  };
}
