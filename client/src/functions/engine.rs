//! Executes a function against a journal. `docs/reference/journal.md` has the protocol and the rules of replay.
//!
//! One task polls the function and then its [`Link`] to the journal. The function's calls look up their entries in
//! [`Replay`], add new ones to its outbox, and sleep until an answer has an entry with their key.
//!
//! | a branch is | while |
//! |---|---|
//! | running | it executes the program's code, or waits for the answer to its write or for the end of a doubt |
//! | waiting | its last entry is `waiting` |
//! | held | the execution is halted, and the branch would begin new work. It never continues |
//!
//! When no branch is running and nothing is left to write, the engine drops the function and returns an [`Exit`]. So
//! neither a wait nor a divergence passes through the program as an error. For a step and a sleep, the engine writes
//! `a#0 completed`, then `b#0 waiting`, and parks with `seen` 2. The next execution reads three entries, and returns.
//!
//! Invariants:
//! - The function gets only values from answers, so its first execution sees what a replay sees.
//! - At most one write is in flight, and it begins only when the journal has been read to its end.
//! - A call finds its entry by hash, so its cost does not grow with the journal.
//! - A branch that begins before its turn in a `map` may see other variables. So an execution that *scouts*, by lifting
//!   the limits, writes nothing and has no result. Only the claims that it has reached count for the next one.
//!
//! The engine assumes that code outside steps is deterministic, which the test kit checks, and that each call is awaited
//! to its end, which [`Flow`] checks.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::flow::{DOUBT_INTERVAL, DOUBT_LOOKS_MAX};
use super::replay::Replay;
use super::{Body, Flow};
use crate::wire::journal::{JournalPage, SyncJournal};
use crate::wire::{Raw, Spending, Timestamp, codes};
use crate::{TaskCtx, TaskError};

/// How long a read waits for the end of a wait while other branches run.
const WATCH: Duration = Duration::from_secs(30);
/// The pause after a read without new entries. A node that is behind, or a function that is stopping, gets such
/// answers at once.
const EMPTY_READ_PAUSE: Duration = Duration::from_millis(100);
/// From this many entries, a replay costs more than a short wait in the slot.
const LINGER_ENTRIES_MIN: u32 = 100;
const LINGER_MS_MAX: u32 = 5_000;

/// The seam between the engine and a cluster, a test or a check.
pub(super) trait Host: Send + Sync {
    /// Writes and reads the journal. An error ends the attempt.
    fn sync(&self, request: SyncJournal) -> BoxFuture<'_, Result<JournalPage, TaskError>>;

    /// Reports all that the attempt has spent. An error ends the attempt.
    fn report_spending(&self, usd: f64) -> BoxFuture<'_, Result<Spending, TaskError>>;

    /// Waits between two tries of a step.
    fn pause(&self, length: Duration) -> BoxFuture<'_, ()>;

    /// Returns once a function that only waits should give up its slot at once.
    fn slot_needed(&self) -> BoxFuture<'_, ()>;

    /// Whether steps with effects should be left to another worker.
    fn is_leaving(&self) -> bool {
        false
    }

    /// Whether the function may only replay. Each branch is held at its first unrecorded call.
    fn is_read_only(&self) -> bool {
        false
    }

    /// Observes the key and digest of each call of a branch, and then its end as `None`.
    fn trace(&self, _place: Place<'_>, _call: Option<(&str, &str)>) {}
}

/// Where a call is in an execution.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    /// The number of the last `restart` entry, or 0.
    pub(super) restart: u32,
    pub(super) branch: &'a str,
    /// How many calls the branch has made before.
    pub(super) position: usize,
}

/// How an execution has ended.
#[derive(Debug)]
pub(super) enum Exit {
    Returned(Result<Raw, TaskError>),
    Parked {
        seen: u32,
    },
    Diverged {
        key: String,
        message: String,
    },
    /// The attempt cannot continue, and the function has not seen why.
    Aborted(TaskError),
    /// The attempt was asked to stop, or a read-only execution has reached new work.
    Stopped,
}

/// The state that the branches of a function share during one attempt.
pub(super) struct Engine {
    pub(super) host: Box<dyn Host>,
    pub(super) ctx: TaskCtx,
    pub(super) replay: Mutex<Replay>,
    /// What other attempts have spent, in millionths of a dollar.
    pub(super) spent_before: OnceCell<u64>,
}

