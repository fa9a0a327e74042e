//! The sessions of Claude Code. Each process forks the conversation of the previous one into a new session.
//! Without checkpoints, the first id follows from the task, the attempt and the working directory, so that a
//! worker can find the conversation of a lost attempt.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use orc_client::{TaskCtx, TaskError};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::conversation::Conversation;
use super::stream::message;
use crate::files::{Listing, invalid, open_inside};
use crate::process::{Folder, Program};

/// With the value 1 in a step's `env`, the conversation stays on the worker.
const KEEP_VARIABLE: &str = "ORC_KEEP_CONVERSATION";
/// A conversation is kept in memory.
const BYTES_MAX: u64 = 256 << 20;

/// What Claude Code stores for one attempt.
pub(super) struct Sessions {
    ctx: TaskCtx,
    dir: PathBuf,
    place: Place,
    /// The session of the latest process.
    current: Option<String>,
    /// The latest state of the conversation. It is empty until the model has answered.
    pub(super) lines: Vec<u8>,
    /// Whether the latest process failed for a reason that a new conversation would meet too.
    pub(super) has_outage: bool,
    conversations: Vec<Conversation>,
    /// The number of lost attempts directly before this one.
    lost: u32,
}

enum Place {
    /// The folder of the attempt, which has the agent's home. The agent can put links into it.
    Confined(PathBuf),
    /// `scratch` takes the output of tools.
    Host { config: PathBuf, scratch: Box<Folder>, is_kept: bool },
}

impl Sessions {
    /// `confined_to` is the folder of the attempt, if the agent runs in a sandbox.
    pub(super) fn new(
        ctx: &TaskCtx,
        dir: &Path,
        env: &[(OsString, OsString)],
        confined_to: Option<&Path>,
        lost: u32,
    ) -> Result<Self, TaskError> {
        let dir = std::path::absolute(dir).unwrap_or_default();
        let is_kept = env.iter().any(|(name, value)| name == KEEP_VARIABLE && value == "1");
        let place = match confined_to {
            Some(folder) => Place::Confined(folder.to_owned()),
            None => Place::Host {
                config: dir.join(config_folder(env)),
                scratch: Box::new(Folder::new()?),
                is_kept,
            },
        };
        Ok(Self {
            ctx: ctx.clone(),
            dir,
            place,
            current: None,
            lines: Vec::new(),
            has_outage: false,
            conversations: Vec::new(),
            lost,
        })
    }

    /// Continues from the newest lost attempt that left an answer on this worker, and returns its number.
    pub(super) fn adopt_lost(&mut self) -> Option<u32> {
        let (attempt, lines) =
            self.of_lost().into_iter().find_map(|(attempt, id)| Some((attempt, self.read(&id).ok()??)))?;
        self.lines = lines;
        Some(attempt)
    }

    /// Names the session of the next process, and gives it the conversation so far.
    pub(super) fn start(&mut self, program: &mut Program, is_findable: bool) -> io::Result<()> {
        let seed = if is_findable && self.current.is_none() {
            self.ctx.task_id().to_owned()
        } else {
            crate::random_name()
        };
        let id = session_id(&seed, self.ctx.attempt(), &self.dir);
        program.argv.extend(["--session-id", id.as_str()].map(OsString::from));
        let (folder, mode) = match &self.place {
            Place::Confined(folder) => {
                program.env.retain(|(name, _)| name != "CLAUDE_CONFIG_DIR");
                program.env.push(("CLAUDE_CONFIG_DIR".into(), folder.join("home/.claude").into()));
                // The user of a container may differ from the worker's. The folder of a sandbox is private.
                (folder.as_path(), 0o644)
            }
            Place::Host { config, scratch, is_kept } => {
                program.env.insert(0, ("CLAUDE_CODE_TMPDIR".into(), scratch.path().into()));
                if !is_kept {
                    self.conversations.push(Conversation::begin(config.clone(), id.clone(), &self.dir));
                }
                (scratch.path(), 0o600)
            }
        };
        if !self.lines.is_empty() {
            let path = folder.join(format!("conversation-{}.jsonl", crate::random_name()));
            File::options().write(true).create_new(true).mode(mode).open(&path)?.write_all(&self.lines)?;
            program.argv.extend([OsString::from("--resume"), path.into(), "--fork-session".into()]);
        }
        self.current = Some(id);
        Ok(())
    }

    /// Reads what the latest process has written. Returns whether the model has answered since the last call.
    pub(super) fn refresh(&mut self) -> io::Result<bool> {
        let Some(lines) = self.current.as_ref().map(|id| self.read(id)).transpose()?.flatten() else {
            return Ok(false);
        };
        let has_answered = last_answer(&lines) != last_answer(&self.lines);
        (self.has_outage, self.lines) = (ends_with_outage(&lines), lines);
        Ok(has_answered)
    }

