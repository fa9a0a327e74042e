// Compares the tables of the projection with the answers of the API.

import assert from "node:assert/strict";

import { eventually } from "../cluster.js";

/** Waits until the database has all events that the cluster has now, and returns the number of the last one. */
export async function caughtUp(cluster, database, withinMs) {
  const { lastSeq } = await eventually("the cluster answers", () => cluster.call("GET", "/events?sort=-seq&limit=1"));
  const isCurrent = async () => {
    const [{ seq, reloading }] = await database.query("SELECT * FROM orc.freshness");
    return seq >= lastSeq && !reloading;
  };
  await eventually(`the database has event ${lastSeq}`, isCurrent, withinMs);
  return lastSeq;
}

/** Requires the same events in the database as in the cluster, up to `lastSeq`. Returns the ids of their runs. */
export async function compareEvents(cluster, database, lastSeq, firstSeq = 1) {
  const runs = new Set();
  for (let since = firstSeq - 1; since < lastSeq; ) {
    const { items } = await cluster.call("GET", `/events?since=${since}&limit=500`);
    const upto = items.at(-1).seq;
    const select = "SELECT seq, rev, type, at, subject, data FROM orc.events WHERE seq > $1 AND seq <= $2 ORDER BY 1";
    const rows = await database.query(select, [since, Math.min(upto, lastSeq)]);
    assert.deepEqual(
      plain(rows),
      items.filter((event) => event.seq <= lastSeq),
    );
    for (const { type, subject } of items) if (/^workflow\.(childC|c)reated$/.test(type)) runs.add(subject);
    since = upto;
  }
  return [...runs];
}

/** Compares these runs and their steps. */
export async function compareRuns(cluster, database, ids) {
  const runs = plain(await database.query("SELECT * FROM orc.runs WHERE id = ANY ($1)", [ids]));
  const steps = plain(await database.query("SELECT * FROM orc.steps WHERE run_id = ANY ($1) ORDER BY position", [ids]));
  assert.equal(runs.length, ids.length);
  for (const row of runs) {
    const run = await cluster.call("GET", `/runs/${row.id}`);
    compare(row, run, "workflow title status conclusion priority labels startedBy trigger inputs outputs createdAt", {
      workflow_version: run.workflowVersion && Number(run.workflowVersion.split("@")[1]),
      concurrency_group: run.group,
      ...{ parent_run_id: run.parent?.runId, parent_step_id: run.parent?.step, parent_index: run.parent?.index },
      ...{ handler: run.parent?.handler, origin_run_id: run.origin?.runId, origin: run.origin?.how, deleted_at: null },
    });
    const own = steps.filter((step) => step.run_id === row.id);
    assert.equal(own.length, run.steps.length);
    run.steps.forEach((step, position) => {
      const fields = "id name type status output attempts items childRunId cachedFrom";
      compare(own[position], step, fields, { workflow: run.workflow, position, ...attemptColumns(step) });
    });
  }
}

/** Compares all tasks that belong to no run, and returns their number. */
export async function compareTasks(cluster, database) {
  const rows = plain(await database.query("SELECT * FROM orc.tasks WHERE deleted_at IS NULL ORDER BY id"));
  const listed = (await list(cluster, "/tasks")).filter((task) => !task.runId).map((task) => task.id);
  assert.deepEqual(
    rows.map((row) => row.id),
    listed.sort(),
  );
  for (const row of rows) {
    const task = await cluster.call("GET", `/tasks/${row.id}`);
    const fields = "name action status priority labels dependencies payload output attempts requeuedFrom";
    compare(row, task, `${fields} createdAt runAt deadAt`, attemptColumns(task));
  }
  return rows.length;
}

/** Compares all state keys, and returns their number. */
export async function compareKeys(cluster, database) {
  const rows = plain(await database.query("SELECT key, value, version, expires_at FROM orc.state_keys ORDER BY key"));
  const columns = ({ key, value, version, expiresAt }) => ({ key, value, version, expires_at: expiresAt ?? null });
  assert.deepEqual(rows, (await list(cluster, "/state/keys")).map(columns));
  return rows.length;
}

/** `fields` have the same name in both, apart from their case. `others` are further expected columns. */
function compare(row, answer, fields, others) {
  const column = (field) => field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const same = `${fields} startedAt endedAt`.split(" ").map((field) => [column(field), answer[field]]);
  const error = { error_code: answer.error?.code, error_message: answer.error?.message };
  const expected = [...same, ...Object.entries({ ...error, ...others })].map(([name, value]) => [name, value ?? null]);
  assert.deepEqual(row, { ...row, ...Object.fromEntries(expected) });
}

function attemptColumns({ component, history = [] }) {
  return { history, component: component ?? history.at(-1)?.component };
}

async function list(cluster, path) {
  const items = [];
  for (let query = ""; query !== undefined; ) {
    const page = await cluster.call("GET", `${path}?limit=500${query}`);
    items.push(...page.items);
    query = page.nextCursor ? `&cursor=${encodeURIComponent(page.nextCursor)}` : undefined;
  }
  return items;
}

/** Turns dates into the text that the API has. */
function plain(rows) {
  return JSON.parse(JSON.stringify(rows));
}
