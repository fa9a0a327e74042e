//! Carries out the `repo.*` action of a task with the repository's token. The arguments come from the stored task,
//! and every action can be repeated. See decision 079.

mod approval;
mod branch;
mod issues;
mod land;
mod merge;
mod plan;
mod pull_request;
mod readiness;
mod readiness_view;
mod reasons;
mod review;
mod target;
mod texts;
mod work;

use std::{iter::successors, sync::Arc, time::Duration};

use futures::FutureExt;
use orc_api::{
    ErrorBody, codes,
    repo_actions::{
        COMMENT, GET_ISSUE, HOST_UNAVAILABLE, LAND, MERGE, MERGE_REFUSED, PLAN, PULL_REQUEST, REVIEW,
        RepoActionResult,
    },
};
use orc_domain::{
    Failure, GitEvent, GitOrigin, HostKind, NOT_GRANTED, Repeat, RepositorySettings, Role, Run, RunId, Task,
    TaskId, Trust,
};
use orc_internal::git_host::{GitHosts, HostError, Remote};
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{Repositories, RepositoryError, host_ci::HostCi, work::confidential};
use crate::{Proposer, render::masks::RunMasks, replica::Cluster, task_logs::TaskLogs};
pub(super) use land::{commands::is_left_to_agent, reviewers::is_merge_of_queue};
#[cfg(any(test, feature = "fuzzing"))]
pub(super) use plan::fuzz_draft;
pub use pull_request::BuiltCommit;
pub(super) use reasons::LastReasons;
pub(super) use review::{has_review, trigger_marker};
pub(super) use texts::inert;

/// The output of `repo.land` whose files travel beside the output.
const LOGS: &str = "logs";
/// The same for `repo.get_issue`.
const PICTURES: &str = "pictures";
const HOST_REFUSED: &str = "HOST_REFUSED";
const UNTRUSTED: &str =
    "only a trusted run may write to the repository: move the step to a run of the default branch";
const TIMEOUT: Duration = Duration::from_secs(80);
const RETRIES_MAX: usize = 1_000;
/// GitHub accepts 65,536 characters, which must also hold a marker.
const TEXT_BYTES_MAX: usize = 60_000;

struct Action<'a> {
    cluster: &'a Cluster,
    proposer: &'a Proposer,
    logs: &'a Arc<TaskLogs>,
    hosts: &'a dyn GitHosts,
    remote: Remote,
    task: &'a Task,
    git: &'a GitOrigin,
    settings: &'a RepositorySettings,
    default_branch: &'a str,
    /// The run of the task, and then the runs around it.
    runs: &'a [Arc<Run>],
    /// The top-level run, or the first run that it retries.
    original: RunId,
    /// The items, rounds and handlers around the step.
    roles: Vec<Role>,
    /// Whether the file has accepted a confidential issue.
    began_confidential: bool,
}

/// The commit that a worker has built for its call, if any.
pub struct WorkerReport {
    pub commit: Option<BuiltCommit>,
    /// The parents that `repo.land` has ordered. Without a commit, they have a conflict.
    pub parents: Vec<String>,
    pub conflicts: Vec<String>,
}

/// The error of a step, and the output that it leaves.
struct Failed {
    error: ErrorBody,
    output: Value,
}

/// Refuses the pull request of an untrusted run before a worker builds its commit. The base of that commit may be a
/// merge that the host does not have, and the failed fetch would hide the reason.
pub fn check_pull_request(task: &Task, run: &Run) -> Option<Failure> {
    let git = run.origin.repository_file()?;
    (&*task.action == PULL_REQUEST && git.trust != Trust::Trusted)
        .then(|| Failure::new(NOT_GRANTED, UNTRUSTED))
}