    /// Removes the conversations of this attempt and of the lost ones from the worker.
    pub(super) fn remove(&mut self) {
        let earlier = Vec::from_iter(self.of_lost().into_iter().map(|(_, id)| id));
        self.conversations.drain(..).for_each(|conversation| conversation.remove(&earlier));
    }

    fn of_lost(&self) -> Vec<(u32, String)> {
        let attempts = (self.ctx.attempt().saturating_sub(self.lost)..self.ctx.attempt()).rev();
        attempts.map(|attempt| (attempt, session_id(self.ctx.task_id(), attempt, &self.dir))).collect()
    }

    /// Returns `None` if the session has no answer, and so nothing to continue.
    fn read(&self, id: &str) -> io::Result<Option<Vec<u8>>> {
        let projects = match &self.place {
            Place::Confined(folder) => open_inside(folder, Path::new("home/.claude/projects"), false),
            Place::Host { config, .. } => File::open(config.join("projects")),
        };
        let projects = match projects {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            projects => projects?,
        };
        let listing = Listing::of(projects, &[&format!("*/{id}.jsonl")], &|| false)?;
        let Some((path, entry)) = listing.entries.first_key_value() else { return Ok(None) };
        if entry.bytes > BYTES_MAX {
            let limit = BYTES_MAX >> 20;
            return Err(invalid(format!(
                "the conversation has more than {limit} MiB: use another `session`"
            )));
        }
        let mut content = Vec::new();
        listing.open(path)?.take(entry.bytes).read_to_end(&mut content)?;
        Ok(continuable(&content))
    }
}

/// Drops an unfinished line. It also drops the cost so far, which the next process would report as its own.
fn continuable(content: &[u8]) -> Option<Vec<u8>> {
    let is_cost = |line: &str| line.contains("cost-state") && message(line, "cost-state").is_some();
    let content = String::from_utf8_lossy(content);
    let lines: String =
        content.split_inclusive('\n').filter(|line| line.ends_with('\n') && !is_cost(line)).collect();
    last_answer(lines.as_bytes()).map(|_| lines.into_bytes())
}

/// The id of the model's last answer. Claude Code also writes answers of its own, such as errors of the API.
fn last_answer(lines: &[u8]) -> Option<Value> {
    let answers =
        std::str::from_utf8(lines).ok()?.lines().rev().filter_map(|line| message(line, "assistant"));
    let last = answers.map(Value::Object).find(|answer| answer["message"]["model"] != "<synthetic>")?;
    Some(last["message"]["id"].clone())
}

fn ends_with_outage(lines: &[u8]) -> bool {
    let last = String::from_utf8_lossy(lines).lines().rev().find_map(|line| message(line, "assistant"));
    last.map(Value::Object).is_some_and(|last| {
        last["error"] == "server_error"
            || matches!(last["apiErrorStatus"].as_u64(), Some(401..=404 | 429 | 500..))
    })
}

/// Returns a UUID of version 8.
fn session_id(task: &str, attempt: u32, dir: &Path) -> String {
    let hex = hex::encode(Sha256::digest(format!("{task} {attempt} {}", dir.display())));
    format!("{}-{}-8{}-8{}-{}", &hex[..8], &hex[8..12], &hex[12..15], &hex[15..18], &hex[18..30])
}

/// The folder in which Claude Code keeps its settings and transcripts.
fn config_folder(env: &[(OsString, OsString)]) -> PathBuf {
    let variable = |name: &str| {
        let given = env.iter().rfind(|(own, _)| own == name).map(|(_, value)| value.clone());
        given.or_else(|| std::env::var_os(name)).map(PathBuf::from)
    };
    let home = || variable("HOME").or_else(std::env::home_dir).unwrap_or_default();
    variable("CLAUDE_CONFIG_DIR").unwrap_or_else(|| home().join(".claude"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_conversation_with_an_answer_is_continued_and_its_cost_is_not() {
        let answered = "{\"type\":\"user\"}\n{\"type\":\"assistant\"}\n";
        for (content, expected) in [
            (format!("{answered}{{\"type\":\"cost-state\"}}\n{{\"ty"), Some(answered)),
            ("{\"type\":\"user\"}\n{\"type\":\"assistant\",\"mess".to_owned(), None),
            ("{\"type\":\"assistant\",\"message\":{\"model\":\"<synthetic>\"}}\n".to_owned(), None),
        ] {
            assert_eq!(continuable(content.as_bytes()).as_deref(), expected.map(str::as_bytes), "{content}");
        }
    }
}
