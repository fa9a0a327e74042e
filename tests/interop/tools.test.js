// `tools`, with the real micromamba and packages of conda-forge.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { eventually, scope, startCluster, temporaryFolder } from "./cluster.js";

// The harness of the agents would take the network away.
const file = scope();
let cluster;
before(async () => (cluster = await startCluster(file)));
after(() => file.close());

const withMicromamba = { skip: spawnSync("micromamba", ["--version"]).status !== 0 && process.env.CI !== "true" && "needs micromamba" };

/** Starts a worker whose downloads are kept for the next run of the tests. */
function startInstaller(t) {
  const packages = join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "orc", "test-packages");
  const base = temporaryFolder();
  mkdirSync(packages, { recursive: true });
  symlinkSync(packages, join(base, "packages"));
  const network = Object.entries(process.env).filter(([name]) => /^(CONDARC|MAMBARC|SSL_CERT_.*|.*_CA_BUNDLE|.*_PROXY)$/i.test(name));
  const flags = ["--name=tools", "--allow=agent,run", "--agent=shell=sh", `--workspaces=${base}`];
  cluster.start(t, ["worker", ...flags], Object.fromEntries(network));
}

/** Runs a job to its end. The first downloads can take longer than the usual limit of a test. */
async function runJob(steps, fields) {
  const scripts = steps.map((run) => (typeof run === "string" ? { run } : run));
  const definition = { name: "tools", workspace: true, defaults: { retry: 1 }, steps: scripts, ...fields };
  const id = (await cluster.call("POST", "/runs", { definition })).runId;
  return eventually(`${id} ends`, () => cluster.ended(id), 300_000);
}

async function passes(steps, fields) {
  const run = await runJob(steps, fields);
  assert.equal(run.status, "completed", JSON.stringify(run.steps.map(({ error }) => error)));
  return run.steps.at(-1).output?.stdout?.trim();
}

/** Fails if another job's package or edit has arrived or the mirror is named, and then installs and edits. */
const INSTALL = `if python -c 'import greet' 2>/dev/null; then exit 1; fi
  if [ -e "$(python -c 'import sys; print(sys.prefix)')/conda-meta" ]; then exit 1; fi
  library=$(python -c 'import this; print(this.__file__)' | tail -1)
  if grep -q edited $library; then exit 1; fi
  echo '# edited' >>$library
  mkdir -p wheel/greet-1.dist-info; cd wheel/greet-1.dist-info; touch RECORD
  printf 'Metadata-Version: 2.1\\nName: greet\\nVersion: 1\\n' >METADATA; printf 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\n' >WHEEL
  printf '[console_scripts]\\ngreet = greet:main\\n' >entry_points.txt; cd ..
  echo 'def main(): print("hello")' >greet.py; python -m zipfile -c greet-1-py3-none-any.whl greet.py greet-1.dist-info
  pip install --quiet --no-index *.whl`;

test("a check that needs the agent's pip install has not passed", withMicromamba, async (t) => {
  startInstaller(t);
  const clone = "git init -q; git -c user.name=a -c user.email=a@example.com commit -qm a --allow-empty";
  const verdict = async (before, prompt) => {
    const agent = { provider: "shell", prompt, check: "greet", change: true };
    const run = await runJob([clone, before, { agent }], { sandbox: true, tools: { python: "3.10" } });
    return run.steps[2].output.change.check;
  };
  assert.match((await verdict("true", INSTALL)).unverified, /only with .*bin\/greet/);
  assert.equal((await verdict(INSTALL, "greet; pip list")).passed, true);
});

test("a matrix of Python and Node runs in sandboxes, and a job's pip install reaches no other job", withMicromamba, async (t) => {
  startInstaller(t);
  const check = `greet; npm --version; python -V | grep -F "Python $PYTHON."; node -v | grep -F "v$NODE."`;
  // One job at a time, so that the second job of Python 3.9 begins after the first has installed its package.
  const matrix = { python: [3.9, "3.10"], node: [20, 22], exclude: [{ python: "3.10", node: 20 }], maxParallel: 1 };
  const item = {
    matrix,
    workspace: { keep: "0s" },
    tools: { python: "${{ matrix.python }}", node: "${{ matrix.node }}" },
    env: { PYTHON: "${{ matrix.python }}", NODE: "${{ matrix.node }}" },
    steps: [{ run: INSTALL }, { run: check }],
  };
  await passes([item], { workspace: false, sandbox: true });
});

test("a step on the machine shares its copy with its job, but not with a sandbox", withMicromamba, async (t) => {
  startInstaller(t);
  assert.equal(await passes([{ sandbox: true, run: INSTALL }, `rm -r wheel; ${INSTALL}`, "greet"], { tools: { python: "3.10" } }), "hello");
});

test("an unknown version names the command that lists the versions", withMicromamba, async (t) => {
  startInstaller(t);
  const { steps } = await runJob(["true"], { tools: { node: 999 } });
  assert.equal(steps[0].error.code, "TOOL_UNAVAILABLE");
  assert.match(steps[0].error.message, /conda-forge has no node 999 .*micromamba search/);
});
