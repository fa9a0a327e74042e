//! Builds the commands that store a delivery or a manual run, and reads their results.

use std::{sync::Arc, time::Duration};

use orc_api::{RunRepo, repo_actions::LAND};
use orc_domain::{
    Command, Delivery, DeliveryCommand, DeliveryLog, DeliveryResult, DeliverySource, DeliveryVia, GitEvent,
    IntakeCommand, Json, PendingDelivery, RefChange, Rejection, Repository, RuleChange, State, Text,
};
use orc_internal::git_host::{Change, HostError, Remote};
use orc_raft::error::ReadError;
use orc_workflow::definition::repository::is_workflow_path;
use serde_json::json;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    Repositories, RepositoryError, client_kind, inputs,
    intake::files::{Source, WorkflowFile},
    intake_command, reference,
};

const HANDLED_WITHIN: Duration = Duration::from_secs(20);
const WAIT_INTERVAL: Duration = Duration::from_millis(25);
const OF_STATUS: &str = "a status starts no runs";
const ID_BYTES_MAX: usize = 255;
const PATH_BYTES_MAX: usize = 1_024;
const INPUT_BYTES_MAX: usize = 16_384;

/// A delivery that the cluster makes itself.
pub(super) fn generated(via: DeliveryVia, event: GitEvent, reference: Option<Text>) -> Delivery {
    Delivery { id: new_id(), via, event: Some(event.name().into()), reference, ..Delivery::default() }
}

/// Asks the leader to read an issue.
pub(super) fn of_issue(repository: &Repository, number: u64) -> IntakeCommand {
    let delivery = generated(
        DeliveryVia::Poll,
        GitEvent::Issue(number),
        Some(repository.settings.issue_reference(number)),
    );
    IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, RefChange::Issue(number))))
}

/// Asks the leader to read the commands of a pull request.
pub(super) fn of_comments(number: u64) -> IntakeCommand {
    let delivery = generated(DeliveryVia::Poll, GitEvent::Comment, Some(reference::of_comments(number)));
    IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, RefChange::Commented(number))))
}

pub(super) fn new_id() -> Text {
    Uuid::now_v7().to_string().into()
}

fn record_ignored(repository: &Repository, delivery: Delivery, reason: &str) -> Command {
    let delivery = Delivery { result: DeliveryResult::Ignored, reason: Some(reason.into()), ..delivery };
    DeliveryCommand::Record { source: DeliverySource::Repository(repository.name.clone()), delivery }.into()
}

fn invalid(message: &str) -> RepositoryError {
    Rejection::Invalid(message.to_owned()).into()
}

