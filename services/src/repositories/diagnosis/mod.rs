//! `orc repo check`: finds out whether the files of a default branch can run, before an agent is paid.

mod files;
mod findings;
mod host;
mod keys;
mod landing;
mod workers;

use std::sync::Arc;

use orc_actors::CoordinatorHandle;
use orc_api::RepoChecks;
use orc_domain::{Component, Repository, RuleChange, State, Text};
use orc_internal::git_host::HostError;
use orc_workflow::definition::Compiler;

use super::{
    Repositories, RepositoryError,
    intake::files::{Source, off_thread},
    reference,
};
use files::Files;
use findings::Findings;
use host::Host;

impl Repositories {
    /// Changes nothing, except that it may create the labels of `issue` triggers.
    pub async fn diagnose(
        &self,
        repository: &Repository,
        creates_labels: bool,
        coordinator: &CoordinatorHandle,
    ) -> Result<RepoChecks, RepositoryError> {
        let mut findings = Findings::new(&repository.name);
        match self.run_checks(repository, creates_labels, coordinator, &mut findings).await {
            Ok(()) => {}
            Err(RepositoryError::Host(error)) => findings.refused("token", &error),
            Err(error @ RepositoryError::Credentials(_)) => {
                findings.refused("token", &HostError::Token(error.to_string()));
            }
            Err(RepositoryError::UnknownRef(branch)) => {
                findings.fail("files", format!("the branch {branch} has no commit"), "push the project");
            }
            Err(error) => return Err(error),
        }
        Ok(findings.into_report())
    }

    /// Ends at an error that prevents the remaining checks.
    async fn run_checks(
        &self,
        repository: &Repository,
        creates_labels: bool,
        coordinator: &CoordinatorHandle,
        findings: &mut Findings,
    ) -> Result<(), RepositoryError> {
        let (hosts, remote) = (&**self.hosts()?, self.confirmed_remote(repository).await?);
        let (name, sha) = self.find_ref(repository, &remote, None, None).await?;
        let source = Source { cluster: &self.cluster, hosts, remote: &remote };
        let all = match source.read(&sha).await {
            Err(HostError::Invalid(message)) => {
                findings.fail("files", message, "change the files, and push them");
                return Ok(());
            }
            all => all?,
        };
        let branch = name.strip_prefix(reference::BRANCHES).unwrap_or(&name).to_owned();
        let (config, rules) = (self.cluster.config(), self.cluster.rules());
        let has_agent_workers = rules.has(RuleChange::AgentWorkersTestCommits);
        let files = off_thread(move || Files::new(branch, all, &Compiler::new(&config).under(rules))).await?;
        files.check(repository, findings);

        let host = Host { hosts, remote: &remote, files: &files };
        host.check_tests(&sha, findings).await;
        host.check_results(&sha, findings).await;
        host.check_names(&sha, findings).await;
        let repo = repository.name.clone();
        let awaited = move |state: &State| -> Vec<Text> {
            state.environments_of(&repo).flat_map(|row| row.after.iter().cloned()).collect()
        };
        let awaited = self.cluster.inspect(awaited).await?;
        host.check_awaited_names(&sha, &awaited, findings).await;
        host.check_token(findings).await;
        host.check_merges(findings).await;
        host.check_rules(findings).await;
        host.check_formalities(&sha, findings).await;
        host.check_secrets(&repository.settings, &sha, findings).await;
        host.check_tracker(repository, findings).await;
        host.check_labels(creates_labels, findings).await;
        self.check_hook(repository, &host, findings).await;

        let components = self.cluster.inspect(all_components).await?;
        let name = repository.name.clone();
        let tokens = self.cluster.inspect(move |state| state.worker_tokens(&name)).await?;
        let demands = workers::demands(&files, repository, &tokens, has_agent_workers);
        let with_key = workers::check(&demands, repository, &components, findings);
        keys::check(coordinator, &with_key, findings).await;
        Ok(())
    }
}

fn all_components(state: &State) -> Vec<Arc<Component>> {
    state.components.iter().filter_map(|(id, _)| state.components.share(id)).collect()
}
