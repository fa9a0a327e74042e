// The comment of a run on its issue, and the replies to it, on a real Gitea and on the doubles of GitHub and GitLab.
// The agent is the unmodified Claude Code CLI, which calls a stand-in for its API.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { HOSTS } from "./changes/hosts.js";
import { claudeEnvironment, startClaudeApi } from "./claude/api.js";
import { eventually, scope, startCluster } from "./cluster.js";

const FILE = JSON.stringify({
  name: "Ask",
  triggers: { issue: { label: "agent" } },
  steps: [
    { id: "guard", run: 'echo private; [ "$BODY" != fail ]', env: { BODY: "${{ trigger.issue.body }}" } },
    {
      ...{ id: "code", sandbox: false },
      agent: { provider: "claude-code", prompt: "${{ trigger.issue.text }}", allowedTools: ["Read"], ask: true, change: true },
    },
    { id: "land", action: "repo.land", with: { change: "${{ steps.code.outputs.change }}" } },
  ],
});
const OPTIONS = ["a", "b"].map((label) => ({ label, description: `Choice ${label}` }));
const QUESTION = { question: "Colour?", header: "Colour", options: OPTIONS, multiSelect: false };

const file = scope();
let cluster, api;

before(async () => {
  const started = await startCluster(file, { access: true });
  api = await startClaudeApi(file, ({ text, toolResults }) => {
    if (text.includes("Spend it")) return { tool: "Read", input: { file_path: ".orc/ask.yaml" } };
    return toolResults.length > 0 ? { text: "Done." } : { tool: "AskUserQuestion", input: { questions: [QUESTION] } };
  });
  started.start(file, ["worker", "--allow=agent,repo,run"], { ...claudeEnvironment(api), ORC_TOKEN: await started.token("worker") });
  cluster = started;
});
after(() => file.close());

describe("the comment of a run", { concurrency: true }, () => {
  test("a used-up budget is named, with who can allow more", async (t) => {
    await eventually("the cluster runs", () => cluster);
    const limited = JSON.stringify({ ...JSON.parse(FILE), budget: { run: 0.01, onExceeded: "ask" } });
    const host = await HOSTS.github(t, cluster, { ".orc/ask.yaml": limited }, "hub/thrifty");
    const issue = await host.open("Spend it");
    await eventually("the comment names the budget", () => /A budget is used up. An approver of the cluster/.test(host.comments(issue)[0].body));
  });

  for (const [name, connectHost] of Object.entries(HOSTS)) {
    describe(name, () => {
      const suite = scope();
      let host;
      before(async () => {
        await eventually("the cluster runs", () => cluster);
        host = await connectHost(suite, cluster, { ".orc/ask.yaml": FILE });
      });
      after(() => suite.close());

      /** Waits until the run's only comment fits the pattern, and returns its text. */
      async function shows(issue, pattern) {
        const probe = async () => {
          const own = (await host.comments(issue)).filter(({ body }) => body.includes("<!-- orc:run "));
          assert.equal(own.length, 1);
          assert.match(own[0].body, pattern);
          return own[0].body;
        };
        return eventually(`#${issue} shows ${pattern}`, probe);
      }

      test("only a writer's reply answers the question, also behind many strangers, and the comment ends with the cost", async () => {
        const issue = await host.open("Paint it");
        await shows(issue, /The agent asks:\n\n {4}Colour\?/);
        await host.reply(issue, "guest", "/orc black");
        if (name === "github") for (let count = 0; count < 50; count++) host.reply(issue, `guest${count}`, "/orc black");
        const reply = `${"very ".repeat(1000)}mauve on ${name}`;
        await host.reply(issue, "ann", `/orc ${reply}`);
        await shows(issue, /has cost \$.*Completed/s);
        const results = api.requests.flatMap(({ toolResults }) => toolResults).join();
        assert.ok(results.includes(`"Colour?"="${reply}"`) && !results.includes("black"), results);
        assert.match((await cluster.request("GET", "/access/log?what=approval.onHost")).text, /host:ann run_/);
      });

      test("a failure names its step and how to continue, and not its output", async () => {
        const text = await shows(await host.open("fail"), /Failed at step guard \(EXIT_1\)/);
        assert.match(text, /`\/orc retry` continues it/);
        assert.doesNotMatch(text, /private/);
        assert.deepEqual(host.double?.violations ?? [], []);
      });
    });
  }
});
