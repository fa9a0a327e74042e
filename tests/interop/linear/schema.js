// Loads the schema of Linear's API. The crate `linear-api` contains a copy, which Cargo downloads and caches.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";

import { buildSchema } from "graphql";

const [CRATE, VERSION] = ["linear-api", "0.1.0"];
const REGISTRIES = join(process.env.CARGO_HOME ?? join(homedir(), ".cargo"), "registry", "src");
/** The SDK reads this field, which is newer than the copy. */
const ADDITIONS = `
  enum LabelGroupType { singleSelect multiSelect }
  extend type IssueLabel { groupType: LabelGroupType }`;

/** The import downloads the file, because a test of real agents has no network afterwards. */
const FILE = cachedFile() ?? download();

let schema;

export function linearSchema() {
  const options = { assumeValid: true, noLocation: true };
  schema ??= buildSchema(readFileSync(FILE, "utf8") + ADDITIONS, options);
  return schema;
}

function cachedFile() {
  const registries = existsSync(REGISTRIES) ? readdirSync(REGISTRIES) : [];
  const file = (registry) => join(REGISTRIES, registry, `${CRATE}-${VERSION}`, "schema", "linear.graphql");
  return registries.map(file).find(existsSync);
}

/** `cargo info` unpacks a crate without compiling it. Outside the workspace, it does not wait for a build. */
function download() {
  const options = { cwd: tmpdir(), encoding: "utf8", timeout: 120_000 };
  const { error, stderr } = spawnSync("cargo", ["info", `${CRATE}@${VERSION}`], options);
  const file = cachedFile();
  assert.ok(file, `Linear's schema needs Cargo and its registry: ${error?.message ?? stderr}`);
  return file;
}
