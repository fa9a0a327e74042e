// The home and the temporary folder that the steps of a job share.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";

import { agent, bash, cluster, shareCluster, startAgents, startWorker } from "./claude/harness.js";
import { eventually } from "./cluster.js";
import { DOCKER_HOST, image, passes, withEngine } from "./sandbox/steps.js";

shareCluster();

const INSTALL = `test ! -e ~/.local -a ! -e /tmp/note; mkdir -p ~/.local/bin; echo kept >/tmp/note
  echo 'cat /tmp/note' >~/.local/bin/tool; chmod 700 ~/.local/bin/tool`;

test("sandboxes share a home and /tmp within their job, but no conversation", async (t) => {
  await startAgents(t, undefined, ({ turn }) => (turn === 0 ? bash("tool >~/seen") : { text: "done" }));
  assert.equal(await passes([INSTALL, "tool"], { sandbox: true }), "kept");
  assert.equal(await passes([INSTALL, agent("code"), "test ! -e ~/.claude/projects; cat ~/seen"], { sandbox: true }), "kept");
});

test("containers of any user share them too", withEngine, async (t) => {
  startWorker(t, { DOCKER_HOST }, ["--allow=run,container"]);
  const other = { image: { name: image, user: 1234 }, run: "tool >~/seen" };
  const last = { sandbox: true, run: "cat ~/seen; stat -c %a ~/.local/bin/tool" };
  assert.equal(await passes([{ image, run: INSTALL }, other, last]), "kept\n700");
});

test("the TMPDIR of unconfined steps ends with their workspace", async (t) => {
  startWorker(t, {}, ["--allow=run"]);
  const file = await passes(["touch $TMPDIR/note", "ls $TMPDIR/note"], { workspace: { keep: "0s" } });
  await eventually("the file is removed", () => !existsSync(file));
  assert.equal(await passes(["echo $TMPDIR $HOME"], { env: { TMPDIR: "/own" } }), `/own ${cluster.folder}`);
});

test("with --job-homes, a run does not find the login of another", async (t) => {
  startWorker(t, {}, ["--allow=run", "--job-homes", "--env=TMPDIR=/own"]);
  await passes(["touch ~/.login", "test -e ~/.login", { sandbox: true, run: "test ! -e ~/.login" }]);
  await passes(["test ! -e ~/.login -a $TMPDIR = /own"]);
});
