//! Stores an agent's conversation and folder while it works, and decides how an attempt continues from them.
//! The conversation is read before the folder and stored after it, so it reports no work that the folder lacks.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use orc_client::wire::{Checkpoint, LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use orc_internal::json_text;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use tokio::time::Instant;

use super::session::Sessions;
use crate::change::{STARTS, private_folder};
use crate::checkpoint::{self, Settings, StoredFolder, read_optional, read_section, write_section};
use crate::files::{Listing, open_inside, unpack_without, until_dropped};
use crate::process::{Folder, Program};
use crate::setup::{StepSetup, files_failed, unless_cancelled};
use crate::workdir::{AttemptDir, Workdir};

/// Replaces the prompt, which the conversation already contains.
pub(super) const CONTINUE: &str = "Your process was interrupted, and your last actions may be missing from this \
    conversation. Check the current state, finish the task, and give the final answer in the form that was \
    asked for.";
const MOVED: &str = "Your files were copied to the current working directory, whose path may differ. Files \
    outside it and running processes are gone.";
const OTHER_FOLDER: &str = "You are now in another working directory. It may lack your earlier changes.";
const FORGOTTEN: &str = "An earlier conversation about this work cannot be continued. Its changes are in the \
    working directory, so look at them first.";
/// After this many continuations without an answer of the model, the conversation itself may be the cause.
const STALLS_MAX: u32 = 2;
/// An agent's home, without the downloads of build tools, and without the files in which Codex keeps its key.
const HOME_PATTERNS: &[&str] = &[
    "*",
    "!.cache",
    "!.npm",
    "!.cargo",
    "!.rustup",
    "!.m2",
    "!.gradle",
    "!go",
    "!.codex/auth.json",
    "!.codex/shell_snapshots",
];

pub(super) struct Wanted<'a> {
    pub(super) session: Option<&'a str>,
    pub(super) provider: &'a str,
    pub(super) prompt: &'a str,
    /// Without checkpoints, only a lost attempt is continued, and only on its own machine.
    pub(super) is_stored: bool,
}

/// Where a provider keeps its conversation.
pub(super) enum Memory<'a> {
    Claude {
        env: &'a [(OsString, OsString)],
        is_confined: bool,
        lost: u32,
    },
    /// The folder `home` of the attempt.
    Home,
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continued {
    Fresh,
    /// The conversation does not have this step's prompt yet.
    Earlier,
    Interrupted,
}

/// The first section of a stored conversation. The provider's own data follows it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Head {
    provider: String,
    prompt_hash: String,
    /// Whether the model has answered since it received that prompt.
    has_prompt: bool,
    /// Whether the model has ever answered.
    has_answer: bool,
    stall_count: u32,
    /// The identity of the folder, which its restored copies share.
    folder: String,
    /// Set if the folder could not be stored. Only the copy with this [`StoredFolder::identified_at`] has the work.
    unsaved_copy: Option<SystemTime>,
    root: String,
    acp_session: Option<String>,
    notes: Value,
    /// The content of [`STARTS`], for a folder of the operator.
    starts: Option<String>,
}

pub(super) struct Checkpoints {
    ctx: TaskCtx,
    settings: Settings,
    /// The name of the conversation in the cluster. `None` if the step has no checkpoints.
    name: Option<String>,
    dir: PathBuf,
    /// `None` for a folder of the operator, which never moves.
    folder: Option<StoredFolder>,
    private: PathBuf,
    /// Holds `private` for a step without a workspace.
    temporary: Option<Folder>,
    /// Holds the notes about the stored links of the conversation.
    links: Option<Folder>,
    /// The files that [`Checkpoints::begin`] restores.
    earlier_folder: Option<Checkpoint>,
    earlier_data: Option<File>,
    continued: Continued,
    notice: Option<&'static str>,
    notes: Value,
    kept: Arc<Mutex<Kept>>,
    progress: Arc<Mutex<Progress>>,
}

enum Kept {
    Claude(Box<Sessions>),
    /// The folder that contains `home`.
    Home(PathBuf),
    Nothing,
}