impl Engine {
    /// The exit before a step that must not begin: any step of a paused run, or one with effects on a worker that drains.
    /// A task that parks before the end of its journal returns to its queue at once.
    pub(super) fn handover(&self, has_effects: bool) -> Option<Exit> {
        let (seen, replay) = (self.ctx.journal_length(), self.replay.lock());
        let must_leave = replay.is_paused || (has_effects && self.host.is_leaving());
        let may_leave = must_leave && replay.stopping.is_none() && replay.read > seen;
        may_leave.then_some(Exit::Parked { seen })
    }
}

/// Executes one attempt. `length` is the journal's length in the order.
pub(super) async fn execute(
    body: &Body,
    host: Box<dyn Host>,
    ctx: TaskCtx,
    mut input: Raw,
    length: u32,
) -> Exit {
    let engine = Arc::new(Engine { host, ctx, replay: Mutex::default(), spent_before: OnceCell::new() });
    engine.replay.lock().length = length;
    let mut link =
        Link { engine: &engine, write: None, read: None, was_read_empty: false, has_lingered: false };
    let (mut restart, mut has_scouted) = (0, false);
    loop {
        if let Err(error) = poll_fn(|context| link.poll_to_end(context)).await {
            return Exit::Aborted(error);
        }
        let is_new = match engine.replay.lock().restart.take() {
            Some(newer) if newer.0 > restart => {
                (restart, input) = newer;
                true
            }
            _ => !has_scouted,
        };
        if is_new {
            engine.replay.lock().find_claims();
        }
        let mut function = match body(Flow::root(engine.clone(), restart), &input) {
            Ok(function) => function,
            Err(error) if engine.replay.lock().read == 0 => return Exit::Returned(Err(error)),
            Err(error) => {
                let message =
                    format!("the input of a function that has begun no longer fits: {}", error.message);
                return Exit::Diverged { key: "input".to_owned(), message };
            }
        };
        let exit = poll_fn(|context| {
            loop {
                if let Poll::Ready(result) = function.poll_unpin(context) {
                    return Poll::Ready(Some(engine.replay.lock().exit_with(result)));
                }
                match ready!(link.poll(context)) {
                    Progress::Read => {}
                    Progress::Restarted | Progress::Scouts => return Poll::Ready(None),
                    Progress::Ended(exit) => return Poll::Ready(Some(exit)),
                }
            }
        });
        if let Some(exit) = exit.await {
            return exit;
        }
        has_scouted = engine.replay.lock().is_scouting;
        if has_scouted {
            if let Some(exit) = scout(&engine, function).await {
                return exit;
            }
            link.read = None;
            engine.replay.lock().rewind();
        }
    }
}

/// Lets the branches replay as far as they can. Returns a divergence that one of them has found.
async fn scout(engine: &Engine, mut function: BoxFuture<'_, Result<Raw, TaskError>>) -> Option<Exit> {
    let idle = poll_fn(|context| {
        let is_over = function.poll_unpin(context).is_ready() || engine.replay.lock().is_idle();
        if is_over { Poll::Ready(()) } else { Poll::Pending }
    });
    if tokio::time::timeout(DOUBT_INTERVAL * DOUBT_LOOKS_MAX, idle).await.is_err() {
        engine.replay.lock().trust_early_branches();
    }
    engine.replay.lock().halt.take().filter(|exit| !matches!(exit, Exit::Stopped))
}

type Answer<'a> = BoxFuture<'a, Result<JournalPage, TaskError>>;

/// The calls to the journal that are in flight.
struct Link<'a> {
    engine: &'a Engine,
    write: Option<Answer<'a>>,
    read: Option<(Purpose, Answer<'a>)>,
    was_read_empty: bool,
    /// Whether the function has waited in its slot since the last new entry.
    has_lingered: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Reads entries that are known to exist.
    CatchUp,
    /// Waits for the end of a wait while other branches run.
    Watch,
    /// Waits for this long before the function parks.
    Linger(Duration),
}

enum Progress {
    Read,
    Restarted,
    Scouts,
    Ended(Exit),
}

