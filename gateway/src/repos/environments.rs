//! `/repos/{repo}/environments`: the targets of a repository's deployments.

use std::sync::Arc;

use orc_api::{EnvironmentView, Page, SetEnvironment, codes};
use orc_domain::{
    HostKind, ProtectionChange, Repository, RepositoryCommand, RepositoryRejection, State, Text,
};
use orc_services::render::environment::view;
use orc_workflow::definition::repository::is_host_workflow_path;

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /repos/{repo}/environments`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let repo = gateway.repository(&call).await?;
    let read = move |state: &State| -> Vec<EnvironmentView> {
        state.environments_of(&repo.name).map(|row| view(&repo, row)).collect()
    };
    let items = gateway.cluster.inspect(read).await?;
    Ok(Reply::json(&Page { items, next_cursor: None, total: None, total_is_exact: None }))
}

/// `PUT /repos/{repo}/environments/{environment}`
pub async fn set(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (name, environment) = names(&call)?;
    let body: SetEnvironment = call.json_or_default()?;
    gateway.check_ref_patterns("/branches", body.branches.as_deref()).await?;
    gateway.check_ref_patterns("/tags", body.tags.as_deref()).await?;
    if let Some(paths) = body.after.as_ref().filter(|paths| !paths.is_empty()) {
        check_workflows(&*gateway.repository(&call).await?, paths)?;
    }
    let [branches, tags, approvers, after] = [body.branches, body.tags, body.approvers, body.after]
        .map(|list| list.map(|list| list.into_iter().map(Text::from).collect::<Vec<_>>()));
    if body.workers.is_some() {
        check_chooses_workers(&gateway, &call)?;
    }
    let [workers, audience] = [body.workers, body.audience].map(|text| text.map(Text::from));
    let change = ProtectionChange { branches, tags, approvers, workers, audience, after };
    let command = match (body.release, name.clone(), environment.clone()) {
        (false, name, environment) => RepositoryCommand::SetEnvironment { name, environment, change },
        (true, ..) if change != ProtectionChange::default() => {
            return Err(Refusal::invalid("/release", "a release changes no setting: make two calls"));
        }
        (true, name, environment) => RepositoryCommand::ReleaseEnvironment { name, environment },
    };
    let accepted = gateway.command(&call, command.into()).await?;
    gateway.cluster.wait_applied(accepted.rev).await?;
    let removed = RepositoryRejection::EnvironmentUnknown(environment.clone());
    let read = move |state: &State| {
        Some(view(state.repositories.get(&name)?, state.environment(&name, &environment)?))
    };
    let found = gateway.cluster.inspect(read).await?;
    Ok(Reply::json(&found.ok_or(removed)?).rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /repos/{repo}/environments/{environment}`
pub async fn remove(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (name, environment) = names(&call)?;
    gateway.cluster.read_barrier().await?;
    let key = (name.clone(), environment.clone());
    let workers = move |state: &State| state.environment(&key.0, &key.1)?.workers.clone();
    if gateway.cluster.inspect(workers).await?.is_some() {
        check_chooses_workers(&gateway, &call)?;
    }
    let accepted =
        gateway.command(&call, RepositoryCommand::RemoveEnvironment { name, environment }.into()).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

fn check_workflows(repository: &Repository, paths: &[String]) -> Result<(), Refusal> {
    if !matches!(repository.settings.host, HostKind::Gitea | HostKind::GitHub) {
        return Err(Refusal::invalid(
            "/after",
            "`after` needs the workflows of GitHub Actions or Gitea Actions",
        ));
    }
    match paths.iter().find(|path| !is_host_workflow_path(path)) {
        Some(path) => Err(Refusal::invalid(
            "/after",
            format!("`{path:.80}` is no workflow of the host: write a path such as .github/workflows/ci.yml"),
        )),
        None => Ok(()),
    }
}

/// The administrator of one repository could otherwise take over the workers of another, or deploy on shared ones.
fn check_chooses_workers(gateway: &Gateway, call: &Call) -> Result<(), Refusal> {
    if call.caller.is_limited() {
        let detail =
            "a token for repositories may not choose workers, or remove an environment that has them";
        let refusal = Refusal::new(codes::FORBIDDEN, detail);
        gateway.deny(&call.caller, refusal.hint("ask an operator of the cluster"))?;
    }
    Ok(())
}

fn names(call: &Call) -> Result<(Text, Text), Refusal> {
    Ok((Text::from(&*call.param("repo")?), Text::from(&*call.param("environment")?)))
}
