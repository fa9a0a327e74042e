//! Forks: branches that run at the same time, each with its own [`Flow`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use parking_lot::Mutex;

use super::flow::value_of;
use super::keys::bracket;
use super::{Flow, FlowFn, misused};
use crate::TaskError;
use crate::wire::journal::{EntryKind, EntryState, NewEntry};
use crate::wire::raw;

/// Like [`FlowFn`], for a branch without an input.
pub trait BranchFn<'f, Out> {
    /// The future that the function returns.
    type Work: Future<Output = Result<Out, TaskError>> + Send;

    /// Calls the function.
    fn begin(self, flow: &'f mut Flow) -> Self::Work;
}

impl<'f, F, Out, Work> BranchFn<'f, Out> for F
where
    F: FnOnce(&'f mut Flow) -> Work,
    Work: Future<Output = Result<Out, TaskError>> + Send,
{
    type Work = Work;

    fn begin(self, flow: &'f mut Flow) -> Work {
        self(flow)
    }
}

/// Branches that must all end. Awaiting it returns their results in order, or else the error of the first failed one.
#[must_use = "the branches only run when they are awaited"]
pub struct All<'a, T> {
    fork: Fork<'a>,
    results: Results<T>,
}

/// The first branch to end wins. Awaiting it returns the winner's result or error. The other branches are
/// dropped: their waits end, their calls are cancelled, and the signals that they have taken return to the run.
#[must_use = "the branches only run when they are awaited"]
pub struct Race<'a, T>(All<'a, T>);

/// The values of the branches by position. They bypass [`Fork`], so that a program has one copy of its code.
type Results<T> = Arc<Mutex<BTreeMap<usize, T>>>;
type Branch<'a> = Box<dyn FnOnce(Flow) -> BranchWork<'a> + Send + 'a>;
type BranchWork<'a> = BoxFuture<'a, (Flow, Result<(), TaskError>)>;

struct Fork<'a> {
    parent: &'a mut Flow,
    name: &'a str,
    branches: Vec<Branch<'a>>,
    /// The explicit keys of the first branches.
    keys: Vec<String>,
    limit: usize,
}

impl Flow {
    /// Runs the branches that [`All::branch`] adds.
    pub fn all<'a, T>(&'a mut self, name: &'a str) -> All<'a, T> {
        let fork = Fork { parent: self, name, branches: Vec::new(), keys: Vec::new(), limit: usize::MAX };
        All { fork, results: Arc::default() }
    }

    /// Runs the branches that [`Race::branch`] adds, and records the winner.
    pub fn race<'a, T>(&'a mut self, name: &'a str) -> Race<'a, T> {
        Race(self.all(name))
    }

    /// Runs a branch for each item. The items must have the same order in each execution.
    pub fn map<'a, I, T, F>(
        &'a mut self,
        name: &'a str,
        items: impl IntoIterator<Item = I>,
        body: F,
    ) -> All<'a, T>
    where
        F: AsyncFnOnce(&mut Flow, I) -> Result<T, TaskError> + for<'f> FlowFn<'f, I, T> + Clone + Send + 'a,
        I: Send + 'a,
        T: Send + 'a,
    {
        let mut all = self.all(name);
        for item in items {
            let (body, results, position) = (body.clone(), all.results.clone(), all.fork.branches.len());
            all.fork.branches.push(Box::new(move |mut flow| {
                Box::pin(async move {
                    let result = body.begin(&mut flow, item).await;
                    (flow, result.map(|value| _ = results.lock().insert(position, value)))
                })
            }));
        }
        all
    }

    /// Like [`Flow::map`], but `key` identifies each branch, so the order of the items may change. Use it for the tool
    /// calls of a model, with their ids as keys. No two items may have the same key.
    pub fn map_keyed<'a, I, T, F>(
        &'a mut self,
        name: &'a str,
        items: impl IntoIterator<Item = I>,
        mut key: impl FnMut(&I) -> String,
        body: F,
    ) -> All<'a, T>
    where
        F: AsyncFnOnce(&mut Flow, I) -> Result<T, TaskError> + for<'f> FlowFn<'f, I, T> + Clone + Send + 'a,
        I: Send + 'a,
        T: Send + 'a,
    {
        let mut keys = Vec::new();
        let mut all = self.map(name, items.into_iter().inspect(|item| keys.push(key(item))), body);
        all.fork.keys = keys;
        all
    }
}

