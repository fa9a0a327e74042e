//! Periodic health checks of this node: leader, apply lag, disk, memory, actors, jobs and sessions.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use orc_actors::{HealthHandle, ProposerHandle};
use orc_domain::{Command, HealthEvent, HealthReport, Json, Text};
use orc_runtime::jobs::Jobs;
use orc_services::replica::Cluster;
use serde_json::json;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::{debug, info, warn};

use crate::{config::ServerConfig, server::Certificates};
use orc_services::health::{Check, Disk, DiskProbe, Memory, Report, checks};

/// How often the monitor wakes up to see whether the configured check interval has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Monitor {
    cluster: Cluster,
    actors: HealthHandle,
    jobs: Jobs,
    disk: Disk,
    memory: watch::Receiver<Memory>,
    certificates: Option<Arc<Certificates>>,
    limits: Limits,
    /// The setting `bootstrap-expect`.
    expected_count: Option<usize>,
    reports: watch::Sender<Arc<Report>>,
    /// The state of the projection into PostgreSQL, while this node runs it.
    pub postgres: watch::Sender<Option<Check>>,
}

/// Limits that are derived from the Raft timers.
struct Limits {
    /// The limit for a disk sync is half of the minimum election timeout. A vote counts only if it is synced
    /// and delivered within that timeout.
    sync: Duration,
    /// How long the cluster may be without a leader. The limit is three election timeouts: one to detect the
    /// failure, one to vote, and one to vote again after a split vote.
    leader: Duration,
}

impl Monitor {
    /// Creates a monitor whose report is still empty.
    pub fn new(
        config: &ServerConfig,
        cluster: Cluster,
        actors: HealthHandle,
        memory: watch::Receiver<Memory>,
        certificates: Option<Arc<Certificates>>,
        jobs: Jobs,
    ) -> Arc<Monitor> {
        Arc::new(Monitor {
            cluster,
            actors,
            jobs,
            disk: Disk::new(config.data_dir.clone(), config.disk),
            memory,
            certificates,
            limits: Limits { sync: config.raft.election_min / 2, leader: config.raft.election_max * 3 },
            expected_count: config.founding.expected_count,
            reports: watch::Sender::default(),
            postgres: watch::Sender::default(),
        })
    }

    /// Returns a receiver that always holds the latest report.
    pub fn reports(&self) -> watch::Receiver<Arc<Report>> {
        self.reports.subscribe()
    }

    /// Runs the checks until the node stops, and publishes the results to the cluster. The cluster
    /// configuration can change the interval or disable monitoring at any time.
    pub async fn run(self: Arc<Self>, proposer: ProposerHandle) {
        self.update_jobs();
        let mut checked = Instant::now();
        loop {
            sleep(self.cluster.config().health_interval.min(POLL_INTERVAL)).await;
            let config = self.cluster.config();
            if checked.elapsed() < config.health_interval {
                continue;
            }
            checked = Instant::now();
            match config.switches.monitoring {
                true => {
                    self.check().await;
                    self.publish(&proposer).await;
                }
                false => drop(self.reports.send_replace(Arc::default())),
            }
        }
    }

    /// Updates the check of the jobs alone. A monitor that panics in each round can still report itself this way.
    fn update_jobs(&self) {
        let jobs = checks::jobs(&self.jobs.health());
        self.reports.send_modify(|report| {
            if let Some(check) = Arc::make_mut(report).checks.iter_mut().find(|check| check.name == jobs.name)
            {
                *check = jobs;
            }
        });
    }

    /// Publishes the latest report as an event.
    async fn publish(&self, proposer: &ProposerHandle) {
        let report = self.reports.borrow().clone();
        let measured = report.checks.iter().map(|check| (check.name.clone(), json!(check.measured)));
        let measured: serde_json::Map<String, serde_json::Value> = measured.collect();
        let found = HealthEvent::HealthChecked(HealthReport {
            node: self.cluster.node(),
            unhealthy: report.unhealthy().map(|check| Text::from(check.name.as_str())).collect(),
            measured: Json::from(serde_json::Value::Object(measured).to_string()),
        });
        if let Err(error) = proposer.propose(Command::Report(Box::new(found))).await {
            debug!(%error, "the result of a health check was not reported to the cluster");
        }
    }

    /// Runs all checks and updates the report.
    pub async fn check(&self) {
        let (leader, progress, probed, actors) = tokio::join!(
            self.leader(),
            self.cluster.replica().progress(),
            self.probe_disk(),
            self.actors.check()
        );
        let mut found = vec![
            leader,
            checks::apply_lag(&progress),
            checks::clock(self.cluster.replica().wall_time(), self.cluster.now()),
            checks::disk_latency(&probed, self.limits.sync),
            checks::disk_space(&probed),
            checks::memory(&self.memory.borrow()),
            checks::jobs(&self.jobs.health()),
        ];
        found.extend(self.certificates.as_deref().map(Certificates::check));
        found.extend(self.postgres.borrow().clone());
        found.extend(checks::actors(&actors));
        if let Ok(actors) = &actors {
            found.push(checks::heartbeats(&actors.heartbeats));
        }
        let replica = self.cluster.replica();
        found.extend(self.expected_count.map(|expected| checks::voters(replica.voters().len(), expected)));
        if replica.leadership().borrow().is_leader {
            found.push(checks::nodes(&replica.silent_nodes(self.limits.leader), self.limits.leader));
        }
        self.store_report(Report { checked_at: Some(self.cluster.now()), checks: found });
    }

    /// Probes the disk. A slow probe is repeated once, because a single slow sync does not prevent elections.
    async fn probe_disk(&self) -> DiskProbe {
        match self.disk.probe().await {
            DiskProbe { sync: Ok(took), .. } if took > self.limits.sync => self.disk.probe().await,
            probed => probed,
        }
    }

    async fn leader(&self) -> Check {
        let (within, asked_at) = (self.limits.leader, Instant::now());
        let mut leadership = self.cluster.replica().leadership();
        let known = timeout(within, leadership.wait_for(|known| known.leader.is_some())).await;
        let known = known.ok().and_then(Result::ok).map(|known| *known);
        checks::leader(known, asked_at.elapsed(), within)
    }

    /// Stores a report. Logs each failed check, and also logs when the node becomes healthy again.
    fn store_report(&self, report: Report) {
        let (was, is) = (self.reports.borrow().is_healthy(), report.is_healthy());
        for check in report.unhealthy() {
            warn!(check = check.name, message = check.message, "a health check failed");
        }
        if is && !was {
            info!("every health check passes again");
        }
        self.reports.send_replace(Arc::new(report));
    }
}
