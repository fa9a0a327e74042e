//! Tells the agent why the checks of a head are red: the failed tests, an excerpt of each log, and the logs as files.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use orc_api::{LogStream, repo_actions::HOST_UNAVAILABLE};
use orc_domain::{FailedStep, Run, RunId};
use orc_internal::git_host::{CommitStatus, HostError, HostKind, PullRequest, StatusPlace};
use orc_raft::error::ReadError;
use orc_workflow::definition::repository::HeadSource;

use super::{
    super::{Action, Failed, unless_lagging},
    Landing, unreadable,
};
use crate::{
    repositories::{
        comment_text::cut,
        host_ci::cause::{EXCERPT_BYTES_MAX, FILE_BYTES_MAX, JobCause, JobLog},
        intake::failures::describe,
    },
    task_logs::{LineFilter, Log, LogCursor, Owner, gather},
};

/// The feedback explains this many checks.
const CHECKS_MAX: usize = 4;
const SUMMARY_BYTES_MAX: usize = 5_000;
const LINES_MAX: usize = 5_000;
/// Git ignores this folder, so the logs never become a part of a change.
const LOG_FOLDER: &str = ".git/checks";

#[derive(Default)]
pub(super) struct Failures {
    /// Each part begins with an empty line.
    pub(super) text: String,
    /// By their paths.
    pub(super) logs: BTreeMap<String, String>,
    /// Whether each red check is a job that has lost its runner, or a workflow that could not start.
    pub(super) has_lost_runner: bool,
}

#[derive(Default)]
struct Explained {
    summary: String,
    cause: JobCause,
}

impl Landing<'_> {
    pub(super) async fn failures(&self) -> Result<Failures, Failed> {
        let (action, head) = (self.action, &self.facts.head);
        let checks = &self.facts.known.checks[head];
        let red: Vec<&CommitStatus> = checks.red().take(CHECKS_MAX).collect();
        let has_foreign = red
            .iter()
            .any(|check| check.suite.is_some() || check.job.is_some() && !check.name.starts_with("orc/"));
        let refusal = if has_foreign {
            action.why_logs_are_withheld(&self.proposal().request, &self.facts.tip).await?
        } else {
            None
        };
        let reads: Vec<_> = red.iter().map(|check| self.explain(check, refusal.is_none())).collect();
        let mut all = try_join_all(reads).await?;
        let has_lost_runner = (red.iter().zip(&all)).all(|(check, explained)| {
            explained.cause.has_lost_runner || checks.run_of(check).is_some_and(|run| run.has_failed_to_start)
        });
        // The jobs of a push and of its pull request, and the items of a matrix, often fail alike.
        let mut seen = BTreeSet::new();
        for Explained { cause, .. } in &mut all {
            cause.log.take_if(|log| !seen.insert(likeness(log)));
        }
        let takes_files = action.definition(&action.runs[0]).await?.source.as_str().contains(".logs");
        let mut failures = Failures { has_lost_runner, ..Failures::default() };
        for Explained { summary, cause: JobCause { annotations, log, .. } } in all {
            let tests =
                log.iter().flat_map(JobLog::tests).map(|test| format!("{}: {}", test.name, test.message));
            let listed = tests.chain(annotations).filter(|line| !summary.contains(line.as_str()));
            let lines: String =
                listed.map(|line| format!("\n- {}", line.trim_end_matches([':', ' ']))).collect();
            failures.text += &cut(&(summary.clone() + &lines), SUMMARY_BYTES_MAX);
            let Some(log) = log else { continue };
            let path = format!("{LOG_FOLDER}/{head:.12}-{}.log", failures.logs.len() + 1);
            let place = if takes_files { format!(", which is the file {path}") } else { String::new() };
            let excerpt = log.excerpt(EXCERPT_BYTES_MAX / seen.len());
            failures.text += &format!("\nFrom its log{place}:\n{excerpt}");
            failures.logs.insert(path, log.file());
        }
        failures.text.extend(
            refusal.map(|cause| format!("\n\nThe logs of the host's CI are withheld, because {cause}.")),
        );
        Ok(failures)
    }

    async fn explain(&self, check: &CommitStatus, reads_log: bool) -> Result<Explained, Failed> {
        let (action, sha, number) = (self.action, self.facts.head.clone(), self.number());
        let Some(file) = StatusPlace::file_of(&check.name, Some(number)) else {
            let parts = [reads_log.then_some(&check.description), check.url.as_ref()];
            let details: Vec<&str> =
                parts.into_iter().flatten().map(String::as_str).filter(|part| !part.is_empty()).collect();
            let summary = format!("\n\n`{}`: {}", check.name, details.join("\n"));
            return Ok(Explained { summary, cause: action.ci().cause(&sha, check, reads_log).await? });
        };
        let place = StatusPlace { sha, file, reference: None, pull_request: Some(number) };
        let sent = action.hosts.statuses(&action.remote, &place).await.map_err(|error| match error {
            // The token has just read the statuses, so this server lacks the commit yet.
            HostError::Permission(message) => Failed::new(HOST_UNAVAILABLE, message),
            other => unless_lagging(other),
        })?;
        match sent.first().and_then(|sent| sent.run_id.as_deref()?.parse::<RunId>().ok()) {
            Some(id) => action.explain_run(id, &place).await.map_err(unreadable),
            None => Ok(Explained::default()),
        }
    }
}

