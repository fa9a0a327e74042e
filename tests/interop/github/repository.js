// The git repository behind a double, and the hooks and pull requests that the double keeps for it.

import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { temporaryFolder } from "../cluster.js";
import { Issues } from "./issues.js";

const ENV = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: "1" };

export class Repository {
  folder = temporaryFolder();
  defaultBranch = "main";
  hooks = [];
  /**
   * Each has `number`, `sha`, `branch`, `author` and `isFork`, and may have `isClosed`, `comments` and `reviews`.
   * A review has `author` and `isVeto`, which is null for a mere comment, and may have `commit`, `body` and `lines`.
   */
  pulls = [];
  /** See issues.js. */
  issues = [];
  tracker = new Issues(this);
  writers = ["dev"];
  /** The names of the labels that were created. */
  labels = [];
  /** While this is set, the list of pull requests is empty, so a poll cannot replace a delivery. */
  hidesPulls = false;
  #hookCount = 0;

  constructor(name) {
    this.name = name;
    this.git("init", "--initial-branch=main");
    this.git("config", "receive.denyCurrentBranch", "ignore");
  }

  get listedPulls() {
    return this.hidesPulls ? [] : this.pulls.filter(({ isClosed, mergedAs }) => !isClosed && !mergedAs);
  }

  /** Answers a request for the list of pull requests. */
  pullsFor(query) {
    return query.get("state") === "all" ? this.pulls : this.listedPulls;
  }

  /** The present answer to a request for all refs, as `staleRefs` of the server takes it. */
  listRefs() {
    return this.serve("upload-pack", "0014command=ls-refs\n0001000csymrefs\n0000", "version=2");
  }

  git(...args) {
    return this.#run(args).toString().trim();
  }

  /** Adds a commit to `ref`, which starts at the default branch. Returns the fields of a push. */
  commit(files, ref = `refs/heads/${this.defaultBranch}`, message = `Change ${ref}`) {
    const head = (name) => this.git("for-each-ref", "--format=%(objectname)", name);
    const before = head(ref) || head(`refs/heads/${this.defaultBranch}`);
    if (before) this.git("read-tree", before);
    for (const [name, content] of Object.entries(files)) {
      mkdirSync(dirname(join(this.folder, name)), { recursive: true });
      writeFileSync(join(this.folder, name), content);
      this.git("add", name);
    }
    const parents = before ? ["-p", before] : [];
    const after = this.git("commit-tree", ...parents, "-m", message, this.git("write-tree"));
    this.git("update-ref", ref, after);
    return { ref, before, after };
  }

  /** Returns `commit`, `tree` or `blob` for a name such as `SHA:PATH`, or undefined. */
  typeOf(name) {
    const type = this.#run(["cat-file", "--batch-check=%(objecttype)"], name).toString().trim();
    return type.endsWith("missing") ? undefined : type;
  }

  file(sha, path) {
    if (this.typeOf(`${sha}:${path}`) !== "blob") return undefined;
    return this.#run(["cat-file", "blob", `${sha}:${path}`]);
  }

  entries(sha, folder) {
    if (this.typeOf(`${sha}:${folder}`) !== "tree") return undefined;
    return this.tree(`${sha}:${folder}`).map(({ type, path }) => ({ type, path: join(folder, path) }));
  }

  /** The entries of a tree or of a commit's root. */
  tree(name) {
    const lines = this.git("ls-tree", name).split("\n");
    return lines.map((line) => line.split(/\s/)).map(([mode, type, sha, path]) => ({ mode, type, sha, path }));
  }

  message(sha) {
    return this.typeOf(sha) && this.git("log", "-1", "--format=%B", sha);
  }

  parents(sha) {
    return this.git("rev-parse", `${sha}^@`).split("\n").filter(Boolean);
  }

  changed(range) {
    return this.git("diff", "--name-only", range).split("\n").filter(Boolean);
  }

  /** Whether `ancestor` is in the history of `sha`. */
  contains(sha, ancestor) {
    return this.#succeeds("merge-base", "--is-ancestor", ancestor, sha);
  }

  hasConflict(sha) {
    return !this.#succeeds("merge-tree", "--write-tree", this.defaultBranch, sha);
  }

  unpack(pack) {
    this.#run(["unpack-objects", "-q"], pack);
  }

  /** A host's rename consists of this step and `retarget`. Only GitHub's double shows it. */
  renameDefaultBranch(name) {
    this.git("branch", "--move", this.defaultBranch, name);
    this.defaultBranch = name;
  }

  /** A merged pull request keeps its target. */
  retarget(name) {
    for (const pull of this.pulls.filter(({ mergedAs }) => !mergedAs)) pull.target = name;
  }

