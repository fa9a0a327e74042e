//! Executes batches in the background by proposing ordinary commands for a few runs at a time. A batch exists
//! only on the node that accepted it, and is lost when that node stops.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use orc_api::{BatchAction, BatchFilter, BatchReport, BatchStatus, BatchView, RunFilter, codes};
use orc_domain::{Command, CreateRun, Idempotency, IdempotencyKey, RunId, Text, Timestamp};
use orc_raft::error::ReadError;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::{Gateway, access::Caller, http::problem::Refusal, render::time};

/// The maximum number of unfinished batches on one node.
const RUNNING_MAX: usize = 8;
/// The maximum number of batches that a node remembers, including finished batches.
const RETAINED_MAX: usize = 100;
/// The maximum number of commands that a batch proposes concurrently.
const IN_FLIGHT_MAX: usize = 64;
/// The number of runs that are deleted together.
const DELETE_CHUNK: usize = 256;
/// How many times a command is proposed while the cluster is unavailable.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);

/// The batches of this node, newest last.
#[derive(Default)]
pub struct Batches(Mutex<VecDeque<Arc<Batch>>>);

pub struct BatchRequest {
    /// Each command is proposed on behalf of this caller.
    pub caller: Caller,
    pub action: BatchAction,
    /// The filter that selected the runs, for display.
    pub filter: BatchFilter,
    pub reason: Option<Text>,
    pub idempotency: Option<Idempotency>,
    /// Whether the filter matched more runs than fit into one batch.
    pub more: bool,
}

pub struct Batch {
    id: String,
    wanted: BatchRequest,
    /// Whether the filter matched more runs than fit into one batch.
    pub more: bool,
    matched: u64,
    created_at: Timestamp,
    stopped: AtomicBool,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    changed: u64,
    refused: u64,
    failed: u64,
    last_error: Option<String>,
    end: Option<(BatchStatus, Timestamp)>,
}

impl Batches {
    /// All batches, newest first.
    pub fn all(&self) -> Vec<Arc<Batch>> {
        self.0.lock().iter().rev().cloned().collect()
    }

    pub fn get(&self, id: &str) -> Option<Arc<Batch>> {
        self.0.lock().iter().find(|batch| batch.id == id).cloned()
    }

    /// Finds the batch started by an earlier call with the same name and idempotency key.
    pub fn started_by(
        &self,
        caller: &Caller,
        idempotency: &Idempotency,
    ) -> Option<Result<Arc<Batch>, Refusal>> {
        let batches = self.0.lock();
        let same = |batch: &&Arc<Batch>| {
            batch.wanted.caller.name() == caller.name()
                && batch.wanted.idempotency.is_some_and(|of| of.key == idempotency.key)
        };
        let known = batches.iter().find(same)?;
        if known.wanted.idempotency.as_ref() == Some(idempotency) {
            return Some(Ok(known.clone()));
        }
        Some(Err(orc_domain::Rejection::IdempotencyKeyReused.into()))
    }

    fn add(&self, batch: Arc<Batch>) -> Result<(), Refusal> {
        let mut batches = self.0.lock();
        if batches.iter().filter(|batch| !batch.has_ended()).count() >= RUNNING_MAX {
            let detail = format!("this node carries out {RUNNING_MAX} batches, which is its limit");
            return Err(Refusal::new(codes::LIMIT_EXCEEDED, detail)
                .hint("wait until one has ended, or ask another node")
                .retry_after(Duration::from_secs(5)));
        }
        if batches.len() >= RETAINED_MAX
            && let Some(oldest) = batches.iter().position(|batch| batch.has_ended())
        {
            batches.remove(oldest);
        }
        batches.push_back(batch);
        Ok(())
    }
}

impl Batch {
    pub fn report(&self) -> BatchReport {
        let BatchFilter { status, workflow, label, since, until, q, started_by, trigger, .. } =
            self.wanted.filter.clone();
        let progress = self.progress.lock();
        let view = BatchView {
            id: self.id.clone(),
            action: self.wanted.action.clone(),
            status: progress.end.as_ref().map_or(BatchStatus::Running, |(status, _)| status.clone()),
            filter: RunFilter { status, workflow, label, since, until, q },
            reason: self.wanted.reason.as_ref().map(ToString::to_string),
            matched: self.matched,
            changed: progress.changed,
            refused: progress.refused,
            failed: progress.failed,
            last_error: progress.last_error.clone(),
            created_at: time(self.created_at),
            ended_at: progress.end.as_ref().map(|(_, at)| time(*at)),
        };
        let mut report = BatchReport::new(view, started_by);
        report.runs_trigger = trigger;
        report
    }

    /// Stops the batch. Commands that were already proposed still take effect.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    fn has_ended(&self) -> bool {
        self.progress.lock().end.is_some()
    }

    fn count(&self, asked: u64, outcome: Result<(), CommandError>) {
        let mut progress = self.progress.lock();
        match outcome {
            Ok(()) => progress.changed += asked,
            Err(CommandError::Refused(why)) => {
                progress.refused += asked;
                progress.last_error = Some(why);
            }
            Err(CommandError::Unavailable(why)) => {
                progress.failed += asked;
                progress.last_error = Some(why);
            }
        }
    }

    /// Builds the command that applies the batch's action to one run. Returns `None` for retries and
    /// deletions, because their commands can be built only after reading the run.
    fn command(&self, run: RunId) -> Option<Command> {
        let reason = |what: &str| {
            let own = || Text::from(format!("{what} by batch {}", self.id));
            self.wanted.reason.clone().unwrap_or_else(own)
        };
        Some(match &self.wanted.action {
            BatchAction::Cancel => Command::CancelRun { run, reason: reason("cancelled") },
            BatchAction::Terminate => Command::TerminateRun { run, reason: reason("terminated") },
            BatchAction::Pause => Command::PauseRun { run },
            BatchAction::Resume => Command::ResumeRun { run },
            BatchAction::Retry | BatchAction::Delete | BatchAction::Unknown(_) => return None,
        })
    }
}

