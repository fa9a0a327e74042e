//! Finds the prepared files that an agent has deleted or overwritten. The worker has no copy of them, and a check could
//! pass because it misses them, as with a test that an earlier step has generated. See decision 098.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::inventory::outermost;
use crate::files::Listing;

/// Each checkpoint carries these names.
const NAMES_BYTES_MAX: usize = 1 << 20;
const HASH_CHARS_MIN: usize = 8;

/// The paths of a folder that the first agent found, without those of the commit and of caches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Needed {
    named: BTreeSet<PathBuf>,
    /// Includes the paths beyond the limit for names.
    count: usize,
}

/// The needed paths that a folder lacks once the agent's files are moved away.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lost {
    /// Each has the outermost path around it in which no file stays.
    paths: Vec<(PathBuf, PathBuf)>,
    has_unnamed: bool,
}

impl Needed {
    pub(super) fn of(paths: &[&Path]) -> Self {
        let mut bytes = 0;
        let named = paths.iter().filter_map(|path| path.to_str()).take_while(|path| {
            bytes += path.len();
            bytes <= NAMES_BYTES_MAX
        });
        Self { named: named.map(PathBuf::from).collect(), count: paths.len() }
    }

    /// `intact` has the needed paths that have not changed, and `others` the paths of the commit.
    pub(super) fn lost(&self, intact: &[&Path], others: &BTreeSet<&Path>) -> Lost {
        let mut used: BTreeSet<&Path> = intact.iter().flat_map(|path| path.ancestors()).collect();
        used.extend(others.iter().copied().chain([Path::new("")]));
        let paths =
            self.named.iter().filter_map(|path| Some((path.clone(), outermost(path, &used)?.to_owned())));
        let unnamed_count = intact.iter().filter(|path| !self.named.contains(**path)).count();
        Lost { paths: paths.collect(), has_unnamed: self.named.len() + unnamed_count < self.count }
    }
}

impl Lost {
    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty() && !self.has_unnamed
    }

    /// The paths that the check has not made again. In a folder that it has rebuilt as a whole, a name with another
    /// hash counts too.
    pub(super) fn missing(&self, list: impl FnOnce() -> io::Result<Listing>) -> Vec<PathBuf> {
        let listing = if self.paths.is_empty() { None } else { list().ok() };
        let entries = listing.iter().flat_map(|listing| &listing.entries);
        let (mut present, mut shapes) = (BTreeSet::new(), BTreeSet::new());
        for (file, _) in entries.filter(|(_, entry)| !entry.kind.is_dir()) {
            present.extend(file.ancestors());
            shapes.insert(without_hashes(file));
        }
        let missing = self.paths.iter().filter(|(path, whole)| {
            !present.contains(path.as_path()) && (path == whole || !shapes.contains(&without_hashes(path)))
        });
        missing.map(|(path, _)| path.clone()).chain(self.has_unnamed.then(|| PathBuf::from("…"))).collect()
    }
}

/// A build may name a file after its content, as in `main.1f3a9c0e.js` and `index-Bx_k3-aZ.js`.
fn without_hashes(path: &Path) -> String {
    let is_hash = |word: &str| {
        word.len() >= HASH_CHARS_MIN
            && word.contains(|letter: char| letter.is_ascii_digit() || letter.is_ascii_uppercase())
    };
    let text = path.to_string_lossy();
    let parts = text.split(['/', '.']).map(|part| {
        let endings = part.rmatch_indices('-').map(|(index, _)| index + 1).chain([0]);
        let split = endings.map(|start| part.split_at(start)).find(|(_, ending)| is_hash(ending));
        split.map_or_else(|| part.to_owned(), |(name, hash)| format!("{name}#{}", hash.len()))
    });
    Vec::from_iter(parts).join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_beyond_the_limit_for_names_is_noticed() {
        let long = "a".repeat(NAMES_BYTES_MAX);
        let paths = [long.as_str(), "b"].map(Path::new);
        let is_intact = |count| Needed::of(&paths).lost(&paths[..count], &BTreeSet::new()).is_empty();
        assert_eq!([1, 2].map(is_intact), [false, true]);
    }
}
