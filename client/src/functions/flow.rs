//! A branch of a function: its waits, and the path that every call takes through the journal.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::engine::{Engine, Exit, Place};
use super::keys::{Keys, digest, has_digest};
use super::misused;
use super::replay::{Awaited, Waiter};
use crate::wire::journal::{EntryKind, EntryState, HIDDEN_SECRET, JournalEntry, NewEntry, VALUE_BYTES_MAX};
use crate::wire::questions::{Question, QuestionAnswer};
use crate::wire::{Raw, codes};
use crate::{TaskCtx, TaskError, json};

/// New work that is in doubt looks again at this interval, and gives code outside calls 5 s to reach the recorded call.
pub(super) const DOUBT_INTERVAL: Duration = Duration::from_millis(50);
pub(super) const DOUBT_LOOKS_MAX: u32 = 100;

/// Records the steps and waits of a [`Function`](super::Function), or of one of its branches.
///
/// Code outside steps runs again in each execution, and must make the same calls with the same arguments. Await each
/// call to its end: use [`Flow::race`] instead of `select!` or `timeout`.
///
/// Every call returns a permanent [`TaskError`] if the journal has a failure for it. After the run was cancelled, one
/// call of each branch returns the code `CANCELLED`, and later calls can clean up.
pub struct Flow {
    pub(super) engine: Arc<Engine>,
    keys: Keys,
    /// The number of the `restart` entry that this execution has begun with, or 0.
    restart: u32,
    /// The highest number of an entry whose result this branch, or one of its own branches, has read.
    pub(super) last_result: u32,
    /// Whether a call has returned the run's cancellation.
    pub(super) has_seen_cancel: bool,
    /// The key of the call that has begun and not ended.
    pub(super) open_call: Option<String>,
    call_count: usize,
}

/// What must hold before a call begins new work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Care {
    Plain,
    /// Older code could not ignore the work after a rollback, so no new work may be in doubt.
    Guarded,
    /// The work also happens in a branch that has yet to return its cancellation.
    IgnoresCancel,
}

/// JSON that the program has supplied.
pub(super) type Encoded = Result<Raw, serde_json::Error>;

impl Flow {
    /// The context of the current attempt, for logs, heartbeats and artifacts. It differs between executions, so use
    /// a clone of it inside steps.
    #[must_use]
    pub fn ctx(&self) -> &TaskCtx {
        &self.engine.ctx
    }

    /// Waits without a slot.
    ///
    /// # Errors
    /// Returns an error if the run is cancelled, or if the task has no run.
    pub async fn sleep(&mut self, name: &str, length: Duration) -> Result<(), TaskError> {
        let mut entry = NewEntry::new(self.begin(name, None, "")?, EntryKind::Sleep, EntryState::Waiting);
        entry.duration = Some(length.into());
        self.wait(entry).await.map(drop)
    }

    /// Waits without a slot for the next signal with this name, and returns its data.
    ///
    /// # Errors
    /// Returns `INVALID_PAYLOAD` if the data is no `T`, and the errors of [`Flow::sleep`].
    pub async fn signal<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, TaskError> {
        let entry = self.await_signal(name, None).await?;
        signal_data(&entry)
    }

    /// Like [`Flow::signal`], but returns `None` if no signal comes in time.
    ///
    /// # Errors
    /// Returns the same errors as [`Flow::signal`].
    pub async fn signal_within<T: DeserializeOwned>(
        &mut self,
        name: &str,
        limit: Duration,
    ) -> Result<Option<T>, TaskError> {
        let entry = self.await_signal(name, Some(limit)).await?;
        (entry.state != EntryState::TimedOut).then(|| signal_data(&entry)).transpose()
    }

    async fn await_signal(&mut self, name: &str, limit: Option<Duration>) -> Result<JournalEntry, TaskError> {
        let mut entry = NewEntry::new(self.begin(name, None, "")?, EntryKind::Signal, EntryState::Waiting);
        (entry.name, entry.duration) = (Some(name.to_owned()), limit.map(Into::into));
        let end = self.wait(entry).await?;
        if end.state == EntryState::TimedOut && limit.is_none() {
            return self.diverge(&end.key, "it has timed out, but now has no time limit").await;
        }
        Ok(end)
    }

