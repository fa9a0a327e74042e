// Starts a real Gitea on the loopback interface. `GITEA` names the program, if it is not in its usual place.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { chownSync, existsSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { dirname, join } from "node:path";
import { DatabaseSync } from "node:sqlite";

import { eventually, startProgram, temporaryFolder } from "../cluster.js";
import { HOST, freePorts } from "../servers.js";
import { Repository } from "./repository.js";

const PROGRAM = process.env.GITEA ?? "/opt/orc-gitea/bin/gitea";
const WITHIN_MS = 180_000;
const PROBE_TIMEOUT_MS = 2_000;
// Gitea refuses to run as root.
const ACCOUNT = process.getuid() === 0 ? { username: "nobody", uid: 65534, gid: 65534 } : userInfo();

const settings = (folder, port, hasActions) => `
RUN_USER = ${ACCOUNT.username}
WORK_PATH = ${folder}
[server]
HTTP_ADDR = ${HOST}
HTTP_PORT = ${port}
ROOT_URL = http://${HOST}:${port}/
DISABLE_SSH = true
OFFLINE_MODE = true
LFS_START_SERVER = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = ${WITHIN_MS}
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = loopback
DELIVER_TIMEOUT = 30
SKIP_TLS_VERIFY = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = ${hasActions}
DEFAULT_ACTIONS_URL = self
[log]
LEVEL = Warn
`;

/** Starts Gitea with the administrator `dev`. This takes seconds, so the tests of a file should share it. */
export async function startGitea(t, { hasActions = false } = {}) {
  assert.ok(existsSync(PROGRAM), `${PROGRAM} is missing: see "Other software" in docs/internals/testing.md`);
  const [port] = await freePorts(1);
  const gitea = new Gitea(t, port);
  await gitea.install(hasActions);
  return gitea;
}

class Gitea {
  /** The administrator, with `name` and `token`. */
  owner;
  #t;
  #folder = temporaryFolder();
  #file = join(this.#folder, "app.ini");
  password = randomUUID();

  constructor(t, port) {
    this.#t = t;
    this.port = port;
    this.url = `http://${HOST}:${port}`;
  }

  async install(hasActions) {
    writeFileSync(this.#file, settings(this.#folder, this.port, hasActions));
    for (const path of [this.#folder, this.#file]) chownSync(path, ACCOUNT.uid, ACCOUNT.gid);
    await this.start();
    const account = ["--username=dev", `--password=${this.password}`, "--email=dev@example.test"];
    const creation = this.#run("admin", "user", "create", "--admin", ...account);
    assert.equal(await creation.exited, 0, creation.output);
    this.owner = { name: "dev", token: await this.token("dev") };
  }

  async start() {
    this.program = this.#run("web");
    const probe = () => fetch(`${this.url}/api/healthz`, { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    await eventually("Gitea is ready", async () => this.program.child.exitCode !== null || (await probe()).ok);
    assert.equal(this.program.child.exitCode, null, this.program.output);
  }

  stop(signal) {
    return this.program.kill(signal);
  }

  /** Creates an ordinary account, and returns its `name` and `token`. */
  async user(name, scopes) {
    const account = { username: name, email: `${name}@example.test`, password: this.password };
    await this.call("POST", "/admin/users", { ...account, must_change_password: false });
    return { name, token: await this.token(name, scopes) };
  }

  /** Creates another token of an account. */
  async token(name, scopes = ["all"]) {
    const user = { name, token: this.password };
    return (await this.call("POST", `/users/${name}/tokens`, { name: randomUUID(), scopes }, user)).sha1;
  }

  /** Creates the token of an account with this `label`, and revokes the earlier one. */
  async replaceToken(name, label) {
    const [path, user] = [`/users/${name}/tokens`, { name, token: this.password }];
    await this.request("DELETE", `${path}/${label}`, undefined, user);
    return (await this.call("POST", path, { name: label, scopes: ["write:repository"] }, user)).sha1;
  }

  /** Creates a private repository of `dev`, whose branch `main` has one commit with these files. */
  async repository(name, files = { "README.md": name }) {
    await this.call("POST", "/user/repos", { name, private: true, default_branch: "main" });
    const repository = new Repository(this, this.owner, name);
    await repository.git("init", "--initial-branch=main");
    await repository.git("remote", "add", "origin", repository.url);
    await repository.push(files, { message: "Start the project" });
    // Gitea handles a push in the background, and would deliver it to a hook that is created meanwhile.
    await eventually("Gitea has handled the first push", async () => {
      const feed = await repository.call("GET", "/activities/feeds");
      return feed.some(({ content }) => content.includes(repository.head));
    });
    return repository;
  }

  /** Deletes the objects of a repository that no branch or tag reaches. */
  prune(name) {
    const cwd = join(this.#folder, "data/gitea-repositories", `${name}.git`);
    const options = { cwd, uid: ACCOUNT.uid, gid: ACCOUNT.gid, env: { PATH: "/usr/bin:/bin" } };
    execFileSync("git", ["-c", "gc.reflogExpire=now", "gc", "--quiet", "--prune=now"], options);
  }

  /** Lets Gitea write no red status for a commit. That prolongs the moment between the end of a job and its status. */
  withholdFailures(sha) {
    const database = new DatabaseSync(join(this.#folder, "data/gitea.db"), { timeout: WITHIN_MS });
    const condition = `NEW.sha = '${sha}' AND NEW.state = 'failure'`;
    database.exec(`CREATE TRIGGER withhold_${sha} BEFORE INSERT ON commit_status WHEN ${condition} BEGIN SELECT RAISE(ABORT, 'withheld'); END`);
    database.close();
  }

  /** Calls a path below `/api/v1`, and returns `status`, `text` and the parsed `body`. */
  async request(method, path, body, user = this.owner) {
    const response = await fetch(`${this.url}/api/v1${path}`, {
      method,
      headers: { authorization: this.authorization(user), "content-type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(WITHIN_MS),
    });
    const text = await response.text();
    const isJson = text !== "" && /json/.test(response.headers.get("content-type"));
    return { status: response.status, text, body: isJson ? JSON.parse(text) : undefined };
  }

  /** Like `request`, but returns only the body, and fails unless the call succeeds. */
  async call(method, path, body, user) {
    const response = await this.request(method, path, body, user);
    assert.ok(response.status < 300, `${method} ${path}: ${response.status} ${response.text}`);
    return response.body;
  }

  authorization({ name, token }) {
    return `Basic ${btoa(`${name}:${token}`)}`;
  }

  #run(...args) {
    const { username, uid, gid } = ACCOUNT;
    const env = { HOME: this.#folder, USER: username, PATH: `${dirname(PROGRAM)}:/usr/bin:/bin` };
    return startProgram(this.#t, PROGRAM, ["--config", this.#file, ...args], { env, uid, gid, cwd: this.#folder });
  }
}
