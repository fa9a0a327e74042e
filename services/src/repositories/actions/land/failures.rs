//! Describes the runs behind the red statuses of a head, for the agent.

use orc_api::repo_actions::HOST_UNAVAILABLE;
use orc_domain::RunId;
use orc_internal::git_host::{CommitStatus, HostError, SentState, StatusPlace};
use orc_raft::error::ReadError;

use super::{super::Failed, Landing, unreadable};
use crate::repositories::{comment_text::cut, intake::failures::describe};

/// The feedback has the errors of this many runs.
const RUNS_MAX: usize = 3;
const ERROR_BYTES_MAX: usize = 8_000;

impl Landing<'_> {
    /// Each error begins with an empty line.
    pub(super) async fn errors(&self) -> Result<String, Failed> {
        let (head, number, mut text) = (&self.facts.head, self.number(), String::new());
        let statuses = self.facts.known.checks.get(head).map_or(&[][..], |checks| &checks.statuses);
        for file in red_files(statuses, number) {
            let place = StatusPlace { sha: head.clone(), file, reference: None, pull_request: Some(number) };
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
        Ok(text)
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
}

fn red_files(statuses: &[CommitStatus], number: u64) -> Vec<String> {
    let red = statuses.iter().filter(|status| status.state == SentState::Red);
    red.filter_map(|status| StatusPlace::file_of(&status.name, Some(number))).take(RUNS_MAX).collect()
}