    /// Runs a step that [`Function::call`](super::Function::call) has declared as a child run, and waits without a slot
    /// for its output. `input` must be an object, or `()`.
    ///
    /// # Errors
    /// Returns the error of the child run, and the errors of [`Flow::sleep`].
    pub fn call<T: DeserializeOwned>(
        &mut self,
        name: &str,
        input: impl Serialize,
    ) -> impl Future<Output = Result<T, TaskError>> + Send {
        let input = json::raw(&input);
        async move {
            let entry = self.await_call(name, input).await?;
            self.result(entry).await
        }
    }

    async fn await_call(&mut self, name: &str, input: Encoded) -> Result<JournalEntry, TaskError> {
        let mut input = sendable(name, input)?;
        if input.get() == "null" {
            input = json::raw(&serde_json::Map::new()).expect("an object is JSON");
        } else if !input.get().starts_with('{') {
            let message = format!("the input of the call {name} must be an object");
            return Err(TaskError::permanent(codes::INVALID_PAYLOAD, message));
        }
        let (key, digest) = self.begin_with(name, None, &input)?;
        let mut entry = NewEntry::new(key, EntryKind::Call, EntryState::Waiting);
        (entry.name, entry.digest, entry.value) = (Some(name.to_owned()), digest, Some(input));
        self.wait(entry).await
    }

    /// Asks a person, and waits without a slot for the answer or the question's timeout.
    ///
    /// # Errors
    /// Returns an error if the cluster refuses the question, and the errors of [`Flow::sleep`].
    pub async fn ask(&mut self, question: &Question) -> Result<QuestionAnswer, TaskError> {
        let (key, digest) = self.begin_with("ask", None, &sendable("ask", json::raw(question))?)?;
        let mut entry = NewEntry::new(key, EntryKind::Ask, EntryState::Waiting);
        (entry.digest, entry.question) = (digest, Some(question.clone()));
        let entry = self.wait(entry).await?;
        self.result(entry).await
    }

    /// Begins the function again with this input and an empty journal. The run keeps its id and its signals. Write
    /// `return flow.restart(&input).await`, because this call returns only errors.
    ///
    /// # Errors
    /// Returns an error in a branch, if the input is too large, or if the run is cancelled.
    pub fn restart<T>(&mut self, input: impl Serialize) -> impl Future<Output = Result<T, TaskError>> + Send {
        let input = json::raw(&input);
        async move { Err(self.begin_anew(input).await) }
    }

    async fn begin_anew(&mut self, input: Encoded) -> TaskError {
        let refusal = async {
            if !self.keys.prefix.is_empty() {
                let branch = &self.keys.prefix;
                return Err(misused(format!(
                    "the branch {branch} cannot restart: return from the fork first"
                )));
            }
            let input = sendable("restart", input)?;
            let mut entry =
                NewEntry::new(self.begin("restart", None, "")?, EntryKind::Restart, EntryState::Completed);
            entry.value = Some(input);
            self.wait(entry).await
        };
        refusal.await.expect_err("the engine drops a function whose restart is completed")
    }

    pub(super) fn root(engine: Arc<Engine>, restart: u32) -> Self {
        let keys = Keys::below(String::new());
        Self { engine, keys, restart, last_result: 0, has_seen_cancel: false, open_call: None, call_count: 0 }
    }

    pub(super) fn branch(&self, fork: &str, position: &str) -> Self {
        let keys = Keys::below(format!("{fork}/{position}/"));
        Self { keys, has_seen_cancel: self.has_seen_cancel, ..Self::root(self.engine.clone(), self.restart) }
    }

