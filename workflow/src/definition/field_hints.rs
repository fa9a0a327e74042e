//! Names the right spelling of an unknown field. The rows follow `docs/guides/github-actions.md`.

use super::suggest::did_you_mean;

/// The names that other tools use, a field that the same map must allow, and the hint. `""` fits any map.
const FOREIGN: [(&[&str], &str, &str); 45] = [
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
         trigger, keep `triggers: {}`, or a file in `.orc/` runs for every push. Other triggers get the defaults too",
    ),
    (&["workflow_call"], "", "remove it: `uses` can name any file, and `inputs` is at the top"),
    (&["release"], "cron", "write `push: { tags: [\"v*\"] }`"),
    (&["pull_request_target"], "", "write `pullRequest`, which runs the file of the pull request itself"),
    (
        &["workflow_run"],
        "",
        "put both parts into one file, with `uses`. After a failure, `failure: { file: .orc/ci.yaml }` starts a file",
    ),
    (&["issue_comment"], "", "write `comment: { command: /orc NAME }` for a command on a pull request"),
    (&["merge_group"], "", "remove it: `pullRequest` also tests the merges of a queue"),
    (&["repository_dispatch"], "", "remove it: there is no such trigger"),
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
    (&["continue-on-error", "allow_failure", "allowFailure"], "", "write `continueOnError`"),
    (
        &["when", "only", "rules"],
        "needs",
        "write `manual: true` if a person starts the step, or else `if`, such as `if: git.branch == 'main'`",
    ),
    (&["sleep"], "needs", "write a step of its own, such as `wait: 30s`"),
    (
        &["maxParallel", "max-parallel"],
        "needs",
        "write it inside `matrix` or `foreach`, such as `matrix: { node: [20, 22], maxParallel: 2 }`",
    ),
    (&["working-directory", "cwd"], "", "write `workdir`"),
    (&["run"], "mergeStreams", "write `shell` and `workdir` directly in `defaults`"),
    (
        &["cancel-in-progress"],
        "",
        "write `onConflict: cancelRunning` for true, and `onConflict: queue` for false",
    ),
    (&["defaults"], "needs", "write `shell` and `workdir` on each script, or in `defaults` at the top"),
    (&["permissions"], "needs", NO_TOKEN),
    (&["contents", "packages", "pages", "pull-requests", "issues", "checks"], "start", NO_TOKEN),
    (&["id-token"], "start", ID_TOKEN),
    (
        &["retention-days"],
        "",
        "remove it: artifacts are kept as long as their run, which `retention: 7d` at the top sets",
    ),
    (&["if-no-files-found"], "optional", "remove it, or write `optional: true` if the files may be missing"),
    (&["junit"], "reports", JUNIT),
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

pub(super) const JUNIT: &str = "write `reports: { junit: PATH }` on the step that runs the tests";

pub(super) const CRON: &str = "write `cron: [{ schedule: \"…\" }]`";

pub(super) const JOBS: &str = "write `steps` as a list, in which a job is a step with `id` and its own `steps`. To \
                               start the jobs at once, add `mode: graph`, and `workspace: true` on each";

pub(super) const ID_TOKEN: &str = "remove it: a step reads `secrets.ORC_ID_TOKEN` if its `environment` has an audience, \
                                   which `orc repo env set --audience` sets";

pub(super) const NO_TOKEN: &str = "remove it: a run gets no token for the git host, so store one with `orc secret set --repo`, \
                        and pass it in `env`";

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
