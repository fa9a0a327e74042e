//! Evaluates the measurements of health checks: compares each one with its limit, and writes a message for
//! users.

use std::time::Duration;

use orc_actors::{ActorHealth, HealthReport, Heartbeats, NoAnswer};
use orc_domain::{NodeId, Timestamp};
use orc_raft::{replica::Leadership, status::Progress};
use orc_runtime::jobs::JobHealth;
use orc_workflow::definition::duration::format_duration;

use crate::health::{
    disk::DiskProbe,
    disk_space::Stage,
    memory::Memory,
    report::{Check, Subject},
};

/// The maximum number of committed but unapplied log entries on a healthy node. An entry holds up to a few
/// hundred commands and takes a few milliseconds to apply. A node at this limit is therefore several seconds
/// behind.
pub const APPLY_LAG_MAX: u64 = 1_000;
/// The maximum age of an event that has yet to be written to PostgreSQL.
const POSTGRES_LAG_MAX: Duration = Duration::from_secs(60);
/// A smaller difference between the wall clock and the cluster time shifts schedules only a little.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of components listed in a message.
const NAMED_MAX: usize = 5;

/// The name of the check for free disk space. A node that cannot measure it is not ready.
pub const DISK_SPACE: &str = "diskSpace";
/// The name of the check for disk latency. Its result also decides whether the node is ready.
pub const DISK_LATENCY: &str = "diskLatency";

/// Checks that the cluster has a leader. An election in progress is normal, so the check fails only if the
/// node has been without a leader for the duration given by `within`.
pub fn leader(known: Option<Leadership>, waited: Duration, within: Duration) -> Check {
    let subject = Subject::new("leader", millis(within), "ms");
    match known.and_then(|known| Some((known.leader?, known.term))) {
        Some((leader, term)) => subject.at_most(millis(waited), format!("{leader} leads in term {term}")),
        None => subject.failed(format!("no leader was known for {within:?}")),
    }
}

/// Checks whether every node of the cluster responds. Only the leader runs this check.
pub fn nodes(silent: &[NodeId], within: Duration) -> Check {
    let names: Vec<String> = silent.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let message = match silent.len() {
        0 => format!("every node answered within {within:?}"),
        count => format!("{count} did not answer for {within:?}: {}", names.join(", ")),
    };
    Subject::new("nodes", 0, "nodes").at_most(silent.len() as u64, message)
}

/// Checks that no node was taken out of the settings while it kept its vote.
pub fn voters(voter_count: usize, expected_count: usize) -> Check {
    let mut message =
        format!("the cluster has {voter_count} voters, and bootstrap-expect is {expected_count}");
    if voter_count > expected_count {
        message.push_str(
            ": remove the nodes that you no longer run with `orc cluster remove`, or raise the setting",
        );
    }
    Subject::new("voters", count(expected_count), "nodes").at_most(count(voter_count), message)
}

/// Checks that this node's wall clock agrees with the cluster time. The node cannot know which of them is right.
pub fn clock(wall: Timestamp, cluster: Timestamp) -> Check {
    let difference = Duration::from_secs(wall.0.abs_diff(cluster.0).saturating_add(500) / 1_000);
    let time = format_duration(difference);
    let message = if difference <= CLOCK_DIFFERENCE_MAX {
        format!("the wall clock and the cluster's time differ by {} s", difference.as_secs())
    } else if wall > cluster {
        format!(
            "the wall clock of this node is {time} ahead of the cluster's time: correct it; \
             if it is right, as after a machine has slept, stop all nodes and start them again"
        )
    } else {
        format!(
            "the wall clock of this node is {time} behind the cluster's time: correct it; \
             if it is right, keep all nodes stopped for that long"
        )
    };
    Subject::new("clock", CLOCK_DIFFERENCE_MAX.as_secs(), "s").at_most(difference.as_secs(), message)
}

/// Checks the projection into PostgreSQL. `error` is the reason why its last attempt failed.
pub fn postgres(lag: Duration, error: Option<&str>) -> Check {
    let subject = Subject::new("postgres", millis(POSTGRES_LAG_MAX), "ms");
    match error {
        Some(error) => subject.failed(format!("cannot write to PostgreSQL: {error}")),
        None => subject.at_most(millis(lag), format!("PostgreSQL is {lag:?} behind")),
    }
}

/// Checks how far the applied state is behind the committed log.
pub fn apply_lag(progress: &Progress) -> Check {
    let subject = Subject::new("applyLag", APPLY_LAG_MAX, "entries");
    let applied = progress.applied;
    let Some(committed) = progress.committed else {
        return subject.failed("the committed log index is unknown");
    };
    let lag = committed.saturating_sub(applied);
    subject.at_most(lag, format!("applied up to entry {applied} of {committed} committed"))
}

