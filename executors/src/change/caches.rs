//! Recognizes the files that their tool makes again when they are missing. A check may run without prepared ones.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::inventory::has_ending;
use crate::files::Listing;

pub(super) const BYTECODE: &str = "__pycache__";
const ENDINGS: [&str; 7] = [BYTECODE, ".cache", ".vite", ".vitest", ".gradle", ".egg-info", ".pytest_cache"];
const CARGO_BUILDS: [&str; 4] = [".fingerprint", "deps", "incremental", "build"];
/// One of these lies beside them. Newer versions of Cargo keep the fingerprints inside `build`.
const CARGO_MARKS: [&str; 2] = [".fingerprint", ".cargo-lock"];

pub(super) struct Caches<'a> {
    listing: &'a Listing,
    tagged: BTreeSet<&'a Path>,
}

impl<'a> Caches<'a> {
    pub(super) fn of(listing: &'a Listing) -> Self {
        let tags = listing.entries.keys().filter(|path| path.ends_with("CACHEDIR.TAG"));
        // Some tools also tag a virtual environment.
        let tagged = tags.filter_map(|path| path.parent()).filter(|folder| {
            folder.file_name().is_some() && !listing.entries.contains_key(&folder.join("pyvenv.cfg"))
        });
        Self { listing, tagged: tagged.collect() }
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        path.ancestors().any(|part| self.tagged.contains(part) || has_ending(part, &ENDINGS))
            || path.ends_with(".git/index")
            || is_intermediate(self.listing, path)
    }
}

/// Bytecode and the intermediate files of Cargo are too many to hash.
pub(super) fn is_intermediate(listing: &Listing, path: &Path) -> bool {
    path.ancestors().any(|part| {
        part.ends_with(BYTECODE)
            || (CARGO_BUILDS.iter().any(|name| part.ends_with(name))
                && CARGO_MARKS.iter().any(|mark| listing.entries.contains_key(&part.with_file_name(mark))))
    })
}

/// The source of a file of bytecode. Both leave together, because Python can import the folder that would remain.
pub(super) fn source_of(path: &Path) -> Option<PathBuf> {
    let folder = path.parent().filter(|folder| folder.ends_with(BYTECODE))?;
    let module = path.file_name()?.to_str()?.strip_suffix(".pyc")?.split('.').next()?;
    Some(folder.with_file_name(format!("{module}.py")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_folder_is_intermediate_only_in_a_layout_of_cargo() {
        for (mark, expected) in [(".fingerprint", true), (".cargo-lock", true), ("Makefile", false)] {
            let folder = tempfile::tempdir().unwrap();
            std::fs::write(folder.path().join(mark), "").unwrap();
            let root = std::fs::File::open(folder.path()).unwrap();
            let listing = Listing::of(root, &["*"], &|| false).unwrap();
            assert_eq!(is_intermediate(&listing, Path::new("build/serde/1f/out/a")), expected, "{mark}");
        }
    }
}
