// The limits of a sandbox whose worker has no control group of its own.

import assert from "node:assert/strict";
import { chmodSync, copyFileSync } from "node:fs";
import { test } from "node:test";

import { cluster, shareCluster } from "./claude/harness.js";
import { startProgram, temporaryFolder } from "./cluster.js";
import { passes } from "./sandbox/steps.js";

shareCluster();

test("processes and memory folders are limited, and the worker names the missing limit", async (t) => {
  // The kernel does not limit the processes of root.
  const [HOME, user] = [temporaryFolder(), process.getuid() === 0 ? { uid: 65534, gid: 65534 } : {}];
  chmodSync(HOME, 0o777);
  copyFileSync(process.env.ORC_BIN, `${HOME}/orc`);
  copyFileSync(cluster.env.ORC_CA, `${HOME}/ca.pem`);
  chmodSync(`${HOME}/ca.pem`, 0o644);
  const env = { ...cluster.env, HOME, ORC_CA: `${HOME}/ca.pem` };
  const flags = ["--allow=run", "--require-sandbox", "--sandbox-processes=20", "--sandbox-memory-mib=16"];
  const worker = startProgram(t, `${HOME}/orc`, ["worker", ...flags], { env, cwd: HOME, ...user });

  const forks = "perl -e 'for (1..40) { (fork // last) or sleep 300, exit; $n++ } print $n'";
  const count = Number(await passes([forks], { sandbox: true }));
  assert.ok(count > 10 && count < 20, `${count} processes`);
  const fill = "for d in /tmp /var/tmp /dev/shm /dev; do head -c 5M /dev/zero >$d/f || stat -c %s $d/f || true; done | xargs";
  assert.equal(await passes([fill], { sandbox: true, workspace: false }), "4194304 4194304 4194304");
  assert.match(worker.output, /sandboxes have no limit of memory:/);
});