#[derive(Default)]
struct Progress {
    head: Head,
    has_started: bool,
    /// Whether the model has answered in this attempt.
    has_turned: bool,
    saved_at: Option<Instant>,
    is_folder_unsaved: bool,
    /// The conversation, if it is stored as a chain.
    chained: Option<NamedTempFile>,
}

impl Progress {
    fn stored_head(&self, has_outage: bool) -> Head {
        let is_stalled = self.head.has_answer && self.has_started && !self.has_turned && !has_outage;
        Head { stall_count: self.head.stall_count + u32::from(is_stalled), ..self.head.clone() }
    }

    fn answered(&mut self) {
        (self.head.has_prompt, self.head.has_answer, self.head.stall_count) = (true, true, 0);
        self.has_turned = true;
    }
}

impl Checkpoints {
    /// Finds the checkpoint to continue from. If there is one, `setup` no longer replaces the agent's files.
    pub(super) async fn open(
        ctx: &TaskCtx,
        workdir: &Workdir,
        dir: &AttemptDir,
        setup: &mut StepSetup,
        wanted: Wanted<'_>,
    ) -> Result<Self, TaskError> {
        if wanted.session.is_some_and(|name| !is_session_name(name)) {
            let message =
                "a `session` has 1 to 256 bytes, has no control characters, and does not begin with `/`";
            return Err(TaskError::permanent(codes::INVALID_PAYLOAD, message));
        }
        let is_stored = wanted.is_stored && ctx.client().is_some() && ctx.run_id().is_some();
        let temporary = (wanted.is_stored && dir.workspace.is_none()).then(private_folder).transpose()?;
        let private = dir.workspace.as_ref().map(|workspace| workspace.private.clone());
        let private = private.or_else(|| Some(temporary.as_ref()?.path().to_owned())).unwrap_or_default();
        let (settings, root) = (workdir.checkpoints, dir.root.clone());
        let folder = StoredFolder { root, private: private.clone(), bytes_max: settings.bytes_max };
        let head = Head {
            provider: wanted.provider.to_owned(),
            prompt_hash: hex::encode(Sha256::digest(wanted.prompt)),
            root: dir.root.display().to_string(),
            ..Head::default()
        };
        let mut this = Self {
            ctx: ctx.clone(),
            settings,
            name: is_stored.then(|| wanted.session.unwrap_or("/conversation").to_owned()),
            dir: dir.path.clone(),
            folder: (is_stored && (dir.workspace.is_some() || dir.is_temporary)).then_some(folder),
            private,
            temporary,
            links: is_stored.then(private_folder).transpose()?,
            earlier_folder: None,
            earlier_data: None,
            continued: Continued::Fresh,
            notice: None,
            notes: Value::Null,
            kept: Arc::new(Mutex::new(Kept::Nothing)),
            progress: Arc::new(Mutex::new(Progress { head, ..Progress::default() })),
        };
        if is_stored && unless_cancelled(ctx, this.load(wanted.session)).await?? {
            setup.skip_files();
        }
        Ok(this)
    }

