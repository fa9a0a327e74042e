// What the tests of landings beside a host's own CI share. The scripted agent answers with its feedback.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { eventually } from "../cluster.js";
import { HOSTS } from "./hosts.js";

export const LAND = readFileSync(new URL("land.yaml", import.meta.url), "utf8");
export const workflow = (name, on, step = `run: "true"`) => `name: ${name}\non: ${on}\njobs:\n  test:\n    runs-on: ubuntu-latest\n    steps:\n      - ${step}\n`;
export const CI = { ".github/workflows/ci.yml": workflow("CI", "pull_request") };
export const WITH_SECRET = `{ run: make, env: { TOKEN: "\${{ secrets.UPLOAD_TOKEN }}" } }`;

/** The output of Cargo with one failure among 500 tests. */
export const FAILED_LOG = [
  "running 500 tests",
  ...Array.from({ length: 500 }, (_, index) => (index === 250 ? "test refund_keeps_tax ... FAILED" : `test price_${index} ... ok`)),
  ...["", "failures:", "", "---- refund_keeps_tax stdout ----", "", "thread 'refund_keeps_tax' panicked at src/lib.rs:9:5:", "expected 119, got 100"],
  ...["", "failures:", "    refund_keeps_tax", "", "test result: FAILED. 499 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out"],
];

export const until = (what, probe) => eventually(what, probe, 180_000, 300);

/** The agent's pull request for a new issue. By default, each of its rounds adds a commit. */
export async function propose(host, script = "echo $round > fix") {
  const issue = await host.open(script);
  const { number } = await until("it has a pull request", async () => (await host.pulls()).find(({ branch }) => branch.includes(`issue-${issue}-`)));
  return { issue, ...follow(host, number) };
}

export function follow(host, number) {
  const read = () => host.pull(number);
  return {
    number,
    head: (earlier) => until("it has a new head", async () => (await read()).sha !== earlier && (await read()).sha),
    approve: (commit) => host.review(number, "ann", false, { commit }),
    shows: (state) => until(`it shows ${state}`, async () => assert.match((await read()).state, state) ?? true),
    merged: () => until("it is merged", () => host.isMerged(number)),
    answer: () => until("the agent answers", async () => (await host.pullComments(number))[0]?.body),
  };
}

let count = 0;

/** Connects a new repository on a double of its own. */
export async function connectGitHub(t, cluster, files) {
  const host = await HOSTS.github(t, cluster, { ".orc/land.yaml": LAND, ...files }, `hub/shop${count++}`);
  const { double: github, repository } = host;
  // No issue may have the number of a pull request.
  repository.issues.length = 100;
  // A check of the token's rights sends requests without a title.
  t.after(() => assert.deepEqual(github.violations.filter((text) => !/^POST \S+\/(issues|pulls): /.test(text)), []));
  /** A whole run with one job. */
  const run = (sha, name, conclusion, event, details) => {
    const started = github.startRun(sha, name, event);
    started.job("build", conclusion, details);
    started.end(conclusion);
  };
  const check = async () => (await cluster.orc(["repo", "check", repository.name])).output;
  return { host, run, github, check };
}
