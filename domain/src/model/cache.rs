//! Caches step outputs for reuse by later runs. The oldest outputs are evicted when the cache is full.

use serde::{Deserialize, Serialize};

use crate::model::ids::{Json, RunId, StepIx, Text, Timestamp};

/// The label that stores the value of a workflow's `cache.scope` for a run.
pub const CACHE_SCOPE_LABEL: &str = "orc.cacheScope";

impl crate::Run {
    /// The scope of the runs that this run calls, starts or triggers. A file must not write the shared caches
    /// of a stored workflow by starting it.
    pub fn passed_cache_scope(&self) -> Option<Text> {
        self.labels
            .get(CACHE_SCOPE_LABEL)
            .cloned()
            .or_else(|| self.origin.is_file().then(|| "orc.file".into()))
    }
}

/// Separates the file caches of runs that have one workflow name but differ in trust. See decision 062.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheScope {
    /// Whether the caller of the run supplied its definition.
    pub is_file: bool,
    /// `None` for the shared caches, which runs with a scope may read but not write.
    pub name: Option<Text>,
    /// Set for the file of a commit. See [`Repository::id`](crate::Repository::id).
    pub repo_id: Option<u64>,
    /// See [`GitOrigin::has_granted_submodules`](crate::GitOrigin::has_granted_submodules).
    pub has_granted_submodules: bool,
}

impl CacheScope {
    pub(crate) fn is_shared(&self) -> bool {
        !self.is_file && self.name.is_none()
    }
}

crate::stored::layout! {
    CacheScope;
    fixed: is_file [name];
    4 since V5: repo_id;
    5 since V6: has_granted_submodules;
}

/// A hash of the step's identity, its work, and the value of its `cache.key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CacheKey(pub [u8; 16]);

impl CacheKey {
    /// For the file of a commit, the first half of a key is the hash of the work, and the second half that of
    /// the ref. Returns the key of the trusted runs and that of the ref, which always differ. The last two
    /// bits keep the runs with granted submodules apart from all others.
    pub(crate) fn shared_and_own(self, has_granted_submodules: bool) -> [CacheKey; 2] {
        let bits = u128::from_be_bytes(self.0);
        let work = bits & !u128::from(u64::MAX);
        let keys =
            if has_granted_submodules { [work | 0b010, (bits & !1) | 0b110] } else { [work, bits | 1] };
        keys.map(|bits| CacheKey(bits.to_be_bytes()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CachedOutput {
    pub output: Json,
    /// The run that produced the output.
    pub run: RunId,
    pub at: Timestamp,
    /// The order of eviction: the log index at which the output was cached, or [`Self::RANK_LESS_TRUSTED`].
    pub rank: u64,
}

impl CachedOutput {
    pub const RANK_LESS_TRUSTED: u64 = 0;
    /// Maximum number of cached outputs.
    pub const COUNT_MAX: usize = 10_000;
    /// Maximum size of all cached outputs together.
    pub const BYTES_MAX: usize = 64 * 1024 * 1024;

    /// Estimates the memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        128 + self.output.as_str().len()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheEvent {
    /// The cache had no output for this key. The step is executed, and its output will be cached.
    Missed { run: RunId, step: StepIx, key: CacheKey },
    /// The step reuses a cached output.
    Hit {
        run: RunId,
        step: StepIx,
        /// The run that produced the output.
        from: RunId,
    },
    /// The step's output was stored in the cache.
    Kept { run: RunId, step: StepIx, key: CacheKey },
}

impl CacheEvent {
    pub fn step(&self) -> (RunId, StepIx) {
        match self {
            CacheEvent::Missed { run, step, .. }
            | CacheEvent::Hit { run, step, .. }
            | CacheEvent::Kept { run, step, .. } => (*run, *step),
        }
    }
}
