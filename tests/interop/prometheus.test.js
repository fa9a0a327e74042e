// The alerts and the dashboard in deploy/: first the files alone, then with a real Prometheus that scrapes
// an open cluster of three nodes and a cluster with access control.

import assert from "node:assert/strict";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { eventually, scope, startCluster, startProgram, temporaryFolder } from "./cluster.js";
import { startGate } from "./opentelemetry/receiver.js";
import { METRIC, alerts, dashboard, panels, pathOf, read, readYaml, subjectOf, targets } from "./prometheus/files.js";
import { QUEUED, RUNS, prepare, round } from "./prometheus/load.js";
import { openJob, promtool, secureJob, startPrometheus } from "./prometheus/server.js";

/** What Grafana substitutes when "All" is selected. Both ranges cover the whole test. */
const VARIABLES = { job: "orc", node: ".*", workflow: ".*", action: ".*", __range: "1h", __rate_interval: "1h" };
const RANGE_SECONDS = 3600;
const ROUNDS = 3;
/** Prometheus extrapolates an increase by up to 1.6 scrape intervals. With this many samples, that is below 20 %. */
const SAMPLES = 10;

function expand(query, selected = {}) {
  const values = { ...VARIABLES, ...selected };
  return query.replace(/\$(\w+)/g, (_, name) => values[name] ?? assert.fail(`unknown variable $${name}`));
}

