//! Decides whether the head of a landing is tested, and describes a failure to the agent.

use orc_api::repo_actions::HOST_UNAVAILABLE;
use orc_domain::RunId;
use orc_internal::git_host::{CommitStatus, HostError, SentState, StatusPlace};
use orc_raft::error::ReadError;

use super::{
    super::{
        Failed,
        readiness::{names_in, tests_among},
    },
    Landing, Pull, cut, is_of_agent, unreadable,
};
use crate::repositories::intake::failures::describe;

/// The feedback has the errors of this many runs.
const RUNS_MAX: usize = 3;
const ERROR_BYTES_MAX: usize = 8_000;

impl Landing<'_> {
    /// The feedback for a red status.
    pub(super) async fn failure(
        &self,
        pull: &Pull,
        statuses: &[CommitStatus],
    ) -> Result<Option<String>, Failed> {
        let Some(names) = names_in(statuses, &[SentState::Red]) else { return Ok(None) };
        let subject = if pull.ledger.heads.first() == Some(&pull.head) {
            "The pull request".to_owned()
        } else {
            format!("Merged with the newest commit of {}, the pull request", self.target)
        };
        let mut text = format!("{subject} fails {names}. Fix the cause, and do not weaken a test.");
        for file in red_files(statuses, pull.number) {
            let place = StatusPlace {
                sha: pull.head.clone(),
                file,
                reference: None,
                pull_request: Some(pull.number),
            };
            let sent = self.action.hosts.statuses(&self.action.remote, &place).await;
            let sent = sent.map_err(|error| match error {
                // The token has just read the statuses, so this server lacks the commit yet.
                HostError::NotFound(message) | HostError::Permission(message) => {
                    Failed::new(HOST_UNAVAILABLE, message)
                }
                other => other.into(),
            })?;
            let Some(id) = sent.first().and_then(|sent| sent.run_id.as_deref()?.parse::<RunId>().ok()) else {
                continue;
            };
            let error = self.error_of(id, &place).await.map_err(unreadable)?;
            text.push_str(&cut(&error, ERROR_BYTES_MAX));
        }
        Ok(Some(text))
    }

    /// Any writer can set a status, so its link could name the run of another repository.
    async fn error_of(&self, id: RunId, place: &StatusPlace) -> Result<String, ReadError> {
        let Some(run) = self.action.cluster.find_run(id).await? else { return Ok(String::new()) };
        let git = run.origin.repository_file();
        if !git.is_some_and(|git| git.repo_id == self.action.git.repo_id && *git.sha == *place.sha) {
            return Ok(String::new());
        }
        let failure = describe(self.action.cluster, &run, &place.file).await?;
        let [step, message] = ["step", "message"].map(|name| failure[name].as_str().unwrap_or_default());
        let mut text = format!("\n\n{}, step `{step}`: {message}", place.file);
        for test in failure["tests"].as_array().into_iter().flatten() {
            let [name, message] = ["name", "message"].map(|name| test[name].as_str().unwrap_or_default());
            text.push_str(&format!("\n- {name}: {message}"));
        }
        Ok(text)
    }

    /// Says which result the head lacks. A commit without statuses looks green, although its delivery may only be
    /// late. `is_current` tells whether the head contains the tip.
    pub(super) async fn missing_result(
        &self,
        pull: &Pull,
        statuses: &[CommitStatus],
        is_current: bool,
    ) -> Result<Option<String>, Failed> {
        let action = self.action;
        let mut files = tests_among(self.tip_files().await?, &pull.proposal);
        if !is_of_agent(&pull.proposal.request) {
            // A person's commit runs its own files.
            let own = action.files_that_test(&pull.proposal, &pull.head).await?;
            files = if is_current { [files, own].concat() } else { own };
        } else if !is_current && !files.is_empty() {
            // A newer file of the tip has set no status.
            let base = if pull.ledger.base.is_empty() { &pull.head } else { &pull.ledger.base };
            let earlier = action.files_that_test(&pull.proposal, base).await?;
            files.retain(|path| earlier.contains(path));
        }
        let mut expected: Vec<String> = files.iter().map(|path| pull.status_of(path)).collect();
        // Each other system that has tested the reviewed commit must also test its merge.
        if let Some(reviewed) = pull.ledger.heads.first().filter(|reviewed| **reviewed != pull.head) {
            let earlier = action.hosts.commit_statuses(&action.remote, reviewed, None).await?;
            expected.extend(
                earlier.into_iter().map(|status| status.name).filter(|name| !name.starts_with("orc/")),
            );
        }
        Ok(match expected.iter().find(|name| statuses.iter().all(|status| status.name != **name)) {
            Some(name) => Some(format!("it has no result of `{name}` yet")),
            None if statuses.is_empty() => Some(
                "no test has reported a result. If the repository has no CI, add a file with the trigger \
                 `pullRequest`, or merge by hand"
                    .to_owned(),
            ),
            None => None,
        })
    }
}

fn red_files(statuses: &[CommitStatus], number: u64) -> Vec<String> {
    let red = statuses.iter().filter(|status| status.state == SentState::Red);
    red.filter_map(|status| StatusPlace::file_of(&status.name, Some(number))).take(RUNS_MAX).collect()
}