impl Repositories {
    pub async fn act(
        &self,
        task: &Task,
        report: WorkerReport,
        proposer: &Proposer,
        logs: &Arc<TaskLogs>,
    ) -> Result<RepoActionResult, RepositoryError> {
        let own = task.id.step().and_then(|(run, _)| self.cluster.run(&run));
        let runs: Vec<Arc<Run>> =
            successors(own, |run| self.cluster.run(&run.parent.as_ref()?.run)).collect();
        let git = runs.first().and_then(|run| run.origin.repository_file());
        let repository = git.and_then(|git| self.cluster.repository(&git.repo).filter(|row| git.is_of(row)));
        let ended = match (git, repository.filter(|row| row.settings.host != HostKind::Git), runs.last()) {
            (Some(git), Some(repository), Some(top)) => {
                let original = self.original_of(top.clone()).await?;
                let roles = runs.iter().filter_map(|run| Some(run.parent.as_ref()?.role)).collect();
                let (hosts, cluster) = (&**self.hosts()?, &self.cluster);
                let began_confidential = confidential::is_accepted_by(top);
                let performed = async {
                    let remote = match &*task.action {
                        LAND | PLAN => self.polling_remote(&repository).await,
                        _ => self.confirmed_remote(&repository).await,
                    };
                    let remote = remote.map_err(|error| {
                        let failed = match error {
                            RepositoryError::Host(error) => error.into(),
                            other => Failed::new(HOST_REFUSED, other.to_string()),
                        };
                        if &*task.action == MERGE { merge::unread(failed) } else { failed }
                    })?;
                    Action {
                        cluster,
                        proposer,
                        logs,
                        settings: &repository.settings,
                        hosts,
                        remote,
                        task,
                        git,
                        default_branch: &repository.settings.default_branch,
                        runs: &runs,
                        original,
                        roles,
                        began_confidential,
                    }
                    .perform(report)
                    .await
                };
                let ended = tokio::time::timeout(TIMEOUT, Box::pin(performed)).await;
                ended.unwrap_or_else(|_| Err(Failed::new(HOST_UNAVAILABLE, "the host is too slow")))
            }
            _ => Err(Failed::new(
                NOT_GRANTED,
                "only the file of a connected repository on Gitea, GitHub or GitLab can use this action: see `orc repo add`",
            )),
        };
        Ok(self.result_of(task, ended))
    }

    fn result_of(&self, task: &Task, ended: Result<Value, Failed>) -> RepoActionResult {
        let mut result = RepoActionResult::default();
        (result.output, result.error) = match ended {
            Ok(output) => (output, None),
            Err(Failed { error, output }) => (output, Some(error)),
        };
        if let Some(error) = result
            .error
            .as_ref()
            .filter(|error| [MERGE_REFUSED, HOST_UNAVAILABLE].contains(&error.code.as_str()))
        {
            let is_live = |task: &TaskId| self.cluster.task(task).is_some();
            result.is_repeated =
                self.last_reasons.note(task.id, task.withdrawn_count, &error.message, is_live);
        }
        if let Some(logs) = result.output.get_mut(LOGS) {
            result.logs = serde_json::from_value(logs.take()).unwrap_or_default();
        }
        if let Some(pictures) = result.output.get_mut(PICTURES) {
            result.pictures = serde_json::from_value(pictures.take()).unwrap_or_default();
        }
        result
    }

    async fn original_of(&self, mut run: Arc<Run>) -> Result<RunId, RepositoryError> {
        for _ in 0..RETRIES_MAX {
            let Some(earlier) = run.earlier.filter(|earlier| earlier.how == Repeat::Retry) else { break };
            let Some(found) = self.cluster.find_run(earlier.run).await? else { return Ok(earlier.run) };
            run = found;
        }
        Ok(run.id)
    }
}

