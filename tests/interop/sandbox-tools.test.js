// Small projects in a sandbox, with the tool chains of the worker.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { chmodSync, copyFileSync } from "node:fs";
import { createServer } from "node:http";
import { homedir } from "node:os";
import { test } from "node:test";

import { agent, bash, cluster, folderWith, log, shareCluster, startAgents, startRun, startWorker, testEachCli } from "./claude/harness.js";
import { job, passes } from "./sandbox/steps.js";

shareCluster();

const SYSTEM = "/usr/bin:/bin";
const shell = (script) => spawnSync("sh", ["-c", script], { encoding: "utf8" }).stdout.trim();
const confined = (steps, fields) => passes(steps, { sandbox: true, ...fields });
/** Two steps that fail unless a command prints the same with and without a sandbox. */
const same = (command) => [{ sandbox: false, run: `${command} >expected` }, `${command} | diff expected -`];

function withProgram(path, content, others = {}) {
  const folder = folderWith({ [path]: content, ...others });
  chmodSync(`${folder}/${path}`, 0o755);
  return folder;
}

const pyenv = shell("pyenv root");

test("pyenv: one step installs a tool, and the next runs it", { skip: !pyenv && "needs pyenv" }, async (t) => {
  startWorker(t, { PATH: `${pyenv}/shims:${SYSTEM}` }, ["--allow=run"]);
  const wheel = `mkdir greet-1.dist-info; cd greet-1.dist-info; touch RECORD
    printf 'Metadata-Version: 2.1\\nName: greet\\nVersion: 1\\n' >METADATA; printf 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\n' >WHEEL
    printf '[console_scripts]\\ngreet = greet:main\\n' >entry_points.txt; cd ..
    echo 'def main(): print("hello")' >greet.py; python -m zipfile -c greet-1-py3-none-any.whl greet.py greet-1.dist-info`;
  assert.equal(await confined([...same("python3 -VV"), wheel, "python -m pip install --no-index *.whl", "greet"]), "hello");
});

test("a virtual environment from a step without a sandbox works", async (t) => {
  startWorker(t, { PATH: SYSTEM }, ["--allow=run"]);
  const run = `python3 -m venv --without-pip env; printf '#!%s\\nprint(7)' $PWD/env/bin/python >tool; chmod +x tool`;
  assert.equal(await confined([{ sandbox: false, run }, "./tool"]), "7");
});

test("nvm: the worker's Node runs a test, without its npmrc", async (t) => {
  const version = "versions/node/v1";
  const prefix = `${withProgram(`${version}/bin/node`, "", { [`${version}/etc/npmrc`]: "token" })}/${version}`;
  copyFileSync(process.execPath, `${prefix}/bin/node`);
  startWorker(t, { PATH: `${prefix}/bin:${SYSTEM}` }, ["--allow=run"]);
  await confined([...same("command -v node"), `echo 'require("node:test")("a", () => {})' >a.test.js; node --test; test ! -e ${prefix}/etc/npmrc`]);
});

const rustup = shell("command -v rustup");

test("rustup: the worker's Cargo tests a crate, without its credentials", { skip: !rustup && "needs rustup" }, async (t) => {
  const CARGO_HOME = withProgram("bin/rustup", "", { "credentials.toml": "" });
  shell(`cd ${CARGO_HOME}/bin && cp ${rustup} . && ln rustup cargo && ln rustup rustc`);
  const RUSTUP_HOME = process.env.RUSTUP_HOME ?? `${homedir()}/.rustup`;
  startWorker(t, { PATH: `${CARGO_HOME}/bin:${SYSTEM}`, CARGO_HOME, RUSTUP_HOME }, ["--allow=run"]);
  const steps = ["cargo init --lib --name small --vcs none; cargo test --offline --lib", `test ! -e ${CARGO_HOME}/credentials.toml; rustc -V`];
  assert.equal(await confined(steps), shell("cd /; rustc -V"));
});

test("Debian's Java and Maven have their settings, the job's home and the proxy", async (t) => {
  const server = createServer((_, response) => response.end("served"));
  await once(server.listen(0, "127.0.0.2"), "listening");
  t.after(() => server.close().closeAllConnections());
  const host = `127.0.0.2:${server.address().port}`;
  startWorker(t, { PATH: SYSTEM }, ["--allow=run", `--allow-private-host=${host}`]);
  const env = {
    POM: "<project><modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>a</artifactId><version>1</version></project>",
    CODE: `class A { public static void main(String[] a) throws Exception { new java.net.URL("http://${host}").openStream().transferTo(System.out); } }`,
    // By default, Java takes no proxy to 127.0.0.2.
    JAVA_TOOL_OPTIONS: "-Dhttp.nonProxyHosts=",
  };
  const steps = [...same("java --version"), 'echo "$POM" >pom.xml; mvn --offline validate; test -d ~/.m2 -a ! -e /etc/maven/settings.xml', 'echo "$CODE" >A.java; java A.java'];
  assert.equal(await confined(steps, { env, sandbox: { hosts: [host] } }), "served");
});

test("the log names the folder of a program that is missing or replaced", async (t) => {
  for (const run of ["own-tool", "date"]) {
    const folder = withProgram(run, "#!/bin/sh");
    const worker = startWorker(t, { PATH: `${folder}:${SYSTEM}` }, ["--allow=run"]);
    const id = await startRun(job([{ id: "a", run }], { sandbox: true }));
    await cluster.ended(id);
    assert.match(await log(id, "a"), new RegExp(`hides .*${folder}.*--sandbox-read`));
    await worker.kill("SIGTERM");
  }
});

testEachCli("a project that turns on the agent's own sandbox can run commands", async (t, cli) => {
  await startAgents(t, cli, ({ turn }) => (turn === 0 ? bash("touch made") : { text: "done" }));
  await confined([`mkdir .claude; echo '{"sandbox":{"enabled":true}}' >.claude/settings.json`, agent("code"), "test -e made"]);
});

test("without the options of bubblewrap 0.8, a filter forbids user namespaces", async (t) => {
  const old = `#!/bin/sh\ncase " $* " in *" --help "*) exit ;; *" --disable-userns "* | *" --size "*) exit 1 ;; esac\nexec ${shell("command -v bwrap")} "$@"`;
  startWorker(t, { PATH: `${withProgram("bwrap", old)}:${SYSTEM}` }, ["--allow=run", "--require-sandbox"]);
  const steps = ["python3 -c 'import threading; threading.Thread().start()'", "! unshare --user true 2>&1"];
  assert.match(await confined(steps), /unshare failed: Operation not permitted/);
});
