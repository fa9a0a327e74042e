//! Reads the gauges from the state on each request, and renders all metrics as text.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use orc_actors::NodeStatus;
use orc_domain::ComponentId;
use orc_runtime::jobs::JobHealth;
use prometheus::{IntGauge, IntGaugeVec, TextEncoder, proto::MetricFamily};

use crate::{
    health::{DiskSpace, Memory, Report, integrations},
    metrics::{Metrics, agent_work, factory::MetricFactory},
    replica::{Census, Cluster},
};

/// Labels can be computed, so the number of their series needs a limit.
const POOLS_MAX: usize = 100;

/// The values of this node that are not in the replicated state. Most are missing until the actors have started.
pub struct Readings {
    pub work: Option<NodeStatus>,
    pub message_queues: Vec<(ComponentId, usize)>,
    pub room: Option<DiskSpace>,
    pub memory: Option<Memory>,
    pub health: Arc<Report>,
    pub jobs: Vec<JobHealth>,
    pub artifact_disk_bytes: u64,
}

/// Gauges whose values are read on each request.
pub(super) struct Gauges {
    runs_active: IntGauge,
    runs_queued: IntGauge,
    runs_waiting: IntGauge,
    tasks_queued: IntGaugeVec,
    jobs_queued: IntGaugeVec,
    tasks_running: IntGauge,
    tasks_dead: IntGauge,
    tasks_dead_overflowed: IntGauge,
    durable: IntGauge,
    messages_dead: IntGauge,
    snapshots: IntGauge,
    actions_paused: IntGauge,
    stuck: IntGauge,
    components_connected: IntGauge,
    slots: IntGaugeVec,
    sessions: IntGauge,
    messages: IntGauge,
    message_queues: IntGaugeVec,
    state_keys: IntGauge,
    events: IntGauge,
    sse_clients: IntGauge,
    is_leader: IntGauge,
    is_voter: IntGauge,
    voters: IntGauge,
    term: IntGauge,
    commit: IntGauge,
    applied: IntGauge,
    lag: IntGaugeVec,
    waiting: IntGauge,
    storage: IntGauge,
    storage_free: IntGauge,
    memory_limit: IntGauge,
    storage_stage: IntGauge,
    health: IntGaugeVec,
}

