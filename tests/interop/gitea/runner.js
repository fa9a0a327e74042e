// Stands in for a runner of Gitea Actions. It speaks the runner's protocol, and executes no step.

import assert from "node:assert/strict";

/** Registers a runner with the label `ubuntu-latest` for one repository. */
export async function startRunner(repository) {
  const { token } = await repository.call("POST", "/actions/runners/registration-token");
  let headers = {};
  async function call(method, body) {
    const response = await fetch(new URL(`/api/actions/runner.v1.RunnerService/${method}`, repository.url), {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    });
    const text = await response.text();
    assert.ok(response.ok, `${method}: ${text}`);
    return JSON.parse(text);
  }
  const { runner } = await call("Register", { name: "test", token, labels: ["ubuntu-latest"], version: "v0" });
  headers = { "x-runner-uuid": runner.uuid, "x-runner-token": runner.token };
  return {
    /** The next job, if any. It has `context.sha`, `context.event_name` and `secrets`. */
    take: async () => (await call("FetchTask", {})).task,
    cancel: (task) => call("UpdateTask", { state: { id: task.id, result: "RESULT_CANCELLED", stoppedAt: new Date().toISOString() } }),
    /** With null for `isGreen`, the job's `if` is false. */
    async finish(task, isGreen, lines = []) {
      const verdict = isGreen ? "RESULT_SUCCESS" : "RESULT_FAILURE";
      const [time, result] = [new Date().toISOString(), isGreen === null ? "RESULT_SKIPPED" : verdict];
      if (lines.length > 0) await call("UpdateLog", { taskId: task.id, index: 0, rows: lines.map((content) => ({ time, content })), noMore: true });
      return call("UpdateTask", { state: { id: task.id, result, startedAt: time, stoppedAt: time } });
    },
  };
}
