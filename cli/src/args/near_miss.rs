//! Suggests a command for a word that is none: by its meaning first, and otherwise by its spelling.

use std::ffi::OsString;

use clap::{
    CommandFactory, Error,
    error::{ContextKind, ContextValue},
};

use crate::Cli;

/// Commands, each with the words that other tools have for it.
const SYNONYMS: [(&str, &[&str]); 4] = [
    ("validate", &["lint", "check", "verify"]),
    ("init", &["new", "create", "setup"]),
    ("run", &["start", "exec", "trigger", "test"]),
    ("runs list", &["ps", "jobs", "builds", "pipelines"]),
];
/// Shorter names are the abbreviations that stay valid as aliases. `ui` and `ls` resemble too many words.
const SUGGESTED_BYTES_MIN: usize = 3;

pub(super) fn improve(mut error: Error, words: &[OsString]) -> Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand).cloned() else {
        return error;
    };
    let mut similar = match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(similar)) => similar,
        _ => Vec::new(),
    };
    similar.retain(|name| name.len() >= SUGGESTED_BYTES_MIN);
    if words.get(1).is_some_and(|first| first.to_str() == Some(word.as_str()))
        && let Some(meant) = by_meaning(&word)
    {
        similar = vec![meant];
    }
    if !similar.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
    }
    error
}

fn by_meaning(word: &str) -> Option<String> {
    if let Some((command, _)) = SYNONYMS.into_iter().find(|(_, words)| words.contains(&word)) {
        return Some(command.to_owned());
    }
    let tree = Cli::command();
    ["runs", "workflow"].into_iter().find_map(|parent| {
        let inner = tree.find_subcommand(parent)?.find_subcommand(word)?;
        (inner.get_name() == word || word == "ls").then(|| format!("{parent} {}", inner.get_name()))
    })
}