impl Gauges {
    pub(super) fn new(make: &MetricFactory) -> Gauges {
        Gauges {
            runs_active: make.gauge("orc_workflow_runs_active", "Runs that have started and not ended."),
            runs_queued: make.gauge("orc_workflow_runs_queued", "Runs that a limit holds back."),
            runs_waiting: make.gauge(
                "orc_workflow_runs_waiting",
                "Active runs that wait for a person, an event or a time, or are paused.",
            ),
            tasks_queued: make.gauges(
                "orc_tasks_queued",
                "Tasks that wait for a component.",
                &["action", "priority"],
            ),
            jobs_queued: make.gauges("orc_jobs_queued", "Jobs without a worker.", &["action", "labels"]),
            tasks_running: make.gauge("orc_tasks_running", "Attempts that run."),
            tasks_dead: make.gauge("orc_tasks_dead", "Tasks on the dead-letter list."),
            durable: make.gauge("orc_durable_messages", "Durable messages that are not acknowledged."),
            messages_dead: make.gauge("orc_durable_messages_dead", "Durable messages that were given up."),
            snapshots: make.gauge("orc_state_snapshots", "Named snapshots of the state keys."),
            tasks_dead_overflowed: make.gauge(
                "orc_tasks_dead_overflowed",
                "Tasks that left the dead-letter list because it was full.",
            ),
            actions_paused: make.gauge("orc_actions_paused", "Paused actions, whose tasks are not assigned."),
            stuck: make.gauge("orc_stuck_work", "Work that nothing can continue: must be 0."),
            components_connected: make
                .gauge("orc_components_connected", "Components with a session, on any node."),
            slots: make.gauges("orc_component_slots", "Slots of connected components.", &["state"]),
            sessions: make.gauge("orc_sessions", "Sessions on this node."),
            messages: make.gauge("orc_messages_waiting", "Messages without a reply on this node."),
            message_queues: make.gauges(
                "orc_message_queue_depth",
                "Messages without a reply, by component connected to this node.",
                &["component"],
            ),
            state_keys: make.gauge("orc_state_keys", "State keys that have a value."),
            events: make.gauge("orc_events_last_seq", "Number of the last event."),
            sse_clients: make.gauge("orc_sse_clients", "Readers of streams on this node."),
            is_leader: make.gauge("orc_raft_is_leader", "1 if this node is the leader."),
            is_voter: make.gauge("orc_raft_is_voter", "1 if this node has a vote."),
            voters: make.gauge("orc_raft_voters", "Members that have a vote, even if they are down."),
            term: make.gauge("orc_raft_term", "The term."),
            commit: make
                .gauge("orc_raft_commit_index", "The last log index that this node knows as committed."),
            applied: make.gauge("orc_raft_applied_index", "The last log index that this node has applied."),
            lag: make.gauges(
                "orc_raft_replication_lag",
                "On the leader: log entries that a peer has not acknowledged.",
                &["peer"],
            ),
            waiting: make
                .gauge("orc_store_rows_waiting", "Rows, events and answers that are not on disk yet."),
            storage: make.gauge("orc_storage_bytes", "Bytes of the data folder on the disk."),
            storage_free: make.gauge("orc_storage_free_bytes", "Free bytes on the disk of the data folder."),
            storage_stage: make.gauge(
                "orc_storage_stage",
                "0: enough space. 1: little space, new work is refused. 2: no space, the node ends.",
            ),
            memory_limit: make
                .gauge("orc_memory_limit_bytes", "Resident memory above which new work is refused."),
            health: make.gauges(
                "orc_health_check_ok",
                "1 if the latest health check of this name passed.",
                &["check"],
            ),
        }
    }

    fn count(&self, census: &Census) {
        self.runs_active.set(number(census.counts.runs_active));
        self.runs_queued.set(number(census.counts.runs_queued));
        self.runs_waiting.set(number(census.counts.runs_waiting));
        self.tasks_running.set(number(census.counts.tasks_running));
        self.components_connected.set(number(census.counts.components_connected));
        self.slots.with_label_values(&["used"]).set(number(census.slots_used));
        self.slots.with_label_values(&["free"]).set(number(census.slots_free));
        self.state_keys.set(number(census.counts.keys));
        self.stuck.set(number(census.stuck.len()));
        self.tasks_dead.set(number(census.counts.tasks_dead));
        self.durable.set(number(census.counts.messages));
        self.messages_dead.set(number(census.counts.messages_dead));
        self.snapshots.set(number(census.counts.snapshots));
        self.tasks_dead_overflowed.set(number(census.dead_overflowed));
        self.actions_paused.set(number(census.paused_actions.len()));
    }

    fn set_health(&self, report: &Report) {
        let checks = report.checks.iter();
        show(&self.health, checks.map(|check| ([check.name.as_str()], i64::from(check.is_ok))));
    }
}

fn number<N: TryInto<i64>>(value: N) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}

/// Replaces all series of a gauge with the given values. Values with equal labels are summed. Labels can be
/// equal because all names beyond a label's limit are replaced by `other`.
fn show<S: Ord + AsRef<str> + std::fmt::Debug, const LABELS: usize>(
    gauges: &IntGaugeVec,
    values: impl IntoIterator<Item = ([S; LABELS], i64)>,
) {
    let mut sums: BTreeMap<[S; LABELS], i64> = BTreeMap::new();
    for (labels, value) in values {
        *sums.entry(labels).or_default() += value;
    }
    gauges.reset();
    for (labels, value) in sums {
        gauges.with_label_values(&labels).set(value);
    }
}

