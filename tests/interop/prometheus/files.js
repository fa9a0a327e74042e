// Reads the files in deploy/ and the pages of the manual that describe them.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { load } from "js-yaml";

export const pathOf = (file) => join(fileURLToPath(new URL("../../..", import.meta.url)), file);
export const read = (file) => readFileSync(pathOf(file), "utf8");
export const readYaml = (file) => load(read(file));

export const alerts = readYaml("deploy/prometheus/alerts.yml").groups.flatMap((group) => group.rules);
export const dashboard = JSON.parse(read("deploy/grafana/dashboards/orc.json"));
export const panels = dashboard.panels.filter((panel) => panel.type !== "row");
/** The queries of all panels, each with the `title` of its panel. */
export const targets = panels.flatMap(({ title, targets }) => targets.map((target) => ({ title, ...target })));

/** Matches the name of a metric in a query. */
export const METRIC = /\b(?:orc_\w+|process_\w+|up)\b/g;

/** Returns the column "of" in the reference of a metric: `node`, `cluster` or `events`. */
export function subjectOf(metric) {
  const names = [metric, metric.replace(/_(bucket|sum|count)$/, "")];
  const row = references.find((cells) => names.some((name) => cells[1] === `\`${name}\``));
  return row?.[4];
}
const references = read("docs/reference/metrics.md")
  .split("\n")
  .map((line) => line.split("|").map((cell) => cell.trim()));
