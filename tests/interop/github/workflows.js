// Workflows whose runs a test can steer without a worker, for the tests of both Git hosts.

export const SECRET = "the secret of the hook";
/** The variables of a node that has the secret. */
export const SECRET_ENV = { ORC_SECRET_HOOK: SECRET };

const waitForVerdict = { id: "verdict", wait: { signal: "verdict" } };
const judge = (onFalse) => ({
  id: "judge",
  name: "Unit tests",
  condition: "steps.verdict.outputs.ok",
  onFalse,
});

const WORKFLOWS = {
  quick: { steps: [{ id: "fine", condition: "true" }] },
  ci: { steps: [waitForVerdict, judge("fail")] },
  gate: { steps: [waitForVerdict, judge("skip"), { id: "after", delay: "1ms" }] },
  slow: { steps: [{ id: "build", name: "Build", wait: { signal: "never", timeout: "50ms" } }] },
  late: { timeout: "50ms", steps: [waitForVerdict] },
  deploy: {
    concurrency: { limit: 1 },
    steps: [waitForVerdict, { id: "ask", name: "Release", approval: { prompt: "Deploy?" } }],
  },
  nested: {
    steps: [
      { id: "flaky", wait: { signal: "never", timeout: "1ms" }, continueOnError: true },
      {
        id: "release",
        steps: [waitForVerdict, { id: "ask", name: "Sign off", approval: { prompt: "Go?" } }],
      },
    ],
  },
  wordy: {
    steps: [
      {
        id: "a",
        name: `@ann 🚀 [x](y) ${"ä".repeat(9)}${"x".repeat(200)}`,
        condition: "false",
        onFalse: "fail",
      },
    ],
  },
};

/** Stores the workflows. Each has the hook `git`. */
export async function storeWorkflows(cluster) {
  for (const [name, definition] of Object.entries(WORKFLOWS)) {
    const triggers = { webhook: { id: "git", secret: "HOOK" } };
    await cluster.call("POST", "/workflows", { name, triggers, ...definition });
  }
}

/** Lets a run go on that waits for its verdict. */
export const decide = (cluster, runId, ok) => cluster.call("POST", `/runs/${runId}/signals/verdict`, { ok });
