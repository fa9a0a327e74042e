//! The checks of a commit as one list: the statuses of all systems, and the runs of the host's own workflows.
//! See decision 116.

use futures::FutureExt;
use orc_internal::git_host::{CommitStatus, Diff, HostError, HostKind, PullRequest, SentState, WorkflowRun};
use orc_workflow::definition::repository::HostTriggers;

use super::{
    HostCi, Workflow, file_name,
    formalities::is_formality,
    skips::{Skip, doubtful_skips},
};
use crate::repositories::intake::files::off_thread;

/// Gitea reports none of these causes, and only the host knows which files it accepts.
pub(in crate::repositories) const NOT_STARTED: &str = "The host does not start a workflow whose file is invalid or \
    removed on this branch, or for a commit or a title with a mark such as [skip ci]";

const PULL_REQUEST: &str = "pull_request";
const PUSH: &str = "push";
const UNLISTED_EVENTS: [&str; 3] = [PULL_REQUEST, "pull_request_target", "dynamic"];
/// `orc` and Gitea end the name of a status with its event.
const EVENT_SUFFIXES: [&str; 3] = [" (push)", " (pull request)", " (pull_request)"];
/// Only the names of Gitea's jobs have this event. It lists their run as one for `pull_request`.
const TARGET_SUFFIX: &str = " (pull_request_target)";

#[derive(Default)]
pub(in crate::repositories) struct Checks {
    /// A workflow has an entry of its own if its jobs do not show its state, as between two jobs.
    pub(in crate::repositories) statuses: Vec<CommitStatus>,
    /// The newest run of each workflow and event. `None` if the host shows none.
    runs: Option<Vec<WorkflowRun>>,
    /// All runs, including the replaced ones.
    listed: Vec<WorkflowRun>,
    /// Whether an ignored or a replaced check is not green. GitHub still counts it.
    pub(in crate::repositories) has_waiver: bool,
    /// The red runs of pushes that have no job. GitHub reports an invalid file so on each push, whatever its triggers.
    invalid: Vec<WorkflowRun>,
    /// The skipped jobs whose `needs` decide whether they lack a result.
    skips: Vec<Skip>,
}

/// An active workflow of the host, as the target has it.
pub(in crate::repositories) struct HostWorkflow {
    pub(in crate::repositories) file: String,
    pub(in crate::repositories) triggers: HostTriggers,
}

impl HostCi<'_> {
    /// `ignored` has patterns for the names of checks and for the files of workflows. `pull_request` has the head `sha`.
    pub(in crate::repositories) async fn checks(
        self,
        sha: &str,
        pull_request: Option<u64>,
        ignored: &[String],
    ) -> Result<Checks, HostError> {
        let HostCi { hosts, remote } = self;
        // In this order, a run that has ended has all its jobs.
        let runs = hosts.workflow_runs(remote, sha).await?;
        let mut checks = Checks::of(hosts.commit_statuses(remote, sha, pull_request).await?, runs, ignored);
        if remote.kind == HostKind::Gitea {
            // Gitea starts no run for an invalid file. Another workflow with the same names has hidden these jobs.
            checks.blame(None);
        } else if let Some(number) = pull_request.filter(|_| !checks.invalid.is_empty()) {
            checks.blame(hosts.changed_paths(remote, Diff::PullRequest { number, sha }).await?.as_deref());
        }
        let untested = self.untested(sha, &checks.skips).boxed().await?;
        checks.statuses.extend(untested);
        Ok(checks)
    }

    /// The workflows of the commit `source` that have no run for the pull request among the `checks` of its head.
    /// Empty if the host shows no runs.
    pub(in crate::repositories) async fn absent(
        self,
        checks: &Checks,
        source: &str,
        request: &PullRequest,
    ) -> Result<Vec<HostWorkflow>, HostError> {
        if checks.runs.is_none() {
            return Ok(Vec::new());
        }
        let absent =
            self.workflows(source, |path| checks.run(file_name(path), PULL_REQUEST).is_none()).await?;
        if absent.is_empty() {
            return Ok(Vec::new());
        }
        let diff = Diff::PullRequest { number: request.number, sha: &request.sha };
        let (changed, request) = (self.hosts.changed_paths(self.remote, diff).await?, request.clone());
        let with_triggers = move |Workflow { path, file }| HostWorkflow {
            file: file_name(&path).to_owned(),
            triggers: file.triggers(&request.branch, &request.base, changed.as_deref()),
        };
        off_thread(move || absent.into_iter().map(with_triggers).collect()).await
    }
}