enum CommandError {
    /// The domain rejected the command.
    Refused(String),
    /// The cluster was unavailable on every attempt.
    Unavailable(String),
}

impl Gateway {
    pub fn start_batch(
        self: Arc<Self>,
        wanted: BatchRequest,
        runs: Vec<RunId>,
    ) -> Result<Arc<Batch>, Refusal> {
        let batch = Arc::new(Batch {
            id: format!("bat_{}-{}", Uuid::now_v7().simple(), self.cluster.node().0),
            more: wanted.more,
            wanted,
            matched: u64::try_from(runs.len()).unwrap_or(u64::MAX),
            created_at: self.cluster.now(),
            stopped: AtomicBool::new(false),
            progress: Mutex::default(),
        });
        self.batches.add(batch.clone())?;
        tokio::spawn({
            let batch = batch.clone();
            async move { self.execute_batch(&batch, &runs).await }
        });
        Ok(batch)
    }

    async fn execute_batch(&self, batch: &Batch, runs: &[RunId]) {
        let deletes = batch.wanted.action == BatchAction::Delete;
        for chunk in runs.chunks(if deletes { DELETE_CHUNK } else { IN_FLIGHT_MAX }) {
            if batch.stopped.load(Ordering::Relaxed) {
                break;
            }
            if let Err(refusal) = self.confirm(&batch.wanted.caller) {
                batch.count(0, Err(CommandError::Refused(refusal.detail().to_owned())));
                break;
            }
            // Try to delete the whole chunk together. The cluster rejects this if any of its runs is live,
            // and the code below then deletes the runs one by one.
            if deletes && self.delete(batch, chunk).await.is_ok() {
                batch.count(u64::try_from(chunk.len()).unwrap_or(u64::MAX), Ok(()));
                continue;
            }
            let asked = chunk.iter().map(|run| self.change_one_run(batch, *run));
            join_all(asked).await.into_iter().for_each(|outcome| batch.count(1, outcome));
        }
        let mut progress = batch.progress.lock();
        let done = progress.changed + progress.refused + progress.failed;
        let status = if done < batch.matched { BatchStatus::Cancelled } else { BatchStatus::Completed };
        progress.end = Some((status, self.cluster.now()));
    }

    async fn change_one_run(&self, batch: &Batch, run: RunId) -> Result<(), CommandError> {
        match (batch.command(run), &batch.wanted.action) {
            (Some(command), _) => self.propose_with_retries(batch, None, command).await,
            (None, BatchAction::Retry) => self.retry_one(batch, run).await,
            (None, _) => self.delete(batch, &[run]).await,
        }
    }

    /// Deletes runs with their child runs.
    async fn delete(&self, batch: &Batch, runs: &[RunId]) -> Result<(), CommandError> {
        let unavailable = |error: ReadError| CommandError::Unavailable(error.to_string());
        for delete in self.cluster.deletion(runs).await.map_err(unavailable)? {
            self.propose_with_retries(batch, None, delete).await?;
        }
        Ok(())
    }

    async fn retry_one(&self, batch: &Batch, run: RunId) -> Result<(), CommandError> {
        let refused = |refusal: Refusal| CommandError::Refused(refusal.detail().to_owned());
        self.has_room().map_err(refused)?;
        let (create, definition) = self.plan_retry(run, true).await.map_err(refused)?;
        self.secrets
            .require_for(&definition, &create.origin)
            .await
            .map_err(|error| CommandError::Refused(error.detail))?;
        // The proposal may be repeated, so an idempotency key ensures that only one new run starts. The key
        // is derived from the caller's key, if there is one. This lets the caller safely repeat the batch on
        // another node.
        let key = match &batch.wanted.idempotency {
            Some(call) => combined_key(&call.key, run),
            None => IdempotencyKey(create.id.0.into_bytes()),
        };
        let same = Idempotency { key, request: 0 };
        let create = CreateRun { body: Some(definition), ..create };
        self.propose_with_retries(batch, Some(same), Command::CreateRun(Box::new(create))).await
    }

    async fn propose_with_retries(
        &self,
        batch: &Batch,
        idempotency: Option<Idempotency>,
        command: Command,
    ) -> Result<(), CommandError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match self.propose_as(&batch.wanted.caller, idempotency, command.clone()).await {
                Ok(outcome) => {
                    return outcome.result.map(|_| ()).map_err(|why| CommandError::Refused(why.to_string()));
                }
                Err(refusal) if [codes::UNAUTHENTICATED, codes::FORBIDDEN].contains(&refusal.code()) => {
                    return Err(CommandError::Refused(refusal.detail().to_owned()));
                }
                Err(refusal) if attempt >= ATTEMPTS || refusal.code() == codes::SHUTTING_DOWN => {
                    return Err(CommandError::Unavailable(refusal.detail().to_owned()));
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

fn combined_key(IdempotencyKey(call): &IdempotencyKey, run: RunId) -> IdempotencyKey {
    let digest = Sha256::new().chain_update(call).chain_update(run.0.as_bytes()).finalize();
    IdempotencyKey(std::array::from_fn(|position| digest[position]))
}