impl Repositories {
    /// The command that stores a delivery whose signature is verified, and the reason if it is ignored. Statuses
    /// are frequent, so they have a command only if they can wake a landing.
    pub fn plan_delivery(
        &self,
        repository: &Repository,
        header: &dyn Fn(&str) -> Option<String>,
        body: &[u8],
    ) -> Result<(Option<Command>, Option<String>), RepositoryError> {
        let parsed = self.hosts()?.parse(client_kind(repository.settings.host), header, body);
        let id =
            parsed.id.filter(|id| (1..=ID_BYTES_MAX).contains(&id.len())).map_or_else(new_id, Text::from);
        let mut delivery = Delivery { id, event: Some(parsed.event.into()), ..Delivery::default() };
        let change = match parsed.change {
            Change::Command { .. } if !self.cluster.rules().has(RuleChange::PullRequestsGetReviews) => {
                Change::Ignored { reason: "commands need newer rules: run `orc cluster upgrade`".to_owned() }
            }
            Change::Issue { .. } if repository.settings.linear.is_some() => {
                Change::Ignored { reason: "the repository has its issues in Linear".to_owned() }
            }
            Change::IssueOfTeam { team, number }
                if repository.settings.issue(number).team.as_deref() != Some(&team) =>
            {
                Change::Ignored { reason: "the issue belongs to another team".to_owned() }
            }
            change => change,
        };
        let (reference, sha, change) = match change {
            Change::Push { reference, sha, before, commit } => {
                // The stored first line may lack the mark, so the leader reads such a commit from the host.
                let commit = commit
                    .filter(|commit| !commit.skips_ci)
                    .map(|commit| (commit.author.into(), commit.message.into()));
                (
                    Text::from(reference),
                    Some(sha),
                    RefChange::Pushed { before: before.map(Text::from), commit },
                )
            }
            Change::Deleted { reference } => (Text::from(reference), None, RefChange::Removed),
            Change::PullRequest(pull) => {
                let change = RefChange::Proposed { sender: parsed.sender.map(Text::from) };
                (reference::of_pull_request(pull.number), Some(pull.sha), change)
            }
            Change::Closed { number } => (reference::of_pull_request(number), None, RefChange::Removed),
            Change::Issue { number } | Change::IssueOfTeam { number, .. } => {
                (repository.settings.issue_reference(number), None, RefChange::Issue(number))
            }
            Change::Status { is_news } => {
                let lands = repository.settings.grants.names_action(LAND);
                let command = (is_news && lands).then(|| record_ignored(repository, delivery, OF_STATUS));
                return Ok((command, Some(OF_STATUS.to_owned())));
            }
            Change::Command { number } => {
                (reference::of_comments(number), None, RefChange::Commented(number))
            }
            Change::Ignored { reason } => {
                return Ok((Some(record_ignored(repository, delivery, &reason)), Some(reason)));
            }
        };
        (delivery.reference, delivery.sha) = (Some(reference), sha.map(Text::from));
        let default_branch = parsed
            .default_branch
            .map(Text::from)
            .filter(|branch| *branch != repository.settings.default_branch);
        let pending = PendingDelivery { default_branch, ..PendingDelivery::new(delivery, change) };
        Ok((Some(intake_command(repository, IntakeCommand::Receive(Box::new(pending)))), None))
    }

    /// The command that runs the current commit of a ref, or else of the default branch.
    pub async fn plan_run(
        &self,
        repository: &Repository,
        request: &RunRepo,
        id: Text,
    ) -> Result<Command, RepositoryError> {
        if request.file.as_ref().is_some_and(|file| file.len() > PATH_BYTES_MAX || !is_workflow_path(file)) {
            return Err(invalid("`file` must be a path such as .orc/ci.yaml"));
        }
        if request.file.is_none() && !request.inputs.is_empty() {
            return Err(invalid("inputs belong to one file: name it with `--file`"));
        }
        if request.inputs.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
            > INPUT_BYTES_MAX
        {
            return Err(invalid(&format!("the inputs have more than {INPUT_BYTES_MAX} bytes")));
        }
        let sha = request.commit.as_deref().map(|sha| Text::from(sha.to_ascii_lowercase()));
        let (wanted, file) = (request.reference.as_deref(), request.file.as_deref().map(Text::from));
        let (reference, files) = match wanted.and_then(reference::pull_request_number) {
            Some(_) if sha.is_some() => {
                return Err(invalid("a pull request runs only with its newest commit"));
            }
            Some(number) if file.is_none() => (reference::of_pull_request(number), None),
            Some(number) => {
                let remote = self.confirmed_remote(repository).await?;
                let files = match self.hosts()?.pull_request(&remote, number).await? {
                    Some(pull) => self.readable_files(&remote, &pull.sha).await?,
                    None => None,
                };
                (reference::of_pull_request(number), files)
            }
            None => {
                let remote = self.confirmed_remote(repository).await?;
                let (name, commit) = self.find_ref(repository, &remote, wanted, sha.as_deref()).await?;
                (name, if file.is_some() { self.readable_files(&remote, &commit).await? } else { None })
            }
        };
        let inputs = (!request.inputs.is_empty()).then(|| Json::from(json!(request.inputs).to_string()));
        let is_pinned = sha.is_some();
        let delivery =
            Delivery { id, sha, ..generated(DeliveryVia::Manual, GitEvent::Manual, Some(reference)) };
        let pending = PendingDelivery {
            file,
            inputs,
            is_pinned,
            ..PendingDelivery::new(delivery, RefChange::Requested)
        };
        inputs::check(files.as_deref().unwrap_or_default(), &pending).map_err(RepositoryError::Inputs)?;
        Ok(intake_command(repository, IntakeCommand::Receive(Box::new(pending))))
    }