impl Link<'_> {
    fn poll_to_end(&mut self, context: &mut Context<'_>) -> Poll<Result<(), TaskError>> {
        loop {
            let replay = self.engine.replay.lock();
            if replay.read >= replay.length {
                return Poll::Ready(Ok(()));
            }
            self.begin_read(Purpose::CatchUp, replay.read);
            drop(replay);
            ready!(self.poll_answers(context))?;
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Progress> {
        if self.write.is_none()
            && let Some(progress) = self.begin_next()
        {
            return Poll::Ready(progress);
        }
        Poll::Ready(match ready!(self.poll_answers(context)) {
            Ok(()) => Progress::Read,
            Err(error) => Progress::Ended(Exit::Aborted(error)),
        })
    }

    /// Begins the call that is due while no write is in flight, or says why the execution ends.
    fn begin_next(&mut self) -> Option<Progress> {
        let engine = self.engine;
        let mut replay = engine.replay.lock();
        if replay.read < replay.length {
            self.begin_read(Purpose::CatchUp, replay.read);
            return None;
        }
        if replay.restart.is_some() {
            return Some(Progress::Restarted);
        }
        if let Some(key) = &replay.unconfirmed {
            let message = format!("the journal lacks the entry {key}, although its write was answered");
            return Some(Progress::Ended(Exit::Aborted(TaskError::new(codes::INTERNAL, message))));
        }
        let mut request = SyncJournal::default();
        (request.entries, request.drop) = replay.take_write();
        if !request.entries.is_empty() {
            request.after = replay.read;
            self.write = Some(engine.host.sync(request));
        } else if replay.is_scouting {
            return Some(Progress::Scouts);
        } else if replay.is_idle() {
            if let Some(exit) = replay.halt.take().or(engine.ctx.is_cancelled().then_some(Exit::Stopped)) {
                return Some(Progress::Ended(exit));
            }
            let Some(length) = self.linger(&replay) else {
                return Some(match replay.lost_signal(false) {
                    None => Progress::Ended(Exit::Parked { seen: replay.read }),
                    Some(_) if replay.scout() => Progress::Scouts,
                    Some(divergence) => Progress::Ended(divergence),
                });
            };
            self.begin_read(Purpose::Linger(length), replay.read);
        } else if replay.has_open_waits() {
            self.begin_read(Purpose::Watch, replay.read);
        }
        None
    }

    fn linger(&self, replay: &Replay) -> Option<Duration> {
        if let Some((Purpose::Linger(length), _)) = self.read {
            return Some(length);
        }
        let length_ms = u64::from(replay.entry_count.min(LINGER_MS_MAX));
        let pays_off = !self.has_lingered
            && replay.entry_count >= LINGER_ENTRIES_MIN
            && replay.may_continue_by(Timestamp(replay.read_at.0 + length_ms));
        let time_left = self.engine.ctx.time_left().unwrap_or(Duration::MAX);
        pays_off.then(|| Duration::from_millis(length_ms).min(time_left / 2))
    }

    /// Begins a read, which replaces one with another purpose.
    fn begin_read(&mut self, purpose: Purpose, after: u32) {
        if self.read.as_ref().is_some_and(|(current, _)| *current == purpose) {
            return;
        }
        let (host, is_repeated) = (&self.engine.host, self.was_read_empty);
        let mut request = SyncJournal::default();
        request.after = after;
        request.wait = match purpose {
            Purpose::CatchUp => None,
            Purpose::Watch => Some(WATCH.into()),
            Purpose::Linger(length) => Some(length.into()),
        };
        let answer = async move {
            if let Purpose::Linger(_) = purpose {
                return tokio::select! {
                    biased;
                    () = host.slot_needed() => Ok(JournalPage::default()),
                    page = host.sync(request) => page,
                };
            }
            if is_repeated {
                tokio::time::sleep(EMPTY_READ_PAUSE).await;
            }
            host.sync(request).await
        };
        self.read = Some((purpose, Box::pin(answer)));
    }

    fn poll_answers(&mut self, context: &mut Context<'_>) -> Poll<Result<(), TaskError>> {
        let page = if let Some(Poll::Ready(page)) = self.write.as_mut().map(|write| write.poll_unpin(context))
        {
            (self.write, self.was_read_empty, self.has_lingered) = (None, false, false);
            page?
        } else {
            let Some((purpose, read)) = &mut self.read else { return Poll::Pending };
            let page = ready!(read.poll_unpin(context))?;
            self.was_read_empty = page.entries.is_empty();
            self.has_lingered = self.was_read_empty && matches!(purpose, Purpose::Linger(_));
            self.read = None;
            page
        };
        self.engine.replay.lock().absorb(page);
        Poll::Ready(Ok(()))
    }
}
