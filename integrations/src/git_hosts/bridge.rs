//! The main loop. An event only marks a target as changed. The run is read when the target's turn comes, so a
//! late or repeated request never carries an old status.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt};
use orc_client::{
    Client, Worker,
    wire::{Permission, RunsQuery, Timestamp, codes},
};
use orc_internal::{
    commit_status::{Queue, Shown, Status},
    outside::{BRIDGE_LABEL, Backoff, Health},
};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout},
};
use tracing::{debug, warn};

use super::{
    commit::Service,
    host::{Failure, Host},
    journal::{Cursor, Journal, Record},
    runs::{CREATED, ClusterResult, Runs},
    selection::{Selection, Target},
};
use crate::{Error, presence};

/// Most events of steps are left out, because the node would send them for every run of the cluster.
const EVENT_TYPES: [&str; 12] = [
    CREATED,
    "workflow.started",
    "workflow.waiting",
    "workflow.continued",
    "workflow.paused",
    "workflow.resumed",
    "workflow.completed",
    "workflow.failed",
    "workflow.cancelled",
    "workflow.timedOut",
    "step.approvalAwaited",
    "step.approvalDecided",
];
const LIVE_STATUSES: &str = "queued,running,paused,waiting,cancelling";

const OPEN_MAX: usize = 10_000;
const READS_MAX: usize = 16;
const DELIVERIES_MAX: usize = 8;
const PAGE_SIZE: u32 = 500;
/// All open runs are read this often. That finds the changes that have no event in [`EVENT_TYPES`].
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Without a new record, the cursor is saved only after this many events. Saving is an event too, and must not
/// keep an idle cluster busy if it triggers a workflow.
const UNSAVED_EVENTS_MAX: u64 = 10_000;
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(10);
const STOP_GRACE: Duration = Duration::from_secs(5);

pub(super) async fn run<H: Host>(
    client: Client,
    host: H,
    selection: Selection,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), Error> {
    let service = host.api().service;
    let (id, stop) = (format!("{}-bridge-{}", service.id(), selection.name), stop.shared());
    let worker =
        Worker::new(client.clone()).id(id).kind("git-bridge").slots(0).label(BRIDGE_LABEL, service.id());
    let health = Health::default();
    let component = appear(client.clone(), worker, health.clone(), stop.clone()).shared();
    let mut bridge = Bridge {
        journal: Journal::new(client.clone(), service, &selection.name),
        runs: Runs { client, service, selection: Arc::new(selection) },
        host: Arc::new(host),
        open: HashMap::new(),
        targets: HashMap::new(),
        has_shed: false,
        queue: Queue::default(),
        health,
        deliveries: JoinSet::new(),
        saving: None,
        is_announced: false,
    };
    tokio::select! {
        verified = bridge.verify() => verified?,
        () = stop.clone() => return Ok(()),
    }
    tokio::select! {
        error = bridge.serve() => return Err(error),
        () = component.clone().then(|()| std::future::pending::<()>()) => {}
        () = stop => {}
    }
    // After the time limit or an error, the next start sends these statuses again.
    let _ = timeout(STOP_GRACE, futures::future::join(bridge.drain(), component)).await;
    Ok(())
}

/// Lists the bridge among the components until `stop` completes. Statuses do not depend on it.
async fn appear(client: Client, component: Worker, health: Health, stop: impl Future<Output = ()> + Send) {
    if client.access().me().await.is_ok_and(|me| !me.permissions.contains(&Permission::Work)) {
        eprintln!(
            "`orc status` cannot show this bridge or its failures, because its token lacks the role `worker`"
        );
        return;
    }
    let report = presence::report(&client, &component, &health);
    let ended = tokio::select! {
        ended = component.run(stop) => ended,
        never = report => match never {},
    };
    if let Err(error) = ended {
        warn!(%error, "the bridge is not listed among the components");
    }
}

struct Bridge<H> {
    runs: Runs,
    host: Arc<H>,
    journal: Journal,
    /// The open records of the journal.
    open: HashMap<Target, Record>,
    /// The target of each open record, by the id of its run.
    targets: HashMap<String, Target>,
    /// Whether the journal has open records that did not fit into memory.
    has_shed: bool,
    queue: Queue<Target>,
    health: Health,
    deliveries: JoinSet<Delivery>,
    /// The result of a delivery on its way to the journal. A stop interrupts that write, and must repeat it.
    saving: Option<Record>,
    is_announced: bool,
}

/// The result of reading a run and showing its status.
struct Delivery {
    /// The record as it was when the delivery began.
    record: Record,
    outcome: ClusterResult<(Status, Result<Shown, Failure>)>,
}

