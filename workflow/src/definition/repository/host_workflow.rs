//! Reads a workflow of GitHub Actions or Gitea Actions: which commits start it, and which secrets it names. No
//! expression is evaluated.

use std::collections::{BTreeMap, BTreeSet};

use globset::GlobBuilder;
use serde_json::Value;

use crate::definition::{DEPTH_MAX, decode, error::Report, parse};

const EVENTS: [&str; 3] = ["pull_request", "pull_request_target", "push"];
/// These run the code of a pull request, and get secrets unless it is a fork's.
const REVIEW_EVENTS: [&str; 2] = ["pull_request_review", "pull_request_review_comment"];
/// These run the code of a branch, and have no filter for it.
const BRANCH_EVENTS: [&str; 3] = ["create", "deployment", "deployment_status"];

/// The folders of a host's own workflows. Gitea and Forgejo prefer theirs, if it exists.
pub const HOST_FOLDERS: [&str; 3] = [".forgejo/workflows", ".gitea/workflows", ".github/workflows"];
/// GitHub applies the filter `paths` to no more files.
const FILTERED_PATHS_MAX: usize = 300;
/// The host creates these for each job.
const JOB_TOKENS: [&str; 3] = ["GITHUB_TOKEN", "GITEA_TOKEN", "FORGEJO_TOKEN"];
/// Stands for the secrets of a job that names none, but gets them all.
const ALL_SECRETS: &str = "*";
const NAMES_OF_HEAD: [&str; 7] =
    ["head.", "head_ref", "head_sha", "head_branch", "pull/", "merge_commit_sha", "pr checkout"];

#[derive(Debug, Clone, Default)]
pub struct HostFile {
    /// `None` for an unreadable file.
    on: Option<Value>,
    /// Empty if the workflow has none.
    name: String,
    /// The names of the jobs, with their expressions.
    jobs: BTreeSet<String>,
    repeats_job_name: bool,
    /// By the id of the job.
    needs: BTreeMap<String, Needs>,
    secrets: BTreeSet<String>,
    /// Whether a job has a script, or calls another workflow.
    has_scripts: bool,
    /// Whether a job may fetch the head of a pull request by name.
    names_head: bool,
    /// Whether a job calls another workflow, whose text is unknown.
    has_calls: bool,
}

#[derive(Debug, Clone)]
struct Needs {
    /// The name of the job up to its first expression.
    name_start: String,
    /// A job that calls a workflow needs itself, because the jobs of that workflow may need each other.
    ids: Vec<String>,
}