impl Checks {
    pub(in crate::repositories) fn of(
        mut all: Vec<CommitStatus>,
        runs: Option<Vec<WorkflowRun>>,
        ignored: &[String],
    ) -> Checks {
        let listed = runs.as_deref().unwrap_or_default();
        let unreached = unreached_jobs(&all, listed);
        all.extend(unreached);
        let run_of = |status: &CommitStatus| listed.iter().find(|run| status.suite == Some(run.suite));
        let is_ignored = |status: &CommitStatus| {
            is_among(ignored, &status.name) || run_of(status).is_some_and(|run| is_among(ignored, &run.file))
        };
        let is_invalid = |run: &WorkflowRun| {
            (&*run.event, run.state) == (PUSH, SentState::Red)
                && all.iter().all(|job| job.suite != Some(run.suite))
        };
        let (mut invalid, newest): (Vec<WorkflowRun>, Vec<WorkflowRun>) =
            listed.iter().filter(|run| counts(run, listed)).cloned().partition(is_invalid);
        invalid.retain(|run| !is_among(ignored, &run.file));
        let mut skips = doubtful_skips(&all, listed);
        skips.retain(|skip| !is_ignored(&skip.job));
        let unfiltered = all.clone();
        all.retain(|status| match run_of(status) {
            Some(run) => {
                newest.contains(run)
                    || is_only_pass(status, &unfiltered)
                    || outlasts(status, &replacing_jobs(run, &unfiltered, listed))
            }
            // Without its workflow, only a job without a verdict is known to be replaced.
            None => {
                let replaces = |other: &CommitStatus| {
                    other.name == status.name && other.suite > status.suite && !other.is_skipped
                };
                status.state != SentState::Cancelled
                    || status.suite.is_none()
                    || !unfiltered.iter().any(replaces)
            }
        });
        for run @ WorkflowRun { suite, state, .. } in &newest {
            // An ignored job explains a failure, unless it may have kept another job from running.
            let has_skip =
                all.iter().any(|job| job.suite == Some(*suite) && job.is_skipped && !is_ignored(job));
            let may_be_ignored = *state == SentState::Green || (*state != SentState::Pending && !has_skip);
            let shows_state = |job: &CommitStatus| {
                (job.suite, job.state) == (Some(*suite), *state) && (may_be_ignored || !is_ignored(job))
            };
            if !all.iter().any(shows_state) {
                all.push(status_of(run));
            }
        }
        let (waived, statuses): (Vec<_>, Vec<_>) = all.into_iter().partition(is_ignored);
        let is_dropped =
            |status: &CommitStatus| status.state != SentState::Green && !statuses.contains(status);
        let has_waiver = waived.iter().chain(&unfiltered).any(is_dropped);
        let listed = listed.to_vec();
        Checks { statuses, runs: runs.is_some().then_some(newest), listed, has_waiver, invalid, skips }
    }

    pub(in crate::repositories) fn has(&self, pattern: &str) -> bool {
        let files = self.runs.iter().flatten().map(|run| &run.file);
        self.statuses.iter().map(|status| &status.name).chain(files).any(|name| matches(pattern, name))
    }

    pub(in crate::repositories) fn has_pass(&self) -> bool {
        self.statuses.iter().any(|status| status.state == SentState::Green && !status.is_skipped)
    }