  addHook(fields) {
    this.hooks.push({ id: ++this.#hookCount, ...fields });
    return this.hooks.at(-1);
  }

  removeHook(id) {
    const place = this.hooks.findIndex((hook) => hook.id === Number(id));
    return place < 0 ? undefined : this.hooks.splice(place, 1)[0];
  }

  addPull(branch, body) {
    const [number, sha] = [this.pulls.length + 1, this.git("rev-parse", branch)];
    this.pulls.push({ number, sha, branch, body, author: "dev", isFork: false, target: this.defaultBranch });
    return this.pulls.at(-1);
  }

  merge(pull, isSquash) {
    const { sha } = pull;
    const tree = this.git("merge-tree", "--write-tree", this.defaultBranch, sha);
    pull.mergedAs = this.git("commit-tree", "-p", this.defaultBranch, ...(isSquash ? [] : ["-p", sha]), "-m", "Merge", tree);
    this.git("update-ref", `refs/heads/${this.defaultBranch}`, pull.mergedAs);
    this.tracker.closeBy(pull);
  }

  /** Replays each commit but the merges, whose own edits are lost. */
  rebase(pull) {
    let tip = this.git("rev-parse", this.defaultBranch);
    for (const sha of this.git("rev-list", "--reverse", "--no-merges", `${tip}..${pull.sha}`).split("\n")) {
      this.git("read-tree", tip);
      this.#run(["apply", "--cached", "--allow-empty", "--whitespace=nowarn"], this.#run(["diff", "--binary", `${sha}^`, sha]));
      tip = this.git("commit-tree", "-p", tip, "-m", `${this.message(sha)}\n\nRebased`, this.git("write-tree"));
    }
    this.git("update-ref", `refs/heads/${this.defaultBranch}`, (pull.mergedAs = tip));
    this.tracker.closeBy(pull);
  }

  addComment(number, body, author = "dev") {
    const [{ comments }, at] = [this.issues[number - 1], this.tracker.touch(this.issues[number - 1])];
    comments.push({ id: this.#allComments().length + 1, body, author, at });
    return comments.at(-1);
  }

  editComment(id, body) {
    const comment = this.#allComments().find((comment) => comment.id === Number(id));
    return comment && Object.assign(comment, { body });
  }

  #allComments() {
    return [this.issues, this.pulls].flat().flatMap(({ comments = [] }) => comments);
  }

  /** A comment on a line has `path` and `line` in `place`. */
  addPullComment(number, body, author = "dev", place = {}) {
    const comments = (this.pulls[number - 1].comments ??= []);
    this.pushedAt(this.pulls[number - 1]);
    comments.push({ id: this.#allComments().length + 1, body, author, at: new Date().toISOString(), ...place });
    return comments.at(-1);
  }

  /** The time of the last push to a pull request. It is taken at the first comment or question after that push. */
  pushedAt(pull) {
    if (pull.pushed?.sha !== pull.sha) pull.pushed = { sha: pull.sha, at: new Date(Date.now() - 1).toISOString() };
    return pull.pushed.at;
  }

  /** The changes of a pull request to one file, without git's header. */
  hunks(pull, path) {
    return this.git("diff", `${this.defaultBranch}...${pull.sha}`, "--", path).match(/^@@.*/ms)?.[0] ?? "";
  }

  /** `kept` tells whether the line is unchanged. The result is undefined outside the diff. */
  shownLine(pull, path, line) {
    let next;
    for (const text of this.hunks(pull, path).split("\n")) {
      if (text.startsWith("@@")) next = Number(text.match(/\+(\d+)/)[1]);
      else if (/^[+ ]/.test(text) && next++ === line) return { kept: text.startsWith(" ") };
    }
    return undefined;
  }

  /** Answers a request of git's protocol. A push updates or merges the pull requests. */
  serve(service, request, protocol) {
    const options = { cwd: this.folder, env: { ...ENV, GIT_PROTOCOL: protocol }, input: request, maxBuffer: 1 << 28 };
    // A refusal is a part of the answer.
    const answer = spawnSync("git", [service, "--stateless-rpc", "."], options).stdout;
    const isPushed = ({ branch, mergedAs }) => !mergedAs && this.git("branch", "--list", branch);
    for (const pull of service === "receive-pack" ? this.pulls.filter(isPushed) : []) {
      pull.sha = this.git("rev-parse", pull.branch);
      if (pull.sha === this.git("rev-parse", this.defaultBranch)) pull.mergedAs = pull.sha;
      if (pull.mergedAs) this.tracker.closeBy(pull);
    }
    return answer;
  }

  #succeeds(...args) {
    return spawnSync("git", args, { cwd: this.folder, env: ENV }).status === 0;
  }

  #run(args, input) {
    const author = ["-c", "user.name=Dev", "-c", "user.email=dev@example.test"];
    return execFileSync("git", [...author, ...args], { cwd: this.folder, env: ENV, input });
  }
}
