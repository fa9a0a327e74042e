//! Tests a function without a cluster, and without waiting for its timers.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() {
//! use std::time::Duration;
//! use orc_client::{Flow, Function};
//!
//! let reminder = Function::new("reminder", async |flow: &mut Flow, (): ()| {
//!     flow.signal_within::<String>("paid", Duration::from_hours(30 * 24)).await
//! });
//! let mut run = reminder.test(&());
//! assert_eq!(run.result().await, Ok(None));
//! assert_eq!(run.elapsed(), Duration::from_hours(30 * 24));
//! # }
//! ```

pub(super) mod memory;
mod trace;

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::memory::{Memory, Stub};
use self::trace::Trace;
use super::check::{order, replay};
use super::engine::{Exit, Host, Place, execute};
use super::{Function, Untyped};
use crate::wire::journal::{JournalEntry, JournalPage, SyncJournal};
use crate::wire::questions::{Question, QuestionAnswer};
use crate::wire::{Millis, Raw, Spending, Timestamp, to_micro_usd, to_usd};
use crate::worker::{MemoryValues, decode, encode};
use crate::{TaskCtx, TaskError};

/// After this many timers, [`TestRun::result`] takes the function for endless.
const TIMERS_MAX: u32 = 10_000;

/// A run of a function against a journal in memory. See [`Function::test`].
///
/// The function runs during [`settle`](Self::settle), [`advance`](Self::advance) and [`result`](Self::result). Its steps
/// are executed, and the pauses between their tries are skipped. It is also replayed after each entry. These methods
/// panic with the key of the call if two executions differ.
pub struct TestRun<Out> {
    run: Run,
    output: PhantomData<fn() -> Out>,
}

struct Run {
    function: Untyped,
    input: Raw,
    memory: Arc<Mutex<Memory>>,
    trace: Arc<Mutex<Trace>>,
    values: MemoryValues,
    /// The length of the journal when the function parked.
    seen: Option<u32>,
    /// The length of the journal at the last replay.
    replayed: u32,
    /// The entries up to this number come from other code, or from an earlier run.
    inherited: u32,
    is_quick: bool,
    result: Option<Result<Raw, TaskError>>,
}

impl<In: Serialize, Out> Function<In, Out> {
    /// Prepares a run that needs no cluster.
    ///
    /// # Panics
    /// Panics if the input has no JSON form.
    pub fn test(&self, input: &In) -> TestRun<Out> {
        let input = encode(input).expect("the input has a JSON form");
        TestRun { run: Run::new(&self.untyped, input), output: PhantomData }
    }
}

impl<Out: DeserializeOwned> TestRun<Out> {
    /// Runs the function to its end, and skips to the next timer whenever it waits.
    ///
    /// # Errors
    /// Returns the error that would end the attempt.
    ///
    /// # Panics
    /// Panics if the function waits without a timer, or has not ended after 10,000 timers.
    pub async fn result(&mut self) -> Result<Out, TaskError> {
        decode(&self.run.finish().await?)
    }
}

impl<Out> TestRun<Out> {
    /// Replays the function only when its journal has doubled, and when it waits or ends. A replay after each entry
    /// takes quadratic time, which is too long for thousands of entries.
    #[must_use]
    pub fn quick(mut self) -> Self {
        self.run.is_quick = true;
        self
    }

    /// Runs the function until it waits or has ended. No timer is skipped.
    pub async fn settle(&mut self) {
        self.run.settle().await;
    }

    /// Runs the function while this much time passes.
    pub async fn advance(&mut self, length: Duration) {
        self.run.advance(length).await;
    }

    /// Sends a signal, which is stored until a wait takes it.
    ///
    /// # Panics
    /// Panics if the data has no JSON form.
    pub fn signal(&mut self, name: &str, data: impl Serialize) {
        self.run.memory.lock().signal(name, encode(&data).expect("the data has a JSON form"));
    }

    /// Runs the function until it waits, answers its oldest open question, and returns that question.
    ///
    /// # Panics
    /// Panics if no question is open.
    pub async fn answer(&mut self, answer: &QuestionAnswer) -> Question {
        self.run.answer(answer).await
    }

    /// Like [`TestRun::answer`], with only a decision.
    pub async fn decide(&mut self, approved: bool) -> Question {
        let mut answer = QuestionAnswer::default();
        answer.approved = approved;
        self.run.answer(&answer).await
    }

    /// Stands in for a declared call, whose child run takes `length`.
    ///
    /// # Panics
    /// Panics if the function does not declare the call.
    pub fn stub<I: DeserializeOwned, O: Serialize>(
        &mut self,
        name: &str,
        length: Duration,
        mut stub: impl FnMut(I) -> Result<O, TaskError> + Send + 'static,
    ) {
        self.run.stub(name, length, Box::new(move |input| encode(&stub(decode(input)?)?)));
    }

