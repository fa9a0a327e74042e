// Starts a real Prometheus, queries it, and runs promtool.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { dump, load } from "js-yaml";

import { eventually, startProgram, temporaryFolder } from "../cluster.js";
import { HOST, freePorts } from "../servers.js";
import { pathOf, read, readYaml } from "./files.js";

const TIMEOUT_MS = 60_000;

/** Runs `promtool` with `input` on stdin, and fails unless it succeeds. */
export async function promtool(t, args, input) {
  const program = startProgram(t, "promtool", args, { timeout: TIMEOUT_MS });
  if (input) program.child.stdin.end(input);
  assert.equal(await program.exited, 0, `promtool (package prometheus) failed:\n${program.output}`);
}

/** Returns the job of deploy/prometheus/prometheus.yml, with the nodes of `cluster` as its targets. */
export function openJob(cluster) {
  const [job] = readYaml("deploy/prometheus/prometheus.yml").scrape_configs;
  return { ...job, static_configs: targetsOf(cluster) };
}

/** Returns the job that the guide shows for a cluster with access control, with a new token. */
export async function secureJob(cluster) {
  const example = read("docs/integrations/prometheus.md").match(/```yaml\n(scrape_configs:.*?)```/s)[1];
  const [job] = load(example).scrape_configs;
  job.authorization.credentials_file = join(cluster.folder, "orc.token");
  writeFileSync(job.authorization.credentials_file, await cluster.token("metrics"));
  job.tls_config.ca_file = cluster.env.ORC_CA;
  return { ...job, static_configs: targetsOf(cluster) };
}

const targetsOf = (cluster) => [{ targets: cluster.nodes.map((node) => `${HOST}:${node.port}`) }];

/** Starts a Prometheus that scrapes `jobs` and evaluates the alerts once a second. */
export async function startPrometheus(t, jobs) {
  const folder = temporaryFolder();
  const [port] = await freePorts(1);
  const config = {
    global: { scrape_interval: "1s", evaluation_interval: "1s" },
    rule_files: [pathOf("deploy/prometheus/alerts.yml")],
    scrape_configs: jobs,
  };
  writeFileSync(join(folder, "prometheus.yml"), dump(config));
  const program = startProgram(t, "prometheus", [
    `--config.file=${folder}/prometheus.yml`,
    `--storage.tsdb.path=${folder}/data`,
    `--web.listen-address=${HOST}:${port}`,
  ]);
  const prometheus = new Prometheus(`http://${HOST}:${port}`);
  await eventually("Prometheus is ready", () => program.child.exitCode !== null || prometheus.query("up"));
  assert.equal(program.child.exitCode, null, program.output);
  return prometheus;
}

class Prometheus {
  constructor(url) {
    this.url = url;
  }

  /** Returns the series of an instant query, each with `labels` and `value`. `time` is in Unix seconds. */
  async query(query, time) {
    const { result } = await this.get("query", { query, ...(time && { time }) });
    return result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }));
  }

  async get(path, parameters = {}) {
    const url = `${this.url}/api/v1/${path}?${new URLSearchParams(parameters)}`;
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const { data, error } = await response.json();
    assert.ok(response.ok, `${error}: ${JSON.stringify(parameters)}`);
    return data;
  }
}
