// Importing this module restarts the test file in a network namespace that has only the loopback interface.
// An agent then reaches no real service, whatever the defaults of its version are.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { networkInterfaces } from "node:os";

if (Object.keys(networkInterfaces()).some((name) => name !== "lo")) {
  const flags = process.getuid() === 0 ? ["--net"] : ["--net", "--map-root-user"];
  const script = 'PATH="$PATH:/usr/sbin" ip link set lo up && exec "$@"';
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { error, status } = spawnSync("unshare", [...flags, "sh", "-c", script, "sh", ...command], { stdio: "inherit" });
  assert.ifError(error);
  process.exit(status ?? 1);
}
