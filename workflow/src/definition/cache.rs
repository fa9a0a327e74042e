//! Caches compiled definitions by their source text, so that a workflow is not recompiled for every run.

use std::sync::Arc;

use orc_domain::{ClusterConfig, Rules};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{Compiled, Compiler, DefinitionErrors};
use crate::cache::BoundedCache;

const BYTES_MAX: usize = 64 << 20;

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
    by_text: BoundedCache<Hash, Arc<Compiled>, BYTES_MAX>,
}

impl Cache {
    /// Clears the cache when the configuration changes.
    fn use_config(&mut self, config: &Arc<ClusterConfig>) {
        if !self.config.as_ref().is_some_and(|known| Arc::ptr_eq(known, config)) {
            *self = Cache { config: Some(config.clone()), ..Cache::default() };
        }
    }
}

impl Definitions {
    /// Returns the compiled definition for a source text, from the cache if possible.
    pub fn get(
        &self,
        text: &str,
        config: &Arc<ClusterConfig>,
        rules: Rules,
    ) -> Result<Arc<Compiled>, DefinitionErrors> {
        self.get_or(hash_of(text, rules), config, || Compiler::new(config).under(rules).text(text))
    }

    /// Like [`Definitions::get`], but compiles nothing.
    pub fn cached(&self, text: &str, config: &Arc<ClusterConfig>, rules: Rules) -> Option<Arc<Compiled>> {
        self.find(&hash_of(text, rules), config)
    }

    /// Like [`Definitions::get`], but for a stored workflow. The workflow may have been accepted by an
    /// earlier release that had fewer checks. Propose the stored definition, never this copy.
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
        if let Some(compiled) = self.find(&hash, config) {
            return Ok(compiled);
        }
        let compiled = Arc::new(compile()?);
        let bytes = memory_bytes(&compiled);
        let mut cache = self.cache.lock();
        cache.use_config(config);
        cache.by_text.insert(hash, compiled.clone(), bytes);
        Ok(compiled)
    }

    fn find(&self, hash: &Hash, config: &Arc<ClusterConfig>) -> Option<Arc<Compiled>> {
        let mut cache = self.cache.lock();
        cache.use_config(config);
        cache.by_text.get(hash)
    }
}

fn hash_of(text: &str, rules: Rules) -> Hash {
    Sha256::new().chain_update(rules.number().to_be_bytes()).chain_update(text).finalize().into()
}

/// An estimate. The parts that it leaves out are no larger than the source text.
fn memory_bytes(compiled: &Compiled) -> usize {
    let Compiled { definition, inputs, labels, secrets, triggers, warnings, .. } = compiled;
    // Each warning has a copy with its position.
    let texts = warnings.iter().chain(warnings).chain(secrets).map(String::as_str);
    let texts = texts.chain(labels.iter().flat_map(|(name, value)| [&**name, &**value]));
    let texts = texts.chain(triggers.cron.iter().map(|cron| cron.inputs.as_str()));
    definition.memory_bytes() + inputs.memory_bytes() + texts.map(|text| 48 + text.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_is_compiled_once_for_each_configuration() {
        let definitions = Definitions::default();
        let config = Arc::new(ClusterConfig::default());
        let text = r#"{"name":"a","steps":[{"name":"one","type":"task"}]}"#;
        let first = definitions.get(text, &config, Rules::V5).expect("the workflow compiles");
        let again = definitions.get(text, &config, Rules::V5).expect("the workflow compiles");
        assert!(Arc::ptr_eq(&first, &again));
        assert!(definitions.cached(text, &config, Rules::V5).is_some_and(|it| Arc::ptr_eq(&first, &it)));
        assert!(definitions.cached(text, &config, Rules::V4).is_none());
        let older = definitions.get(text, &config, Rules::V4).expect("the workflow compiles");
        assert_eq!([&first, &older].map(|it| it.definition.rules_min()), [Rules::V5, Rules::V0]);
        let other =
            Arc::new(ClusterConfig { step_timeout: std::time::Duration::from_secs(1), ..(*config).clone() });
        let changed = definitions.get(text, &other, Rules::V5).expect("the workflow compiles");
        assert_ne!(first.definition.id, changed.definition.id);
    }

    #[test]
    fn the_size_of_an_entry_includes_copies_and_parsed_defaults() {
        let (long, steps) = ("x".repeat(10_000), vec![json!({"run": "true"}); 100]);
        let template = json!({"t": {"steps": [{"emit": {"type": "a", "data": long}}]}});
        for mut document in [
            json!({"steps": steps, "env": {"A": long}}),
            json!({"steps": steps, "defaults": {"retry": {"on": vec!["A"; 700]}}}),
            json!({"steps": steps, "inputs": {"a": {"default": vec![json!({"a": 0}); 2_000]}}}),
            json!({"steps": vec![json!({"uses": "t"}); 100], "templates": template}),
        ] {
            document["name"] = "a".into();
            let compiled = Compiler::new(&ClusterConfig::default()).text(&document.to_string()).unwrap();
            let bytes = memory_bytes(&compiled);
            assert!((1_000_000..5_000_000).contains(&bytes), "{bytes}");
        }
    }
}