    /// Begins a call, and returns its key.
    pub(super) fn begin(
        &mut self,
        name: &str,
        explicit: Option<&str>,
        digest: &str,
    ) -> Result<String, TaskError> {
        self.check_open_call();
        let key = self.keys.next(name, explicit)?;
        self.trace(Some((&key, digest)));
        self.open_call = Some(key.clone());
        Ok(key)
    }

    /// Begins a call with arguments, and returns its key and their digest. That is the recorded one if they fit it.
    pub(super) fn begin_with(
        &mut self,
        name: &str,
        explicit: Option<&str>,
        arguments: &Raw,
    ) -> Result<(String, String), TaskError> {
        let own = digest(arguments, self.ctx().secrets());
        let key = self.begin(name, explicit, &own)?;
        let recorded = self.engine.replay.lock().recorded_digest(&key);
        let fitting = recorded.filter(|recorded| *recorded != own && has_digest(arguments, recorded));
        Ok((key, fitting.unwrap_or(own)))
    }

    /// Must be called when the branch has ended.
    pub(super) fn check_last_call(&mut self) {
        self.check_open_call();
        self.trace(None);
    }

    fn trace(&mut self, call: Option<(&str, &str)>) {
        if !self.engine.replay.lock().is_scouting {
            let place = Place { restart: self.restart, branch: &self.keys.prefix, position: self.call_count };
            self.engine.host.trace(place, call);
        }
        self.call_count += 1;
    }

    /// A replay would not drop the call at the same moment, and could take another path.
    fn check_open_call(&mut self) {
        if let Some(key) = self.open_call.take() {
            let message =
                format!("the call {key} was dropped before its end: use `race`, not `select!` or `timeout`");
            self.engine.replay.lock().halt.get_or_insert(Exit::Aborted(misused(message)));
        }
    }

    /// Writes `entry` unless its key is recorded, and returns the entry that ends the call.
    async fn wait(&mut self, entry: NewEntry) -> Result<JournalEntry, TaskError> {
        let care = if entry.state == EntryState::Waiting { Care::Guarded } else { Care::Plain };
        let mut last = match self.recorded_or_cancelled(&entry, care).await {
            Some(last) => last,
            None => self.write(entry).await,
        };
        while last.state == EntryState::Waiting {
            let timer = last.until.filter(|_| last.kind == EntryKind::Sleep);
            last = self.next_entry(&last.key, timer.map_or(Awaited::Event, Awaited::Timer)).await;
        }
        if last.kind == EntryKind::Call
            && last.error.as_ref().is_some_and(|error| error.code == "CALL_UNKNOWN")
        {
            return self.diverge(&last.key, "it is not in the `calls` with which the run began").await;
        }
        self.end(last).await
    }

    /// Returns the last entry of a call, or `None` if the call should now do its work.
    pub(super) async fn recorded_or_cancelled(&self, call: &NewEntry, care: Care) -> Option<JournalEntry> {
        if let Some(last) = self.recorded(&call.key, &call.kind, &call.digest).await {
            return Some(last);
        }
        let is_guarded = care == Care::Guarded && self.pending_cancel().is_none();
        if let Some(divergence) = self.certain_divergence(call, is_guarded) {
            return self.halt(divergence).await;
        }
        self.await_turn(is_guarded).await;
        let reason = self.pending_cancel().filter(|_| care != Care::IgnoresCancel)?;
        let mut entry = NewEntry::new(&call.key, call.kind.clone(), EntryState::Cancelled);
        (entry.digest, entry.error) = (call.digest.clone(), Some(TaskError::cancelled(reason).into_body()));
        Some(self.write(entry).await)
    }

    fn pending_cancel(&self) -> Option<String> {
        self.engine.replay.lock().stopping.clone().filter(|_| !self.has_seen_cancel)
    }

    /// Notes new work, and returns the divergence that no other branch can avert.
    fn certain_divergence(&self, call: &NewEntry, is_guarded: bool) -> Option<Exit> {
        let mut replay = self.engine.replay.lock();
        if call.kind == EntryKind::Restart {
            return replay.lost_signal(true);
        }
        let is_stopping = replay.stopping.is_some();
        let doubt = is_guarded.then(|| replay.unreached.begin(call, is_stopping)).flatten()?;
        (!doubt.may_end).then_some(doubt.divergence)
    }

