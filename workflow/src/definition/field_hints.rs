//! Names the right spelling of an unknown field, and the replacement of an action of GitHub Actions. The rows follow
//! `docs/guides/github-actions.md`.

use super::suggest::did_you_mean;

/// The names that other tools use, a field that the same map must allow, and the hint. `""` fits any map.
const FOREIGN: [(&[&str], &str, &str); 38] = [
    (&["on"], "triggers", "write `triggers`, such as `triggers: { push: {}, pullRequest: {} }`"),
    (&["jobs", "stages"], "steps", JOBS),
    (&["run-name"], "title", "write `title`"),
    (&["pull_request", "merge_request"], "", "write `pullRequest`"),
    (&["schedule"], "cron", CRON),
    (&["cron"], "schedule", "write `schedule`"),
    (
        &["workflow_dispatch"],
        "",
        "remove it, and move its `inputs` to the top: any workflow can be started by hand. If it is the only \
         trigger, keep `triggers: {}`, or a file in `.orc/` runs for every push",
    ),
    (&["workflow_call"], "", "remove it: `uses` can name any file, and `inputs` is at the top"),
    (&["release"], "cron", "write `push: { tags: [\"v*\"] }`"),
    (&["pull_request_target"], "", "write `pullRequest`, which runs the file of the pull request itself"),
    (
        &["workflow_run"],
        "",
        "put both parts into one file, with `uses`. After a failure, `failure: { file: .orc/ci.yaml }` starts a file",
    ),
    (&["merge_group", "issue_comment", "repository_dispatch"], "", "remove it: there is no such trigger"),
    (&["types"], "branches", "remove it: the file runs for each new commit"),
    (&["paths-ignore"], "", "write `paths: [\"**\", \"!docs/**\"]`"),
    (
        &["branches-ignore", "tags-ignore"],
        "",
        "write `branches` or `tags` with a list such as `[\"**\", \"!wip/**\"]`",
    ),
    (&["runs-on"], "", "remove it, or choose a worker with `labels` or a container with `image`"),
    (&["container"], "", "write `image` on a step, or in `defaults`"),
    (&["ports"], "", PORT),
    (&["options"], "ready", "write the health check as a command, such as `ready: pg_isready -h 127.0.0.1`"),
    (
        &["strategy"],
        "",
        "write `matrix` on the step, such as `matrix: { node: [20, 22], failFast: true, maxParallel: 2 }`",
    ),
    (&["timeout-minutes"], "", "write `timeout` with a unit, such as `timeout: 10m`"),
    (&["continue-on-error", "allow_failure"], "", "write `continueOnError`"),
    (&["working-directory", "cwd"], "", "write `workdir`"),
    (&["run"], "mergeStreams", "write `shell` and `workdir` directly in `defaults`"),
    (
        &["cancel-in-progress"],
        "",
        "write `onConflict: cancelRunning` for true, and `onConflict: queue` for false",
    ),
    (&["defaults"], "needs", "write `shell` and `workdir` on each script, or in `defaults` at the top"),
    (&["permissions"], "needs", NO_TOKEN),
    (&["contents", "id-token", "packages", "pages", "pull-requests", "issues", "checks"], "start", NO_TOKEN),
    (
        &["retention-days"],
        "",
        "remove it: artifacts are kept as long as their run, which `retention: 7d` at the top sets",
    ),
    (&["if-no-files-found"], "optional", "remove it, or write `optional: true` if the files may be missing"),
    (&["retries"], "", "write `retry` with the number of attempts, such as `retry: 3`"),
    (&["options"], "enum", "write `enum`"),
    (&["script", "command", "commands"], "needs", "write `run`, with one text for all commands"),
    (&["depends_on", "dependsOn", "requires"], "needs", "write `needs`"),
    (&["fetch-depth"], "", "write `checkout: { depth: 0 }` at the top"),
    (
        &["disallowedTools"],
        "",
        "there is no list of forbidden tools: list the permitted ones in `allowedTools`",
    ),
    (&["json", "data"], "expect", "write `body`: a map is sent as JSON"),
    (&["expectStatus", "status"], "expect", "write `expect`, such as `expect: [200, 404]`"),
];