    /// Cancels the run. A function that has entries may clean up, for any length of time.
    pub fn cancel(&mut self, reason: &str) {
        self.run.cancel(reason);
    }

    /// Ends the run if it is live, and continues its journal like `orc runs retry`.
    pub fn retry(&mut self) {
        self.run.memory.lock().retry();
        self.run.begin_anew();
    }

    /// Continues the run with other code, like a deployment.
    pub fn deploy<In>(&mut self, function: &Function<In, Out>) {
        self.run.deploy(&function.untyped);
    }

    /// The virtual time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(self.run.memory.lock().now.0)
    }

    /// The keys of the open waits, oldest first.
    #[must_use]
    pub fn waiting(&self) -> Vec<String> {
        self.run.memory.lock().open_keys()
    }

    /// The entries since the last restart.
    #[must_use]
    pub fn journal(&self) -> Vec<JournalEntry> {
        self.run.memory.lock().journal().to_vec()
    }

    /// The sum of the function's `spend` calls.
    #[must_use]
    pub fn spent_usd(&self) -> f64 {
        to_usd(self.run.memory.lock().spent_micro_usd)
    }

    #[cfg(test)]
    pub(super) fn memory(&self) -> Arc<Mutex<Memory>> {
        self.run.memory.clone()
    }
}

impl Run {
    fn new(function: &Untyped, input: Raw) -> Self {
        let (memory, trace) = Default::default();
        let mut run = Self {
            function: function.clone(),
            input,
            memory,
            trace,
            values: MemoryValues::default(),
            seen: None,
            replayed: 0,
            inherited: 0,
            is_quick: false,
            result: None,
        };
        run.deploy(function);
        run
    }

    fn deploy(&mut self, function: &Untyped) {
        self.function = function.clone();
        for name in function.calls.keys() {
            self.memory.lock().calls.entry(name.clone()).or_default();
        }
        self.begin_anew();
    }

    /// Forgets the earlier executions, because the next one may differ from them.
    fn begin_anew(&mut self) {
        *self.trace.lock() = Trace::default();
        (self.seen, self.replayed, self.result) = (None, self.memory.lock().length(), None);
        self.inherited = self.replayed;
    }

    fn stub(&mut self, name: &str, length: Duration, stub: Stub) {
        let mut memory = self.memory.lock();
        let declared = memory.calls.get_mut(name);
        *declared.unwrap_or_else(|| panic!("the function does not declare the call {name}")) =
            Some((length, stub));
    }

    fn cancel(&mut self, reason: &str) {
        let mut memory = self.memory.lock();
        if memory.length() == 0 {
            self.result.get_or_insert(Err(TaskError::cancelled(reason)));
        }
        memory.cancel(reason);
    }

    async fn answer(&mut self, answer: &QuestionAnswer) -> Question {
        self.settle().await;
        let mut memory = self.memory.lock();
        let oldest = memory.questions().next().map(|(number, question)| (number, question.clone()));
        let (number, question) = oldest.expect("the function has an open question");
        memory.answer(number, answer);
        question
    }

    async fn finish(&mut self) -> Result<Raw, TaskError> {
        for _ in 0..=TIMERS_MAX {
            self.settle().await;
            if let Some(result) = &self.result {
                return result.clone();
            }
            let mut memory = self.memory.lock();
            let Some((end, _)) = memory.next_timer() else {
                panic!(
                    "the function waits for {:?} without a time limit: send a signal first",
                    memory.open_keys()
                );
            };
            memory.advance_to(end);
        }
        panic!("the function has not ended after {TIMERS_MAX} timers: test it with `advance`");
    }

    async fn advance(&mut self, length: Duration) {
        let target = Timestamp(self.memory.lock().now.0.saturating_add(Millis::from(length).0));
        loop {
            self.settle().await;
            let mut memory = self.memory.lock();
            let due = memory.next_timer().map(|(end, _)| end).filter(|end| *end <= target);
            memory.advance_to(due.unwrap_or(target));
            if due.is_none() {
                return;
            }
        }
    }