    /// Returns whether the attempt continues unfinished work in that work's folder.
    async fn load(&mut self, session: Option<&str>) -> Result<bool, TaskError> {
        let identity = match &self.folder {
            Some(folder) => folder.identity().await.map_err(files_failed)?,
            None => identity_on_machine(&self.dir),
        };
        lock(&self.progress).head.folder = identity;
        let found = checkpoint::find(&self.ctx, session).await?;
        let Some(file) = &found.conversation else { return Ok(false) };
        let data =
            checkpoint::download_conversation(&self.ctx, file, &found.conversation_chain, &self.private);
        let mut data = Box::pin(data).await.map_err(afresh_if_lost)?;
        let earlier = read_section(&mut data).and_then(|head| Ok(json_text::parse_as::<Head>(&head)?));
        let (earlier, mut head) = (earlier.map_err(files_failed)?, lock(&self.progress).head.clone());

        let is_unfinished = found.interrupted && earlier.prompt_hash == head.prompt_hash;
        let restores =
            is_unfinished && self.temporary.is_some() && self.folder.is_some() && found.base.is_some();
        let has_work = earlier.unsaved_copy.is_none() || earlier.unsaved_copy == self.copy()?;
        let has_folder = restores || (earlier.folder == head.folder && has_work);
        let obstacles = [
            (earlier.provider != head.provider, "the last one was with another provider"),
            (is_unfinished && !has_folder, "the files of the last one are not available"),
            (session.is_none() && !is_unfinished, "the prompt has changed"),
        ];
        if let Some(starts) = earlier.starts.as_ref().filter(|_| has_folder && self.folder.is_none()) {
            fs::write(self.private.join(STARTS), starts).map_err(files_failed)?;
        }
        if let Some((_, reason)) = obstacles.into_iter().find(|(applies, _)| *applies) {
            self.log(&format!("Starting a new conversation: {reason}"));
            return Ok(false);
        }
        if is_unfinished {
            (self.notes, head.has_prompt, head.folder) = (earlier.notes, earlier.has_prompt, earlier.folder);
        }
        if earlier.stall_count >= STALLS_MAX {
            self.log("Starting a new conversation: two attempts to continue the last one got no answer");
            (head.has_prompt, self.notice) = (false, has_folder.then_some(FORGOTTEN));
        } else if earlier.has_answer {
            self.log("Continuing the conversation from its checkpoint");
            self.continued = if head.has_prompt { Continued::Interrupted } else { Continued::Earlier };
            self.notice =
                if has_folder { (earlier.root != head.root).then_some(MOVED) } else { Some(OTHER_FOLDER) };
            (head.has_answer, head.stall_count, head.acp_session) =
                (true, earlier.stall_count, earlier.acp_session);
            self.earlier_data = Some(data);
        }
        self.earlier_folder = restores.then_some(found);
        lock(&self.progress).head = head;
        Ok(is_unfinished)
    }

    /// Puts the files in place, after the step's own setup. `attempt` is the folder of the attempt.
    pub(super) async fn begin(&mut self, attempt: &Folder, memory: Memory<'_>) -> Result<(), TaskError> {
        let (ctx, data) = (self.ctx.clone(), self.earlier_data.take());
        if let Some((folder, found)) = self.folder.as_ref().zip(self.earlier_folder.as_ref()) {
            unless_cancelled(&ctx, folder.restore(&ctx, found, None, ())).await?.map_err(afresh_if_lost)?;
        }
        let seeks_lost = self.name.is_none() && matches!(memory, Memory::Claude { lost: 1.., .. });
        *lock(&self.kept) = match memory {
            Memory::Claude { env, is_confined, lost } => {
                let confined_to = is_confined.then(|| attempt.path());
                Kept::Claude(Box::new(Sessions::new(&ctx, &self.dir, env, confined_to, lost)?))
            }
            Memory::Home => Kept::Home(attempt.path().to_owned()),
            Memory::None => Kept::Nothing,
        };
        let adopted = self.with_kept(move |kept, _| match (kept, data) {
            (Kept::Claude(sessions), Some(mut data)) => data.read_to_end(&mut sessions.lines).map(|_| None),
            (Kept::Claude(sessions), None) if seeks_lost => Ok(sessions.adopt_lost()),
            (Kept::Home(folder), Some(data)) => {
                unpack_without(BufReader::new(data), open_home(folder)?, &|_| false).map(|()| None)
            }
            _ => Ok(None),
        });
        let adopted = adopted.await?;
        if let Some(lost) = adopted {
            ctx.log_to(&LogStream::Stderr, format!("continuing the session of attempt {lost}"));
            self.continued = Continued::Interrupted;
        } else if seeks_lost {
            let why = "the lost attempt left no transcript for this worker and folder";
            ctx.log_to(&LogStream::Stderr, format!("starting a new session: {why}"));
        }
        if self.name.is_some() { unless_cancelled(&ctx, self.store_start()).await? } else { Ok(()) }
    }

    /// From here on, a workspace survives its worker, and no parallel step can take the session.
    async fn store_start(&self) -> Result<(), TaskError> {
        let stored = match self.name.as_deref().filter(|name| is_session_name(name)) {
            Some(session) => self.store(session, self.notes.clone()).await,
            None if self.temporary.is_none() => self.save_folder().await,
            None => Ok(()),
        };
        match stored {
            Err(error) if error.code == codes::INVALID_TRANSITION => return Err(error),
            Err(error) => self.warn(&error),
            Ok(()) => {}
        }
        Ok(())
    }

