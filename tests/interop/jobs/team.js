// A cluster with a polled repository on this machine, and workers that each have their own disk.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { eventually, startCluster, temporaryFolder } from "../cluster.js";

export async function startTeam(t, changes = {}, size = 1) {
  const settings = { "cluster.components.disconnectGrace": "1s", ...changes };
  const cluster = await startCluster(t, { size, access: true, settings });
  const team = new Team(t, cluster, await cluster.token("worker"));
  team.git("init", "--initial-branch=main");
  team.git("commit", "--allow-empty", "--message=First");
  await team.orc("repo", "add", team.clone, "--name=app", "--poll=5s");
  return team;
}

class Team {
  #runs = new Map();
  clone = temporaryFolder();
  /** Scripts know this folder as `$OUTSIDE`. */
  outside = temporaryFolder();

  constructor(t, cluster, workerToken) {
    Object.assign(this, { t, cluster, workerToken });
  }

  git(...args) {
    const identity = ["-c", "user.name=CI", "-c", "user.email=ci@example.test"];
    return execFileSync("git", [...identity, ...args], { cwd: this.clone, encoding: "utf8", stdio: "pipe" }).trim();
  }

  async orc(...args) {
    const { code, stdout, output } = await this.cluster.orc(args);
    assert.equal(code, 0, output);
    return stdout;
  }

  commit(steps, files = {}, fields = {}) {
    const workflow = JSON.stringify({ name: "CI", triggers: { push: {} }, ...fields, steps });
    for (const [name, text] of Object.entries({ ".orc/ci.yaml": workflow, ...files })) {
      mkdirSync(dirname(join(this.clone, name)), { recursive: true });
      writeFileSync(join(this.clone, name), text);
    }
    this.git("add", ".");
    this.git("commit", "--allow-empty", "--message=Change");
    return this.git("rev-parse", "HEAD");
  }

  /** Commits a workflow, and returns the id of its run. */
  push(steps, files, fields) {
    return this.runOf(this.commit(steps, files, fields));
  }

  runOf(sha) {
    const find = async () => {
      if (!this.#runs.has(sha)) {
        const { items } = await this.cluster.call("GET", "/runs?repo=app&limit=500");
        for (const { git, id } of items) this.#runs.set(git.sha, id);
      }
      return this.#runs.get(sha);
    };
    return eventually("the commit has a run", find);
  }

  async retry(runId) {
    return (await this.cluster.call("POST", `/runs/${runId}/retry`, {})).runId;
  }

  /** Releases a run as a person would, once it waits for its absent worker. */
  release(runId) {
    return eventually("the run is released", () => this.cluster.call("POST", `/runs/${runId}/release`, {}));
  }

  async assertEnds(runId, status) {
    const run = await this.cluster.ended(runId);
    assert.equal(run.status, status, run.error?.message);
    return run;
  }

  worker(name, { disk = temporaryFolder(), slots = 1, flags = [], env = {} } = {}) {
    const variables = [`--env=OUTSIDE=${this.outside}`, `--env=WORKER=${name}`];
    const args = ["worker", "--allow=run", `--name=${name}`, `--slots=${slots}`, `--workspaces=${disk}`];
    const worker = this.cluster.start(this.t, [...args, ...variables, ...flags], { ORC_TOKEN: this.workerToken, ...env });
    return Object.assign(worker, { name, disk });
  }

  /** Keeps `size` workers running, each of which exits after one job. */
  pool(size, options = {}) {
    let [count, isOpen] = [0, true];
    const workers = [];
    const start = (place) => {
      const worker = this.worker(`single-${count++}`, { ...options, flags: ["--one-job"] });
      workers[place] = worker;
      worker.child.once("exit", () => isOpen && start(place));
    };
    this.t.after(() => (isOpen = false));
    for (let place = 0; place < size; place++) start(place);
    return workers;
  }

  async approve() {
    const approval = await eventually("it asks", async () => (await this.cluster.call("GET", "/approvals")).items[0]);
    await this.orc("approval", "approve", approval.id);
  }

  /** The stored size of each link of a run's seals and checkpoints. */
  async seals(runId) {
    const { items } = await this.cluster.call("GET", `/events?run=${runId}&since=0&types=artifact.stored`);
    return items.filter(({ data }) => data.checkpoint).map(({ data }) => data.storedBytes ?? data.bytes);
  }

  /** Needs root. */
  smallDisk(mib) {
    const disk = temporaryFolder();
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${mib}m`, "tmpfs", disk]);
    this.t.after(() => execFileSync("umount", ["--lazy", disk]));
    return disk;
  }

  /** The lines that scripts have appended to a file in `$OUTSIDE`. */
  lines(name) {
    const path = join(this.outside, name);
    return existsSync(path) ? readFileSync(path, "utf8").split("\n").slice(0, -1) : [];
  }

  awaitLines(name, count) {
    return eventually(`${name} has ${count} lines`, () => this.lines(name).length >= count);
  }

  /** Lets the scripts pass that contain `GATE`. */
  openGate() {
    writeFileSync(join(this.outside, "open"), "");
  }
}

export const GATE = `echo $WORKER >>$OUTSIDE/waiting; timeout 60 sh -c 'until [ -e $OUTSIDE/open ]; do sleep 0.1; done'`;

/** A check that repairs the file `code`, and fails if it had to. It runs `pause` in between. */
export function formatter(pause) {
  return `bad=0; if grep -q ' $' code; then sed -i 's/ *$//' code; bad=1; fi; ${pause}; exit $bad`;
}

/** Fills a disk of at most 64 MiB, and returns a function that frees it. */
export function fill(disk) {
  const path = join(disk, "filler");
  assert.throws(() => writeFileSync(path, Buffer.alloc(65 << 20), { flag: "a" }), /ENOSPC/);
  return () => rmSync(path, { force: true });
}