    async fn settle(&mut self) {
        while self.result.is_none() && self.seen != Some(self.length()) {
            let host = TestHost::new(self.memory.clone(), self.trace.clone());
            let (mut ctx, _stop) = TaskCtx::detached(order(&self.function.name, self.input.clone()));
            ctx.values = Some(self.values.clone());
            let exit =
                execute(&self.function.body, Box::new(host), ctx, self.input.clone(), self.length()).await;
            self.require_same(&exit);
            if let Some(name) = &self.memory.lock().missing_stub {
                panic!("the call {name} has no stub: add one with `TestRun::stub`");
            }
            match exit {
                Exit::Parked { seen } => self.seen = Some(seen),
                Exit::Returned(result) => self.result = Some(result),
                // A replay does not reach the place of such an error.
                Exit::Aborted(error) => return self.result = Some(Err(error)),
                Exit::Diverged { .. } | Exit::Stopped => {
                    unreachable!("a test is not stopped, and fails if it diverges")
                }
            }
            self.replay_new_entries().await;
        }
    }

    fn length(&self) -> u32 {
        self.memory.lock().length()
    }

    /// Replays the function as if it had been interrupted after each new entry. The last replay has the whole journal.
    async fn replay_new_entries(&mut self) {
        let length = self.length();
        loop {
            let gap = if self.is_quick { self.replayed.max(1) } else { 1 };
            self.replayed = length.min(self.replayed + gap);
            let (journal, trace) = (self.memory.lock().journal_at(self.replayed), self.trace.clone());
            let order = order(&self.function.name, self.input.clone());
            let add = move |place: Place<'_>, call: Option<(&str, &str)>| trace.lock().add(place, call);
            match replay(&self.function.body, order, journal, add).await {
                // A replay stops at a step that new code has added, so it may not reach an inherited entry behind it.
                Exit::Diverged { key, .. } if self.is_inherited(&key) => self.require_same(&Exit::Stopped),
                exit => self.require_same(&exit),
            }
            if self.replayed == length {
                return;
            }
        }
    }

    fn is_inherited(&self, key: &str) -> bool {
        self.memory.lock().entries[..self.inherited as usize].iter().any(|entry| entry.key == key)
    }

    fn require_same(&self, exit: &Exit) {
        let (name, trace) = (&self.function.name, self.trace.lock());
        if let Some(difference) = &trace.difference {
            panic!("the function {name} is not deterministic: {difference}");
        }
        match (exit, &self.result) {
            (Exit::Diverged { message, .. }, _) => panic!("the function {name} diverges: {message}"),
            (Exit::Returned(second), Some(first)) if comparable(first) != comparable(second) => panic!(
                "the function {name} is not deterministic: after {}, it returned {first:?}, and {second:?} in a replay",
                if trace.last_key.is_empty() { "its start" } else { &trace.last_key }
            ),
            _ => {}
        }
    }
}

fn comparable(result: &Result<Raw, TaskError>) -> Result<String, &TaskError> {
    result.as_ref().map(|value| super::keys::digest(value, None))
}

/// Connects one attempt to the memory.
pub(super) struct TestHost {
    memory: Arc<Mutex<Memory>>,
    trace: Arc<Mutex<Trace>>,
    reported_micro_usd: AtomicU64,
}

impl TestHost {
    fn new(memory: Arc<Mutex<Memory>>, trace: Arc<Mutex<Trace>>) -> Self {
        Self { memory, trace, reported_micro_usd: AtomicU64::new(0) }
    }

    #[cfg(test)]
    pub(super) fn untraced(memory: Arc<Mutex<Memory>>) -> Self {
        Self::new(memory, Arc::default())
    }
}

impl Host for TestHost {
    fn sync(&self, request: SyncJournal) -> BoxFuture<'_, Result<JournalPage, TaskError>> {
        Box::pin(async move {
            tokio::task::yield_now().await;
            // A step is running, so the virtual clock follows Tokio's.
            if let Some(wait) = request.wait
                && self.memory.lock().length() == request.after
            {
                let (now, timer) = {
                    let memory = self.memory.lock();
                    (memory.now, memory.next_timer())
                };
                let end = timer.map_or(u64::MAX, |(end, _)| end.0).min(now.0 + wait.0);
                tokio::time::sleep(Duration::from_millis(end - now.0)).await;
                self.memory.lock().advance_to(Timestamp(end));
            }
            self.memory.lock().sync(&request)
        })
    }

    fn report_spending(&self, usd: f64) -> BoxFuture<'_, Result<Spending, TaskError>> {
        let (mut memory, total) = (self.memory.lock(), to_micro_usd(usd));
        memory.spent_micro_usd +=
            total.saturating_sub(self.reported_micro_usd.fetch_max(total, Ordering::Relaxed));
        let mut spending = Spending::default();
        spending.step_usd = to_usd(memory.spent_micro_usd);
        ready(Ok(spending)).boxed()
    }

    fn pause(&self, _: Duration) -> BoxFuture<'_, ()> {
        tokio::task::yield_now().boxed()
    }

    fn slot_needed(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn trace(&self, place: Place<'_>, call: Option<(&str, &str)>) {
        self.trace.lock().add(place, call);
    }
}