    pub(super) fn continued(&self) -> Continued {
        self.continued
    }

    /// What the agent must know about its folder.
    pub(super) fn notice(&self) -> Option<&str> {
        self.notice
    }

    /// The notes of the last checkpoint, or null unless this attempt continues its work.
    pub(super) fn notes(&self) -> &Value {
        &self.notes
    }

    /// A folder for the worker's own files about the step's folder.
    pub(super) fn private(&self) -> &Path {
        &self.private
    }

    pub(super) fn acp_session(&self) -> Option<String> {
        lock(&self.progress).head.acp_session.clone()
    }

    pub(super) fn set_acp_session(&self, id: &str) {
        lock(&self.progress).head.acp_session = Some(id.to_owned());
    }

    /// Records an answer of the model. For Claude Code, its file shows that.
    pub(super) fn turned(&self) {
        lock(&self.progress).answered();
    }

    /// The last process got no answer, but its conversation is not the cause.
    pub(super) fn note_outage(&self) {
        lock(&self.progress).has_started = false;
    }

    /// Whether the step has checkpoints.
    pub(super) fn is_stored(&self) -> bool {
        self.name.is_some()
    }

    /// Lets the next process of the agent continue the conversation.
    pub(super) async fn start_process(&self, program: &mut Program) -> Result<(), TaskError> {
        let progress = self.progress.clone();
        self.with_kept(move |kept, _| kept.refresh(&progress)).await?;
        if let Kept::Claude(sessions) = &mut *lock(&self.kept) {
            sessions.start(program, self.name.is_none()).map_err(files_failed)?;
        }
        lock(&self.progress).has_started = true;
        Ok(())
    }

    pub(super) fn is_due(&self) -> bool {
        lock(&self.progress).saved_at.is_none_or(|at| at.elapsed() >= self.settings.interval)
    }

    /// Stores a checkpoint with all that the agent has written, and logs a failure. Calls must not overlap.
    pub(super) async fn save_stopped(&self, notes: &Value) -> Result<(), TaskError> {
        let saved = match self.name.as_ref().filter(|_| !self.ctx.is_lost()) {
            Some(name) => {
                let stored = self.ctx.alive_while(Box::pin(self.store(name, notes.clone()))).await;
                stored.inspect(|()| self.log("Stored a checkpoint"))
            }
            None => Ok(()),
        };
        lock(&self.progress).saved_at = Some(Instant::now());
        saved.inspect_err(|error| self.warn(error))
    }

    /// Whether the attempt can end without losing files. A temporary folder may be too large for a checkpoint.
    pub(super) fn keeps_folder(&self) -> bool {
        self.temporary.is_none() || !lock(&self.progress).is_folder_unsaved
    }

    /// Removes the conversation from the worker, unless the next attempt needs it there.
    pub(super) async fn end(self) {
        self.store_whole_session().await;
        if self.name.is_some() || !self.ctx.is_lost() {
            let removed = self.with_kept(|kept, _| {
                if let Kept::Claude(sessions) = kept {
                    sessions.remove();
                }
                Ok(())
            });
            removed.await.ok();
        }
    }

    /// Replaces the chain of a session with one file, because its next step may need a worker of 0.2.0.
    async fn store_whole_session(&self) {
        let file = lock(&self.progress).chained.take().filter(|_| !self.ctx.is_cancelled());
        let Some((name, file)) = self.name.as_deref().zip(file) else { return };
        if is_session_name(name) {
            // After a failure, the chain stays.
            unless_cancelled(&self.ctx, Box::pin(checkpoint::upload(&self.ctx, name, file.path())))
                .await
                .ok();
        }
    }

    fn copy(&self) -> Result<Option<SystemTime>, TaskError> {
        self.folder.as_ref().map(StoredFolder::identified_at).transpose().map_err(files_failed)
    }