    pub(super) async fn recorded(&self, key: &str, kind: &EntryKind, digest: &str) -> Option<JournalEntry> {
        let last = self.engine.replay.lock().take_recorded(key)?;
        if last.kind != *kind {
            return self.diverge(key, &format!("the journal has a {} there", last.kind)).await;
        }
        // A check reads the journal of a run with masked values without its digests.
        if last.digest != digest && last.digest != HIDDEN_SECRET {
            return self.diverge(key, "it was recorded with other arguments").await;
        }
        Some(last)
    }

    /// Returns if the branch may begin new work. The other branches replay first, because one of them may diverge or
    /// win a race.
    pub(super) async fn await_turn(&self, is_guarded: bool) {
        let mut yields = !self.keys.prefix.is_empty();
        poll_fn(|context| match std::mem::take(&mut yields) {
            true => {
                context.waker().wake_by_ref();
                Poll::Pending
            }
            false => Poll::Ready(()),
        })
        .await;
        if is_guarded {
            self.outlast_doubts().await;
        }
        let Engine { host, ctx, replay, .. } = &*self.engine;
        if host.is_read_only() || ctx.is_cancelled() || replay.lock().halt.is_some() {
            self.halt(Exit::Stopped).await
        }
    }

    /// Returns when no new work is in doubt, or the execution is halted. It diverges if the branches have gone as far as
    /// they can before that.
    async fn outlast_doubts(&self) {
        self.engine.replay.lock().doubting_count += 1;
        let _count = OnDrop(|| self.engine.replay.lock().doubting_count -= 1);
        let mut stray_count = 0;
        while self.is_in_doubt(&mut stray_count) {
            tokio::time::sleep(DOUBT_INTERVAL).await;
        }
    }

    fn is_in_doubt(&self, stray_count: &mut u32) -> bool {
        let mut replay = self.engine.replay.lock();
        let is_stopping = replay.stopping.is_some();
        let Some(doubt) = replay.unreached.doubt(is_stopping) else { return false };
        if replay.is_scouting {
            return false;
        }
        let strays = replay.strays() && !replay.unreached.trusts_branches;
        if !doubt.may_end || !(replay.is_working() || strays) {
            if !replay.scout() {
                replay.halt_with(doubt.divergence);
            }
            return false;
        }
        *stray_count = if strays { *stray_count + 1 } else { 0 };
        replay.unreached.trusts_branches |= *stray_count > DOUBT_LOOKS_MAX;
        true
    }

    /// Writes the first entry of a call, and returns the last entry with its key in the answer.
    pub(super) async fn write(&self, mut entry: NewEntry) -> JournalEntry {
        entry.begun_after = self.engine.replay.lock().begun_after(&entry.key);
        self.write_begun(entry).await
    }

    pub(super) async fn write_begun(&self, entry: NewEntry) -> JournalEntry {
        let key = entry.key.clone();
        self.engine.replay.lock().enqueue(entry);
        self.next_entry(&key, Awaited::Write).await
    }