    /// The checks of other systems that were not skipped. The jobs of a workflow count through that workflow.
    pub(in crate::repositories) fn foreign_names(&self) -> impl Iterator<Item = &str> {
        let is_job = |status: &CommitStatus| self.listed.iter().any(|run| status.suite == Some(run.suite));
        let own = self.statuses.iter().filter(move |status| !status.is_skipped && !is_job(status));
        own.map(|status| status.name.as_str()).filter(|name| !name.starts_with("orc/"))
    }

    pub(in crate::repositories) fn runs(&self) -> &[WorkflowRun] {
        self.runs.as_deref().unwrap_or_default()
    }

    pub(in crate::repositories) fn red(&self) -> impl Iterator<Item = &CommitStatus> {
        self.statuses.iter().filter(|status| status.state == SentState::Red)
    }

    pub(in crate::repositories) fn failed_jobs<'a>(
        &'a self,
        run: &'a WorkflowRun,
    ) -> impl Iterator<Item = &'a CommitStatus> {
        self.red().filter(move |status| {
            (status.suite == Some(run.suite) || self.is_left_to(run, status)) && status.name != run.file
        })
    }

    /// A run has not passed while a job that it has skipped keeps the state of an earlier run.
    pub(in crate::repositories) fn state_of(&self, run: &WorkflowRun) -> SentState {
        let is_left = |state: &SentState| {
            self.statuses.iter().any(|job| job.state == *state && self.is_left_to(run, job))
        };
        let left = [SentState::Red, SentState::Pending, SentState::Cancelled].into_iter().find(is_left);
        left.filter(|_| run.state == SentState::Green).unwrap_or(run.state)
    }

    /// Whether the job is of a run that `run` replaces. An earlier push may have been for another branch.
    fn is_left_to(&self, run: &WorkflowRun, job: &CommitStatus) -> bool {
        run.event != PUSH
            && self.listed.iter().any(|own| job.suite == Some(own.suite) && is_replaced_by(own, run))
    }

    /// Whether each red check is about the title, a sign-off or a commit's message.
    pub(in crate::repositories) fn fails_only_formalities(&self) -> bool {
        self.red()
            .all(|red| is_formality(&red.name) || self.run_of(red).is_some_and(|run| is_formality(&run.file)))
    }

    /// Whether each red check has one of these states on the commit of `other` too, for any event.
    pub(in crate::repositories) fn are_failures_in(&self, other: &Checks, states: &[SentState]) -> bool {
        self.red().all(|red| self.counterparts(red, other).any(|status| states.contains(&status.state)))
    }

    /// Whether the commit of `other` has a result of any red check.
    pub(in crate::repositories) fn has_failure_tested_in(&self, other: &Checks) -> bool {
        self.red().any(|red| self.counterparts(red, other).any(|status| !status.is_skipped))
    }

    /// Whether a `later` commit has passed this red check, or its workflow without such a job.
    pub(in crate::repositories) fn is_repaired_in(&self, red: &CommitStatus, later: &Checks) -> bool {
        let has_passed = |state, is_skipped: bool| state == SentState::Green && !is_skipped;
        let mut same = self.counterparts(red, later).peekable();
        if same.peek().is_some() {
            return same.any(|status| has_passed(status.state, status.is_skipped));
        }
        let file = self.run_of(red).map(|run| &run.file);
        later
            .runs()
            .iter()
            .any(|run| Some(&run.file) == file && run.state != SentState::Cancelled && !run.is_skipped)
    }

    /// The results of the same check on another commit, for any event.
    fn counterparts<'a>(
        &'a self,
        own: &'a CommitStatus,
        other: &'a Checks,
    ) -> impl Iterator<Item = &'a CommitStatus> {
        other.statuses.iter().filter(move |status| {
            let runs = self.run_of(own).zip(other.run_of(status));
            without_event(&status.name) == without_event(&own.name)
                && runs.is_none_or(|(own, other)| own.file == other.file)
        })
    }

    pub(in crate::repositories) fn run_of(&self, job: &CommitStatus) -> Option<&WorkflowRun> {
        self.runs().iter().find(|run| job.suite == Some(run.suite))
    }

    /// An invalid workflow is the fault of a pull request that has `changed` its file, or may have.
    fn blame(&mut self, changed: Option<&[String]>) {
        for run in &self.invalid {
            if changed.is_none_or(|paths| paths.iter().any(|path| file_name(path) == run.file)) {
                self.statuses.push(status_of(run));
            }
        }
    }

    /// Whether this commit still needs a run of a workflow. `earlier` has the checks of earlier heads.
    pub(in crate::repositories) fn awaits(
        &self,
        HostWorkflow { file, triggers }: &HostWorkflow,
        earlier: &[&Checks],
    ) -> bool {
        let has_run =
            |event| earlier.iter().filter_map(|checks| checks.run(file, event)).any(|run| !run.is_skipped);
        let recurs = |event: &&'static str| has_run(*event) && self.run(file, event).is_none();
        self.run(file, PULL_REQUEST).is_none()
            && (triggers.is_certain || triggers.recurring.iter().any(recurs))
    }

    /// The workflows that have tested the commit `reviewed` but not this one, and whose triggers are unknown: those
    /// of an organization, of the host itself, or of the pull request.
    pub(in crate::repositories) fn unlisted_since<'a>(
        &'a self,
        reviewed: &'a Checks,
        absent: &'a [HostWorkflow],
    ) -> impl Iterator<Item = &'a str> {
        let runs = reviewed
            .runs
            .iter()
            .flatten()
            .filter(|run| !run.is_skipped && UNLISTED_EVENTS.contains(&&*run.event));
        let known = || {
            absent
                .iter()
                .map(|workflow| &workflow.file)
                .chain(self.runs.iter().flatten().map(|run| &run.file))
        };
        runs.map(|run| run.file.as_str()).filter(move |file| known().all(|other| other != file))
    }

    fn run(&self, file: &str, event: &str) -> Option<&WorkflowRun> {
        self.runs.iter().flatten().find(|run| run.file == file && run.event == event)
    }
}

