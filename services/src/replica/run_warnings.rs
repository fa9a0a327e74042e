//! Finds the warnings of a run. They are not stored, but follow from its definition and its repository's grants.

use orc_domain::{Definition, GitOrigin, Repository, Rights, Run};
use orc_raft::error::ReadError;
use orc_workflow::definition::Definitions;

use super::Cluster;

const WARNINGS_MAX: usize = 20;
/// A warning can quote a long name from the file.
const WARNING_CHARS_MAX: usize = 1_000;

impl Cluster {
    /// The child run of a block has none, because it shares the definition of its parent.
    pub async fn run_warnings(&self, run: &Run, definitions: &Definitions) -> Result<Vec<String>, ReadError> {
        let definition = self.find_definition(run.definition).await?;
        let Some(definition) = definition.filter(|_| run.block == 0) else { return Ok(Vec::new()) };
        let mut warnings = Vec::new();
        if let Some(git) = run.origin.repository_file()
            && let Some(repository) = self.repository(&git.repo)
        {
            warnings = missing_grants(git, &repository, &definition);
        }
        if let Ok(compiled) = definitions.stored(definition.source.as_str(), &self.config()) {
            warnings.extend(compiled.warnings.iter().take(WARNINGS_MAX).cloned());
        }
        let cut = |warning: &String| warning.chars().take(WARNING_CHARS_MAX).collect::<String>();
        Ok(warnings.iter().take(WARNINGS_MAX).map(cut).collect())
    }
}

/// A grant is enforced when its step begins, so a handler would be refused only at the first failure. A fork has no
/// grants, and files skip its steps with `if`.
fn missing_grants(git: &GitOrigin, repository: &Repository, definition: &Definition) -> Vec<String> {
    if git.is_fork() || !git.is_of(repository) {
        return Vec::new();
    }
    let (rights, permissions) =
        (Rights::of(git, Some(repository)), definition.options.permissions.as_deref());
    let refused = definition.all_steps().filter_map(|step| {
        let failure = rights.check_step(step, permissions).err()?;
        Some(format!("step `{}` cannot run: {}", step.id, failure.message))
    });
    refused.take(WARNINGS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use orc_domain::{ClusterConfig, RepositorySettings, Sealed, Timestamp, Trust};
    use orc_workflow::definition::Compiler;

    use super::*;

    #[test]
    fn a_handler_without_its_grant_is_named_before_it_runs() {
        let text = "name: CI\ncheckout: true\nsteps: [{ run: x }]\nonFailure: [{ id: alarm, http: 'http://chat.test/' }]";
        let definition = Compiler::new(&ClusterConfig::default()).text(text).unwrap().definition;
        let mut repository = Repository {
            name: "shop".into(),
            id: 0,
            settings: RepositorySettings::default(),
            credentials: Sealed { key_id: "key".into(), bytes: Vec::new() },
            version: 1,
            created_at: Timestamp::default(),
            updated_at: Timestamp::default(),
        };
        let of = |trust: Trust, repository: &Repository| {
            missing_grants(
                &GitOrigin { repo: "shop".into(), trust, ..GitOrigin::default() },
                repository,
                &definition,
            )
        };
        let expected = "step `alarm` cannot run: shop may not use the action `http`: allow it with \
                        `orc repo set shop --grant-actions PATTERN`";
        assert_eq!(of(Trust::Trusted, &repository), [expected]);
        assert_eq!(of(Trust::Fork, &repository), [""; 0]);
        repository.settings.grants.actions.push("http".into());
        assert_eq!(of(Trust::Trusted, &repository), [""; 0]);
    }
}
