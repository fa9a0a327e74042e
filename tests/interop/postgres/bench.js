// Measures the projection into PostgreSQL with three nodes, and checks it while the leader and the database fail.
//
//     ORC_BIN=target/release/orc node tests/interop/postgres/bench.js [--events 1000000] [--rate 1000] [--seconds 20]
//
// `--rate` and `--seconds` are the runs a second and the duration of the measurement of the lag.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { parseArgs } from "node:util";

import { eventually, scope, startCluster } from "../cluster.js";
import { caughtUp, compareRuns } from "./compare.js";
import { startPostgres } from "./server.js";

const STEPS = 3;
const WITHIN_MS = 600_000;

const defaults = { events: "1000000", rate: "1000", seconds: "20" };
const options = Object.fromEntries(
  Object.entries(defaults).map(([name, value]) => [name, { type: "string", default: value }]),
);
const { events, rate, seconds } = parseArgs({ options }).values;

const t = scope();
try {
  const postgres = await startPostgres(t, { settings: { track_commit_timestamp: "on" } });
  const database = await postgres.createDatabase("bench");
  const settings = {
    "postgres.url": database.url,
    "events.count": 1_000_000_000,
    "cluster.maxConcurrentWorkflows": 10_000,
    "cluster.maxConcurrentTasks": 10_000,
  };
  const cluster = await startCluster(t, { size: 3, settings });
  cluster.start(t, ["worker", "--slots=512"]);
  await measureLag(cluster, database);
  await failUnderLoad(cluster, database, postgres);
  await verify(cluster, database);
  await measureReplay(cluster, database);
} finally {
  await t.close();
}

/** The lag of an event is the time from its recording in the cluster to the commit of its row. */
async function measureLag(cluster, database) {
  const first = await caughtUp(cluster, database);
  const load = startLoad(cluster, `--rate=${rate}`, `--seconds=${seconds}`);
  assert.equal(await load.exited, 0, load.output);
  await caughtUp(cluster, database, WITHIN_MS);
  const [{ lags, runs, all, span }] = await database.query(
    `SELECT percentile_disc('{0.5,0.99,1}'::float[]) WITHIN GROUP (ORDER BY lag) AS lags, count(*) AS all,
            count(*) FILTER (WHERE type = 'workflow.completed') AS runs,
            extract(epoch FROM max(at) - min(at))::float AS span
     FROM (SELECT type, at, (extract(epoch FROM pg_xact_commit_timestamp(xmin) - at) * 1000)::integer AS lag
           FROM orc.events WHERE seq > $1 AND run_id IS NOT NULL) events`,
    [first],
  );
  const pace = `${Math.round(runs / span)} runs/s (${rate} asked), ${Math.round(all / span)} events/s`;
  console.log(`lag at ${pace}: p50 ${lags[0]} ms, p99 ${lags[1]} ms, max ${lags[2]} ms`);
}

async function failUnderLoad(cluster, database, postgres) {
  const restart = async (server) => {
    await server.kill();
    await server.start();
  };
  const freezeLeader = async () => {
    const { child } = (await cluster.leader()).program;
    const term = async () => (await database.query("SELECT term FROM orc.checkpoint"))[0].term;
    const before = await term();
    child.kill("SIGSTOP");
    await eventually("another leader writes", async () => (await term()) > before);
    child.kill("SIGCONT");
  };
  const restartLeader = async () => restart(await cluster.leader());
  const faults = [restartLeader, () => restart(postgres), freezeLeader, () => restart(postgres), restartLeader];

  const [first, began] = [await caughtUp(cluster, database), performance.now()];
  const recorded = (share) => {
    const seq = Math.round(first + events * share);
    const isRecorded = async () => (await cluster.call("GET", "/events?sort=-seq&limit=1")).lastSeq >= seq;
    return eventually(`the cluster has event ${seq}`, isRecorded, WITHIN_MS);
  };
  const load = startLoad(cluster, "--in-flight=128", `--seconds=${WITHIN_MS / 1000}`);
  for (const [index, fault] of faults.entries()) {
    await recorded((index + 1) / (faults.length + 1));
    await fault();
  }
  await recorded(1);
  await load.kill();
  const isIdle = async () => (await cluster.call("GET", "/runs?status=queued,running&limit=1")).items.length === 0;
  await eventually("all runs have ended", isIdle, WITHIN_MS);
  const count = (await caughtUp(cluster, database, WITHIN_MS)) - first;
  console.log(`${speed(count, began)}, with two kills and a freeze of the leader and two kills of the database`);
}

async function verify(cluster, database) {
  const lastSeq = await caughtUp(cluster, database);
  const hash = createHash("md5");
  for (let since = 0; since < lastSeq; ) {
    const { items } = await cluster.call("GET", `/events?since=${since}&limit=500`);
    const own = items.filter(({ seq }) => seq <= lastSeq);
    hash.update(own.map(({ seq, rev, type, subject }) => `${seq} ${rev} ${type} ${subject}\n`).join(""));
    since = items.at(-1).seq;
  }
  const [{ runs, ...found }] = await database.query(
    `SELECT count(*) AS events, md5(string_agg(concat_ws(' ', seq, rev, type, subject) || E'\n', '' ORDER BY seq)) AS hash,
            count(*) FILTER (WHERE type = 'workflow.created') AS runs,
            (SELECT count(*) FROM orc.runs WHERE status = 'completed') AS completed,
            (SELECT count(*) FROM orc.steps WHERE status = 'completed') AS steps,
            (SELECT count(*) FROM orc.gaps) AS gaps
     FROM orc.events WHERE seq <= $1`,
    [lastSeq],
  );
  assert.deepEqual(found, { events: lastSeq, hash: hash.digest("hex"), completed: runs, steps: runs * STEPS, gaps: 0 });
  const sample = await database.query("SELECT id FROM orc.runs ORDER BY random() LIMIT 500");
  await compareRuns(
    cluster,
    database,
    sample.map(({ id }) => id),
  );
  console.log(`${lastSeq} events, ${runs} runs and ${runs * STEPS} steps: each once, none missing`);
}

/** Measures the projection alone: the leader writes all events again into a new schema. */
async function measureReplay(cluster, database) {
  await database.query("ALTER SCHEMA orc RENAME TO orc_old");
  const began = performance.now();
  await cluster.call("POST", "/events", { type: "bench.replay" });
  console.log(`${speed(await caughtUp(cluster, database, WITHIN_MS), began)} into empty tables, without other load`);
}

function startLoad(cluster, ...flags) {
  return cluster.start(t, [
    "bench",
    "w1",
    `--addr=${cluster.env.ORC_ADDR}`,
    `--steps=${STEPS}`,
    "--workers=0",
    ...flags,
  ]);
}

function speed(count, began) {
  const elapsed = (performance.now() - began) / 1000;
  return `${count} events in ${elapsed.toFixed(1)} s (${Math.round(count / elapsed)} events/s)`;
}