impl Action<'_> {
    /// The agent's code can print a secret of the host's CI.
    async fn why_logs_are_withheld(
        &self,
        request: &PullRequest,
        tip: &str,
    ) -> Result<Option<&'static str>, Failed> {
        if self.settings.has_public_runs {
            return Ok(Some("the runs of this repository are public"));
        }
        let is_in_fork =
            self.settings.agent_fork.as_ref().is_some_and(|fork| request.source_id == Some(fork.id_on_host));
        if self.settings.shares_secrets_with_agents {
            return Ok(None);
        }
        let source = match is_in_fork {
            false => HeadSource::Branch(&request.branch),
            true if self.hosts.fork_rules(&self.remote).await?.is_some_and(|rules| !rules.gives_secrets) => {
                HeadSource::Fork
            }
            true => HeadSource::TrustedFork,
        };
        let workflows = self.ci().files(tip).await.map_err(unless_lagging)?;
        let is_safe = self.remote.kind != HostKind::GitLab
            && workflows
                .iter()
                .all(|workflow| workflow.file.exposed_secrets(source, &request.base).is_empty());
        Ok((!is_safe).then_some("its jobs may have secrets: see `orc repo check`"))
    }

    /// Any writer can set a status, so its link could name the run of another repository.
    async fn explain_run(&self, id: RunId, place: &StatusPlace) -> Result<Explained, ReadError> {
        let Some(run) = self.cluster.find_run(id).await? else { return Ok(Explained::default()) };
        let git = run.origin.repository_file();
        if !git.is_some_and(|git| git.repo_id == self.git.repo_id && *git.sha == *place.sha) {
            return Ok(Explained::default());
        }
        let definition = self.cluster.find_definition(run.definition).await?;
        let log = match definition.and_then(|definition| run.highlights(definition.block(run.block)).failed) {
            Some(failed) => self.log_of(&run, &failed).await?,
            None => None,
        };
        let failure = describe(self.cluster, &run, &place.file).await?;
        let [step, message] = ["step", "message"].map(|name| failure[name].as_str().unwrap_or_default());
        let mut summary = format!("\n\n{}, step `{step}`: {message}", place.file);
        for test in failure["tests"].as_array().into_iter().flatten() {
            let [name, message] = ["name", "message"].map(|name| test[name].as_str().unwrap_or_default());
            summary.push_str(&format!("\n- {name}: {message}"));
        }
        // The error quotes a short log in full.
        let log = log.filter(|text| !message.contains(text.trim())).map(JobLog::of_text);
        Ok(Explained { summary, cause: JobCause { log, ..JobCause::default() } })
    }

    /// The end of the output of a step's last attempt.
    async fn log_of(&self, top: &Run, failed: &FailedStep) -> Result<Option<String>, ReadError> {
        let Some(run) = self.cluster.find_run(failed.run).await? else { return Ok(None) };
        // A called workflow has a log of its own.
        let Some(definition) =
            self.cluster.find_definition(run.definition).await?.filter(|_| run.definition == top.definition)
        else {
            return Ok(None);
        };
        let steps = (0..)
            .zip(definition.block(run.block))
            .find(|(_, step)| step.id == failed.step)
            .map(|(place, _)| vec![place]);
        let child = (run.id != top.id).then_some(run.id);
        let wanted = LineFilter { child, steps, limit: LINES_MAX, tail: true, ..LineFilter::default() };
        let log = Log::new(Owner::Run(top.id), Some(definition), top.created_at, top.ended_at);
        let lines = gather(self.logs, &log, &wanted, &mut LogCursor::default()).await?.lines;
        let last = lines.iter().map(|(_, found)| found.record.attempt).max();
        let own = lines
            .iter()
            .map(|(_, found)| &found.record)
            .filter(|line| Some(line.attempt) == last && line.stream != LogStream::System);
        let mut text: String = own.map(|line| format!("{}\n", line.text)).collect();
        self.cluster.masks_of(top).await?.hide_in_texts([&mut text]);
        Ok(Some(text.split_off(text.ceil_char_boundary(text.len().saturating_sub(FILE_BYTES_MAX)))))
    }
}

/// Two logs with the same result tell of the same failure.
fn likeness(log: &JobLog) -> String {
    let names: Vec<String> = log.tests().into_iter().map(|test| test.name).collect();
    if names.is_empty() { log.excerpt(EXCERPT_BYTES_MAX) } else { names.join("\n") }
}
