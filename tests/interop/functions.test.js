// A durable function of the JavaScript library directs a sandboxed agent and a script.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, Worker, defineFunction } from "../../client/js/src/orchestrator/index.js";
import { cluster, sent, shareCluster, startAgents, usd, workerToken } from "./claude/harness.js";

shareCluster();

const calls = {
  fix: { agent: { provider: "claude-code", prompt: "${{ call.task }}", allowedTools: ["Bash"] } },
  check: { env: { REPORT: "${{ call.report }}" }, run: 'echo "$REPORT in $PWD"' },
};

async function repair({ issue }, flow) {
  const { text } = await flow.call("fix", { task: `Repair ${issue}` });
  await flow.spend(0.25);
  const { stdout } = await flow.call("check", { report: text });
  return { checked: stdout.trim() };
}

test("a function calls a sandboxed agent and a script, and its run has their cost", async (t) => {
  const answers = [{ tool: "Bash", input: { command: 'echo "folder:$PWD"' } }, { text: "repaired" }];
  const { api } = await startAgents(t, "recent", ({ turn }) => answers[turn]);
  const durable = defineFunction("repair", repair, { calls, workflow: { sandbox: true, budget: { run: 5 } } });
  const worker = new Worker(new Client({ url: cluster.url, ca: cluster.env.ORC_CA, token: workerToken }));
  await worker.function(durable).start();
  t.after(() => worker.stop());

  const { runId } = await cluster.call("POST", "/runs", { definition: durable.definition, inputs: { issue: "the parser" } });
  const { error, outputs, costUsd } = await cluster.ended(runId);
  // Only a sandbox has the folder /workspace.
  assert.deepEqual([error, outputs], [null, { checked: "repaired in /workspace" }]);
  assert.match(sent(api), /Repair the parser.*folder:\/workspace/);
  assert.equal(costUsd, Number((usd(answers.length) + 0.25).toFixed(6)));
});