/// Where the head of a pull request is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadSource<'a> {
    Branch(&'a str),
    Fork,
    /// A fork whose pull requests get the secrets.
    TrustedFork,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostTriggers {
    /// Each head of the pull request that has these changes starts the workflow.
    pub is_certain: bool,
    /// If one of these events has started the workflow for an earlier head, it will for this one too.
    pub recurring: Vec<&'static str>,
}

/// Whether a path names a YAML file below one of [`HOST_FOLDERS`].
pub fn is_host_workflow_path(path: &str) -> bool {
    HOST_FOLDERS.iter().any(|folder| path.strip_prefix(*folder).is_some_and(|rest| rest.starts_with('/')))
        && [".yaml", ".yml"].iter().any(|ending| path.ends_with(ending))
}

impl HostFile {
    pub fn read(bytes: &[u8]) -> HostFile {
        let report = &mut Report::default();
        let root = decode(bytes, report).and_then(|text| parse(&text, DEPTH_MAX, report));
        let Some(root) = root.map(|root| root.to_json()) else {
            // The host may still understand it.
            let secrets = secrets_in(&String::from_utf8_lossy(bytes));
            return HostFile { secrets, ..HostFile::default() };
        };
        let mut file = HostFile { on: root.get("on").cloned(), ..HostFile::default() };
        file.name = root["name"].as_str().unwrap_or_default().to_owned();
        file.secrets = secrets_below(&root["env"]);
        for (id, job) in root["jobs"].as_object().into_iter().flatten() {
            file.add_job(id, job);
            file.secrets.extend(secrets_below(job));
            file.secrets.extend((job["secrets"] == "inherit").then(|| ALL_SECRETS.to_owned()));
            let steps = job["steps"].as_array().map_or(&[][..], Vec::as_slice);
            file.has_scripts |= job["uses"].is_string() || steps.iter().any(|step| step["run"].is_string());
            let parts = [job, &root]
                .into_iter()
                .chain(steps)
                .flat_map(|part| ["run", "with", "env"].map(|name| &part[name]));
            let text: String = parts.map(Value::to_string).collect();
            file.names_head |= NAMES_OF_HEAD.iter().any(|name| text.contains(name));
            file.has_calls |= job["uses"].is_string();
        }
        file
    }

    fn add_job(&mut self, id: &str, job: &Value) {
        let (name, matrix) = (job["name"].as_str().unwrap_or(id), &job["strategy"]["matrix"]);
        let is_new = self.jobs.insert(name.to_owned());
        self.repeats_job_name |= if matrix.is_null() { !is_new } else { omits_dimension(name, matrix) };
        let ids = texts(&job["needs"]).into_iter().chain(job["uses"].is_string().then_some(id));
        let name_start = name.split("${{").next().unwrap_or_default().trim().to_owned();
        self.needs.insert(id.to_owned(), Needs { name_start, ids: ids.map(str::to_owned).collect() });
    }

    /// Whether the job of the check `skipped` may need that of a `failed` check, also through other jobs. Without such
    /// a check, any job may have failed.
    pub fn may_need(&self, skipped: &str, failed: &[String]) -> bool {
        let is_known = |check: &str| self.needs.values().any(|job| check.contains(&job.name_start));
        let is_any = failed.is_empty() || !failed.iter().all(|check| is_known(check));
        let mut open: Vec<&Needs> =
            self.needs.values().filter(|job| skipped.contains(&job.name_start)).collect();
        let mut seen = BTreeSet::new();
        while let Some(job) = open.pop() {
            for id in job.ids.iter().filter(|id| seen.insert(*id)) {
                let Some(needed) = self.needs.get(id) else { return true };
                if is_any || failed.iter().any(|check| check.contains(&needed.name_start)) {
                    return true;
                }
                open.push(needed);
            }
        }
        !is_known(skipped)
    }

    /// Two workflows without a name share it too.
    pub fn shares_name_with(&self, other: &HostFile) -> bool {
        self.on.is_some() && other.on.is_some() && self.name == other.name
    }

    /// Whether a job of each workflow may get the same status on Gitea.
    pub fn shares_job_with(&self, other: &HostFile) -> bool {
        let may_become = |name: &str, result: &str| {
            name.split_once("${{").map_or(name == result, |(start, _)| result.starts_with(start))
        };
        let is_shared =
            |own: &String| other.jobs.iter().any(|job| may_become(own, job) || may_become(job, own));
        self.shares_name_with(other) && self.jobs.iter().any(is_shared)
    }

    /// Whether two of its jobs get the same status on Gitea.
    pub fn repeats_job_name(&self) -> bool {
        self.repeats_job_name
    }

    /// Whether the workflow executes scripts for each commit of a pull request for `target`, or for some of them.
    pub fn tests_pull_requests(&self, target: &str) -> bool {
        self.has_scripts
            && self.on.is_some()
            && self.triggers("", target, None).recurring.contains(&"pull_request")
    }

    /// Whether the workflow executes scripts for a push to `branch`, but not for its pull request.
    pub fn tests_only_pushes(&self, branch: &str) -> bool {
        self.on.as_ref().is_some_and(|on| {
            self.has_scripts
                && filters_of(on, "pull_request").is_none()
                && filters_of(on, "push").is_some_and(|filters| takes_push(filters, branch) != Some(false))
        })
    }

    /// Whether each push to this branch starts the workflow.
    pub fn is_certain_on_push(&self, branch: &str) -> bool {
        self.on
            .as_ref()
            .and_then(|on| filters_of(on, "push"))
            .is_some_and(|filters| !has_filter(filters, "paths") && takes_push(filters, branch) == Some(true))
    }

    /// `branch` is `None` for a tag.
    pub fn may_start_on_push(&self, branch: Option<&str>) -> bool {
        let filters = self.on.as_ref().and_then(|on| filters_of(on, "push"));
        filters.is_some_and(|filters| match branch {
            Some(branch) => takes_push(filters, branch) != Some(false),
            None => has_filter(filters, "tags") || !has_filter(filters, "branches"),
        })
    }

    /// The secrets that a commit on `branch` gets before a review of its pull request for `target`.
    pub fn exposed_secrets(&self, source: HeadSource<'_>, target: &str) -> BTreeSet<String> {
        let is_started = self.on.as_ref().is_none_or(|on| {
            let is_for_target = |event| {
                filters_of(on, event).is_some_and(|filters| takes(filters, "branches", target) != Some(false))
            };
            let is_pushed = |branch| {
                filters_of(on, "push").is_some_and(|filters| takes_push(filters, branch) != Some(false))
            };
            let has_any = |events: &[&str]| events.iter().any(|event| filters_of(on, event).is_some());
            // The filter of `workflow_run` applies to the branch of the head, and not to its target.
            let follows_run = filters_of(on, "workflow_run").is_some_and(|filters| match source {
                HeadSource::Branch(branch) => takes(filters, "branches", branch) != Some(false),
                HeadSource::Fork | HeadSource::TrustedFork => texts(&filters["branches"]) != [target],
            });
            ((self.names_head || self.has_calls) && is_for_target("pull_request_target"))
                || (self.names_head && (follows_run || has_any(&["issue_comment"])))
                || (source != HeadSource::Fork && (is_for_target("pull_request") || has_any(&REVIEW_EVENTS)))
                || matches!(source, HeadSource::Branch(branch) if is_pushed(branch) || has_any(&BRANCH_EVENTS))
        });
        let is_hidden = self.on.is_none() && source == HeadSource::Fork;
        self.secrets.iter().filter(|_| is_started && !is_hidden).cloned().collect()
    }

    /// The pull request leads from `branch` to `target`, and has `changed` these files. An unreadable workflow counts
    /// only once it has had a run.
    pub fn triggers(&self, branch: &str, target: &str, changed: Option<&[String]>) -> HostTriggers {
        let Some(on) = &self.on else {
            return HostTriggers { is_certain: false, recurring: EVENTS.to_vec() };
        };
        let has_type =
            |filters: &Value, name| filters["types"].is_null() || texts(&filters["types"]).contains(&name);
        let filtered = changed.filter(|paths| paths.len() <= FILTERED_PATHS_MAX).unwrap_or_default();
        let is_certain = filters_of(on, "pull_request").is_some_and(|filters| {
            let is_taken = |path: &String| takes(filters, "paths", path) == Some(true);
            has_type(filters, "opened")
                && has_type(filters, "synchronize")
                && (!has_filter(filters, "paths") || filtered.iter().any(is_taken))
                && takes(filters, "branches", target) == Some(true)
        });
        let recurs = |event: &&str| match filters_of(on, event) {
            None => false,
            // The `paths` of a push apply only to its new commits.
            Some(filters) if *event == "push" => {
                !has_filter(filters, "paths") && takes_push(filters, branch) != Some(false)
            }
            Some(filters) => {
                let may_take = |path: &String| takes(filters, "paths", path) != Some(false);
                has_type(filters, "synchronize")
                    && takes(filters, "branches", target) != Some(false)
                    && changed.is_none_or(|paths| !has_filter(filters, "paths") || paths.iter().any(may_take))
            }
        };
        HostTriggers { is_certain, recurring: EVENTS.into_iter().filter(recurs).collect() }
    }
}

/// Whether two items of a matrix get the same name. Gitea appends their values only to a name without an expression.
fn omits_dimension(name: &str, matrix: &Value) -> bool {
    let is_omitted = |(key, values): (&String, &Value)| {
        values.as_array().is_some_and(|values| values.len() > 1) && !name.contains(&format!("matrix.{key}"))
    };
    // These lists and the whole matrix can tell the items apart in other ways.
    let is_plain = matrix["include"].is_null()
        && matrix["exclude"].is_null()
        && name.matches("matrix").count() == name.matches("matrix.").count()
        && !name.contains("matrix.*")
        && !name.contains("strategy.");
    name.contains("${{") && is_plain && matrix.as_object().into_iter().flatten().any(is_omitted)
}

fn secrets_below(value: &Value) -> BTreeSet<String> {
    match value {
        Value::String(text) => secrets_in(text),
        Value::Array(items) => items.iter().flat_map(secrets_below).collect(),
        Value::Object(fields) => fields.values().flat_map(secrets_below).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => BTreeSet::new(),
    }
}

/// The names in the expressions of a text. Hosts ignore their case.
fn secrets_in(text: &str) -> BTreeSet<String> {
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let mut names = BTreeSet::new();
    for expression in
        text.to_ascii_uppercase().split("${{").skip(1).filter_map(|rest| rest.split("}}").next())
    {
        for (at, word) in expression.match_indices("SECRETS") {
            let (before, after) = (&expression[..at], &expression[at + word.len()..]);
            let is_part = |letter: char| is_of_name(letter) || ".-'".contains(letter);
            if before.ends_with(is_part)
                || after.starts_with(|letter: char| is_of_name(letter) || letter == '-')
            {
                continue;
            }
            let name = after.strip_prefix('.').or(after.strip_prefix("['"));
            names.insert(
                name.and_then(|name| name.split(|letter| !is_of_name(letter)).next())
                    .unwrap_or(ALL_SECRETS)
                    .to_owned(),
            );
        }
    }
    names.retain(|name| !JOB_TOKENS.contains(&name.as_str()));
    names
}

fn takes_push(filters: &Value, branch: &str) -> Option<bool> {
    let is_for_tags = has_filter(filters, "tags") && !has_filter(filters, "branches");
    if is_for_tags { Some(false) } else { takes(filters, "branches", branch) }
}

/// `on` is the name of an event, a list of names, or a map with the filters of each event.
fn filters_of<'a>(on: &'a Value, event: &str) -> Option<&'a Value> {
    on.get(event).or_else(|| texts(on).contains(&event).then_some(&Value::Null))
}

