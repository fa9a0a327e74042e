// Carries out a history of the simulation on a real Gitea, and compares the results after each step.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { eventually, temporaryFolder } from "../cluster.js";
import { connect, pathOf, runsOf } from "./connect.js";
import { Repository } from "./repository.js";

const FORKED = "fork/";
const ENVIRONMENTS = ["staging", "production"];
const MERGE_TRIES = 10;
const WITHIN_MS = 120_000;
const PAUSE_MS = 500;

export class Replay {
  /** The id of each commit, by its number in the history. */
  #shas = [];
  /** The branch of each open pull request, by its number. */
  #open = new Map();
  #sources = new Map();
  #expected = {};
  #targets = temporaryFolder();
  #repository;
  #fork;

  /** `guest` is an account without write access. `name` names the repository in the cluster. */
  constructor({ gitea, cluster, guest }, name) {
    Object.assign(this, { gitea, cluster, guest, name });
  }

  async run([first, ...steps]) {
    this.#repository = await this.gitea.repository(this.name, first.commits[0].changes);
    this.#shas.push(this.#repository.head);
    for (const [index, step] of steps.entries()) {
      const known = step.do === "connect" ? [] : await this.#deliveries();
      const delivered = (await this[step.do](step)) ?? [];
      Object.assign(this.#expected, step.results);
      await this.#until(`step ${index + 1} of ${this.name}, ${step.do}`, async () => {
        const added = (await this.#deliveries()).filter(({ id }) => !known.some((old) => old.id === id));
        for (const name of delivered) assert.ok(added.some(({ ref }) => ref === name), `no delivery for ${name}`);
        await this.#assertIdle();
        const names = Object.keys(step.results ?? {});
        const found = await this.#results(names.map((name) => parseInt(name)));
        for (const name of names) assert.deepEqual({ [name]: found[name] }, { [name]: step.results[name] });
      });
    }
    const all = { staging: [], production: [], ...this.#expected };
    await this.#until(`the end of ${this.name}`, async () => assert.deepEqual(await this.#results([...this.#shas.keys()]), all));
  }

  // Each step returns the refs for which the host sends a delivery.

  async connect({ environments }) {
    await this.#repository.call("POST", "/branch_protections", {
      ...{ rule_name: "main", enable_push: true, enable_force_push: true },
      ...{ enable_status_check: true, status_check_contexts: ["orc/ci.yaml (pull request)"] },
    });
    await connect(this.cluster, this.#repository, [`--name=${this.name}`, "--tags=v*"]);
    await this.cluster.call("PUT", `/secrets/${this.name}:KEY`, { value: "the key" });
    for (const [name, settings] of Object.entries(environments)) {
      await this.cluster.call("PUT", `${pathOf(this)}/environments/${name}`, settings);
      await this.cluster.call("PUT", `/secrets/${this.name}:${name}:${name.toUpperCase()}`, { value: join(this.#targets, name) });
    }
  }

  async push({ commits, refs }) {
    for (const commit of commits) await this.#commit(commit);
    const [[name, commit]] = Object.entries(refs);
    const pusher = name.startsWith(FORKED) ? await this.#forked() : this.#repository;
    await pusher.git("push", "--force", pusher.url, `${this.#shas[commit] ?? ""}:${name.replace(FORKED, "refs/heads/")}`);
    const pulls = [...this.#open].filter(([, source]) => source === name).map(([number]) => number);
    if (commit === null) pulls.forEach((number) => this.#open.delete(number));
    return [...(name.startsWith(FORKED) ? [] : [name]), ...pulls.map(pullRef)];
  }

  async open({ source }) {
    const from = source.startsWith(FORKED) ? this.#fork : this.#repository;
    const number = await this.#repository.pullRequest(source.split("/").at(-1), { from });
    for (const pulls of [this.#open, this.#sources]) pulls.set(number, source);
    return [pullRef(number)];
  }

  async close({ number }) {
    await this.#repository.call("PATCH", `/pulls/${number}`, { state: "closed" });
    this.#open.delete(number);
    return [pullRef(number)];
  }

  async reopen({ number }) {
    const source = this.#sources.get(number);
    await this.#repository.call("PATCH", `/pulls/${number}`, { state: "open" });
    this.#open.set(number, source);
    return [pullRef(number)];
  }

  async merge({ number, answer: isAllowed }) {
    let answer;
    // Gitea gives this answer while it tests the merge, and also for a conflict.
    for (let tries = MERGE_TRIES * (isAllowed ? 20 : 1); tries > 0; tries--) {
      answer = await this.gitea.request("POST", `/repos/${this.#repository.name}/pulls/${number}/merge`, { Do: "merge" });
      if (!/try again later/.test(answer.text)) break;
      await sleep(PAUSE_MS);
    }
    assert.equal(answer.status === 200, isAllowed, `the merge of ${this.name}#${number}: ${answer.text}`);
    if (!isAllowed) return [];
    await this.#repository.git("fetch", "origin", "main");
    this.#shas.push(await this.#repository.git("rev-parse", "FETCH_HEAD"));
    this.#open.delete(number);
    return ["refs/heads/main", pullRef(number)];
  }

  async approve() {
    for (const { id } of await this.#approvals()) {
      await this.cluster.request("POST", `/approvals/${id}/approve`, { by: "admin" });
      await this.#until(`the work after an approval of ${this.name}`, () => this.#assertIdle());
    }
  }

  async rollBack({ answer }) {
    if (answer === null) return;
    const runs = await runsOf(this.cluster, this, this.#shas[answer.commit]);
    const deployed = ({ git }) => (git.tag ? `refs/tags/${git.tag}` : `refs/heads/${git.branch}`) === answer.ref && /ci|release/.test(git.file);
    await this.cluster.call("POST", `/runs/${runs.findLast(deployed).id}/rerun?force=true`, {});
  }

  async runAgain({ reference }) {
    await this.cluster.call("POST", `${pathOf(this)}/runs`, { ref: reference });
  }

  async rename({ stranger }) {
    const [old, url] = [this.#repository.name.split("/")[1], this.#repository.url];
    await this.#repository.rename(`${old}x`);
    if (stranger === null) return;
    await this.gitea.call("POST", "/user/repos", { name: old, default_branch: "main" });
    await this.#repository.git("push", url, `${await this.#commit(stranger)}:refs/heads/main`);
  }

  async #commit({ parents, changes, message }) {
    const git = (...args) => this.#repository.git(...args);
    await git("read-tree", "--reset", "-u", this.#shas[parents[0]]);
    for (const [name, text] of Object.entries(changes)) {
      const path = join(this.#repository.folder, name);
      mkdirSync(dirname(path), { recursive: true });
      if (text === null) rmSync(path, { force: true });
      else writeFileSync(path, text);
    }
    await git("add", "--all");
    const options = [...parents.flatMap((parent) => ["-p", this.#shas[parent]]), "-m", message, "-m", `Commit ${this.#shas.length}`];
    this.#shas.push(await git("commit-tree", ...options, await git("write-tree")));
    return this.#shas.at(-1);
  }

  /** The fork pushes from the same clone. */
  async #forked() {
    if (this.#fork === undefined) {
      await this.#repository.allow(this.guest, "read");
      const { name } = await this.#repository.call("POST", "/forks", {}, this.guest);
      this.#fork = Object.assign(new Repository(this.gitea, this.guest, name), { folder: this.#repository.folder });
    }
    return this.#fork;
  }

  async #results(commits) {
    const results = {};
    for (const commit of new Set(commits.filter(Number.isInteger))) {
      const { status, body } = await this.gitea.request("GET", `/repos/${this.#repository.name}/commits/${this.#shas[commit]}/status`);
      for (const { context, status: state, description } of (status === 200 && body.statuses) || []) {
        results[`${commit} ${context}`] = description === "Skipped" ? "skipped" : state;
      }
    }
    for (const name of ENVIRONMENTS) {
      const lines = existsSync(join(this.#targets, name)) ? readFileSync(join(this.#targets, name), "utf8").trim().split("\n") : [];
      results[name] = lines.map((sha) => this.#shas.indexOf(sha));
    }
    return results;
  }

  async #assertIdle() {
    assert.deepEqual((await this.#deliveries()).filter(({ result }) => result === "pending"), []);
    const active = (await runsOf(this.cluster, this)).filter(({ endedAt }) => !endedAt);
    assert.equal(active.length, (await this.#approvals()).length, "each run has ended or waits for an approval");
  }

  async #deliveries() {
    return (await this.cluster.call("GET", `${pathOf(this)}/deliveries`)).items;
  }

  async #approvals() {
    const { items } = await this.cluster.call("GET", "/approvals?limit=500");
    return items.filter(({ workflow }) => workflow.startsWith(`${this.name}/`));
  }

  #until(what, check) {
    return eventually(what, () => sleep(PAUSE_MS).then(check).then(() => true), WITHIN_MS);
  }
}

function pullRef(number) {
  return `refs/pull/${number}/head`;
}
