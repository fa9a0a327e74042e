//! Tells a worker the commit of its task, and lets it use that repository while the attempt runs.

use std::{io, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures::{StreamExt, stream};
use orc_api::{ReadRepository, codes, repo_actions::RepoAction};
use orc_domain::{GitEvent, GitOrigin, Rejection, Repository, Rights, Task, Token};
use orc_internal::git_host::HostError;
use orc_services::repositories::{BuiltCommit, RepositoryError, WorkerReport, host_address};
use serde_json::{Map, Value, json};
use warp::{Reply as _, http::header};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `POST /tasks/{id}/checkout`
pub async fn read(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, request): (_, ReadRepository) = (call.task_id()?, call.json()?);
    gateway.current_attempt(&call, Token(request.token)).await?;
    let run = id.step().and_then(|(run, _)| gateway.cluster.run(&run));
    let git = run.as_ref().and_then(|run| run.origin.repository_file());
    let (git, repository) =
        git.and_then(|git| Some((git, gateway.repository_of_commit(git)?))).ok_or_else(|| {
            Refusal::not_found("the task belongs to no connected repository")
                .hint("connect it, and start a new run")
        })?;
    if request.keep {
        let is_kept = gateway.repositories.confirm_commit(id, git).await;
        return Ok(Reply::ready(is_kept.to_string().into_bytes().into_response()));
    }
    let transfer =
        gateway.repositories.read(id, &repository, git, &request).await.map_err(|error| match error {
            // A rejected token may be in the middle of a rotation.
            RepositoryError::Host(HostError::Unavailable { message, .. } | HostError::Token(message)) => {
                Refusal::new(codes::NOT_READY, message)
            }
            RepositoryError::Host(HostError::NotFound(message)) => Refusal::not_found(message),
            other => other.into(),
        })?;
    let pieces = stream::try_unfold(transfer, |mut transfer| async move {
        let piece = transfer.next_piece().await.map_err(io::Error::other);
        piece.map(|piece| piece.map(|piece| (piece, transfer)))
    });
    // The mutex only makes the stream `Sync`.
    let mut pieces = parking_lot::Mutex::new(pieces.boxed());
    let body = stream::poll_fn(move |context| pieces.get_mut().poll_next_unpin(context));
    Ok(Reply::ready(warp::reply::stream(body).into_response())
        .header(header::CONTENT_TYPE, "application/octet-stream"))
}

/// `POST /tasks/{id}/repository`
pub async fn act(gateway: Arc<Gateway>, call: Call) -> Answered {
    let request: RepoAction = call.json()?;
    let task = gateway.current_attempt(&call, Token(request.token)).await?;
    let pack = request.pack.and_then(|pack| STANDARD.decode(pack).ok());
    let commit = request.commit.zip(pack).map(|(sha, pack)| BuiltCommit { sha, pack });
    let report = WorkerReport { commit, parents: request.parents, conflicts: request.conflicts };
    Ok(Reply::json(
        &gateway.repositories.act(&task, report, &gateway.actors()?.proposer, &gateway.logs).await?,
    ))
}

impl Gateway {
    async fn current_attempt(&self, call: &Call, token: Token) -> Result<Arc<Task>, Refusal> {
        let id = call.task_id()?;
        self.cluster.read_barrier().await?;
        self.confirm(&call.caller)?;
        let task = self.cluster.task(&id).filter(|task| task.is_current(token));
        let task = task.ok_or(Rejection::StaleAttempt { task: id, token })?;
        self.check_assignee(&call.caller, &task)?;
        Ok(task)
    }

    /// Adds the facts that no workflow file may choose to the setup of a task.
    pub(super) fn add_commit(&self, setup: &mut Map<String, Value>, git: &GitOrigin) {
        if git.is_fork() {
            setup.insert("confined".to_owned(), true.into());
        }
        if git.tests_agent_commit
            && git.event == GitEvent::PullRequest
            && let Some(Value::Object(sandbox)) = setup.get_mut("sandbox")
        {
            sandbox.insert("ofAgent".to_owned(), true.into());
        }
        if let Some(Value::Object(checkout)) = setup.get_mut("checkout") {
            let repository = self.repository_of_commit(git);
            let url = repository.as_ref().map_or("", |repository| &*repository.settings.clone_url);
            let mut commit = json!({"sha": git.sha, "branch": git.branch, "tag": git.tag, "target": git.target, "url": url});
            commit["repository"] = json!(format!("{}/{}", self.cluster.replica().cluster(), git.repo_id));
            commit["default"] = json!(repository.as_ref().map(|found| &*found.settings.default_branch));
            if git.event.is_review() {
                commit["base"] = json!(git.base);
            }
            if let Some(host) = repository.as_ref().and_then(|repository| host_address(&repository.settings))
            {
                let patterns = Rights::of(git, repository.as_deref()).submodules();
                commit["grant"] = json!({"host": host, "patterns": patterns});
            }
            checkout.insert("commit".to_owned(), commit);
            checkout.remove("clone");
        }
    }

    fn repository_of_commit(&self, git: &GitOrigin) -> Option<Arc<Repository>> {
        self.cluster.repository(&git.repo).filter(|repository| git.is_of(repository))
    }
}
