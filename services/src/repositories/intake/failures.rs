//! The trigger `failure`. The leader looks at the ended runs of the default branch's newest commit, so a change
//! of the leader loses no failure.

use std::sync::Arc;

use orc_domain::{
    DeliveryVia, Facet, GitEvent, HeadChange, IntakeCommand, PendingDelivery, RefChange, Run, RunId,
    RunStatus, Text,
};
use orc_internal::commit_status::NO_VERDICT_CODES;
use orc_internal::git_host::SentState;
use orc_raft::{
    error::ReadError,
    store::{Group, Order, Query},
};
use orc_workflow::definition::repository::is_host_workflow_path;
use serde_json::{Value, json};

use super::{
    reactions::{Reaction, triggers_of},
    resolve::{RESTORED, Resolved},
    turn::Turn,
};
use crate::{
    notifications::news::NO_VERDICT,
    replica::Cluster,
    repositories::{RepositoryError, deliveries::generated, reference, statuses},
};

impl Turn<'_> {
    pub(super) async fn find_failures(&mut self, sha: &Text, asks_host: bool) -> Result<(), RepositoryError> {
        let mut of_host = Vec::new();
        for file in self.pace.interests.files.clone() {
            let name = reference::of_failure(&file);
            if self.is_pending(&name) || self.head(&name).await?.is_some_and(|head| head.sha == *sha) {
                continue;
            }
            if is_host_workflow_path(&file) {
                of_host.extend(asks_host.then_some(file));
            } else if let Some(run) = self.last_run(file, sha.clone()).await?.filter(|run| is_broken(run)) {
                // While the host refuses the token, each new delivery would fail at once.
                self.hosts.commit(&self.remote, sha).await?;
                self.workflow_files(sha).await?;
                let delivery = generated(DeliveryVia::Poll, GitEvent::Failure, Some(name));
                let pending = PendingDelivery::new(delivery, RefChange::Failed(run.id));
                self.send(IntakeCommand::Receive(Box::new(pending))).await?;
            }
        }
        self.find_host_failures(sha, &of_host).await
    }

    async fn last_run(&self, file: String, sha: Text) -> Result<Option<Arc<Run>>, ReadError> {
        let (id, branch) = (self.repository.id, Some(self.repository.settings.default_branch.clone()));
        let labels = vec![vec![Group::of(&Facet::Label("sha".into(), sha.clone()))]];
        let is_wanted = move |run: &Run| {
            let git = run.origin.repository_file().filter(|git| git.repo_id == id && git.event.is_change());
            run.parent.is_none()
                && git.is_some_and(|git| git.branch == branch && git.sha == sha && *git.path == *file)
        };
        let query = Query {
            order: Order::EndedLast,
            labels,
            filter: Arc::new(is_wanted),
            is_plain: false,
            ..Query::new(1)
        };
        self.service.cluster.first_run(query).await
    }

    pub(super) async fn resolve_failure(&mut self, id: RunId) -> Result<Resolved, RepositoryError> {
        let Some(run) = self.service.cluster.find_run(id).await? else {
            return Ok(Resolved::Ignored("the failed run is deleted"));
        };
        let newest = self.default_sha.clone();
        let Some(git) = run.origin.repository_file().filter(|git| newest.as_ref() == Some(&git.sha)) else {
            return Ok(Resolved::Ignored("the default branch has a newer commit"));
        };
        let place = statuses::place(&git.sha, &git.path, git.branch.as_deref(), None);
        if self.service.may_repeat_lost_run(run.created_at)
            && self.service.lost_result(&self.remote, &place, None).await? == Some(SentState::Red)
        {
            return Ok(Resolved::Declined(RESTORED, HeadChange::Set { sha: git.sha.clone(), base: None }));
        }
        let cause = describe(&self.service.cluster, &run, &git.path).await?;
        let files = self.workflow_files(&git.sha).await?;
        let waiting = triggers_of(&files).filter(|(_, of)| of.failed_file.as_deref() == Some(&*git.path));
        let starts = waiting.map(|(path, _)| (path.clone(), cause.clone())).collect();
        Ok(Resolved::Reaction(Box::new(Reaction {
            event: GitEvent::Failure,
            sha: git.sha.clone(),
            starts,
            mark: None,
        })))
    }
}

fn is_broken(run: &Run) -> bool {
    matches!(run.status, RunStatus::Failed | RunStatus::TimedOut)
        && run
            .error
            .as_ref()
            .is_none_or(|error| !NO_VERDICT.iter().chain(&NO_VERDICT_CODES).any(|code| *code == &*error.code))
}

/// The value of `trigger.failure`.
pub(in crate::repositories) async fn describe(
    cluster: &Cluster,
    run: &Run,
    file: &str,
) -> Result<Value, ReadError> {
    let definition = cluster.find_definition(run.definition).await?;
    let failed = definition.and_then(|definition| run.highlights(definition.block(run.block)).failed);
    let report = match &failed {
        Some(failed) => cluster.failed_tests(failed).await?,
        None => None,
    };
    let (code, message) = run.error.as_ref().map_or(("", ""), |error| (&*error.code, &*error.message));
    let mut message = message.to_owned();
    cluster.masks_of(run).await?.hide_in_texts([&mut message]);
    Ok(json!({
        "run": run.id.to_string(), "file": file, "step": failed.as_ref().map_or("", |failed| &*failed.path),
        "code": code, "message": message, "tests": report.unwrap_or_default().failures,
    }))
}
