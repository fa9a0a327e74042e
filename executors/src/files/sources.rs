//! The files of a checkout. A cache neither stores nor replaces them, because a run must test its own commit.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Patterns;

#[derive(Clone, Default)]
pub(crate) struct Sources {
    /// The paths from the root of the checkout.
    files: Arc<HashSet<PathBuf>>,
    /// The folder of the checkout in which the paths of a cache start.
    base: PathBuf,
}

impl Sources {
    /// Zero bytes separate the paths in `list`.
    pub(crate) fn new(list: &[u8]) -> Self {
        let files = list.split(|byte| *byte == 0).map(|path| PathBuf::from(OsStr::from_bytes(path)));
        Self { files: Arc::new(files.collect()), base: PathBuf::new() }
    }

    pub(crate) fn seen_from(&self, base: &Path) -> Self {
        Self { files: self.files.clone(), base: base.to_owned() }
    }

    pub(crate) fn may_match(&self, patterns: &Patterns) -> bool {
        let mut prefixes = patterns.included.iter().map(|pattern| self.base.join(&pattern.prefix));
        prefixes.any(|prefix| self.files.iter().any(|file| file.starts_with(&prefix)))
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        if self.files.is_empty() {
            return false;
        }
        let path = self.base.join(path);
        path.starts_with(".git") || self.files.contains(&path)
    }
}
