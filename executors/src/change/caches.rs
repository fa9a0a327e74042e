//! Recognizes the files that a tool compares with their sources before it uses them. They can stay for a check.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::files::Listing;

pub(super) const BYTECODE: &str = "__pycache__";
/// `CACHEDIR.TAG` says nothing about the files beside it, because any program can write there.
const NAMES: [&str; 6] =
    ["CACHEDIR.TAG", ".rustc_info.json", ".cargo-lock", ".pytest_cache", ".mypy_cache", ".ruff_cache"];
/// The intermediate files of Cargo. It links the final programs again, so a stale one does not stay.
const CARGO_BUILDS: [&str; 4] = [".fingerprint", "deps", "incremental", "build"];
/// Cargo writes these last into an unpacked crate and into the output of a build script. It notices no later edit.
const SEALS: [&str; 2] = [".cargo-ok", "root-output"];

pub(super) struct Caches<'a> {
    roots: BTreeSet<&'a Path>,
    /// The folders with a file that is newer than their seal.
    edited: BTreeSet<&'a Path>,
}

impl<'a> Caches<'a> {
    pub(super) fn of(listing: &'a Listing, keeps_builds: bool) -> Self {
        let (mut roots, mut edited) = (BTreeSet::new(), BTreeSet::new());
        for (path, entry) in &listing.entries {
            let Some((folder, name)) = path.parent().zip(path.file_name()) else { continue };
            let is_among = |names: &[&str]| names.iter().any(|known| name == *known);
            let is_build =
                is_among(&CARGO_BUILDS) && listing.entries.contains_key(&folder.join(".fingerprint"));
            if is_among(&NAMES) || (is_build && keeps_builds) || is_checked_bytecode(listing, path) {
                roots.insert(path.as_path());
            } else if is_among(&SEALS) {
                let later = listing.entries.range(folder.to_owned()..);
                let mut inside = later.take_while(|(path, _)| path.starts_with(folder));
                if inside.any(|(_, file)| !file.kind.is_dir() && file.changed_at > entry.changed_at) {
                    edited.insert(folder);
                } else if is_of_crates(folder) {
                    roots.insert(folder);
                }
            }
        }
        Self { roots, edited }
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        let is_in = |folders: &BTreeSet<&Path>| path.ancestors().any(|part| folders.contains(part));
        is_in(&self.roots) && !is_in(&self.edited)
    }
}

/// Whether a path in a home belongs to the crates that Cargo has downloaded.
pub(super) fn is_of_crates(path: &Path) -> bool {
    path.starts_with(".cargo/registry") || path.starts_with(".cargo/git")
}

/// The source of a file of bytecode. Both leave together, because Python can import the folder that would remain.
pub(super) fn source_of(path: &Path) -> Option<PathBuf> {
    let folder = path.parent().filter(|folder| folder.ends_with(BYTECODE))?;
    let module = path.file_name()?.to_str()?.strip_suffix(".pyc")?.split('.').next()?;
    Some(folder.with_file_name(format!("{module}.py")))
}

fn is_checked_bytecode(listing: &Listing, path: &Path) -> bool {
    /// The flags of PEP 552 with which Python does not look at the source.
    const UNCHECKED: u8 = 1;
    let mut header = [0; 5];
    source_of(path).is_some_and(|source| listing.entries.contains_key(&source))
        && listing.open(path).and_then(|mut file| file.read_exact(&mut header)).is_ok()
        && header[4] != UNCHECKED
}