impl<'a, T: Send + 'a> All<'a, T> {
    /// Adds a branch.
    pub fn branch<F>(mut self, body: F) -> Self
    where
        F: AsyncFnOnce(&mut Flow) -> Result<T, TaskError> + for<'f> BranchFn<'f, T> + Send + 'a,
    {
        let (results, position) = (self.results.clone(), self.fork.branches.len());
        self.fork.branches.push(Box::new(move |mut flow| {
            Box::pin(async move {
                let result = body.begin(&mut flow).await;
                (flow, result.map(|value| _ = results.lock().insert(position, value)))
            })
        }));
        self
    }

    /// Sets how many branches may have begun and not ended. There is no limit by default, and 0 counts as 1.
    pub fn limit(mut self, branches: usize) -> Self {
        self.fork.limit = branches.max(1);
        self
    }
}

impl<'a, T: Send + 'a> Race<'a, T> {
    /// Adds a branch.
    pub fn branch<F>(self, body: F) -> Self
    where
        F: AsyncFnOnce(&mut Flow) -> Result<T, TaskError> + for<'f> BranchFn<'f, T> + Send + 'a,
    {
        Self(self.0.branch(body))
    }
}

impl<'a, T: Send + 'a> IntoFuture for All<'a, T> {
    type Output = Result<Vec<T>, TaskError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.fork.all().await?;
            Ok(std::mem::take(&mut *self.results.lock()).into_values().collect())
        })
    }
}

impl<'a, T: Send + 'a> IntoFuture for Race<'a, T> {
    type Output = Result<T, TaskError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let winner = self.0.fork.race().await?;
            Ok(self.0.results.lock().remove(&winner).expect("the winner has returned a value"))
        })
    }
}

impl Fork<'_> {
    async fn all(self) -> Result<(), TaskError> {
        let Self { parent, name, branches, keys, limit } = self;
        let mut distinct = BTreeSet::new();
        if let Some(key) = keys.iter().find(|key| !distinct.insert(*key)) {
            return Err(misused(format!("two branches of {name} have the key {key}: give each its own")));
        }
        let key = parent.begin(name, None, &branches.len().to_string())?;
        // No entry has this kind, so any entry with the key is a divergence.
        parent.recorded(&key, &EntryKind::from("all"), "").await;
        let mut running =
            Running::new(parent, &key, &keys, branches.into_iter().enumerate().collect(), limit);
        poll_fn(|context| running.poll_until(context, |running| running.active.is_empty())).await;
        let mut ended = running.into_ended();
        ended.sort_by_key(|branch| branch.position);
        parent.open_call = None;
        let results: Vec<_> = ended.into_iter().map(|branch| branch.join(parent)).collect();
        results.into_iter().collect()
    }

    /// Returns the position of the winner.
    async fn race(self) -> Result<usize, TaskError> {
        let Self { parent, name, branches, .. } = self;
        if branches.is_empty() {
            return Err(misused(format!("the race {name} has no branch")));
        }
        let key = parent.begin(name, None, "")?;
        let branch_count = branches.len();
        let mut branches: Vec<_> = branches.into_iter().enumerate().collect();
        let mut recorded = None;
        if let Some(entry) = parent.recorded(&key, &EntryKind::Race, "").await {
            let winner = value_of::<usize>(&entry).ok();
            branches.retain(|(position, _)| Some(*position) == winner);
            if branches.is_empty() {
                return parent.diverge(&key, "the branch that has won no longer exists").await;
            }
            recorded = Some(entry);
        }
        let mut running = Running::new(parent, &key, &[], branches, usize::MAX);
        poll_fn(|context| running.poll_until(context, |running| !running.ended.is_empty())).await;
        let winner =
            running.into_ended().into_iter().min_by_key(|branch| (branch.last_result, branch.position));
        let winner = winner.expect("a branch has ended");
        let last = match recorded {
            Some(entry) => entry,
            None => {
                parent.engine.replay.lock().discard_below(&key);
                for loser in (0..branch_count).filter(|position| *position != winner.position) {
                    parent.engine.replay.lock().unreached.forget(&format!("{key}/{loser}/"));
                }
                parent.await_turn(true).await;
                let mut entry = NewEntry::new(key, EntryKind::Race, EntryState::Completed);
                entry.value = raw(&winner.position).ok();
                parent.write(entry).await
            }
        };
        parent.end(last).await?;
        let position = winner.position;
        winner.join(parent).map(|()| position)
    }
}

struct Ended {
    position: usize,
    last_result: u32,
    has_seen_cancel: bool,
    result: Result<(), TaskError>,
}

impl Ended {
    fn join(self, parent: &mut Flow) -> Result<(), TaskError> {
        parent.last_result = parent.last_result.max(self.last_result);
        parent.has_seen_cancel |= self.has_seen_cancel;
        self.result
    }
}