    /// `None` if the files exceed a limit, or if the host does not serve the commit yet. The leader handles both.
    async fn readable_files(
        &self,
        remote: &Remote,
        sha: &str,
    ) -> Result<Option<Arc<[WorkflowFile]>>, RepositoryError> {
        let source = Source { cluster: &self.cluster, hosts: &**self.hosts()?, remote };
        match source.read(sha).await {
            Err(HostError::Invalid(_) | HostError::NotFound(_)) => Ok(None),
            files => Ok(Some(files?)),
        }
    }

    /// Returns the full name of a branch or tag, and `sha` or else its newest commit. A commit gets the trust of
    /// that ref, so the ref must contain it.
    pub(super) async fn find_ref(
        &self,
        repository: &Repository,
        remote: &Remote,
        wanted: Option<&str>,
        sha: Option<&str>,
    ) -> Result<(Text, Text), RepositoryError> {
        let hosts = self.hosts()?;
        let name = match wanted {
            Some(name) => name.to_owned(),
            None => hosts
                .heads(remote, &[])
                .await?
                .default_branch
                .unwrap_or_else(|| repository.settings.default_branch.to_string()),
        };
        let unknown = || RepositoryError::UnknownRef(name.clone());
        if name.len() > PATH_BYTES_MAX || name.contains(char::is_control) {
            return Err(unknown());
        }
        let candidates = ["", reference::BRANCHES, reference::TAGS].map(|prefix| format!("{prefix}{name}"));
        let refs = hosts.heads(remote, &candidates.each_ref().map(String::as_str)).await?.refs;
        let (full, tip) = candidates.iter().find_map(|full| refs.get_key_value(full)).ok_or_else(unknown)?;
        match sha {
            Some(sha) if !hosts.contains(remote, tip, sha).await? => Err(invalid(&format!(
                "{full} does not contain the commit {sha}: name its branch with `--ref`"
            ))),
            Some(_) | None => Ok((full.as_str().into(), sha.unwrap_or(tip.as_str()).into())),
        }
    }

    /// Waits until the leader has handled a manual run. With a slow host, the result is still pending.
    pub async fn await_delivery(&self, name: &Text, id: &Text) -> Result<Delivery, RepositoryError> {
        let source = DeliverySource::Repository(name.clone());
        let handled = self.wait_for(&source, HANDLED_WITHIN, |delivery| {
            delivery.id == *id && delivery.result != DeliveryResult::Pending
        });
        let pending = Delivery {
            id: id.clone(),
            received_at: self.cluster.now(),
            via: DeliveryVia::Manual,
            ..Delivery::default()
        };
        Ok(handled.await?.unwrap_or(pending))
    }

    /// The last deliveries, newest first.
    pub(super) async fn deliveries(&self, source: &DeliverySource) -> Result<Vec<Delivery>, ReadError> {
        let source = source.clone();
        let read = move |state: &State| {
            state.deliveries_of(&source).take(DeliveryLog::LENGTH_MAX).cloned().collect()
        };
        self.cluster.inspect(read).await
    }

    pub(super) async fn wait_for(
        &self,
        source: &DeliverySource,
        within: Duration,
        is_wanted: impl Fn(&Delivery) -> bool,
    ) -> Result<Option<Delivery>, ReadError> {
        let deadline = Instant::now() + within;
        loop {
            let found = self.deliveries(source).await?.into_iter().find(&is_wanted);
            if found.is_some() || Instant::now() >= deadline {
                return Ok(found);
            }
            sleep(WAIT_INTERVAL).await;
        }
    }
}