    async fn next_entry(&self, key: &str, awaited: Awaited) -> JournalEntry {
        let _registration = OnDrop(|| _ = self.engine.replay.lock().remove_waiter(key));
        poll_fn(|context| {
            let mut replay = self.engine.replay.lock();
            let entry = replay.take(key);
            if entry.is_none() {
                replay.add_waiter(key, Waiter { waker: context.waker().clone(), awaited });
            }
            entry.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Ends a call with its last entry.
    pub(super) async fn end(&mut self, last: JournalEntry) -> Result<JournalEntry, TaskError> {
        let code = match &last.state {
            EntryState::Completed | EntryState::TimedOut => None,
            EntryState::Failed => Some(codes::TASK_FAILED),
            EntryState::Cancelled => Some(codes::CANCELLED),
            other => {
                return self
                    .diverge(&last.key, &format!("this library cannot continue from `{other}`"))
                    .await;
            }
        };
        (self.open_call, self.last_result) = (None, self.last_result.max(last.number));
        self.has_seen_cancel |= last.state == EntryState::Cancelled;
        let mut replay = self.engine.replay.lock();
        replay.unreached.read(&last);
        let Some(code) = code else { return Ok(last) };
        let error = match last.error {
            Some(error) => TaskError::permanent(error.code, error.message),
            None => TaskError::permanent(code, format!("{} is {}", last.key, last.state)),
        };
        if last.earlier {
            replay.kept_failures.push((last.key, error.clone()));
        }
        Err(error)
    }

    /// Reads the value of an entry. Only changed code can repair a wrong type, so the function does not see it.
    pub(super) async fn result<T: DeserializeOwned>(&self, entry: JournalEntry) -> Result<T, TaskError> {
        let error = match value_of(&entry) {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        self.halt(wrong_type(&entry.key, &error)).await
    }

    pub(super) async fn diverge<T>(&self, key: &str, why: &str) -> T {
        self.halt(divergence(key, why)).await
    }

    /// Holds the branch, and ends the execution when the running steps have ended.
    pub(super) async fn halt<T>(&self, exit: Exit) -> T {
        let _hold = hold(&self.engine, exit);
        pending().await
    }
}

fn hold(engine: &Engine, exit: Exit) -> impl Drop {
    let mut replay = engine.replay.lock();
    replay.halt_with(exit);
    replay.held_count += 1;
    OnDrop(|| engine.replay.lock().held_count -= 1)
}

pub(super) struct OnDrop<F: FnMut()>(pub(super) F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl std::fmt::Debug for Flow {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Flow").field(&self.keys.prefix).finish()
    }
}

fn divergence(key: &str, why: &str) -> Exit {
    let message = format!(
        "the code does not fit the journal at {key}: {why}. Deploy code that fits, and resume the run"
    );
    Exit::Diverged { key: key.to_owned(), message }
}

fn wrong_type(key: &str, error: &serde_json::Error) -> Exit {
    divergence(key, &format!("its result does not have the expected type ({error})"))
}

pub(super) fn value_of<T: DeserializeOwned>(entry: &JournalEntry) -> Result<T, serde_json::Error> {
    serde_json::from_str(entry.value.as_ref().map_or("null", |value| value.get()))
}

/// A sender can choose any data, so the function may handle a wrong type.
fn signal_data<T: DeserializeOwned>(entry: &JournalEntry) -> Result<T, TaskError> {
    value_of(entry).map_err(|error| {
        let message =
            format!("the data of the signal {} does not have the expected type: {error}", entry.key);
        TaskError::permanent(codes::INVALID_PAYLOAD, message)
    })
}

/// Each execution gets the same error, so it needs no entry.
pub(super) fn arguments(name: &str, encoded: Encoded) -> Result<Raw, TaskError> {
    encoded.map_err(|error| {
        TaskError::permanent(codes::INVALID_PAYLOAD, format!("the input of {name} has no JSON form: {error}"))
    })
}

/// Like [`arguments`], for a value that is part of an entry.
fn sendable(name: &str, encoded: Encoded) -> Result<Raw, TaskError> {
    let value = arguments(name, encoded)?;
    too_large(codes::PAYLOAD_TOO_LARGE, "input", name, &value).map_or(Ok(value), Err)
}

pub(super) fn too_large(code: &str, part: &str, name: &str, value: &Raw) -> Option<TaskError> {
    let bytes = value.get().len();
    (bytes > VALUE_BYTES_MAX).then(|| {
        let remedy = "store it with `TaskCtx::store`, and pass the reference";
        let message =
            format!("the {part} of {name} has {bytes} bytes, the limit is {VALUE_BYTES_MAX}: {remedy}");
        TaskError::permanent(code, message)
    })
}
