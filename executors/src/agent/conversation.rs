//! Removes the conversations that Claude Code stores, because prompts and tool results can contain secrets.
//!
//! An attempt locks a marker in Claude Code's folder, which names its session and working directory. If the
//! worker dies, the marker tells other attempts that the session is not one of a person.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::files::remove_tree;

const MARKER_PREFIX: &str = "orc-session-";
const SESSION_ID_BYTES: usize = 36;
/// How long after its start a lost attempt can be continued.
const LOST_RETENTION: Duration = Duration::from_hours(7 * 24);

/// The stored conversation of a running attempt. Dropping this value keeps it for the next attempt.
pub(super) struct Conversation {
    config: PathBuf,
    session: String,
    _marker: Option<File>,
}

impl Conversation {
    /// `config` is Claude Code's folder, and `dir` is the agent's working directory.
    pub(super) fn begin(config: PathBuf, session: String, dir: &Path) -> Self {
        let mark = || -> io::Result<File> {
            DirBuilder::new().recursive(true).mode(0o700).create(&config)?;
            let mut marker = File::create(config.join(format!("{MARKER_PREFIX}{session}")))?;
            // On a file system without locks, the existence of `dir` protects the session.
            marker.lock().ok();
            marker.write_all(dir.as_os_str().as_encoded_bytes())?;
            Ok(marker)
        };
        let marker = mark().inspect_err(|error| {
            tracing::warn!(folder = %config.display(), %error, "a conversation will stay if its attempt is lost");
        });
        Self { config, session, _marker: marker.ok() }
    }

    /// Removes this conversation, those of the task's `earlier` sessions, and those that cannot be continued.
    pub(super) fn remove(self, earlier: &[String]) {
        remove_session(&self.config, &self.session);
        for (name, marker) in entries(&self.config) {
            if let Some(session) = name.strip_prefix(MARKER_PREFIX).filter(|id| id.len() == SESSION_ID_BYTES)
                && is_obsolete(&marker, earlier.iter().any(|id| id == session)).unwrap_or(false)
            {
                remove_session(&self.config, session);
            }
        }
    }
}

fn is_obsolete(marker: &Path, has_successor: bool) -> io::Result<bool> {
    let file = File::open(marker)?;
    if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return Ok(false);
    }
    let is_old = file.metadata()?.modified()?.elapsed().is_ok_and(|age| age > LOST_RETENTION);
    // A new marker is empty until it is locked.
    let dir = OsString::from_vec(fs::read(marker)?);
    Ok(has_successor || is_old || (!dir.is_empty() && !fs::exists(dir)?))
}

/// Claude Code names a session's files after its id, in `projects/PROJECT` and in folders such as `tasks`.
fn remove_session(config: &Path, session: &str) {
    let (projects, mut is_gone) = (config.join("projects"), true);
    for (_, folder) in entries(&projects).chain(entries(config)) {
        for (_, path) in entries(&folder).filter(|(name, _)| name.contains(session)) {
            let removed = if path.is_dir() { remove_tree(&path) } else { fs::remove_file(&path) };
            if let Some(error) = removed.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
                tracing::warn!(path = %path.display(), %error, "a part of a conversation stays");
                is_gone = false;
            } else if folder.starts_with(&projects) {
                // This fails while the project has other files.
                fs::remove_dir(&folder).ok();
            }
        }
    }
    if is_gone {
        fs::remove_file(config.join(format!("{MARKER_PREFIX}{session}"))).ok();
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn only_conversations_that_no_attempt_can_continue_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let (config, gone) = (folder.path(), folder.path().join("gone"));
        let id = |name: &str| format!("{name:-<SESSION_ID_BYTES$}");
        let project = |name: &str| config.join("projects").join(name);
        let names = ["own", "earlier", "homeless", "old", "lost", "running", "personal"];
        for name in names {
            fs::create_dir_all(project(name).join(id(name)).join("subagents")).unwrap();
            fs::write(project(name).join(id(name) + ".jsonl"), "").unwrap();
        }
        let begin = |name, dir: &Path| Conversation::begin(config.to_owned(), id(name), dir);
        let lose = |name, dir: &Path| {
            let marker = begin(name, dir)._marker.unwrap();
            marker.unlock().unwrap();
            marker
        };
        lose("earlier", config);
        lose("homeless", &gone);
        lose("old", config).set_modified(SystemTime::UNIX_EPOCH).unwrap();
        lose("lost", config);
        let _running = begin("running", &gone);

        begin("own", config).remove(&[id("earlier")]);
        let kept = Vec::from_iter(names.into_iter().filter(|name| project(name).exists()));
        assert_eq!(kept, ["lost", "running", "personal"]);
        assert_eq!(entries(config).filter(|(name, _)| name.starts_with(MARKER_PREFIX)).count(), 2);
    }
}