pub(super) fn status_of(run: &WorkflowRun) -> CommitStatus {
    let (is_skipped, suite, url) = (run.is_skipped, Some(run.suite), run.url.clone());
    CommitStatus { is_skipped, suite, url, ..CommitStatus::new(&run.file, run.state) }
}

fn without_event(name: &str) -> &str {
    EVENT_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// Whether no other run replaces this one.
pub(super) fn counts(run: &WorkflowRun, all: &[WorkflowRun]) -> bool {
    !all.iter().any(|other| is_replaced_by(run, other))
}

pub(super) fn is_replaced_by(run: &WorkflowRun, other: &WorkflowRun) -> bool {
    if other.file != run.file {
        return false;
    }
    if other.event == run.event {
        // A run for a label or an edit is often skipped.
        return (!other.is_skipped, other.suite) > (!run.is_skipped, run.suite);
    }
    // A concurrency group often lets the run of the pull request cancel that of its push.
    (&*run.event, run.state, &*other.event) == (PUSH, SentState::Cancelled, PULL_REQUEST) && !other.is_skipped
}

/// The jobs of the runs that replace `run`.
fn replacing_jobs<'a>(
    run: &WorkflowRun,
    jobs: &'a [CommitStatus],
    runs: &[WorkflowRun],
) -> Vec<&'a CommitStatus> {
    let is_replacing = |job: &&CommitStatus| {
        runs.iter().any(|other| job.suite == Some(other.suite) && is_replaced_by(run, other))
    };
    jobs.iter().filter(is_replacing).collect()
}

/// Gitea writes no status for a job that passes again while the last status of its name is green.
fn is_only_pass(job: &CommitStatus, all: &[CommitStatus]) -> bool {
    job.state == SentState::Green && all.iter().all(|other| other == job || other.name != job.name)
}

