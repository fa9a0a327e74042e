//! The files of one folder that `orc init` reads, and the commands that it derives from them.

use std::{fmt::Display, fs::File, io::Read, path::PathBuf};

use super::tools::Tool;
use crate::{Failure, args::values};

/// The format of a lock file is stated within this many bytes.
const HEAD_BYTES: u64 = 4096;

pub(super) struct Project<'p> {
    pub(super) root: PathBuf,
    /// Whether `root` is a folder below the repository's.
    pub(super) is_inner: bool,
    /// The paths of the files below `root`, without hidden folders and those of dependencies.
    pub(super) files: Vec<&'p str>,
}

impl Project<'_> {
    pub(super) fn has(&self, name: &str) -> bool {
        self.root.join(name).is_file()
    }

    /// Whether a file at any depth has such a name.
    pub(super) fn has_any(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.files.iter().filter_map(|path| path.rsplit('/').next()).any(is_wanted)
    }

    /// Parses a manifest. Returns `None` if the project has no such file.
    pub(super) fn manifest<T, E: Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Failure> {
        if !self.has(name) {
            return Ok(None);
        }
        let path = self.root.join(name);
        let parsed = parse(&values::read_text(&path)?);
        parsed.map(Some).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
    }

    /// The text of a file of settings. It is empty if the file cannot be read.
    pub(super) fn text(&self, name: &str) -> String {
        let text = self.has(name).then(|| values::read_text(&self.root.join(name)).ok());
        text.flatten().unwrap_or_default()
    }

    /// The beginning of a file, if it can be read.
    pub(super) fn head(&self, name: &str) -> Option<String> {
        let mut bytes = Vec::new();
        File::open(self.root.join(name)).ok()?.take(HEAD_BYTES).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// How one language of a project is installed and tested. A command that stands alone must be plain YAML text.
#[derive(Debug, Default)]
pub(super) struct Recipe {
    pub(super) language: &'static str,
    /// The folder of the commands. It is empty for the root.
    pub(super) folder: String,
    /// The names of the manifests that `test` stands for, in `folder` and in its `members`.
    pub(super) manifests: &'static [&'static str],
    /// The folders of the workspace or the modules, from `folder`. A `*` stands for any text, and `!` excludes.
    pub(super) members: Vec<String>,
    pub(super) install: Vec<String>,
    pub(super) test: String,
    /// The reports that `test` writes.
    pub(super) junit: Option<&'static str>,
    pub(super) tool: Option<Tool>,
    /// The program that the commands need, and that `tools` cannot provide.
    pub(super) program: Option<&'static str>,
    /// The servers from which `install` and `test` download packages.
    pub(super) hosts: Vec<String>,
    pub(super) needs_tags: bool,
    /// Why `test` cannot pass yet.
    pub(super) warning: Option<&'static str>,
    /// Whether `test` would only build the project.
    pub(super) lacks_tests: bool,
}

impl Recipe {
    pub(super) fn new(language: &'static str, manifests: &'static [&'static str], test: String) -> Recipe {
        Recipe { language, manifests, test, ..Recipe::default() }
    }

    /// Whether `test` stands for the manifest with this path from the root.
    pub(super) fn covers(&self, path: &str) -> bool {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let inside = match folder.strip_prefix(&self.folder) {
            Some(rest) if self.folder.is_empty() || rest.is_empty() || rest.starts_with('/') => {
                rest.trim_start_matches('/')
            }
            _ => return false,
        };
        let matches = |pattern: &str| {
            let pattern = pattern.trim_start_matches("./").trim_end_matches('/');
            let mut parts = pattern.split('*');
            let start = parts.next().unwrap_or_default();
            if pattern.contains('*') {
                inside.starts_with(start) && parts.all(|part| inside.contains(part.trim_matches('/')))
            } else {
                start == inside
            }
        };
        let is_member = self.members.iter().any(|member| matches(member))
            && !self.members.iter().filter_map(|member| member.strip_prefix('!')).any(matches);
        self.manifests.contains(&name) && (inside.is_empty() || is_member)
    }
}

/// The texts in a list of a manifest.
pub(super) fn texts(list: &serde_json::Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(|item| item.as_str().map(str::to_owned)).collect()
}

/// The `members` of a workspace of Cargo or uv, without those in its `exclude`.
pub(super) fn members_of(workspace: &serde_json::Value) -> Vec<String> {
    let excluded = texts(&workspace["exclude"]).into_iter().map(|folder| format!("!{folder}"));
    texts(&workspace["members"]).into_iter().chain(excluded).collect()
}
