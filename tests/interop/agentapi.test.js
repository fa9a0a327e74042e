// Runs `agent` steps on a double of AgentAPI. The cluster has access control, and workers have the role `worker`.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, before, describe, test } from "node:test";

import { startAgentApi } from "./agentapi/server.js";
import { eventually, scope, startCluster } from "./cluster.js";
import { HOST, startRelay } from "./servers.js";

const ESCAPE = "\u001b";
const TWO_TRIES = { retry: { limit: 2, delay: 10 } };

describe("AgentAPI", { concurrency: 4 }, () => {
  const shared = scope();
  let cluster, workerToken;
  let providers = 0;

  before(async () => {
    cluster = await startCluster(shared, { access: true });
    workerToken = await cluster.token("worker");
    await cluster.call("PUT", "/cluster/config", { components: { disconnectGrace: "1s" } });
  });
  after(() => shared.close());

  /** Starts a server and a worker for it. `ask` starts a run whose only step goes to that server. */
  async function setUp(t, agent, { workerEnv, ...options } = {}) {
    const server = await startAgentApi(t, agent, options);
    const provider = `agent-${++providers}`;
    const url = server.url.replace("//", "//ann:secret-word@");
    const startWorker = (env) =>
      cluster.start(t, ["worker", "--slots=4", `--agentapi=${provider}=${url}`], { ORC_TOKEN: workerToken, ...env });
    const ask = async (request, step, secrets) => {
      const steps = [{ id: "ask", agent: { provider, ...request }, retry: { limit: 1 }, ...step }];
      return (await cluster.call("POST", "/runs", { definition: { name: "Ask", secrets, steps } })).runId;
    };
    return { server, ask, startWorker, worker: startWorker(workerEnv) };
  }

  const ended = async (runId) => (await cluster.ended(await runId)).steps[0];
  const logOf = async (runId) => (await cluster.call("GET", `/runs/${runId}/logs`)).items.map(({ text }) => text);
  const logs = (runId, line) => eventually(`the log has ${line}`, async () => (await logOf(runId)).includes(line));
  const echo = (prompt, turn) => turn.say(`You said: ${prompt.split("\n").at(-1)}`);
  const endless = (_, turn) => turn.say("Thinking\n...").then(() => turn.interrupted);

  /** An agent that prints two lines, and a third after `finish()`. */
  function slowAgent() {
    let finish;
    const finished = new Promise((resolve) => (finish = resolve));
    const agent = async (_, turn) => {
      await turn.say("One\nTwo");
      await finished;
      await turn.say("Three");
    };
    return { agent, finish };
  }

  test("the answer is logged while it grows, once, although the event stream breaks", async (t) => {
    const { agent, finish } = slowAgent();
    const { server, ask } = await setUp(t, agent);
    const runId = await ask({ prompt: "Count" });
    await logs(runId, "● One");
    server.report("warning", "low on context");
    await logs(runId, "Warning: low on context");
    server.dropSubscribers();
    await eventually("the worker subscribes again", () => server.subscribers === 1);
    finish();
    assert.deepEqual((await ended(runId)).output, { text: "● One\n  Two\n  Three", agent: {} });
    assert.deepEqual(await logOf(runId), ["● One", "Warning: low on context", "  Two", "  Three"]);
  });

  test("a step waits until the agent is idle", async (t) => {
    const { server, ask } = await setUp(t, echo);
    server.setStatus("running");
    const runId = await ask({ prompt: "Hello" });
    await logs(runId, "Waiting until the agent is idle");
    assert.equal(server.refusals, 0);
    server.faults.push("busy");
    server.setStatus("stable");
    assert.equal((await ended(runId)).output.text, "● You said: Hello");
    assert.deepEqual([server.prompts.length, server.refusals], [1, 1]);
  });

  test("JSON survives the terminal, and a wrong answer is asked for again", async (t) => {
    const verdict = { summary: 'A "long" sentence. '.repeat(12), commit: "0123456789".repeat(20), blocking: 2 };
    const answers = [{ blocking: "many" }, verdict];
    const { server, ask } = await setUp(t, (prompt, turn) => {
      const json = JSON.stringify(answers.shift()).replaceAll(" ", "\\u0020");
      return turn.say(`${prompt}\nDone.\nBEGIN-JSON\n${json}\nEND-JSON`);
    });
    const outputSchema = { type: "object", properties: { blocking: { type: "integer" } } };
    const step = await ended(ask({ prompt: "Review", outputSchema }, TWO_TRIES));
    assert.deepEqual(step.output, { ...verdict, agent: {} });
    assert.equal(step.history[0].error.code, "INVALID_OUTPUT");
    assert.ok(server.prompts[1].includes('"blocking":{"type":"integer"}'), server.prompts[1]);
  });

  test("a prompt is not sent again after a cut connection", async (t) => {
    const { server, ask } = await setUp(t, echo);
    server.faults.push("cut-after");
    const step = await ended(ask({ prompt: "Once" }, TWO_TRIES));
    assert.deepEqual([step.output.text, step.attempts, server.prompts.length], ["● You said: Once", 1, 1]);
  });

  for (const fault of ["cut-before", "timeout"]) {
    test(`a prompt with an unknown fate is not retried: ${fault}`, async (t) => {
      const { server, ask } = await setUp(t, echo);
      server.faults.push(fault);
      const step = await ended(ask({ prompt: "Once" }, TWO_TRIES));
      assert.deepEqual([step.error.code, step.attempts, server.prompts], ["AGENT_FAILED", 1, []]);
      assert.match(step.error.message, /look at its terminal/);
    });
  }

  test("the next attempt continues the turn of a killed worker", async (t) => {
    const { agent, finish } = slowAgent();
    const { server, ask, worker, startWorker } = await setUp(t, agent);
    const runId = await ask({ prompt: "Count" });
    await logs(runId, "● One");
    await worker.kill();
    startWorker();
    await logs(runId, "The agent has the prompt of a lost attempt, so it is not sent again");
    finish();
    const step = await ended(runId);
    assert.deepEqual([step.output.text, step.attempts], ["● One\n  Two\n  Three", 2]);
    assert.deepEqual([server.prompts.length, server.keys], [1, []]);
  });

  test("a worker that was cut off does not interrupt the turn of the next attempt", async (t) => {
    const relay = await startRelay(t, cluster.nodes[0].port, 0);
    const workerEnv = { ORC_ADDR: `https://${HOST}:${relay.port}`, ORC_LOG: "info" };
    const { agent, finish } = slowAgent();
    const { server, ask, worker, startWorker } = await setUp(t, agent, { workerEnv });
    const runId = await ask({ prompt: "Count" });
    await logs(runId, "● One");
    const mend = relay.cut();
    startWorker();
    await logs(runId, "The agent has the prompt of a lost attempt, so it is not sent again");
    mend();
    await eventually("the lost attempt has ended", () => worker.output.includes("result refused"));
    finish();
    assert.deepEqual([(await ended(runId)).output.text, server.keys], ["● One\n  Two\n  Three", []]);
  });

  test("cancelling a run interrupts the agent, but only in that run's turn", async (t) => {
    const { server, ask } = await setUp(t, endless);
    const working = await ask({ prompt: "First" });
    await logs(working, "● Thinking");
    const waiting = await ask({ prompt: "Second" });
    await eventually("the second step waits", async () => /^Waiting/.test((await logOf(waiting))[0]));
    for (const [runId, keys] of [[waiting, []], [working, [ESCAPE]]]) {
      await cluster.call("POST", `/runs/${runId}/cancel`, {});
      assert.equal((await ended(runId)).status, "cancelled");
      await eventually("the keys have arrived", () => server.keys.length >= keys.length);
      assert.deepEqual(server.keys, keys);
    }
    assert.equal(server.prompts.length, 1);
  });

  test("the step's timeout interrupts the agent", async (t) => {
    const { server, ask } = await setUp(t, endless);
    const step = await ended(ask({ prompt: "Think" }, { timeout: "5s" }));
    assert.match(step.error.code, /TIMEOUT/);
    await eventually("the agent is idle", () => server.status === "stable");
    assert.deepEqual(server.keys, [ESCAPE]);
  });

  test("an error of the agent fails its own step, and no later one", async (t) => {
    const { server, ask } = await setUp(t, (prompt, turn) => (/Fail/.test(prompt) ? endless : echo)(prompt, turn));
    const runId = await ask({ prompt: "Fail" });
    await logs(runId, "● Thinking");
    server.report("error", "the model is overloaded");
    assert.match((await ended(runId)).error.message, /reports: the model is overloaded/);
    assert.equal((await ended(ask({ prompt: "Hello" }))).output.text, "● You said: Hello");
  });

  test("the death of the agent fails the attempt without showing the password", async (t) => {
    const { server, ask, worker } = await setUp(t, endless);
    const runId = await ask({ prompt: "Think" });
    await logs(runId, "● Thinking");
    await server.exit();
    const { error } = await ended(runId);
    assert.equal(error.code, "AGENT_UNREACHABLE");
    assert.doesNotMatch([error.message, worker.output, ...(await logOf(runId))].join(), /secret-word/);
  });

  test("no piece of a secret is left by a wrapped screen or a shortened error", async (t) => {
    const secret = ["a", "b"].map((seed) => createHash("sha512").update(seed).digest("hex")).join("");
    await cluster.call("PUT", "/secrets/KEY", { value: secret });
    let resume;
    const resumed = new Promise((resolve) => (resume = resolve));
    const { server, ask } = await setUp(t, async (_, turn) => {
      await turn.say(`Key:\n${secret.slice(0, 200)}`);
      await resumed;
      await turn.say(`${secret.slice(200)} it is`);
    });
    const start = () => ask({ prompt: ".".repeat(200) + "${{ secrets.KEY }}" }, {}, ["KEY"]);

    const wrapped = await start();
    await logs(wrapped, "● Key:");
    resume();
    assert.equal((await ended(wrapped)).output.text, "● Key:\n  *** it is");
    const notice = "the agent's output contained the secret KEY, so later steps read *** there";
    assert.deepEqual(await logOf(wrapped), ["● Key:", "  *** it is", notice]);

    server.faults.push("quote");
    assert.match((await ended(start())).error.message, /status 422: \.{200}\*\*\*…$/);
  });

  test("an agent that stays silent fails the step", async (t) => {
    const { ask } = await setUp(t, () => {});
    assert.match((await ended(ask({ prompt: "Hello" }))).error.message, /has not answered/);
  });

  test("two workers share a server, and each step gets its own answer", async (t) => {
    const { server, ask, startWorker } = await setUp(t, echo, { typingMs: 300 });
    startWorker();
    const prompts = ["a", "b", "c", "d", "e", "f"];
    const steps = await Promise.all(prompts.map((prompt) => ended(ask({ prompt }))));
    assert.deepEqual(steps.map((step) => step.output?.text), prompts.map((prompt) => `● You said: ${prompt}`));
    assert.equal(server.prompts.length, prompts.length);
  });

  test("a step is refused if its limits cannot be enforced", async (t) => {
    const { server, ask } = await setUp(t, echo, { transport: "acp" });
    for (const [request, step, reason] of [
      [{ allowedTools: ["Read"], maxTurns: 3, model: "m" }, {}, /`allowedTools`, `maxTurns`, `model`/],
      [{ budget: 1 }, {}, /has a budget/],
      [{}, { artifacts: { report: "report.md" } }, /`artifacts`/],
      [{}, {}, /ACP/],
    ]) {
      const { error, attempts } = await ended(ask({ prompt: "Hello", ...request }, { ...TWO_TRIES, ...step }));
      assert.match(error.message, reason);
      assert.equal(attempts, 1);
    }
    assert.deepEqual(server.prompts, []);
  });

  test("a wrong address ends the worker without showing the password", async () => {
    for (const value of ["a=ftp://ann:secret-word@127.0.0.1", "http://ann:secret-word@127.0.0.1/?a=b"]) {
      const { code, output } = await cluster.orc(["worker", `--agentapi=${value}`]);
      assert.equal(code, 2, output);
      assert.match(output, /--agentapi/);
      assert.doesNotMatch(output, /secret-word/);
    }
  });
});
