//! When the leader asks a host again. A new leader starts without this memory, so it compares every repository.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use orc_domain::{RunId, Text, Timestamp};
use orc_internal::{
    git_host::HostError,
    outside::{Health, times},
};

use super::{
    Standing,
    compare::{Difference, Listing},
    reactions::Interests,
    turn::Progress,
};
use crate::repositories::{RepositoryError, reference};

/// How long the delivery of a change may take before it counts as lost.
const DELIVERY_GRACE: Duration = Duration::from_secs(10);
/// The interval between comparisons grows with the time since the last change.
const INTERVAL_MIN: Duration = Duration::from_secs(20);
const INTERVAL_MAX: Duration = Duration::from_secs(300);
/// Stretches the longest interval, so that many idle repositories stay within a host's rate limit.
const INTERVAL_PER_REPOSITORY: Duration = Duration::from_secs(3);
/// With more refs, the frequent comparisons after a change leave the tags out.
const FEW_REFS: usize = 1_000;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const RATE_LIMIT_MAX: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(super) struct Pace {
    pub(super) ended_at: Timestamp,
    pub(super) compared_at: Timestamp,
    /// The time and the refs of the first comparison. Kept only while runs may repeat those that a restore has lost.
    pub(super) first_listing: Option<(Timestamp, Listing)>,
    /// The differences that the last comparison left to their deliveries.
    pub(super) awaited: BTreeSet<Difference>,
    /// The last comparison has found more differences than it could deliver.
    pub(super) is_cut: bool,
    /// A long list of tags is not read again before this time.
    tags_due_at: Timestamp,
    /// An outage or a late delivery suggests that deliveries were lost.
    pub(super) is_in_doubt: bool,
    pub(super) interests: Interests,
    /// When the host was last asked about the workflows for which a deployment waits.
    pub(super) gated_at: BTreeMap<RunId, Timestamp>,
    pub(super) issues_polled_at: Timestamp,
    /// By issue: the date of the examined change, when it was first examined, and whether it was examined again.
    pub(super) examined: BTreeMap<u64, (orc_api::Timestamp, Timestamp, bool)>,
    /// When the next sweep is due, and the issue of the last one.
    pub(super) swept: (Timestamp, u64),
    /// The version of each ready work item that has got a delivery, and the time of that.
    pub(super) offered: BTreeMap<Text, (u64, Timestamp)>,
    /// The leader's count of failed runs when the last turn began.
    pub(super) failure_count: u64,
    health: Health,
    pause: Duration,
    limited_until: Timestamp,
    /// The repository's version and newest delivery in the last turn. A change of these ends a pause.
    seen: (u64, Option<Timestamp>),
    /// The runs that waited in the last turn. A further one also ends a pause.
    seen_runs: Vec<RunId>,
}

impl Pace {
    pub(super) fn new(health: Health) -> Pace {
        Pace { health, ..Pace::default() }
    }

    /// The doubt causes a comparison, which ends the failure if it succeeds.
    pub(super) fn failed(&mut self, error: &RepositoryError) {
        self.is_in_doubt = true;
        if let RepositoryError::Host(_) | RepositoryError::Credentials(_) = error {
            self.health.failed(error);
        }
    }

    pub(super) fn may_start(&self, standing: &Standing, now: Timestamp) -> bool {
        let (version, received_at) = self.seen;
        let is_new = standing.received_at > received_at
            || standing.waiting.iter().any(|run| !self.seen_runs.contains(run));
        version != standing.repository.version
            || now >= self.limited_until && (now >= self.ended_at + self.pause || is_new)
    }

    pub(super) fn is_comparison_due(&self, standing: &Standing, count: usize, now: Timestamp) -> bool {
        let longest = INTERVAL_MAX.max(INTERVAL_PER_REPOSITORY * u32::try_from(count).unwrap_or(u32::MAX));
        let quiet = self.compared_at.since(standing.changed_at);
        let mut interval = standing.repository.settings.poll.unwrap_or(quiet.clamp(INTERVAL_MIN, longest));
        if self.is_in_doubt || !self.awaited.is_empty() {
            interval = interval.min(DELIVERY_GRACE);
        }
        if self.health.is_failing() {
            interval = interval.min(times().pause_max);
        }
        now >= self.compared_at + interval || self.is_cut
    }

    pub(super) fn are_tags_due(&self, now: Timestamp) -> bool {
        now >= self.tags_due_at || self.awaited.iter().any(|(name, _)| name.starts_with(reference::TAGS))
    }

    pub(super) fn listed_tags(&mut self, ref_count: usize, now: Timestamp) {
        self.tags_due_at = if ref_count > FEW_REFS { now + INTERVAL_MAX } else { now };
    }

    pub(super) fn end_turn(
        &mut self,
        standing: &Standing,
        ended: Result<Progress, RepositoryError>,
        now: Timestamp,
    ) {
        (self.ended_at, self.seen) = (now, (standing.repository.version, standing.received_at));
        self.seen_runs.clone_from(&standing.waiting);
        if ended.is_ok() && !self.is_in_doubt {
            self.health.succeeded();
        }
        self.pause = match ended {
            Ok(Progress::Done) => Duration::ZERO,
            Ok(Progress::Waits) => PAUSE_MIN,
            Err(error) => {
                if self.pause <= PAUSE_MIN {
                    tracing::warn!(repo = %standing.repository.name, %error, "the repository's changes must wait");
                }
                if let RepositoryError::Host(HostError::Unavailable { retry_after: Some(wait), .. }) = &error
                {
                    self.limited_until = now + RATE_LIMIT_MAX.min(*wait);
                }
                if !error.is_at_limit() {
                    self.failed(&error);
                }
                let longest = if error.needs_repair() { INTERVAL_MAX } else { times().pause_max };
                (self.pause.max(PAUSE_MIN) * 2).min(longest)
            }
        };
    }
}

impl RepositoryError {
    pub(super) fn is_at_limit(&self) -> bool {
        matches!(
            self,
            RepositoryError::Rejected(orc_domain::Rejection::Repository(
                orc_domain::RepositoryRejection::AtLimit(_)
            ))
        )
    }

    /// Whether the same call will keep failing until a person acts.
    pub(super) fn needs_repair(&self) -> bool {
        match self {
            RepositoryError::Host(error) => !matches!(error, HostError::Unavailable { .. }),
            RepositoryError::Credentials(_)
            | RepositoryError::Inputs(_)
            | RepositoryError::UnknownRef(_)
            | RepositoryError::NoHosts => true,
            RepositoryError::Rejected(rejection) => matches!(rejection, orc_domain::Rejection::Invalid(_)),
            RepositoryError::Unavailable(_)
            | RepositoryError::Read(_)
            | RepositoryError::Unreadable(_)
            | RepositoryError::Moved => false,
        }
    }
}
