//! The change that an agent made to a repository, as a value that steps pass on.

use serde::{Deserialize, Serialize};

use crate::ArtifactRef;

/// A shorter secret could occur in a patch by chance.
const SECRET_BYTES_MIN: usize = 8;

/// The difference between a commit and the files that an agent left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Change {
    /// The commit that the agent began with, or the last commit that `change.onto` has merged.
    pub base: String,
    /// The commits that the step's `change.onto` has merged into the agent's files, in that order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<String>,
    /// The Git tree that results if the patch is applied to `base`.
    pub tree: String,
    /// All changed files. A renamed file appears as one deleted and one added file.
    pub files: Vec<ChangedFile>,
    /// An artifact whose only file is `change.patch`, in the format of `git diff --binary`.
    pub patch: ArtifactRef,
    /// New files and folders that `.gitignore` keeps out of the change, although a check may have used them.
    #[serde(default)]
    pub ignored: Vec<String>,
}

impl Change {
    /// The name of the artifact `patch`.
    pub const ARTIFACT: &str = "orc.change";
    /// The name of the file in the artifact `patch`.
    pub const PATCH_FILE: &str = "change.patch";
    /// The highest size limit that a step can set for its patch.
    pub const PATCH_BYTES_MAX: u64 = 32 << 20;

    /// Creates a change whose lists are empty.
    pub fn new(base: impl Into<String>, tree: impl Into<String>, patch: ArtifactRef) -> Self {
        Self {
            base: base.into(),
            parents: Vec::new(),
            tree: tree.into(),
            files: Vec::new(),
            patch,
            ignored: Vec::new(),
        }
    }

    /// Finds the patch in the content of the artifact `patch`, which is a tar archive with a single header.
    #[must_use]
    pub fn patch_in(archive: &[u8]) -> Option<&[u8]> {
        let (header, content) = archive.split_at_checked(512)?;
        header.strip_prefix(Self::PATCH_FILE.as_bytes())?.strip_prefix(b"\0")?;
        let size = std::str::from_utf8(&header[124..135]).ok()?;
        content.get(..usize::from_str_radix(size, 8).ok()?)
    }

    /// Takes pairs of a name and a value, and returns the name of a value that the added lines of `patch` contain.
    pub fn added_secret<'s>(
        patch: &[u8],
        mut secrets: impl Iterator<Item = (&'s str, &'s str)>,
    ) -> Option<&'s str> {
        let patch = String::from_utf8_lossy(patch);
        let added: String = patch.split_inclusive('\n').filter_map(|line| line.strip_prefix('+')).collect();
        secrets
            .find(|(_, value)| value.len() >= SECRET_BYTES_MIN && added.contains(value))
            .map(|(name, _)| name)
    }
}

/// One file of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ChangedFile {
    /// The path from the root of the repository.
    pub path: String,
    /// `added`, `modified` or `deleted`.
    pub status: String,
    /// The number of added lines.
    pub additions: u64,
    /// The number of removed lines.
    pub deletions: u64,
    /// Whether the file is not text, and so has no lines to count.
    #[serde(default)]
    pub binary: bool,
    /// The earlier path of an added file that was renamed. The numbers of lines then count only its edit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}
