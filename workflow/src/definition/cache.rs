//! Caches compiled definitions by their source text, so that a workflow is not recompiled for every run.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use orc_domain::ClusterConfig;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{Compiled, Compiler, DefinitionErrors};

/// The maximum number of cached definitions.
const ENTRIES_MAX: usize = 1_000;

type Hash = [u8; 32];

/// A cache of compiled definitions. Definitions include the cluster's defaults, so the cache is cleared when
/// the cluster configuration changes.
#[derive(Default)]
pub struct Definitions {
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    config: Option<Arc<ClusterConfig>>,
    by_text: HashMap<Hash, Arc<Compiled>>,
    by_age: VecDeque<Hash>,
}

impl Cache {
    /// Clears the cache when the configuration changes.
    fn use_config(&mut self, config: &Arc<ClusterConfig>) {
        if !self.config.as_ref().is_some_and(|known| Arc::ptr_eq(known, config)) {
            *self = Cache { config: Some(config.clone()), ..Cache::default() };
        }
    }

    fn insert(&mut self, hash: Hash, compiled: Arc<Compiled>) {
        if self.by_text.insert(hash, compiled).is_none() {
            self.by_age.push_back(hash);
        }
        if self.by_age.len() > ENTRIES_MAX
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.by_text.remove(&oldest);
        }
    }
}

impl Definitions {
    /// Returns the compiled definition for a source text, from the cache if possible.
    pub fn get(&self, text: &str, config: &Arc<ClusterConfig>) -> Result<Arc<Compiled>, DefinitionErrors> {
        self.get_or(Sha256::digest(text).into(), config, || Compiler::new(config).text(text))
    }

    /// Like [`Definitions::get`], but for a stored workflow. The workflow may have been accepted by an
    /// earlier release that had fewer checks.
    pub fn stored(&self, text: &str, config: &Arc<ClusterConfig>) -> Result<Arc<Compiled>, DefinitionErrors> {
        let hash = Sha256::new().chain_update("stored\0").chain_update(text).finalize();
        self.get_or(hash.into(), config, || Compiler::new(config).stored(text))
    }

    fn get_or(
        &self,
        hash: Hash,
        config: &Arc<ClusterConfig>,
        compile: impl FnOnce() -> Result<Compiled, DefinitionErrors>,
    ) -> Result<Arc<Compiled>, DefinitionErrors> {
        {
            let mut cache = self.cache.lock();
            cache.use_config(config);
            if let Some(compiled) = cache.by_text.get(&hash) {
                return Ok(compiled.clone());
            }
        }
        let compiled = Arc::new(compile()?);
        let mut cache = self.cache.lock();
        cache.use_config(config);
        cache.insert(hash, compiled.clone());
        Ok(compiled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_is_compiled_once_for_each_configuration() {
        let definitions = Definitions::default();
        let config = Arc::new(ClusterConfig::default());
        let text = r#"{"name":"a","steps":[{"name":"one","type":"task"}]}"#;
        let first = definitions.get(text, &config).expect("the workflow compiles");
        let again = definitions.get(text, &config).expect("the workflow compiles");
        assert!(Arc::ptr_eq(&first, &again));
        let other =
            Arc::new(ClusterConfig { step_timeout: std::time::Duration::from_secs(1), ..(*config).clone() });
        let changed = definitions.get(text, &other).expect("the workflow compiles");
        assert_ne!(first.definition.id, changed.definition.id);
    }
}
