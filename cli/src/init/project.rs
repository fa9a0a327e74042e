//! The files of the project that `orc init` reads, and the commands that it derives from them.

use std::{fmt::Display, fs::File, io::Read, path::Path};

use crate::{Failure, args::values};

/// The format of a lock file is stated within this many bytes.
const HEAD_BYTES: u64 = 4096;

pub(super) struct Project<'p> {
    pub(super) root: &'p Path,
}

impl Project<'_> {
    pub(super) fn has(&self, name: &str) -> bool {
        self.root.join(name).is_file()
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
    pub(super) install: Vec<String>,
    pub(super) test: String,
    /// The report that `test` writes.
    pub(super) junit: Option<&'static str>,
    /// An example of an entry in `tools`.
    pub(super) tool: Option<String>,
    /// The servers from which `install` and `test` download packages.
    pub(super) hosts: Vec<String>,
    pub(super) needs_tags: bool,
    /// Why `test` cannot pass yet.
    pub(super) warning: Option<&'static str>,
}

impl Recipe {
    pub(super) fn new(language: &'static str, test: String) -> Recipe {
        Recipe { language, test, ..Recipe::default() }
    }
}

/// Chooses a version for `tools` from a range such as `>=20.1` or `^18 || ^20`. It is the first number of the range,
/// unless the range has no upper bound and includes `usual`.
pub(super) fn version_in(range: &str, usual: u32) -> u32 {
    let mut numbers =
        range.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse::<u32>().ok());
    match numbers.next() {
        Some(first) if range.contains('>') && !range.contains('<') => first.max(usual),
        Some(first) if !range.trim_start().starts_with(['<', '!']) => first,
        Some(_) | None => usual,
    }
}