fn has_filter(filters: &Value, name: &str) -> bool {
    !filters[name].is_null() || !filters[format!("{name}-ignore")].is_null()
}

/// `None` if a pattern has a sign that only the host understands.
fn takes(filters: &Value, filter: &str, name: &str) -> Option<bool> {
    let is_named = filters[filter].is_null() || is_selected(&filters[filter], name)?;
    Some(is_named && !is_selected(&filters[format!("{filter}-ignore")], name)?)
}

/// The last pattern that matches decides.
fn is_selected(patterns: &Value, name: &str) -> Option<bool> {
    texts(patterns).into_iter().try_fold(false, |is_selected, pattern| {
        let (selects, pattern) = pattern.strip_prefix('!').map_or((true, pattern), |rest| (false, rest));
        let pattern = pattern.replace("**.", "**/*.");
        let is_plain = !pattern.contains(['?', '+', '[', '{', '\\'])
            && pattern.split('/').all(|part| part == "**" || !part.contains("**"));
        let glob = GlobBuilder::new(&pattern).literal_separator(true).build().ok().filter(|_| is_plain)?;
        Some(if glob.compile_matcher().is_match(name) { selects } else { is_selected })
    })
}

fn texts(value: &Value) -> Vec<&str> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter_map(Value::as_str)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_workflow_that_each_head_starts_is_certain() {
        for (text, expected) in [
            ("on: pull_request", [true, true, false]),
            ("\u{feff}on: [push, pull_request]\r\n", [true, true, true]),
            ("'on':\n  pull_request:\n  push: {branches: [main]}", [true, true, false]),
            ("on: {pull_request: {branches: ['**', '!release/**']}}", [true, true, false]),
            ("on: {pull_request: {branches: ['*', '!main']}}", [false, false, false]),
            ("on: {pull_request: {branches-ignore: [main]}}", [false, false, false]),
            ("on: {pull_request: {branches: ['ma[i]n']}}", [false, true, false]),
            ("on: {pull_request: {paths-ignore: ['docs/**']}}", [true, true, false]),
            ("on: {pull_request: {paths: ['**.py']}}", [true, true, false]),
            ("on: {pull_request: {paths: ['src/*.p[y]']}}", [false, true, false]),
            ("on: {pull_request: {paths: ['docs/**']}}", [false, false, false]),
            ("on: {pull_request: {paths-ignore: ['src/*']}}", [false, false, false]),
            ("on: {pull_request: {types: [opened, edited]}}", [false, false, false]),
            ("on: {pull_request: {types: synchronize}}", [false, true, false]),
            ("on: [pull_request_review, pull_request_target]", [false, false, false]),
            ("on: {push: {branches: ['*']}}", [false, false, false]),
            ("on: {push: {branches: ['orc-agent/**'], tags: ['v*']}}", [false, false, true]),
            ("on: {push: {tags: ['v*']}}", [false, false, false]),
            ("on: {push: {paths: [src]}}", [false, false, false]),
            ("on: [", [false, true, true]),
        ] {
            let read = HostFile::read(text.as_bytes()).triggers(
                "orc-agent/issue-1",
                "main",
                Some(&["src/a.py".to_owned()]),
            );
            let recurs = |event| read.recurring.contains(&event);
            assert_eq!([read.is_certain, recurs("pull_request"), recurs("push")], expected, "{text}");
        }
    }

    #[test]
    fn a_secret_is_exposed_if_an_unreviewed_commit_starts_its_job() {
        let plain = "{env: {A: '${{ secrets.upload }} ${{ secrets.GITHUB_TOKEN }} secrets.other'}}";
        let of_head = "{steps: [{with: {ref: '${{ github.head_ref }}', a: \"${{ secrets['KEY'] }}\"}}]}";
        for (on, job, on_branch, in_fork) in [
            ("pull_request", plain, "UPLOAD", ""),
            ("{push: {paths: [src]}}", plain, "UPLOAD", ""),
            ("{push: {branches: [main]}}", plain, "", ""),
            ("{push: {tags: ['v*']}}", plain, "", ""),
            ("pull_request_review", plain, "UPLOAD", ""),
            ("[create, release]", plain, "UPLOAD", ""),
            ("[workflow_run, issue_comment]", plain, "", ""),
            ("issue_comment", of_head, "KEY", "KEY"),
            ("{workflow_run: {workflows: [CI]}}", of_head, "KEY", "KEY"),
            ("{workflow_run: {workflows: [CI], branches: [main]}}", of_head, "", ""),
            ("pull_request_target", plain, "", ""),
            ("pull_request_target", of_head, "KEY", "KEY"),
            ("push", "{uses: ./a.yml, secrets: inherit}", "*", ""),
            ("push", "{env: {A: '${{ toJSON(secrets) }}'}}", "*", ""),
            ("push", "{env: {A: '${{ steps.secrets.outputs.a }} ${{ inputs.has_secrets }}'}}", "", ""),
            ("push", "{environment: live, env: {A: '${{ secrets.KEY }}'}}", "KEY", ""),
            ("pull_request_target", "{uses: ./a.yml, secrets: inherit}", "*", "*"),
            (
                "pull_request_target",
                "{steps: [{run: gh pr checkout 1, env: {A: '${{ secrets.KEY }}'}}]}",
                "KEY",
                "KEY",
            ),
            ("[", plain, "UPLOAD", ""),
        ] {
            let file = HostFile::read(format!("on: {on}\njobs: {{test: {job}}}").as_bytes());
            let exposed = |source| Vec::from_iter(file.exposed_secrets(source, "main")).join(" ");
            assert_eq!(
                [HeadSource::Branch("orc-agent/a"), HeadSource::Fork].map(exposed),
                [on_branch, in_fork],
                "{on} {job}"
            );
        }
        let file = HostFile::read(format!("on: pull_request\njobs: {{test: {plain}}}").as_bytes());
        assert_eq!(file.exposed_secrets(HeadSource::TrustedFork, "main").len(), 1);
    }

    #[test]
    fn jobs_share_a_name_unless_it_has_each_value_of_their_matrix() {
        for (name, matrix, expected) in [
            ("Test", "{os: [a, b]}", false),
            ("On ${{ matrix.os }}", "{os: [a, b], node: [26]}", false),
            ("On ${{ matrix.os }}", "{os: [a, b], node: [24, 26]}", true),
            ("${{ matrix.label }}", "{os: [a, b], include: [{os: a, label: A}, {os: b, label: B}]}", false),
            ("${{ toJSON(matrix) }}", "{os: [a, b]}", false),
        ] {
            let text = format!("on: push\njobs: {{a: {{name: '{name}', strategy: {{matrix: {matrix}}}}}}}");
            assert_eq!(HostFile::read(text.as_bytes()).repeats_job_name(), expected, "{text}");
        }
    }

    #[test]
    fn a_job_needs_the_jobs_that_its_own_needs_do() {
        let text = "on: push\njobs: {lint: {}, docs: {}, build: {needs: lint}, call: {uses: ./b.yml}, \
                    test: {name: 'Test ${{ matrix.os }}', needs: [build]}}";
        for (skipped, failed, expected) in [
            ("CI / Test linux (push)", Some("CI / lint (push)"), true),
            ("Test ${{ matrix.os }}", Some("docs"), false),
            ("build", None, true),
            ("build", Some("other"), true),
            ("docs", None, false),
            ("call / b", Some("call / a"), true),
            ("other", Some("lint"), true),
        ] {
            let failed = Vec::from_iter(failed.map(str::to_owned));
            assert_eq!(HostFile::read(text.as_bytes()).may_need(skipped, &failed), expected, "{skipped}");
        }
    }

    #[test]
    fn a_workflow_without_a_script_tests_nothing() {
        for (text, expected) in [
            ("on: pull_request\njobs: {a: {steps: [{run: make}]}}", true),
            ("on: {pull_request: {paths: [src]}}\njobs: {a: {uses: ./b.yml}}", true),
            ("on: pull_request\njobs: {a: {steps: [{uses: actions/labeler@v5}]}}", false),
            ("on: {pull_request: {types: [closed]}}\njobs: {a: {steps: [{run: make}]}}", false),
            ("on: release\njobs: {a: {steps: [{run: make}]}}", false),
        ] {
            assert_eq!(HostFile::read(text.as_bytes()).tests_pull_requests("main"), expected, "{text}");
        }
    }
}