    async fn store(&self, name: &str, notes: Value) -> Result<(), TaskError> {
        let (progress, private) = (self.progress.clone(), self.private.clone());
        let (bytes_max, is_of_operator) = (self.settings.bytes_max, self.folder.is_none());
        let packed = self.with_kept(move |kept, is_cancelled| {
            kept.refresh(&progress)?;
            let starts = read_optional(&private.join(STARTS))?.filter(|_| is_of_operator);
            let starts = starts.and_then(|starts| String::from_utf8(starts).ok());
            let has_outage = matches!(kept, Kept::Claude(sessions) if sessions.has_outage);
            let head = Head { notes, starts, ..lock(&progress).stored_head(has_outage) };
            let mut data = tempfile::tempfile_in(private)?;
            kept.write(&mut data, bytes_max, is_cancelled).map(|()| (head, data))
        });
        let (mut head, mut data) = packed.await?;
        self.save_folder().await?;
        if lock(&self.progress).is_folder_unsaved {
            head.unsaved_copy = self.copy()?;
        }
        let mut file = NamedTempFile::new_in(&self.private).map_err(files_failed)?;
        let joined = until_dropped(move |_| {
            write_section(&mut file, &serde_json::to_vec(&head)?)?;
            data.rewind()?;
            io::copy(&mut data, file.as_file_mut()).map(|_| file)
        });
        let file = joined.await.map_err(files_failed)?;
        lock(&self.progress).chained = None;
        let links =
            self.links.as_ref().expect("a step with checkpoints has this folder").path().join("links");
        let is_link = Box::pin(checkpoint::upload_conversation(&self.ctx, name, file.path(), &links)).await?;
        lock(&self.progress).chained = is_link.then_some(file);
        Ok(())
    }

    async fn save_folder(&self) -> Result<(), TaskError> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let warning = folder.save(&self.ctx, false).await?;
        let was_unsaved = std::mem::replace(&mut lock(&self.progress).is_folder_unsaved, warning.is_some());
        if let Some(warning) = warning.filter(|_| !was_unsaved) {
            self.log(&format!("Warning: {warning}"));
        }
        Ok(())
    }

    /// Works with the conversation's files on a thread that may block.
    async fn with_kept<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Kept, &dyn Fn() -> bool) -> io::Result<T> + Send + 'static,
    ) -> Result<T, TaskError> {
        let kept = self.kept.clone();
        let done = until_dropped(move |is_cancelled| work(&mut lock(&kept), is_cancelled));
        self.ctx.alive_while(done).await.map_err(files_failed)
    }

    pub(super) fn warn(&self, error: &TaskError) {
        self.log(&format!("Warning: the checkpoint was not stored: {}", error.message));
    }

    fn log(&self, line: &str) {
        self.ctx.log_to(&LogStream::System, line);
    }
}

impl Kept {
    fn refresh(&mut self, progress: &Mutex<Progress>) -> io::Result<()> {
        if let Kept::Claude(sessions) = self
            && sessions.refresh()?
        {
            lock(progress).answered();
        }
        Ok(())
    }

    fn write(&self, file: &mut File, bytes_max: u64, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        match self {
            Kept::Claude(sessions) => file.write_all(&sessions.lines),
            Kept::Home(folder) => {
                let listing = Listing::of(open_home(folder)?, HOME_PATTERNS, is_cancelled)?;
                checkpoint::check_size("agent's home", listing.bytes(), bytes_max)?;
                listing.pack(BufWriter::new(file), is_cancelled)
            }
            Kept::Nothing => Ok(()),
        }
    }
}

fn open_home(attempt: &Path) -> io::Result<File> {
    open_inside(attempt, Path::new("home"), true)
}

/// Names that begin with a slash stand for the other parts of a checkpoint.
fn is_session_name(name: &str) -> bool {
    (1..=256).contains(&name.len()) && !name.starts_with('/') && !name.contains(char::is_control)
}

/// Tells a folder of the operator from one with the same path on another machine.
fn identity_on_machine(folder: &Path) -> String {
    format!("{:?}", fs::metadata(folder).ok().map(|found| (found.ino(), found.created().ok())))
}

/// The cluster records the loss of a file, so the next attempt begins without it.
fn afresh_if_lost(error: TaskError) -> TaskError {
    TaskError { retryable: error.retryable || error.code == codes::ARTIFACT_LOST, ..error }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