/// Polls the branches that were woken. Unlike `FuturesUnordered`, it polls all of them before it returns, so a race
/// sees every branch that can end without waiting.
struct Running<'a, 'p> {
    parent: &'p Flow,
    fork: &'p str,
    keys: &'p [String],
    limit: usize,
    unstarted: std::vec::IntoIter<(usize, Branch<'a>)>,
    active: HashMap<usize, (Waker, BranchWork<'a>)>,
    /// How many unstarted branches there are up to the last one with claims.
    held_back_count: usize,
    ended: Vec<Ended>,
    woken: Arc<Woken>,
    /// This fork's share of `Replay::extra_branch_count`.
    extra_count: usize,
}

#[derive(Default)]
struct Woken {
    positions: Mutex<BTreeSet<usize>>,
    fork: AtomicWaker,
}

struct BranchWaker(usize, Arc<Woken>);

impl Wake for BranchWaker {
    fn wake(self: Arc<Self>) {
        self.1.positions.lock().insert(self.0);
        self.1.fork.wake();
    }
}

impl<'a, 'p> Running<'a, 'p> {
    fn new(
        parent: &'p Flow,
        fork: &'p str,
        keys: &'p [String],
        branches: Vec<(usize, Branch<'a>)>,
        limit: usize,
    ) -> Self {
        let (active, ended, woken) = Default::default();
        let (count, unstarted) = (branches.len(), branches.into_iter());
        let mut running = Self {
            parent,
            fork,
            keys,
            limit,
            unstarted,
            active,
            held_back_count: 0,
            ended,
            woken,
            extra_count: 0,
        };
        let has_claims =
            |position: &usize| parent.engine.replay.lock().unreached.has_claims(&running.prefix(*position));
        running.held_back_count = (limit..count).rfind(has_claims).map_or(0, |last| last + 1);
        running
    }

    fn prefix(&self, position: usize) -> String {
        format!("{}/{}/", self.fork, self.segment(position))
    }

    fn segment(&self, position: usize) -> String {
        self.keys.get(position).map_or_else(|| position.to_string(), |key| bracket(key))
    }

    fn poll_until(&mut self, context: &Context<'_>, is_done: fn(&Self) -> bool) -> Poll<()> {
        self.woken.fork.register(context.waker());
        let woken = std::mem::take(&mut *self.woken.positions.lock());
        woken.into_iter().for_each(|position| self.poll_branch(position));
        let (replay, was_holding_back) = (&self.parent.engine.replay, self.held_back_count > 0);
        while (self.active.len() < self.limit || (self.held_back_count > 0 && replay.lock().is_scouting))
            && let Some((position, branch)) = self.unstarted.next()
        {
            self.held_back_count = self.held_back_count.saturating_sub(1);
            let flow = self.parent.branch(self.fork, &self.segment(position));
            let waker = Waker::from(Arc::new(BranchWaker(position, self.woken.clone())));
            self.active.insert(position, (waker, branch(flow)));
            replay.lock().unreached.set_live(&self.prefix(position), true);
            self.poll_branch(position);
        }
        if self.held_back_count > 0 {
            replay.lock().limits.insert(self.fork.to_owned(), context.waker().clone());
        } else if was_holding_back {
            replay.lock().limits.remove(self.fork);
        }
        self.set_extra_count(self.active.len().saturating_sub(1));
        if is_done(self) { Poll::Ready(()) } else { Poll::Pending }
    }

    fn poll_branch(&mut self, position: usize) {
        let Some((waker, branch)) = self.active.get_mut(&position) else { return };
        if let Poll::Ready((mut flow, result)) = branch.poll_unpin(&mut Context::from_waker(waker)) {
            self.active.remove(&position);
            self.parent.engine.replay.lock().unreached.set_live(&self.prefix(position), false);
            flow.check_last_call();
            let Flow { last_result, has_seen_cancel, .. } = flow;
            self.ended.push(Ended { position, last_result, has_seen_cancel, result });
        }
    }

    fn set_extra_count(&mut self, count: usize) {
        let mut replay = self.parent.engine.replay.lock();
        replay.extra_branch_count = replay.extra_branch_count + count - self.extra_count;
        self.extra_count = count;
    }

    /// Drops the branches that have not ended.
    fn into_ended(mut self) -> Vec<Ended> {
        std::mem::take(&mut self.ended)
    }
}

impl Drop for Running<'_, '_> {
    fn drop(&mut self) {
        self.set_extra_count(0);
        self.parent.engine.replay.lock().limits.remove(self.fork);
    }
}
