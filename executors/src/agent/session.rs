//! Lets Claude Code continue the session of a lost attempt. A session's id follows from the task, the attempt
//! and the working directory, so a worker can look for the transcript without having seen the attempt.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;

use super::conversation::Conversation;
use crate::process::{Folder, Program};

/// Replaces the prompt, which the transcript already contains.
const CONTINUE: &str = "Your process was interrupted, and your last actions may be missing from this \
    conversation. Check the current state, finish the task, and give the final answer in the form that was \
    asked for.";

/// With the value 1 in a step's `env`, the conversation stays on the worker.
const KEEP_VARIABLE: &str = "ORC_KEEP_CONVERSATION";

/// What Claude Code stores for one attempt.
pub(super) struct Session {
    /// `None` if the step keeps its conversation.
    conversation: Option<Conversation>,
    /// The sessions of the task's lost attempts.
    earlier: Vec<String>,
    /// Takes the output of tools. The attempt's own folder may be the working directory.
    _scratch: Folder,
}

impl Session {
    /// Names the attempt's session, and looks for the transcripts of the `lost` attempts before it.
    pub(super) async fn begin(program: &mut Program, ctx: &TaskCtx, lost: u32) -> Result<Self, TaskError> {
        let dir = program.dir.as_deref().and_then(|dir| std::path::absolute(dir).ok()).unwrap_or_default();
        let config = dir.join(config_folder(program));
        let id = |attempt| session_id(ctx.task_id(), attempt, &dir);
        program.argv.extend(["--session-id".into(), id(ctx.attempt()).into()]);
        let earlier = Vec::from_iter((ctx.attempt().saturating_sub(lost)..ctx.attempt()).rev().map(id));
        if lost > 0 {
            resume(program, ctx, config.join("projects"), earlier.clone()).await;
        }
        let scratch = Folder::new()?;
        program.env.insert(0, ("CLAUDE_CODE_TMPDIR".into(), scratch.path().into()));
        let is_kept = program.env.iter().any(|(name, value)| name == KEEP_VARIABLE && value == "1");
        let conversation = (!is_kept).then(|| Conversation::begin(config, id(ctx.attempt()), &dir));
        Ok(Self { conversation, earlier, _scratch: scratch })
    }

    /// Removes the conversation, unless the next attempt may continue it.
    pub(super) async fn end(self, ctx: &TaskCtx) {
        if let Some(conversation) = self.conversation.filter(|_| !ctx.is_lost()) {
            ctx.alive_while(spawn_blocking(move || conversation.remove(&self.earlier))).await.ok();
        }
    }
}

/// Continues the first of `sessions` that has a transcript. They begin with that of the previous attempt.
async fn resume(program: &mut Program, ctx: &TaskCtx, projects: PathBuf, sessions: Vec<String>) {
    let mut candidates = (0..ctx.attempt()).rev().zip(sessions);
    let search = spawn_blocking(move || candidates.find(|(_, id)| has_transcript(&projects, id)));
    let Ok(Some((attempt, earlier))) = ctx.alive_while(search).await else {
        let why = "the lost attempt left no transcript for this worker and folder";
        return ctx.log_to(&LogStream::Stderr, format!("starting a new session: {why}"));
    };
    ctx.log_to(&LogStream::Stderr, format!("continuing the session of attempt {attempt}"));
    // A fork has its own transcript. The lost attempt may still write to the old one on a cut-off worker.
    program.argv.extend(["--resume", &earlier, "--fork-session"].map(OsString::from));
    program.input = CONTINUE.into();
}

/// Returns a UUID of version 8.
fn session_id(task: &str, attempt: u32, dir: &Path) -> String {
    let hex = format!("{:x}", Sha256::digest(format!("{task} {attempt} {}", dir.display())));
    format!("{}-{}-8{}-8{}-{}", &hex[..8], &hex[8..12], &hex[12..15], &hex[15..18], &hex[18..30])
}

/// The folder in which Claude Code keeps its settings and transcripts.
fn config_folder(program: &Program) -> PathBuf {
    let variable = |name: &str| {
        let given = program.env.iter().rfind(|(own, _)| own == name).map(|(_, value)| value.clone());
        given.or_else(|| std::env::var_os(name)).map(PathBuf::from)
    };
    let home = || variable("HOME").or_else(std::env::home_dir).unwrap_or_default();
    variable("CLAUDE_CONFIG_DIR").unwrap_or_else(|| home().join(".claude"))
}

/// Whether a session has a transcript with an answer. Without one, there is nothing to continue.
fn has_transcript(projects: &Path, session: &str) -> bool {
    let folders = fs::read_dir(projects).into_iter().flatten().flatten();
    let files = folders.filter_map(|folder| File::open(folder.path().join(format!("{session}.jsonl"))).ok());
    let mut lines = files.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    lines.any(|line| super::stream::message(&line, "assistant").is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_transcript_with_an_answer_from_the_same_folder_is_continued() {
        let projects = tempfile::tempdir().expect("a folder");
        let id = |attempt, dir: &str| session_id("task_1", attempt, Path::new(dir));
        let write = |id: String, text: &str| {
            fs::create_dir_all(projects.path().join("-work")).expect("a folder");
            fs::write(projects.path().join(format!("-work/{id}.jsonl")), text).expect("a file");
        };
        write(id(1, "/work"), "{\"type\":\"user\"}\n{\"type\":\"assistant\"}\n{\"ty");
        write(id(2, "/work"), "{\"type\":\"user\"}\n{\"type\":\"assistant\",\"mess");
        let found = [id(1, "/work"), id(2, "/work"), id(3, "/work"), id(1, "/other")];
        assert_eq!(found.map(|id| has_transcript(projects.path(), &id)), [true, false, false, false]);
    }
}