/// Whether a job of a replaced run still counts: it has not passed, and the `later` jobs only skip it or are for another
/// event. A run for a label or an edit often skips the tests, and still passes.
fn outlasts(job: &CommitStatus, later: &[&CommitStatus]) -> bool {
    let is_for_target = job.name.ends_with(TARGET_SUFFIX);
    let is_left_out = later.iter().any(|other| {
        (other.is_skipped && stands_for(&other.name, &job.name))
            || other.name.ends_with(TARGET_SUFFIX) != is_for_target
    });
    let is_repeated =
        later.iter().any(|other| !other.is_skipped && without_event(&other.name) == without_event(&job.name));
    job.state != SentState::Green && is_left_out && !is_repeated
}

/// A pending or cancelled run shows only the jobs that it has reached. If its replacement skips a job that no run has
/// executed, that job gets the state of the unfinished run.
fn unreached_jobs(jobs: &[CommitStatus], runs: &[WorkflowRun]) -> Vec<CommitStatus> {
    let mut found = Vec::new();
    for run in runs.iter().filter(|run| matches!(run.state, SentState::Pending | SentState::Cancelled)) {
        let is_reached = |job: &&CommitStatus| {
            let is_of_file = runs.iter().any(|own| job.suite == Some(own.suite) && own.file == run.file);
            job.suite == Some(run.suite) || (is_of_file && !job.is_skipped)
        };
        let reached: Vec<&CommitStatus> = jobs.iter().filter(is_reached).collect();
        for later in replacing_jobs(run, jobs, runs) {
            if later.is_skipped && reached.iter().all(|job| !stands_for(&later.name, &job.name)) {
                found.push(CommitStatus { name: later.name.clone(), is_skipped: false, ..status_of(run) });
            }
        }
    }
    found
}

/// The name of a skipped job lacks the values of its matrix, and the jobs of the workflow that it calls.
pub(super) fn stands_for(skipped: &str, name: &str) -> bool {
    let (skipped, name) = (without_event(skipped), without_event(name));
    match skipped.split_once("${{") {
        Some((start, _)) => name.starts_with(start),
        None => name
            .strip_prefix(skipped)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(" (") || rest.starts_with(" / ")),
    }
}

pub(in crate::repositories) fn is_among(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name))
}

