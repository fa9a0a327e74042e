//! Reads of environments, and of the runs that wait for an approval to start.

use crate::{Environment, GitOrigin, Run, State, Text, WorkerTokens};

impl State {
    pub fn environment(&self, repo: &str, name: &str) -> Option<&Environment> {
        self.environments.get(&Environment::key(repo, name))
    }

    /// The environments of a repository, sorted by name.
    pub fn environments_of<'a>(&'a self, repo: &str) -> impl Iterator<Item = &'a Environment> + use<'a> {
        self.environments.range(Environment::key(repo, "")..Environment::key(repo, "~")).map(|(_, row)| row)
    }

    /// A run of a removed repository finds no environment of a later one with the same name.
    pub(crate) fn environment_for(&self, git: &GitOrigin, name: &str) -> Option<&Environment> {
        let repository = self.repositories.get(&git.repo).filter(|row| git.is_of(row))?;
        self.environment(&repository.name, name)
    }

    pub fn worker_tokens(&self, repo: &str) -> WorkerTokens {
        self.environments_of(repo).filter_map(|row| Some((row.name.clone(), row.workers.clone()?))).collect()
    }

    /// The nearest environment around a run that has its own workers, and the name of their token.
    pub(crate) fn reservation(&self, run: &Run) -> Option<(&Text, &Text)> {
        let git = run.origin.git.as_deref()?;
        self.with_ancestors(run).find_map(|around| {
            let row = self.environment_for(git, around.environment()?)?;
            Some((&row.name, row.workers.as_ref()?))
        })
    }

    /// The runs of a repository that have a [`Run::held_step`], each with its commit.
    pub(crate) fn held_runs(&self, repo_id: u64) -> impl Iterator<Item = (&Run, &GitOrigin)> {
        self.approvals_with_commit().filter_map(move |(id, _)| {
            let run = self.runs.get(&id)?;
            let git = run.origin.git.as_deref().filter(|git| git.repo_id == repo_id)?;
            run.held_step().map(|_| (run, git))
        })
    }
}