impl<H: Host> Bridge<H> {
    /// Returns only with an error that no retry can fix.
    async fn serve(&mut self) -> Error {
        let mut backoff = Backoff::up_to(RECONNECT_PAUSE_MAX);
        loop {
            let began = Instant::now();
            match self.follow().await {
                Err(error)
                    if [codes::UNAUTHENTICATED, codes::FORBIDDEN, codes::TLS_REQUIRED]
                        .contains(&error.code()) =>
                {
                    return error.into();
                }
                Err(error @ orc_client::Error::Usage(_)) => return error.into(),
                Err(error) => warn!(%error, "cannot follow the cluster, trying again"),
                Ok(()) => {}
            }
            if began.elapsed() > RECONNECT_PAUSE_MAX {
                backoff.reset();
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn verify(&self) -> Result<(), Error> {
        let (service, url) = (self.runs.service, &self.host.api().url);
        match self.host.verify().await {
            Err(failure @ Failure::Denied { status, .. }) if [401, 403].contains(&status.as_u16()) => {
                Err(Error::Denied(format!("{service} rejected the credential ({failure}): create a new one")))
            }
            Err(failure @ (Failure::Denied { .. } | Failure::Refused(_))) => {
                let is_gitea = service != Service::Gitea && url.path().contains("/api/v1");
                let fix = if is_gitea {
                    "for Gitea and Forgejo, use `orc bridge gitea`"
                } else {
                    "check --api-url"
                };
                Err(Error::Remote(format!("{url} is not the API of {service} ({failure}): {fix}")))
            }
            Err(failure) => {
                warn!(%failure, "cannot check the credential for {service} now");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    /// Resumes from the journal, and works until a call to the cluster fails.
    async fn follow(&mut self) -> ClusterResult<()> {
        self.load().await?;
        let mut cursor = self.catch_up().await?;
        self.journal.save_cursor(cursor).await?;
        let runs = self.runs.clone();
        let events = runs.client.events().types(EVENT_TYPES).since(cursor.seq).stream().await?;
        let mut events = pin!(events.map(|event| runs.with_record(event)).buffered(READS_MAX));
        if !std::mem::replace(&mut self.is_announced, true) {
            eprintln!("Reporting runs to {} at {}", runs.service, self.host.api().url);
        }

        let [mut save, mut refresh] = [SAVE_INTERVAL, REFRESH_INTERVAL].map(|period| {
            let mut interval = interval_at(Instant::now() + period, period);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval
        });
        let mut save_from = cursor.seq + UNSAVED_EVENTS_MAX;
        loop {
            let due = self.dispatch();
            tokio::select! {
                event = events.next() => {
                    let Some((event, record)) = event.transpose()? else { return Ok(()) };
                    if let Some(record) = record {
                        self.claim(record).await?;
                        save_from = event.seq;
                    } else if let Some(target) = self.targets.get(&event.subject) {
                        self.queue.push(target);
                    }
                    cursor = Cursor { seq: event.seq, at: event.at };
                }
                Some(delivery) = self.deliveries.join_next() => {
                    self.finish(delivery.expect("a delivery does not panic")).await?;
                }
                _ = save.tick() => if cursor.seq >= save_from {
                    self.journal.save_cursor(cursor).await?;
                    save_from = cursor.seq + UNSAVED_EVENTS_MAX;
                },
                _ = refresh.tick() => self.refresh().await?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    /// Queues every open record of the journal that the flags select.
    async fn load(&mut self) -> ClusterResult<()> {
        self.has_shed = false;
        let mut page = None;
        loop {
            let (mut records, next) = self.journal.open_records(page).await?;
            records.retain(|record| self.runs.selection.includes(&record.target));
            for record in records {
                // Memory knows better what the host shows. The journal knows better which run is the newest.
                let shown = self.open.get(&record.target).map_or(&record.shown, |known| &known.shown).clone();
                self.track(Record { shown, ..record });
            }
            page = next;
            if page.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns the position from which to follow. If events cannot tell what the bridge has missed, it lists
    /// runs: the live ones at the first start, and otherwise those created since the saved position.
    async fn catch_up(&mut self) -> ClusterResult<Cursor> {
        let saved = self.journal.cursor().await?;
        let events = self.runs.client.events().newest(1).await?;
        let missed = match saved {
            Some(saved) if (events.first_seq.saturating_sub(1)..=events.last_seq).contains(&saved.seq) => {
                return Ok(saved);
            }
            Some(saved) => RunsQuery { since: Some(saved.at.to_string()), ..RunsQuery::default() },
            None => RunsQuery { status: Some(LIVE_STATUSES.to_owned()), ..RunsQuery::default() },
        };
        let mut query = RunsQuery { limit: Some(PAGE_SIZE), ..missed };
        loop {
            let page = self.runs.client.runs().list(&query).await?;
            for run in page.items {
                if let Some(record) = self.runs.record(&run.id, &run.started_by, &run.labels).await? {
                    self.claim(record).await?;
                }
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                let at = events.items.first().map_or(Timestamp(0), |event| event.at);
                return Ok(Cursor { seq: events.last_seq, at });
            }
        }
    }

    /// Gives a target to a run, unless that run or a newer one already has it.
    /// The run does not inherit `shown`, which a crash may have left behind the host.
    async fn claim(&mut self, record: Record) -> ClusterResult<()> {
        let current = match self.open.get(&record.target) {
            Some(current) => Some(current.clone()),
            None => self.journal.record(&record.target).await?,
        };
        if current.is_some_and(|current| !record.is_newer_than(&current)) {
            return Ok(());
        }
        self.journal.save(&record).await?;
        self.track(record);
        Ok(())
    }

    fn track(&mut self, record: Record) {
        self.untrack(&record.target);
        self.queue.push(&record.target);
        self.targets.insert(record.run_id.clone(), record.target.clone());
        self.open.insert(record.target.clone(), record);
        if self.open.len() > OPEN_MAX
            && let Some(target) = self.queue.shed()
        {
            self.untrack(&target);
            if !std::mem::replace(&mut self.has_shed, true) {
                warn!(
                    repository = target.commit.repository,
                    "more than {OPEN_MAX} statuses are open, some must wait"
                );
            }
        }
    }

    fn untrack(&mut self, target: &Target) {
        if let Some(record) = self.open.remove(target) {
            self.targets.remove(&record.run_id);
        }
    }

    async fn refresh(&mut self) -> ClusterResult<()> {
        self.open.keys().for_each(|target| self.queue.push(target));
        if self.has_shed { self.load().await } else { Ok(()) }
    }

    /// Starts the deliveries that are due, and returns the time of the next one.
    fn dispatch(&mut self) -> Option<Instant> {
        while self.deliveries.len() < DELIVERIES_MAX {
            let Some(target) = self.queue.pop() else { return self.queue.due() };
            let Some(record) = self.open.get(&target).cloned() else {
                self.queue.release(&target);
                self.update_health();
                continue;
            };
            let (runs, host) = (self.runs.clone(), self.host.clone());
            self.deliveries.spawn(async move {
                let outcome = async {
                    let status = Status::new(record.run_id.clone(), runs.report(&record.run_id).await?);
                    let shown = host.show(&target, &status, record.shown.clone()).await;
                    Ok((status, shown))
                };
                Delivery { outcome: outcome.await, record }
            });
        }
        None
    }

    async fn finish(&mut self, Delivery { record: sent, outcome }: Delivery) -> ClusterResult<()> {
        let target = &sent.target;
        let (status, shown) = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                warn!(run = sent.run_id, %error, "cannot read a run, trying again later");
                self.queue.retry(target, None);
                return Ok(());
            }
        };
        let (repository, sha, run) = (&target.commit.repository, &target.commit.sha, &sent.run_id);
        let is_done = match &shown {
            Ok(_) => status.phase.is_final(),
            Err(failure) => status.is_hopeless(&failure.into(), sent.created_at),
        };
        match &shown {
            Ok(_) => debug!(repository, sha, run, phase = ?status.phase, "the status is current"),
            Err(failure) if is_done => warn!(repository, sha, run, %failure, "giving up on a status"),
            Err(failure) => warn!(repository, sha, run, %failure, "cannot send a status, trying again later"),
        }
        match &shown {
            // A refusal says nothing about the repository. The next event or refresh tries again.
            Ok(_) | Err(Failure::Refused(_)) => self.queue.release(target),
            Err(failure) => self.queue.retry(target, Some(&failure.into())),
        }
        self.update_health();

        let Some(record) = self.open.get_mut(target) else { return Ok(()) };
        record.shown = match shown {
            Ok(shown) => Some(shown),
            Err(Failure::Outage(_) | Failure::Denied { .. }) => None,
            Err(Failure::Limited(_) | Failure::Refused(_)) => sent.shown.clone(),
        };
        // A newer run may have claimed the target during the delivery.
        let is_closed = is_done && record.run_id == sent.run_id;
        if is_closed || record.shown != sent.shown {
            self.saving = Some(Record { is_closed, ..record.clone() });
            self.save_result().await?;
        }
        if is_closed {
            self.untrack(target);
        }
        Ok(())
    }

    fn update_health(&self) {
        match self.queue.first_error() {
            Some((repository, error)) => {
                self.health.failed(format!("cannot send a status to {repository}: {error}"))
            }
            None => self.health.succeeded(),
        };
    }

    async fn save_result(&mut self) -> ClusterResult<()> {
        let Some(record) = &self.saving else { return Ok(()) };
        let saved = self.journal.save(record).await;
        self.saving = None;
        saved
    }

    async fn drain(&mut self) -> ClusterResult<()> {
        self.save_result().await?;
        while let Some(Ok(delivery)) = self.deliveries.join_next().await {
            self.finish(delivery).await?;
        }
        Ok(())
    }
}