/// `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    inner
        .and_then(|inner| middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
pub(in crate::repositories) mod tests {
    use SentState::{Cancelled, Green, Pending, Red};

    use super::*;

    pub(in crate::repositories) fn run(suite: u64, file: &str, event: &str, state: SentState) -> WorkflowRun {
        WorkflowRun {
            suite,
            file: file.into(),
            event: event.into(),
            branch: None,
            state,
            is_skipped: false,
            has_failed_to_start: false,
            url: None,
        }
    }

    /// The checks that are not green.
    fn obstacles(runs: &[WorkflowRun], jobs: &[(u64, &str, SentState)], ignored: &str) -> String {
        let job = |(suite, name, state): &(u64, &str, SentState)| CommitStatus {
            suite: Some(*suite),
            ..CommitStatus::new(*name, *state)
        };
        let checks = Checks::of(jobs.iter().map(job).collect(), Some(runs.to_vec()), &[ignored.to_owned()]);
        let found = checks.statuses.iter().filter(|status| status.state != Green);
        found.map(|status| format!("{} {:?}", status.name, status.state)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn only_a_newer_run_of_the_same_workflow_and_event_replaces_a_result() {
        let jobs = [(1, "build", Red), (2, "build", Green)];
        for (file, event, expected) in [
            ("ci.yml", PULL_REQUEST, ""),
            ("docs.yml", PULL_REQUEST, "build Red"),
            ("ci.yml", PUSH, "build Red"),
        ] {
            let runs = [run(1, "ci.yml", PULL_REQUEST, Red), run(2, file, event, Green)];
            assert_eq!(obstacles(&runs, &jobs, ""), expected, "{file} {event}");
        }
    }

    #[test]
    fn a_workflow_counts_where_its_jobs_do_not_show_its_state() {
        for (state, job, ignored, expected) in [
            (Pending, Some(Green), "", "ci.yml Pending"),
            (Pending, Some(Pending), "", "build Pending"),
            (Red, None, "", "ci.yml Red"),
            (Cancelled, None, "", "ci.yml Cancelled"),
            (Red, Some(Red), "b*", ""),
            (Pending, Some(Pending), "build", "ci.yml Pending"),
            (Pending, Some(Red), "ci.yml", ""),
        ] {
            let jobs = Vec::from_iter(job.map(|state| (1, "build", state)));
            assert_eq!(obstacles(&[run(1, "ci.yml", PULL_REQUEST, state)], &jobs, ignored), expected);
        }
    }

    #[test]
    fn a_run_without_tests_neither_hides_nor_causes_an_obstacle() {
        let skipped = WorkflowRun { is_skipped: true, ..run(2, "ci.yml", PULL_REQUEST, Green) };
        assert_eq!(
            obstacles(&[run(1, "ci.yml", PULL_REQUEST, Red), skipped], &[(1, "build", Red)], ""),
            "build Red"
        );
        let both = [run(1, "ci.yml", PUSH, Cancelled), run(2, "ci.yml", PULL_REQUEST, Green)];
        assert_eq!(obstacles(&both, &[(1, "build", Cancelled), (2, "build", Green)], ""), "");
        assert_eq!(obstacles(&[], &[(1, "build", Cancelled), (2, "build", Green)], ""), "");
        assert_eq!(obstacles(&[run(1, "invalid.yml", PUSH, Red)], &[], ""), "");
    }

    /// The run 1 has this event, state and jobs. The run 2 of the pull request passes `title`, and skips `test`.
    fn after_skip(event: &str, state: SentState, jobs: &[(u64, &str, SentState)], ignored: &str) -> Checks {
        let job = |(suite, name, state): &(u64, &str, SentState)| CommitStatus {
            suite: Some(*suite),
            ..CommitStatus::new(*name, *state)
        };
        let mut all: Vec<CommitStatus> = jobs.iter().map(job).collect();
        all.push(job(&(2, "title", Green)));
        all.push(CommitStatus { is_skipped: true, ..job(&(2, "test", Green)) });
        let runs = vec![run(1, "ci.yml", event, state), run(2, "ci.yml", PULL_REQUEST, Green)];
        Checks::of(all, Some(runs), &[ignored.to_owned()])
    }

    #[test]
    fn a_run_that_skips_a_job_does_not_replace_one_without_a_verdict() {
        for (event, state, job, ignored, expected) in [
            (PULL_REQUEST, Cancelled, Some(("test", Cancelled)), "", "test Cancelled"),
            (PULL_REQUEST, Cancelled, Some(("test (linux)", Cancelled)), "", "test (linux) Cancelled"),
            (PUSH, Cancelled, Some(("test", Cancelled)), "", "test Cancelled"),
            (PULL_REQUEST, Cancelled, None, "", "test Cancelled"),
            (PULL_REQUEST, Pending, Some(("title", Green)), "", "test Pending"),
            (PULL_REQUEST, Cancelled, Some(("test", Green)), "", ""),
            (PULL_REQUEST, Cancelled, None, "test", ""),
            (PULL_REQUEST, Green, None, "", ""),
        ] {
            let jobs = Vec::from_iter(job.map(|(name, state)| (1, name, state)));
            let checks = after_skip(event, state, &jobs, ignored);
            let open = checks.statuses.iter().filter(|status| status.state != Green);
            let found: String = open.map(|status| format!("{} {:?}", status.name, status.state)).collect();
            assert_eq!(found, expected, "{event} {state:?} {job:?}");
            assert_eq!(checks.foreign_names().count(), 0, "a later head does not need a job by its name");
        }
    }

    #[test]
    fn a_run_has_not_passed_while_a_job_that_it_skips_is_red() {
        for (state, expected, count) in [(Red, Red, 1), (Cancelled, Cancelled, 0), (Green, Green, 0)] {
            let checks = after_skip(PULL_REQUEST, state, &[(1, "test", state)], "");
            let run = &checks.runs()[0];
            assert_eq!((checks.state_of(run), checks.failed_jobs(run).count()), (expected, count));
        }
    }

    #[test]
    fn a_skip_does_not_replace_a_cancelled_job_if_the_token_sees_no_runs() {
        let job = |suite, state, is_skipped| CommitStatus {
            suite: Some(suite),
            is_skipped,
            ..CommitStatus::new("test", state)
        };
        let checks = Checks::of(vec![job(1, Cancelled, false), job(2, Green, true)], None, &[]);
        assert!(checks.statuses.iter().any(|status| status.state == Cancelled));
    }

    #[test]
    fn a_run_for_the_target_does_not_replace_the_tests_on_gitea() {
        let runs = [run(1, "ci.yml", PULL_REQUEST, Red), run(2, "ci.yml", PULL_REQUEST, Green)];
        let jobs = [(1, "CI / test (pull_request)", Red), (2, "CI / test (pull_request_target)", Green)];
        assert_eq!(obstacles(&runs, &jobs, ""), "CI / test (pull_request) Red");
    }

    #[test]
    fn a_skipped_job_stands_for_its_matrix_and_its_calls() {
        for (skipped, name, expected) in [
            ("test", "test", true),
            ("test", "test (linux)", true),
            ("test", "test / unit", true),
            ("test on ${{ matrix.os }}", "test on linux", true),
            ("test", "tests", false),
        ] {
            assert_eq!(stands_for(skipped, name), expected, "{skipped} {name}");
        }
    }

    #[test]
    fn an_ignored_job_does_not_waive_one_that_it_has_kept_from_running() {
        let job = |name, state, is_skipped| CommitStatus {
            suite: Some(1),
            is_skipped,
            ..CommitStatus::new(name, state)
        };
        let runs = Some(vec![run(1, "ci.yml", PULL_REQUEST, Red)]);
        let checks =
            Checks::of(vec![job("lint", Red, false), job("test", Green, true)], runs, &["lint".to_owned()]);
        assert!(checks.statuses.iter().any(|status| (&*status.name, status.state) == ("ci.yml", Red)));
    }

    #[test]
    fn an_invalid_workflow_fails_the_pull_request_that_has_changed_it() {
        for (changed, red_count) in
            [(Some("src/a.rs"), 0), (Some(".github/workflows/release.yml"), 1), (None, 1)]
        {
            let mut checks = Checks::of(Vec::new(), Some(vec![run(1, "release.yml", PUSH, Red)]), &[]);
            checks.blame(changed.map(|path| vec![path.to_owned()]).as_deref());
            assert_eq!(checks.red().count(), red_count, "{changed:?}");
        }
    }

    #[test]
    fn a_failure_of_another_commit_is_the_same_if_its_name_and_its_workflow_are() {
        let failing = |name: &str, file, event| {
            let job = CommitStatus { suite: Some(1), ..CommitStatus::new(name, Red) };
            Checks::of(vec![job], Some(vec![run(1, file, event, Red)]), &[])
        };
        let own = failing("CI / test (pull_request)", "ci.yml", PULL_REQUEST);
        for (name, file, expected) in [
            ("CI / test (push)", "ci.yml", true),
            ("CI / test (push)", "docs.yml", false),
            ("CI / lint (push)", "ci.yml", false),
        ] {
            assert_eq!(own.are_failures_in(&failing(name, file, PUSH), &[Red]), expected, "{name} {file}");
        }
    }

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, expected) in [
            ("a/b (c)", true),
            ("a", false),
            ("*", true),
            ("a/*", true),
            ("*b*)", true),
            ("*c*b*", false),
            ("a/b*b (c)", false),
        ] {
            assert_eq!(matches(pattern, "a/b (c)"), expected, "{pattern}");
        }
    }
}