describe("the alert rules", () => {
  test("pass the checks and tests of promtool", async (t) => {
    await promtool(t, ["check", "config", "--lint-fatal", pathOf("deploy/prometheus/prometheus.yml")]);
    await promtool(t, ["check", "rules", "--lint-fatal", pathOf("deploy/prometheus/alerts.yml")]);
    await promtool(t, ["test", "rules", pathOf("deploy/prometheus/alerts.test.yml")]);
  });

  test("each have a firing and a quiet case", () => {
    const cases = readYaml("deploy/prometheus/alerts.test.yml").tests.flatMap((each) => each.alert_rule_test);
    for (const { alert } of alerts) {
      const fires = cases.filter((each) => each.alertname === alert).map((each) => each.exp_alerts.length > 0);
      assert.deepEqual(new Set(fires), new Set([true, false]), alert);
    }
  });

  test("each have a summary, and a section in the manual that states their severity", () => {
    const sections = [...read("docs/operations/alerts.md").matchAll(/^### (\w+)\n\n\*\*(Critical|Warning)\b/gm)];
    assert.deepEqual(
      sections.map(([, name, severity]) => [name, severity.toLowerCase()]),
      alerts.map(({ alert, labels }) => [alert, labels.severity]),
    );
    for (const { alert, annotations } of alerts) {
      assert.match(annotations.summary, /\$labels\.job/, alert);
      assert.equal(annotations.runbook, `/docs/operations/alerts#${alert.toLowerCase()}`);
    }
  });
});

describe("the dashboard", () => {
  test("has the types of Grafana's schema", async (t) => {
    const folder = temporaryFolder();
    symlinkSync(pathOf("tests/interop/node_modules"), join(folder, "node_modules"));
    // JSON has strings where the schema has enums, so each enum is replaced by the union of its values.
    const source = `
      import type { Dashboard } from "@grafana/schema";
      type Json<T> = T extends string ? \`\${T}\` : T extends object ? { [K in keyof T]: Json<T[K]> } : T;
      export const dashboard: Json<Dashboard> = ${JSON.stringify(dashboard, null, 2)};`;
    writeFileSync(join(folder, "dashboard.ts"), source);
    const args = ["--noEmit", "--strict", "--skipLibCheck", "--module", "preserve", "dashboard.ts"];
    const tsc = startProgram(t, join(folder, "node_modules/.bin/tsc"), args, { cwd: folder, timeout: 60_000 });
    assert.equal(await tsc.exited, 0, tsc.output);
  });

  test("has panels with unique ids and titles that do not overlap", () => {
    for (const field of ["id", "title"]) {
      assert.equal(new Set(dashboard.panels.map((panel) => panel[field])).size, dashboard.panels.length, field);
    }
    const taken = new Set();
    for (const { title, gridPos } of dashboard.panels) {
      assert.ok(gridPos.x + gridPos.w <= 24, `${title} is outside the grid`);
      for (let cell = 0; cell < gridPos.w * gridPos.h; cell++) {
        const place = `${gridPos.x + (cell % gridPos.w)},${gridPos.y + Math.floor(cell / gridPos.w)}`;
        assert.ok(!taken.has(place), `${title} overlaps another panel`);
        taken.add(place);
      }
    }
  });

  test("gives each panel a description, a known unit and the selected data source", () => {
    for (const { title, description, fieldConfig, datasource } of panels) {
      assert.ok(description, title);
      assert.ok(["short", "s", "ops", "reqps", "bytes", "percentunit"].includes(fieldConfig.defaults.unit), title);
      assert.equal(datasource.uid, "${datasource}", title);
    }
  });

  test("defines the variables that it uses, and limits each metric to the selected cluster", () => {
    const used = new Set(JSON.stringify(dashboard).match(/(?<=\$\{?)[a-z]+/g));
    assert.deepEqual(used, new Set(dashboard.templating.list.map((variable) => variable.name)));
    for (const { title, expr } of targets) {
      assert.equal(expr.split('{job="$job"').length - 1, expr.match(METRIC).length, title);
    }
  });

  test("is provisioned by the compose file, with its data source", () => {
    const { prometheus, grafana } = readYaml("deploy/compose/monitoring.yaml").services;
    const [provider] = readYaml("deploy/grafana/provisioning/dashboards/orc.yaml").providers;
    const [source] = readYaml("deploy/grafana/provisioning/datasources/prometheus.yaml").datasources;
    assert.ok(grafana.volumes.includes(`../grafana/dashboards:${provider.options.path}:ro`));
    assert.ok(prometheus.command.includes(`--web.listen-address=${new URL(source.url).host}`));
    assert.equal(source.jsonData.timeInterval, readYaml("deploy/prometheus/prometheus.yml").global.scrape_interval);
  });
});

describe("with a real Prometheus", () => {
  const shared = scope();
  let cluster, prometheus, loadedAt;

  before(async () => {
    const settings = { "cluster.healthCheckInterval": "1s", "cluster.componentTimeout": "10m" };
    // The secure cluster has a working integration. It ends no run, so it sends no span.
    const receiver = await startGate(shared);
    let secure;
    [cluster, secure] = await Promise.all([
      startCluster(shared, { size: 3, settings }),
      startCluster(shared, { access: true, settings: { ...settings, "otlp.endpoint": receiver.url } }),
    ]);
    assert.equal((await secure.request("GET", "/runs", undefined, { authorization: "" })).status, 401);
    const jobs = [openJob(cluster), await secureJob(secure)];

    // Prometheus cannot count the increase that creates a series, so one round precedes the first scrape.
    await prepare(shared, cluster);
    await round(cluster);
    prometheus = await startPrometheus(shared, jobs);
    await scraped({ rounds: 1, samples: 1 });
    for (let count = 0; count < ROUNDS; count++) await round(cluster);
    loadedAt = await scraped({ rounds: 1 + ROUNDS, samples: SAMPLES });
  });
  after(shared.close);

  /** Waits until each node has `samples` samples, the last of them taken after these `rounds`. Returns that time. */
  function scraped({ rounds, samples }) {
    const runs = rounds * Object.values(RUNS).reduce((sum, count) => sum + count);
    const upToDate = `
      sum by (instance) (orc_workflow_runs_total) == ${runs}
      and on (instance) timestamp(up) > ${Date.now() / 1000}
      and on (instance) sum_over_time(up[1h]) >= ${samples}`;
    return eventually(`${runs} runs are scraped`, async () => {
      // A scrape that is still in progress would change the results for a later time.
      const time = Date.now() / 1000 - 1.5;
      const series = await prometheus.query(`count(${upToDate}) == 3 and sum(up) == 4`, time);
      return series.length > 0 && time;
    });
  }

  /** Returns what a panel shows after the load, by legend. `change` edits its queries. */
  async function shown(title, selected, change = (expr) => expr) {
    const values = {};
    for (const { expr, legendFormat } of targets.filter((target) => target.title === title)) {
      for (const { labels, value } of await prometheus.query(expand(change(expr), selected), loadedAt)) {
        const legend = legendFormat.replace(/{{(\w+)}}/g, (_, name) => labels[name] ?? assert.fail(`no ${name}`));
        assert.ok(!(legend in values), `${title} has two series named ${legend}`);
        values[legend] = value;
      }
    }
    return values;
  }

  /** Waits until exactly the named alerts have a true expression, apart from those that are `ignored`. */
  function pending(names, ignored = []) {
    return eventually(`the true alerts are [${names}]`, async () => {
      const found = [];
      for (const { alert, expr } of alerts) {
        if (!ignored.includes(alert) && (await prometheus.query(expr)).length) found.push(alert);
      }
      assert.deepEqual(found, names);
      return true;
    });
  }

  test("the metrics of a node pass the checks of promtool", async (t) => {
    await promtool(t, ["check", "metrics"], await (await fetch(`${cluster.url}/metrics`)).text());
  });

  test("all queries name only metrics that exist", async () => {
    // These metrics have a series only after an agent has worked in a repository, which this load does not do.
    const ofAgents = read("services/src/metrics/agent_work.rs").match(/(?<=")orc_agent_work_\w+(?=")/g);
    const existing = [...(await prometheus.get("label/__name__/values")), ...ofAgents, "orc_agent_cost_usd_total"];
    const named = new Set([...alerts, ...targets].flatMap(({ expr }) => expr.match(METRIC)));
    assert.deepEqual([...named].filter((name) => !existing.includes(name)), []);
  });

  test("each variable offers its values", async () => {
    const offered = {};
    for (const { name, query } of dashboard.templating.list.filter(({ type }) => type === "query")) {
      const [, selector, label] = expand(query).match(/^label_values\((.*), (\w+)\)$/);
      offered[name] = await prometheus.get(`label/${label}/values`, { "match[]": selector });
    }
    assert.deepEqual(offered, {
      job: ["orc", "orc-production"],
      node: cluster.nodes.map((node) => new URL(node.url).host).sort(),
      workflow: Object.keys(RUNS).sort(),
      action: ["echo", "flaky", "sleep", "train"],
    });
  });

  test("each query of each panel returns numbers", async () => {
    for (const { title, expr } of targets) {
      const series = await prometheus.query(expand(expr), loadedAt);
      assert.ok(series.some(({ value }) => Number.isFinite(value)), `${title}: ${expr}`);
    }
  });

  test("panels show what the load did", async () => {
    const near = (actual, expected) => assertNear(actual, expected, `expected ${expected}`);
    const [build, flaky, broken] = Object.values(RUNS).map((count) => count * ROUNDS);
    const ended = await shown("Ended runs");
    near(ended.completed * RANGE_SECONDS, build + flaky);
    near(ended.failed * RANGE_SECONDS, broken);
    near((await shown("Ended runs", { workflow: "flaky" })).completed * RANGE_SECONDS, flaky);
    near((await shown("Runs by workflow")).build, build);
    near((await shown("Runs that failed"))["Runs that failed"], broken / (build + flaky + broken));
    near((await shown("Ended attempts")).flaky * RANGE_SECONDS, 2 * flaky);
    near((await shown("Retries"))["attempts retried"] * RANGE_SECONDS, flaky);
    near((await shown("Calls by status"))[404] * RANGE_SECONDS, ROUNDS);
    assert.deepEqual(await shown("Queue by action"), { train: QUEUED });
    assert.deepEqual(await shown("Queued tasks"), { "Queued tasks": QUEUED });
    assert.deepEqual(await shown("Queued tasks", { action: "echo" }), { "Queued tasks": 0 });
    assert.deepEqual(await shown("Worker slots"), { used: 1, free: 4 });
  });

  test("panels about the whole cluster show the same for three nodes as for one", async () => {
    const isOfCluster = (metric) => ["cluster", "events"].includes(subjectOf(metric));
    const onOneNode = (expr) =>
      expr.replace(/(\w+)\{/g, (start, metric) =>
        isOfCluster(metric) ? `${start}instance="${new URL(cluster.url).host}", ` : start,
      );
    for (const { title } of panels) {
      const [three, one] = [await shown(title), await shown(title, {}, onOneNode)];
      assert.deepEqual(Object.keys(three).sort(), Object.keys(one).sort(), title);
      for (const legend in one) assertNear(three[legend], one[legend], `${title}: ${legend}`);
    }
  });

  test("no alert is true on healthy clusters", async () => {
    await pending([]);
    const { groups } = await prometheus.get("rules");
    assert.deepEqual(groups.flatMap((group) => group.rules.map((rule) => rule.health)), alerts.map(() => "ok"));
  });

  test("alerts become true when work fails and nodes stop", async () => {
    await cluster.call("POST", "/tasks", [
      { name: "Unknown", action: "unknown" },
      { name: "Broken", action: "sleep", payload: { ms: "soon" }, retry: { limit: 1 } },
    ]);
    const ofWork = ["OrcNoWorker", "OrcDeadTasks"];
    await pending(ofWork);

    // The worker reconnects in the meantime, and its calls may fail.
    const ignored = [...ofWork, "OrcHttpErrors"];
    await cluster.nodes[2].kill();
    await pending(["OrcQuorumAtRisk", "OrcNodeDown", "OrcCheckFailed"], ignored);
    await cluster.nodes[1].kill();
    await pending(["OrcNoLeader", "OrcQuorumAtRisk", "OrcNodeDown", "OrcCheckFailed"], ignored);
    await cluster.nodes[0].kill();
    await pending(["OrcClusterDown"], ignored);
  });
});

/** Tolerates extrapolation and rounding, but not an event that is counted twice. */
function assertNear(actual, expected, what) {
  const isNear = Object.is(actual, expected) || (actual >= expected * 0.7 && actual <= expected * 1.4);
  assert.ok(isNear, `${what}: ${actual} is not near ${expected}`);
}