/// Checks whether the disk syncs a write fast enough for an election. A node must sync its vote to disk
/// before sending it, so a slow disk can make the vote arrive too late.
pub fn disk_latency(probed: &DiskProbe, limit: Duration) -> Check {
    let subject = Subject::new(DISK_LATENCY, micros(limit), "us");
    match &probed.sync {
        Ok(took) if *took > limit => {
            let advice =
                "elections may fail; use a faster disk, or raise raft.election-min and raft.election-max";
            subject.at_most(micros(*took), format!("a small write was synced after {took:.1?}: {advice}"))
        }
        Ok(took) => subject.at_most(micros(*took), format!("a small write was synced after {took:.1?}")),
        Err(error) => subject.failed(format!("the data folder cannot be written: {error}")),
    }
}

pub fn disk_space(probed: &DiskProbe) -> Check {
    match &probed.room {
        Ok(room) => {
            let meaning = match room.stage() {
                Stage::Plenty => "",
                Stage::Low => ": new work is refused",
                Stage::Out => ": the node ends",
            };
            Subject::new(DISK_SPACE, room.low, "bytes").at_least(room.free, format!("{room}{meaning}"))
        }
        Err(error) => Subject::new(DISK_SPACE, 0, "bytes")
            .failed(format!("the free space of the disk cannot be read: {error}")),
    }
}

pub fn memory(found: &Memory) -> Check {
    let meaning = if found.is_over_limit() { ": new work is refused" } else { "" };
    Subject::new("memory", found.limit, "bytes").at_most(found.used, format!("{found}{meaning}"))
}

/// Checks that the HTTPS certificate is valid and can be renewed. `left` is zero if it is not valid now.
pub fn tls(left: Duration, problem: Option<&str>) -> Check {
    let subject = Subject::new("tls", 1, "s");
    match (problem, left.as_secs()) {
        (Some(problem), _) => subject.failed(format!("the previous certificate stays in use: {problem}")),
        (None, 0) => subject.at_least(0, "the certificate has expired or is not valid yet: replace it"),
        (None, seconds) => {
            subject.at_least(seconds, format!("the certificate is valid for {} more hours", seconds / 3600))
        }
    }
}

/// Checks whether components send heartbeats. The check fails only if more than half of the components are
/// silent, because then the cause is probably this node or its network. A single silent component does not
/// indicate a fault in this node. That component's session expires, and its tasks are assigned to other
/// components.
pub fn heartbeats(found: &Heartbeats) -> Check {
    let subject = Subject::new("heartbeats", count(found.expected / 2), "components");
    let overdue = count(found.overdue.len());
    if overdue == 0 {
        return subject.at_most(0, format!("all {} components connected here respond", found.expected));
    }
    let named: Vec<&str> = found.overdue.iter().take(NAMED_MAX).map(|id| id.as_str()).collect();
    let more = if found.overdue.len() > NAMED_MAX { ", ..." } else { "" };
    let of = format!("{overdue} of {} components connected here are overdue", found.expected);
    subject.at_most(
        overdue,
        format!("{of}, the longest for {:.1?}: {}{more}", found.silent_longest, named.join(", ")),
    )
}

/// Checks whether the actors process their messages. If the whole actor system does not respond, the result
/// is a single failed check.
pub fn actors(found: &Result<HealthReport, NoAnswer>) -> Vec<Check> {
    match found {
        Ok(report) => report.actors.iter().map(|actor| of_actor(actor, report.deadline)).collect(),
        Err(NoAnswer) => {
            vec![
                Subject::new("systemOrchestrator", 0, "ms")
                    .failed("the thread of the actors does not answer"),
            ]
        }
    }
}

fn of_actor(actor: &ActorHealth, deadline: Duration) -> Check {
    let subject = Subject::new(camel_case(actor.name), millis(deadline), "ms");
    let restarts = match actor.restarts {
        0 => String::new(),
        restarts => format!(", started again {restarts} times"),
    };
    match actor.answered_after {
        Some(after) => subject.at_most(millis(after), format!("answered after {after:.1?}{restarts}")),
        None => subject.failed(format!("did not answer within {deadline:?}{restarts}")),
    }
}

/// Fails while a job has panicked recently. The message names every job that has ever panicked.
pub fn jobs(found: &[JobHealth]) -> Check {
    let failing = count(found.iter().filter(|job| job.is_failing).count());
    let mut parts = vec![format!("{failing} of {} jobs panicked in the last minute", found.len())];
    let panicked = found.iter().filter(|job| job.is_failing || job.restarts > 0);
    parts.extend(panicked.map(|job| format!("{} started again {} times", job.name, job.restarts)));
    Subject::new("jobs", 0, "jobs").at_most(failing, parts.join(", "))
}

