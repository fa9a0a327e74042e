//! Decides which runs get identity tokens, and what the tokens say about them. See decision 107.

use alloc::{format, string::String};

use crate::{GitOrigin, HostKind, Repository, RunId, State, Text};

/// The facts that an identity token states. A workflow file cannot set them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeploymentIdentity {
    pub subject: String,
    pub audience: Text,
    pub environment: Text,
    pub git: GitOrigin,
    /// The top-level run.
    pub run: RunId,
    pub approved_by: Option<Text>,
}

/// Why a run gets no identity token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoIdentity {
    #[error("the run has ended")]
    Ended,
    #[error("a stored workflow gets no identity token: move the step into the repository's file")]
    NotOfFile,
    #[error("a fork gets no identity token, so skip the step with `if: \"!git.fork\"`")]
    Fork,
    #[error("only a deployment gets an identity token: give the step an `environment`")]
    NoEnvironment,
    #[error(
        "the environment `{0}` was removed, or no longer allows this branch or tag: see `orc repo env list`"
    )]
    Excluded(Text),
    #[error(
        "the environment has no audience: run `orc repo env set {repo} {environment} --audience AUDIENCE`"
    )]
    NoAudience { repo: Text, environment: Text },
    #[error("the cluster does not know the host's id of the repository yet: push a commit")]
    NoHostId,
}

impl State {
    /// The identity of the nearest deployment around a live run.
    pub fn identity_of(&self, run: RunId) -> Result<DeploymentIdentity, NoIdentity> {
        let run = self.runs.get(&run).ok_or(NoIdentity::Ended)?;
        let git = run.origin.repository_file().ok_or(NoIdentity::NotOfFile)?;
        if git.is_fork() {
            return Err(NoIdentity::Fork);
        }
        let nearest =
            self.with_ancestors(run).find_map(|around| Some((around, around.environment()?.clone())));
        let (deployment, environment) = nearest.ok_or(NoIdentity::NoEnvironment)?;
        // The deployment may have started under wider settings.
        let row =
            self.environment_for(git, &environment).filter(|row| row.protection.allows(self.rules(), git));
        let Some((row, repository)) = row.zip(self.repositories.get(&git.repo)) else {
            return Err(NoIdentity::Excluded(environment));
        };
        let Some(audience) = row.audience.clone() else {
            return Err(NoIdentity::NoAudience { repo: git.repo.clone(), environment });
        };
        Ok(DeploymentIdentity {
            subject: repository.subject_of(&environment).ok_or(NoIdentity::NoHostId)?,
            audience,
            environment,
            git: git.clone(),
            run: self.top_level(run).id,
            approved_by: deployment.approved_by.clone(),
        })
    }
}

impl Repository {
    /// The `sub` of an environment's identity tokens. It has an id, because a name can pass to another repository.
    pub fn subject_of(&self, environment: &str) -> Option<String> {
        let id = match self.settings.host {
            HostKind::Git => format!("orc-{}", self.id),
            _ => format!("{}", self.settings.id_on_host?),
        };
        Some(format!("repo:{}@{id}:environment:{environment}", self.name))
    }
}
