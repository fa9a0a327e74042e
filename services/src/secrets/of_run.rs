//! Selects the secrets of a run by its origin and its level of trust.

use std::{iter::successors, sync::Arc};

use orc_domain::{GitOrigin, Role, Run, SecretScope, Text, Trust};

use super::{Absence, KnownSecrets};
use crate::replica::Cluster;

impl KnownSecrets {
    /// The value that a task of this run gets. The error tells the user how to provide it.
    pub(super) fn of_run(&self, cluster: &Cluster, run: &Run, name: &str) -> Result<&str, String> {
        let stored = run.origin.trusted_workflow();
        let own = || self.get(name, stored).map_err(|absence| absence.hint(name));
        let Some(git) = run.origin.git.as_deref() else { return own() };
        let of_commit = || self.of_commit(git, environment(cluster, run).as_deref(), name);
        // Any stored workflow can listen to a repository's events. Only a call passes on its secrets.
        match (stored, run.origin.workflow.is_none() || is_called(cluster, run)) {
            (_, true) if !is_passed(cluster, run, name) => stored.and_then(|_| own().ok()).ok_or_else(|| {
                format!(
                    "to pass it on, add {name} to `secrets` of each `workflow` step that leads to this run"
                )
            }),
            (Some(_), true) => own().or_else(|hint| of_commit().map_err(|_| hint)),
            (Some(_), false) => own(),
            (None, true) => of_commit(),
            (None, false) => {
                Err("a workflow that another branch starts or triggers gets no secrets".to_owned())
            }
        }
    }

    fn of_commit(&self, git: &GitOrigin, environment: Option<&str>, name: &str) -> Result<&str, String> {
        let repo = &git.repo;
        if git.is_fork() {
            return Err(r#"a fork gets no secrets, so skip the step with `if: "!git.fork"`"#.to_owned());
        }
        if self.rows.repositories.get(repo).is_none_or(|row| row.id != git.repo_id) {
            return Err(format!("the repository {repo} was removed"));
        }
        let is_trusted = git.trust == Trust::Trusted;
        let row =
            |environment: Option<&str>| self.rows.secrets.get(&SecretScope::key(repo, environment, name));
        let of_repository =
            row(None).filter(|row| is_trusted || row.scope.as_ref().is_some_and(|scope| scope.for_branches));
        let Some(row) = environment.and_then(|_| row(environment)).or(of_repository) else {
            return Err(advice(git, environment, name));
        };
        self.values.get(&row.name).map(|value| &**value).ok_or_else(|| Absence::Unreadable.hint(&row.name))
    }
}

/// Names the narrowest setting that provides a secret. With `--branches`, every user who can push could read it.
fn advice(git: &GitOrigin, environment: Option<&str>, name: &str) -> String {
    let set = format!("orc secret set {name} --repo {}", git.repo);
    match environment {
        Some(environment) => format!("to give it to this run, use `{set} --environment {environment}`"),
        None if git.trust == Trust::Trusted => format!("to give it to this run, use `{set}`"),
        None if git.tag.is_some() => format!(
            "this tag is not trusted, so it gets no secret of `{set}`. Protect the tag on the host, trust it with \
             `orc repo set {0} --tags PATTERN`, and start it again with `orc repo run {0} --ref TAG`",
            git.repo
        ),
        None => format!("to give it to this run and to every user who can push, use `{set} --branches`"),
    }
}

/// The nearest environment around a run whose checks have passed.
pub(crate) fn environment(cluster: &Cluster, run: &Run) -> Option<Text> {
    run.environment().cloned().or_else(|| ancestors(cluster, run).find_map(|run| run.environment().cloned()))
}

/// Whether the file of a commit waits for this run.
fn is_called(cluster: &Cluster, run: &Run) -> bool {
    ancestors(cluster, run).any(|run| run.origin.repository_file().is_some())
}

/// Whether each call above a run either lists the secret or has no list.
fn is_passed(cluster: &Cluster, run: &Run, name: &str) -> bool {
    let Some(parent) = &run.parent else { return true };
    let Some(caller) = cluster.run(&parent.run) else { return true };
    if let Role::Step(place) = parent.role {
        let Some(definition) = cluster.definition(&caller.definition) else { return false };
        let Some(step) = definition.block(caller.block).get(usize::from(place)) else { return false };
        if step
            .options
            .passed_secrets
            .as_ref()
            .is_some_and(|list| list.iter().all(|listed| &**listed != name))
        {
            return false;
        }
    }
    is_passed(cluster, &caller, name)
}

fn ancestors(cluster: &Cluster, run: &Run) -> impl Iterator<Item = Arc<Run>> {
    let above = move |run: &Run| cluster.run(&run.parent.as_ref()?.run);
    successors(above(run), move |run| above(run))
}