/// Converts a name such as `WorkflowManager` to the spelling of the public API, `workflowManager`.
fn camel_case(name: &str) -> String {
    let mut letters = name.chars();
    letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect()
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, io::Error};

    use orc_domain::NodeId;

    use super::{
        super::disk_space::{DiskLimits, DiskSpace},
        *,
    };

    const SECOND: Duration = Duration::from_secs(1);

    /// Checks the result and the measured value, and that the message contains `word`.
    #[track_caller]
    fn check(found: &Check, is_ok: bool, measured: Option<u64>, word: &str) {
        assert_eq!((found.is_ok, found.measured), (is_ok, measured), "{found:?}");
        assert!(found.message.contains(word), "{found:?}");
    }

    fn progress(committed: Option<u64>, applied: u64) -> Progress {
        Progress { committed, applied, peers_behind: BTreeMap::new() }
    }

    #[test]
    fn the_leader_check_fails_without_a_leader() {
        let known = Leadership { leader: Some(NodeId(2)), term: 7, is_leader: false };
        check(&leader(Some(known), SECOND, 3 * SECOND), true, Some(1_000), "node-2 leads in term 7");
        check(&leader(None, 3 * SECOND, 3 * SECOND), false, None, "no leader");
        let headless = Leadership { leader: None, ..known };
        check(&leader(Some(headless), SECOND, 3 * SECOND), false, None, "no leader");
    }

    #[test]
    fn the_clock_check_names_the_direction_of_a_large_difference() {
        let (early, late) = (Timestamp(1_000), Timestamp(7_201_000));
        check(&clock(early + 60 * SECOND, early), true, Some(60), "60 s");
        check(&clock(late, early), false, Some(7_200), "2h 00m ahead");
        check(&clock(early, late), false, Some(7_200), "2h 00m behind");
    }

    #[test]
    fn a_node_may_lag_a_little() {
        check(&apply_lag(&progress(Some(10), 12)), true, Some(0), "12 of 10");
        check(&apply_lag(&progress(Some(1_012), 12)), true, Some(1_000), "entry 12");
        check(&apply_lag(&progress(Some(1_013), 12)), false, Some(1_001), "entry 12");
        check(&apply_lag(&progress(None, 12)), false, None, "unknown");
    }

    #[test]
    fn a_healthy_disk_is_fast_and_has_free_space() {
        let probed = |sync, room| DiskProbe { sync, room };
        let room = |free| {
            Ok(DiskSpace::new(free, 1 << 40, DiskLimits { low_percent: Some(0), ..DiskLimits::default() }))
        };
        let broken = || Error::other("broken");
        let good = probed(Ok(SECOND), room(512 << 20));
        check(&disk_latency(&good, SECOND), true, Some(1_000_000), "1.0s");
        check(&disk_space(&good), true, Some(512 << 20), "512 of");
        let bad = probed(Ok(2 * SECOND), room((512 << 20) - 1));
        check(&disk_latency(&bad, SECOND), false, Some(2_000_000), "2.0s: elections may fail");
        check(&disk_space(&bad), false, Some((512 << 20) - 1), "511 of");
        let none = probed(Err(broken()), Err(broken()));
        check(&disk_latency(&none, SECOND), false, None, "broken");
        check(&disk_space(&none), false, None, "broken");
    }

    #[test]
    fn memory_is_healthy_up_to_its_limit() {
        let of = |used, limit| Memory { used, limit, max: 64 << 20 };
        check(&memory(&of(64 << 20, 64 << 20)), true, Some(64 << 20), "64 of 64 MiB");
        check(&memory(&of(62 << 20, 61 << 20)), false, Some(62 << 20), "new work is refused");
    }

    #[test]
    fn a_single_silent_component_does_not_fail_the_check() {
        let of = |expected, overdue: &[&str]| Heartbeats {
            expected,
            overdue: overdue.iter().map(|id| id.parse().expect("an id")).collect(),
            silent_longest: SECOND,
        };
        check(&heartbeats(&of(0, &[])), true, Some(0), "all 0");
        check(&heartbeats(&of(2, &["ann"])), true, Some(1), "1 of 2 components connected here are overdue");
        check(&heartbeats(&of(3, &["ann", "bob"])), false, Some(2), "1.0s: ann, bob");
        check(&heartbeats(&of(1, &["ann"])), false, Some(1), "ann");
    }

    #[test]
    fn a_recovered_job_passes_the_check_and_is_still_named() {
        let of = |restarts, is_failing| jobs(&[JobHealth { name: "backups", restarts, is_failing }]);
        check(&of(0, false), true, Some(0), "0 of 1 jobs");
        check(&of(2, true), false, Some(1), "backups started again 2 times");
        check(&of(2, false), true, Some(0), "backups started again 2 times");
    }

    #[test]
    fn the_actor_check_reports_unresponsive_actors() {
        let actor = |answered_after, restarts| ActorHealth { name: "StateManager", answered_after, restarts };
        let report =
            |actor| HealthReport { actors: vec![actor], deadline: SECOND, heartbeats: Heartbeats::default() };
        let found = actors(&Ok(report(actor(Some(SECOND), 0))));
        check(&found[0], true, Some(1_000), "answered after 1.0s");
        assert_eq!(found[0].name, "stateManager");
        check(&actors(&Ok(report(actor(None, 2))))[0], false, None, "started again 2 times");
        let found = actors(&Err(NoAnswer));
        check(&found[0], false, None, "does not answer");
        assert_eq!(found[0].name, "systemOrchestrator");
    }
}
