// A repository on Gitea together with its owner's clone.

import { execFile } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

import { eventually, temporaryFolder } from "../cluster.js";

const WITHIN_MS = 180_000;

export class Repository {
  /** The clone. Its commands must not overlap. */
  folder = temporaryFolder();
  /** The commit that was made last, on any branch. */
  head;
  #gitea;

  constructor(gitea, owner, name) {
    this.#gitea = gitea;
    this.owner = owner;
    this.name = `${owner.name}/${name}`;
    this.url = `${gitea.url}/${this.name}`;
  }

  /** Runs git in the clone, and returns its output. */
  async git(...args) {
    const settings = [
      `user.name=${this.owner.name}`,
      `user.email=${this.owner.name}@example.test`,
      `http.extraHeader=Authorization: ${this.#gitea.authorization(this.owner)}`,
    ].flatMap((setting) => ["-c", setting]);
    const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: "1", GIT_TERMINAL_PROMPT: "0" };
    const options = { cwd: this.folder, env, timeout: WITHIN_MS };
    return (await promisify(execFile)("git", [...settings, ...args], options)).stdout.trim();
  }

  /** Commits files, and returns the commit's id. `null` deletes a file. A new branch starts at `main`. */
  async commit(files, { branch = "main", message = `Change ${branch}` } = {}) {
    if (this.head) {
      const exists = (await this.git("branch", "--list", branch)) !== "";
      await this.git("switch", ...(exists ? [branch] : ["--create", branch, "main"]));
    }
    for (const [name, content] of Object.entries(files)) {
      const path = join(this.folder, name);
      mkdirSync(dirname(path), { recursive: true });
      if (content === null) rmSync(path);
      else writeFileSync(path, content, { mode: name.endsWith(".sh") ? 0o755 : 0o644 });
    }
    await this.git("add", "--all");
    await this.git("commit", "--allow-empty", "--message", message);
    return (this.head = await this.git("rev-parse", "HEAD"));
  }

  /** Like `commit`, but also pushes the branch. */
  async push(files, options) {
    const sha = await this.commit(files, options);
    await this.git("push", "origin", "HEAD");
    return sha;
  }

  /** Pushes an annotated tag. */
  async tag(name, sha = this.head) {
    await this.git("tag", "--annotate", "--message", name, name, sha);
    await this.git("push", "origin", `refs/tags/${name}`);
  }

  /** Calls a path below the repository's own in Gitea's API. */
  call(method, path, body, user = this.owner) {
    return this.#gitea.call(method, `/repos/${this.name}${path}`, body, user);
  }

  async rename(name) {
    await this.#follow(await this.call("PATCH", "", { name }));
  }

  /** Moves the repository to an organization. */
  async transfer(organization) {
    await this.#follow(await this.call("POST", "/transfer", { new_owner: organization }));
  }

  async #follow({ full_name: name }) {
    Object.assign(this, { name, url: `${this.#gitea.url}/${name}` });
    await this.git("remote", "set-url", "origin", this.url);
  }

  /** Gives an account the permission `read`, `write` or `admin`. */
  allow(user, permission) {
    return this.call("PUT", `/collaborators/${user.name}`, { permission });
  }

  /** Forks the repository. An account without access gets the permission `read` first. */
  async fork(user) {
    const { status } = await this.#gitea.request("GET", `/repos/${this.name}`, undefined, user);
    if (status === 404) await this.allow(user, "read");
    const fork = new Repository(this.#gitea, user, (await this.call("POST", "/forks", {}, user)).name);
    await fork.git("clone", fork.url, ".");
    fork.head = await fork.git("rev-parse", "HEAD");
    return fork;
  }

  /** Opens a pull request for a branch of this repository or of the fork `from`, and returns its number. */
  async pullRequest(branch, { from = this, base = "main", title = `Merge ${branch}` } = {}) {
    const head = from === this ? branch : `${from.owner.name}:${branch}`;
    return (await this.call("POST", "/pulls", { head, base, title }, from.owner)).number;
  }

  /** Returns the newest status of each context, with `status`, `description` and `target_url`. */
  async statuses(sha) {
    const { statuses } = await this.call("GET", `/commits/${sha}/status`);
    return Object.fromEntries((statuses ?? []).map((status) => [status.context, status]));
  }

  /** Waits until a context has this state, and returns its status. */
  status(sha, context, state) {
    return eventually(`${context} of ${sha} is ${state}`, async () => {
      const statuses = await this.statuses(sha);
      if (statuses[context]?.status !== state) throw new Error(JSON.stringify(statuses));
      return statuses[context];
    });
  }
}
