//! Finds the warnings of a run. They are not stored, but follow from its definition and its repository's grants.

use std::{sync::Arc, time::Duration};

use orc_api::repo_actions::{LAND, PLAN};
use orc_domain::{
    ClusterConfig, Definition, DefinitionId, Failure, GitOrigin, Permissions, Repository, Rights, Run,
    StepDef,
};
use orc_raft::error::ReadError;
use orc_workflow::{BoundedCache, definition::Compiler};
use parking_lot::Mutex;

use super::Cluster;

const WARNINGS_MAX: usize = 20;
/// A warning can quote a long name from the file.
const WARNING_CHARS_MAX: usize = 1_000;
const CACHE_BYTES_MAX: usize = 4 << 20;
/// After this time, a run is shown without the compiler's warnings. A later request finds them in the cache.
const COMPILE_WAIT_MAX: Duration = Duration::from_millis(500);

impl Cluster {
    /// The child run of a block has none, because it shares the definition of its parent.
    pub async fn run_warnings(&self, run: &Run) -> Result<Vec<String>, ReadError> {
        if run.block != 0 {
            return Ok(Vec::new());
        }
        let (git, cached) = (run.origin.repository_file(), self.warning_cache.get(run.definition));
        if let (None, Some(cached)) = (git, &cached) {
            return Ok(cached.to_vec());
        }
        let Some(definition) = self.find_definition(run.definition).await? else { return Ok(Vec::new()) };
        let grants = git.and_then(|git| {
            let repository = self.repository(&git.repo)?;
            Some(missing_grants(git, &repository, &definition))
        });
        let of_file = match cached {
            Some(cached) => cached,
            None => self.warning_cache.clone().fill(definition, self.config()).await.unwrap_or_default(),
        };
        Ok(shortened(grants.iter().flatten().chain(of_file.iter())))
    }
}

/// The compiler's warnings by definition. It is separate from the cache of compiled workflows, so that reading old
/// runs does not evict the workflows that start new ones.
#[derive(Default)]
pub(super) struct WarningCache {
    by_definition: Mutex<BoundedCache<[u8; 16], Arc<Vec<String>>, CACHE_BYTES_MAX>>,
    /// Readers of runs occupy at most one thread with the compiler.
    compiler: Arc<tokio::sync::Mutex<()>>,
}

impl WarningCache {
    fn get(&self, id: DefinitionId) -> Option<Arc<Vec<String>>> {
        self.by_definition.lock().get(&id.0)
    }

    async fn fill(
        self: Arc<Self>,
        definition: Arc<Definition>,
        config: Arc<ClusterConfig>,
    ) -> Option<Arc<Vec<String>>> {
        let filled = async move {
            let turn = self.compiler.clone().lock_owned().await;
            // The thread keeps the turn, because it continues when the request has ended.
            let work = move || {
                let warnings = self.get(definition.id).unwrap_or_else(|| self.compile(&definition, &config));
                drop(turn);
                warnings
            };
            orc_runtime::blocking(work).await.ok()
        };
        tokio::time::timeout(COMPILE_WAIT_MAX, filled).await.ok().flatten()
    }

    /// A source that no longer compiles has no warnings. That result is cached too.
    fn compile(&self, definition: &Definition, config: &ClusterConfig) -> Arc<Vec<String>> {
        let compiled = Compiler::new(config).stored(definition.source.as_str());
        let warnings = Arc::new(shortened(compiled.iter().flat_map(|compiled| &compiled.warnings)));
        let bytes = warnings.iter().map(String::len).sum();
        self.by_definition.lock().insert(definition.id.0, warnings.clone(), bytes);
        warnings
    }
}

fn shortened<'w>(warnings: impl Iterator<Item = &'w String>) -> Vec<String> {
    warnings.take(WARNINGS_MAX).map(|warning| warning.chars().take(WARNING_CHARS_MAX).collect()).collect()
}

/// A grant is enforced when its step begins, so a handler would be refused only at the first failure. A fork has no
/// grants, and files skip its steps with `if`.
pub(crate) fn missing_grants(
    git: &GitOrigin,
    repository: &Repository,
    definition: &Definition,
) -> Vec<String> {
    if (git.is_fork() && !git.event.is_review()) || !git.is_of(repository) {
        return Vec::new();
    }
    let (rights, permissions) =
        (Rights::of(git, Some(repository)), definition.options.permissions.as_deref());
    let refused = definition.all_steps().filter_map(|step| {
        let failure = check_grant(rights, step, permissions).err()?;
        Some(format!("step `{}` cannot run: {}", step.id, failure.message))
    });
    refused.take(WARNINGS_MAX).collect()
}

/// Adds the check that a node makes at each call of `repo.land` or `repo.plan` to that of the rules.
pub(crate) fn check_grant(
    rights: Rights<'_>,
    step: &StepDef,
    permissions: Option<&Permissions>,
) -> Result<(), Failure> {
    if let Some(action) = step.action().filter(|action| [LAND, PLAN].contains(&&***action)) {
        rights.check_named_action(action)?;
    }
    rights.check_step(step, permissions)
}

#[cfg(test)]
mod tests {
    use orc_domain::{RepositorySettings, Sealed, Timestamp, Trust};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reader_does_not_wait_for_a_busy_compiler_and_a_definition_is_compiled_once() {
        let (cache, config) = (Arc::new(WarningCache::default()), Arc::new(ClusterConfig::default()));
        let text = "name: W\nsteps: [{ run: x, env: { A-B: 1 } }]";
        let definition = Compiler::new(&config).text(text).unwrap().definition;
        let fill = || cache.clone().fill(definition.clone(), config.clone());
        let turn = cache.compiler.lock().await;
        assert_eq!(fill().await, None);
        drop(turn);
        let (first, second) = (fill().await.unwrap(), fill().await.unwrap());
        assert!(first[0].contains("`A-B`") && Arc::ptr_eq(&first, &second), "{first:?}");
    }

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

        let text = "name: Land\nsteps: [{ action: repo.land, with: { change: {} } }]";
        let landing = Compiler::new(&ClusterConfig::default()).text(text).unwrap().definition;
        let git = GitOrigin { repo: "shop".into(), trust: Trust::Trusted, ..GitOrigin::default() };
        for (grant, count) in [("repo.*", 1), ("**", 1), ("repo.land", 0)] {
            repository.settings.grants.actions.push(grant.into());
            assert_eq!(missing_grants(&git, &repository, &landing).len(), count, "{grant}");
        }
    }
}