impl Metrics {
    /// All metrics in the text format of Prometheus.
    pub async fn render(&self, cluster: &Cluster, node: Readings) -> String {
        let families = self.gather(cluster, node).await;
        let mut text = String::new();
        if let Err(error) = TextEncoder::new().encode_utf8(&families, &mut text) {
            tracing::error!(%error, "the metrics have no text form");
        }
        text
    }

    async fn gather(&self, cluster: &Cluster, node: Readings) -> Vec<MetricFamily> {
        let gauges = &self.gauges;
        let (census, queued) = (cluster.census().await, cluster.queued().await);
        let (pools, work) = (cluster.backlog_by_labels().await, agent_work::read(cluster).await);
        let (stored_bytes, progress) = (self.storage.bytes().await, cluster.replica().progress().await);
        self.artifacts.measure(cluster, node.artifact_disk_bytes).await;
        self.databases.measure(cluster).await;
        self.tokens.measure(cluster);
        let _turn = self.scrape.lock().await;
        self.agent_work.show(&work.unwrap_or_default());
        if let Ok(usage) = cluster.usage() {
            self.databases.count(&usage);
        }
        if let Ok(census) = census {
            gauges.count(&census);
        }
        if let Ok(queued) = queued {
            let waiting = queued.iter().map(|((action, priority), count)| {
                ([self.actions.label(action), priority.name()], number(*count))
            });
            show(&gauges.tasks_queued, waiting);
        }
        if let Ok(pools) = pools {
            let longest = pools.iter().take(POOLS_MAX);
            show(
                &gauges.jobs_queued,
                longest.map(|pool| ([pool.action.clone(), pool.selector()], number(pool.queued))),
            );
        }
        if let Some(work) = node.work {
            gauges.sessions.set(number(work.sessions));
            gauges.messages.set(number(work.messages_waiting));
        }
        let waiting = node
            .message_queues
            .iter()
            .map(|(component, waiting)| ([self.components.label(component.as_str())], number(*waiting)));
        show(&gauges.message_queues, waiting);
        let leadership = cluster.leadership();
        gauges.is_leader.set(i64::from(leadership.is_leader));
        let voters = cluster.replica().voters();
        gauges.is_voter.set(i64::from(voters.contains(&cluster.node())));
        gauges.voters.set(number(voters.len()));
        gauges.term.set(number(leadership.term));
        gauges.events.set(number(cluster.last_seq()));
        gauges.waiting.set(number(cluster.replica().reader().waiting()));
        gauges.sse_clients.set(self.sse_clients.load(Ordering::Relaxed));
        gauges.storage.set(number(stored_bytes));
        if let Some(room) = node.room {
            gauges.storage_free.set(number(room.free));
            gauges.storage_stage.set(room.stage() as i64);
        }
        if let Some(memory) = node.memory {
            gauges.memory_limit.set(number(memory.limit));
        }
        gauges.set_health(&node.health);
        self.show_integrations(cluster);
        for job in node.jobs {
            let counter = self.job_restarts.with_label_values(&[job.name]);
            counter.inc_by(job.restarts.saturating_sub(counter.get()));
        }
        gauges.applied.set(number(progress.applied));
        if let Some(committed) = progress.committed {
            gauges.commit.set(number(committed));
        }
        let behind = progress.peers_behind.iter().map(|(peer, behind)| ([peer.to_string()], number(*behind)));
        show(&gauges.lag, behind);
        self.registry.gather()
    }

    fn show_integrations(&self, cluster: &Cluster) {
        let bridges = integrations::bridges(cluster);
        let all: Vec<_> = self.integrations.errors().into_iter().chain(bridges).collect();
        let failing = all
            .iter()
            .map(|(name, error)| ([self.integration_names.label(name)], i64::from(error.is_some())));
        show(&self.integrations_failing, failing);
    }
}
