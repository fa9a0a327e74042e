//! Reads files with one JSON document per line, and reports errors with their line number.

use std::{
    fmt,
    fs::File,
    io::{BufRead, BufReader},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result};
use serde::{Serialize, de::DeserializeOwned};

/// The maximum number of characters that a report quotes from a line.
const QUOTE_CHARS_MAX: usize = 300;

/// A line in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The file name without its folder.
    pub file: Arc<str>,
    /// The line number, starting at 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.file, self.line)
    }
}

/// How to handle an incomplete last line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TornLine {
    /// Ignore the incomplete line, because the recording process may have been killed while writing it.
    Skipped,
    /// Report an error: the file is incomplete.
    Refused,
}

/// The file name that appears in reports.
pub fn name_of(path: &Path) -> Arc<str> {
    path.file_name().map_or_else(|| "?".into(), |name| name.to_string_lossy().into())
}

/// Reads a file line by line.
///
/// # Errors
/// Fails if a line is not a `T` or if `each` rejects it. The error names the file and line.
pub fn read<T: DeserializeOwned>(
    path: &Path,
    torn: TornLine,
    mut each: impl FnMut(Place, T) -> Result<()>,
) -> Result<()> {
    let file = name_of(path);
    let opened = File::open(path).with_context(|| format!("{} cannot be opened", path.display()))?;
    let (mut reader, mut text, mut line) = (BufReader::new(opened), Vec::new(), 0);
    loop {
        text.clear();
        line += 1;
        let place = Place { file: file.clone(), line };
        let length =
            reader.read_until(b'\n', &mut text).with_context(|| format!("{place} cannot be read"))?;
        if length == 0 {
            return Ok(());
        }
        match serde_json::from_slice(&text) {
            Ok(document) => each(place.clone(), document).with_context(|| place.to_string())?,
            Err(_) if torn == TornLine::Skipped && !text.ends_with(b"\n") => return Ok(()),
            Err(error) => return Err(error).with_context(|| place.to_string()),
        }
    }
}

/// Reads a file that contains one JSON document.
///
/// # Errors
/// Fails if the file cannot be read or does not contain a `T`.
pub fn read_whole<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = std::fs::read(path).with_context(|| format!("{} cannot be read", path.display()))?;
    serde_json::from_slice(&text).with_context(|| name_of(path).to_string())
}

/// A line quoted in a report. Long lines are truncated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Quote {
    /// The file and line, such as `history-1.jsonl:17`.
    pub at: String,
    pub text: String,
}

impl Quote {
    pub fn new(place: &Place, document: &impl Serialize) -> Quote {
        let whole = serde_json::to_string(document).unwrap_or_else(|error| error.to_string());
        let mut text: String = whole.chars().take(QUOTE_CHARS_MAX).collect();
        if text.len() < whole.len() {
            text.push('…');
        }
        Quote { at: place.to_string(), text }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::testing::Folder;

    fn check(text: &str, torn: TornLine) -> Result<Vec<(usize, Value)>> {
        let folder = Folder::new("lines");
        folder.write("a.jsonl", text);
        let mut found = Vec::new();
        read(&folder.path().join("a.jsonl"), torn, |place, value| {
            found.push((place.line, value));
            Ok(())
        })?;
        Ok(found)
    }

    #[test]
    fn lines_are_numbered_from_one() {
        let found = check("1\n2\n", TornLine::Refused).expect("two documents");
        assert_eq!(found, [(1, 1.into()), (2, 2.into())]);
    }

    #[test]
    fn a_torn_last_line_is_skipped_where_its_writer_may_be_killed() {
        assert_eq!(check("1\n{\"a\":", TornLine::Skipped).expect("one document").len(), 1);
        assert!(check("1\n{\"a\":", TornLine::Refused).is_err());
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        let error = check("1\n{\"a\":\n2\n", TornLine::Skipped).expect_err("the second line is invalid");
        assert!(format!("{error:#}").starts_with("a.jsonl:2"), "{error:#}");
    }

    #[test]
    fn long_lines_are_cut() {
        let quoted = Quote::new(&Place { file: "a".into(), line: 1 }, &"x".repeat(1000));
        assert_eq!(quoted.text.chars().count(), QUOTE_CHARS_MAX + 1);
    }
}
