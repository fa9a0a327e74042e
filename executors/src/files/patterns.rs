//! The glob patterns that select the files of an artifact or a cache.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobMatcher};

use super::{about, invalid, names, open_below};

#[derive(Default)]
pub(crate) struct Patterns {
    pub(super) included: Vec<Pattern>,
    excluded: Vec<Pattern>,
}

pub(super) struct Pattern {
    pub(super) text: String,
    /// Brackets are read both as a set of characters and literally, as in `app/[id]/*`.
    globs: Vec<GlobMatcher>,
    /// The leading names that contain no wildcard.
    pub(super) prefix: PathBuf,
    /// The greatest number of names in a matching path.
    depth: usize,
    /// Whether the pattern continues after the prefix, if only with a slash.
    enters_prefix: bool,
}

impl Patterns {
    pub(crate) fn new(texts: &[String]) -> io::Result<Self> {
        let mut patterns = Self::default();
        for text in texts {
            let (list, glob) = match text.strip_prefix('!') {
                Some(glob) => (&mut patterns.excluded, glob),
                None => (&mut patterns.included, text.as_str()),
            };
            list.push(Pattern::new(glob).map_err(about(Path::new(text)))?);
        }
        Ok(patterns)
    }

    /// Shortens `out/**` and `out/*.o` to `out`. A pattern that names no folder, such as `*.o`, is dropped.
    pub(super) fn without_contents(self) -> io::Result<Self> {
        let folders = self.included.iter().filter_map(|pattern| {
            let mut text = pattern.text.as_str();
            while let Some((folder, _)) = text.rsplit_once('/').filter(|(_, name)| name.starts_with('*')) {
                text = folder;
            }
            (text.contains('/') || !text.starts_with('*')).then(|| Pattern::new(text))
        });
        Ok(Self { included: folders.collect::<io::Result<_>>()?, excluded: self.excluded })
    }

    pub(super) fn includes(&self, path: &Path) -> bool {
        self.included.iter().any(|pattern| pattern.matches(path))
    }

    pub(super) fn excludes(&self, path: &Path) -> bool {
        self.excluded.iter().any(|pattern| pattern.matches(path))
    }

    /// Whether the path or a folder around it matches, and neither is excluded.
    pub(crate) fn selects(&self, path: &Path) -> bool {
        let around = || path.ancestors().filter(|path| !path.as_os_str().is_empty());
        around().any(|path| self.includes(path)) && !around().any(|path| self.excludes(path))
    }

    /// Whether a pattern spells out this path as a folder, as in `result/` and `result/**`.
    pub(crate) fn names_folder(&self, path: &Path) -> bool {
        self.included.iter().any(|Pattern { prefix, enters_prefix, .. }| {
            prefix.starts_with(path) && (*enters_prefix || prefix != path)
        })
    }

    /// Whether the patterns select this path, or spell it out as a folder.
    pub(crate) fn reaches(&self, path: &Path) -> bool {
        self.selects(path) || self.names_folder(path)
    }

    /// Whether the folder lacks each path with which a pattern begins.
    pub(crate) fn are_absent_in(&self, folder: &File) -> bool {
        self.included.iter().all(|pattern| {
            let opened = folder.try_clone().and_then(|folder| open_below(folder, &pattern.prefix, false));
            opened.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        })
    }

    /// Whether a path inside this folder can match. Other folders need not be read.
    pub(super) fn may_match_inside(&self, folder: &Path) -> bool {
        self.included.iter().any(|Pattern { prefix, depth, .. }| {
            (folder.starts_with(prefix) || prefix.starts_with(folder)) && folder.iter().count() < *depth
        })
    }
}

impl Pattern {
    fn new(text: &str) -> io::Result<Self> {
        if text.is_empty() || text.starts_with("~/") {
            return Err(invalid("a pattern names files inside the working directory, such as dist/**"));
        }
        let names: Vec<&str> = names(Path::new(text))?.into_iter().filter_map(|name| name.to_str()).collect();
        let prefix: PathBuf =
            names.iter().take_while(|name| !name.contains(['*', '?', '[', '{', '\\'])).collect();
        let enters_prefix =
            text.ends_with('/') || text.ends_with("/.") || prefix.iter().count() < names.len();
        let text = if names.is_empty() { "*".to_owned() } else { names.join("/") };
        let compile = |text: &str| {
            let glob = GlobBuilder::new(text).literal_separator(true).empty_alternates(true).build();
            glob.map(|glob| glob.compile_matcher()).map_err(|error| invalid(error.kind().to_string()))
        };
        let literal = text.contains('[').then(|| compile(&text.replace('[', "[[]")).ok()).flatten();
        Ok(Self {
            globs: match literal {
                Some(literal) => compile(&text).into_iter().chain([literal]).collect(),
                None => vec![compile(&text)?],
            },
            prefix,
            enters_prefix,
            depth: if text.contains("**") { usize::MAX } else { names.len() },
            text,
        })
    }

    pub(super) fn matches(&self, path: &Path) -> bool {
        path == Path::new(&self.text) || self.globs.iter().any(|glob| glob.is_match(path))
    }
}