pub(super) const PORT: &str = "steps with an `image` need no port, and use the service's name as the host. For \
                               other steps, write `port: 5432`, and connect to `localhost:$ORC_SERVICE_NAME_PORT`";

pub(super) const CRON: &str = "write `cron: [{ schedule: \"0 3 * * *\" }]`";

pub(super) const JOBS: &str = "write `steps` as a list, in which a job is a step with `id` and its own `steps`. To \
                               start the jobs at once, add `mode: graph`, and `workspace: true` on each";

const NO_TOKEN: &str = "remove it: a run gets no token for the git host, so store one with `orc secret set`, \
                        and pass it in `env`";

const CACHE: &str = "write `cache: { keyFiles: [ … ], paths: [ … ] }` on the step that fills the folders";

const RUST: &str = "remove the step, and write `tools: { rust: 1.85 }` on its job or at the top";

/// A part of an action's name, and its replacement.
const ACTIONS: [(&str, &str); 15] = [
    ("/checkout@", "remove the step: a file in `.orc/` gets its checkout automatically"),
    ("/setup-node@", "remove the step, and write `tools: { node: 22 }` on its job or at the top"),
    ("/setup-python@", "remove the step, and write `tools: { python: 3.12 }` on its job or at the top"),
    ("/setup-go@", "remove the step, and write `tools: { go: 1.24 }` on its job or at the top"),
    ("/setup-java@", "remove the step, and write `tools: { java: 21 }` on its job or at the top"),
    ("/setup-ruby@", "remove the step, and write `tools: { ruby: 3.3 }` on its job or at the top"),
    ("rust-toolchain@", RUST),
    ("actions-rs/toolchain@", RUST),
    ("/setup-", "install the program in a `run` script, or choose an `image` that has it"),
    ("/cache", CACHE),
    ("-cache@", CACHE),
    (
        "/upload-artifact@",
        "write `artifacts: { NAME: PATH }` on the step that makes the files, or \
         `NAME: { paths: PATH, when: always }` to keep them after a failure",
    ),
    ("/download-artifact@", "write `files: [STEP.NAME]` on the step that needs the files"),
    ("/workflows/", "copy the steps into a file of this repository, and name its path in `uses`"),
    ("docker:", "write `image` and `run`"),
];

/// Returns the message and the hint for a field that is not among the `known` ones.
pub(super) fn unknown_field(key: &str, known: &[&str]) -> (String, Option<String>) {
    let message = format!("unknown field `{key}`");
    let foreign = FOREIGN
        .iter()
        .find(|(names, beside, _)| names.contains(&key) && (beside.is_empty() || known.contains(beside)));
    if let Some((_, _, hint)) = foreign {
        return (message, Some((*hint).to_owned()));
    }
    let suggestion = did_you_mean(key, known.iter().copied());
    if !suggestion.is_empty() {
        return (format!("{message}{suggestion}"), None);
    }
    let mut allowed = known.to_vec();
    allowed.sort_unstable();
    allowed.dedup();
    (message, Some(format!("allowed here: {}", allowed.join(", "))))
}

/// Whether a value of `uses` has the form of an action, such as `actions/checkout@v4`.
pub(super) fn is_github_action(target: &str) -> bool {
    let last = target.rsplit_once('/').map_or("", |(_, last)| last);
    let is_file =
        [".yaml", ".yml", ".json"].iter().any(|ending| last.ends_with(ending)) || last.contains('#');
    target.contains("docker:") || (target.contains('/') && target.contains('@') && !is_file)
}

pub(super) fn replacement_of_action(target: &str) -> &'static str {
    let found = ACTIONS.iter().find(|(part, _)| target.contains(part));
    found.map_or("call the tool in a `run` script, see docs/guides/github-actions.md", |(_, hint)| hint)
}