impl Action<'_> {
    async fn perform(&self, report: WorkerReport) -> Result<Value, Failed> {
        if self.own_issue().is_some_and(|number| self.settings.issue(number).team != self.git.team) {
            return Err(Failed::new(
                NOT_GRANTED,
                "the repository has another tracker than when this run began: start a new run",
            ));
        }
        // The file of an issue's run is that of the default branch, whichever branch the issue names.
        let is_vetted = self.git.trust == Trust::Trusted || self.own_issue().is_some();
        match &*self.task.action {
            GET_ISSUE => self.get_issue().await,
            PLAN if is_vetted => self.plan().boxed().await,
            LAND if self.git.event == GitEvent::Comment || is_vetted => {
                self.unless_renamed(self.land(report).boxed().await).await
            }
            REVIEW => self.review().await,
            COMMENT if self.git.event.is_review() || is_vetted => self.comment().await,
            _ if self.git.trust != Trust::Trusted => Err(Failed::new(NOT_GRANTED, UNTRUSTED)),
            PULL_REQUEST => self.unless_renamed(self.pull_request(report.commit).await).await,
            MERGE => self.unless_renamed(self.merge().await).await,
            other => {
                Err(Failed::new(codes::ACTION_UNKNOWN, format!("`{other}` is no action of a repository")))
            }
        }
    }

    /// A field that is null counts as absent.
    fn arguments<T: DeserializeOwned>(&self) -> Result<T, Failed> {
        let mut fields: serde_json::Map<String, Value> =
            orc_internal::json_text::parse_stored(self.task.payload.as_str()).unwrap_or_default();
        fields.retain(|name, value| !value.is_null() && name != "orc.setup");
        if let Some(top) = self.runs.last() {
            let title = fields.get("title").cloned();
            texts::hide_masks(&RunMasks::new(&top.masks), &mut fields);
            // The worker makes the commit's message of this title.
            if &*self.task.action == PULL_REQUEST && fields.get("title") != title.as_ref() {
                return Err(Failed::invalid(
                    "the commit would publish the masked value in `title`: remove it",
                ));
            }
        }
        serde_json::from_value(fields.into())
            .map_err(|error| Failed::invalid(format!("`with` is not valid: {error}")))
    }

    /// Call this before a write, because the reads before it take time.
    fn check_wanted(&self) -> Result<(), Failed> {
        let token = self.task.assignment.as_ref().map(|assignment| assignment.token);
        match self.cluster.task(&self.task.id).zip(token) {
            Some((task, token))
                if task.is_current(token) && task.cancel.is_none() && task.overdue.is_none() =>
            {
                Ok(())
            }
            _ => Err(Failed::new(codes::CANCELLED, "the attempt was stopped")),
        }
    }

    fn ci(&self) -> HostCi<'_> {
        HostCi { hosts: self.hosts, remote: &self.remote }
    }

    fn own_issue(&self) -> Option<u64> {
        if let GitEvent::Issue(number) = self.git.event { Some(number) } else { None }
    }

    /// Twelve digits that only this run and its retries compute for `subject`.
    fn fingerprint(&self, subject: &str) -> String {
        fingerprint(self.original, subject)
    }
}

fn fingerprint(original: RunId, subject: &str) -> String {
    hex::encode(&Sha256::digest(format!("{original} {subject}"))[..6])
}

/// Appends a marker that the host's pages do not show.
fn marked(text: &str, marker: &str) -> String {
    let note = if text.len() > TEXT_BYTES_MAX { "\n\n[cut at 60,000 bytes]" } else { "" };
    format!("{}{note}\n\n{marker}", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

fn marker(id: &str) -> String {
    format!("<!-- orc {id} -->")
}

impl Failed {
    fn new(code: &str, message: impl Into<String>) -> Failed {
        Failed { error: ErrorBody::new(code, message), output: Value::Null }
    }

    fn invalid(message: impl Into<String>) -> Failed {
        Failed::new(codes::INVALID_PAYLOAD, message)
    }
}

/// Git shows a new commit before the host's API has it.
fn unless_lagging(error: HostError) -> Failed {
    match error {
        HostError::NotFound(message) => Failed::new(HOST_UNAVAILABLE, message),
        other => other.into(),
    }
}

impl From<RepositoryError> for Failed {
    fn from(error: RepositoryError) -> Failed {
        match error {
            RepositoryError::Host(error) => error.into(),
            other => land::unreadable(other),
        }
    }
}

impl From<HostError> for Failed {
    fn from(error: HostError) -> Failed {
        // A rejected token may be in the middle of a rotation.
        let can_pass = matches!(error, HostError::Unavailable { .. } | HostError::Token(_));
        let code = if can_pass { HOST_UNAVAILABLE } else { HOST_REFUSED };
        Failed::new(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use orc_internal::{
        actions::{BuiltIn, Kind, is_read_by, names_of},
        git_host::MergeMethod,
    };

    use super::*;

    #[test]
    fn the_actions_read_the_arguments_that_the_compiler_checks() {
        assert!(is_read_by::<issues::Lookup>(GET_ISSUE));
        assert!(is_read_by::<issues::NewComment>(COMMENT));
        assert!(is_read_by::<pull_request::Arguments>(PULL_REQUEST));
        assert!(is_read_by::<land::Arguments>(LAND));
        assert!(is_read_by::<plan::Arguments>(PLAN));
        assert!(is_read_by::<review::Arguments>(REVIEW));
        assert!(is_read_by::<merge::Arguments>(MERGE));
        let (_, method) = BuiltIn::named(MERGE).unwrap().arguments[1];
        let Kind::Choice(words) = method else { panic!("`method` is a choice") };
        assert_eq!(words, MergeMethod::ALL.map(MergeMethod::name));
        assert!(names_of::<MergeMethod>().iter().all(|name| words.contains(name)));
    }
}
