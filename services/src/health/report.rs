//! The results of health checks. Each has a name, the measured value, its limit and a message.

use orc_api::{HealthCheck, HealthState, HealthStatus};
use orc_domain::Timestamp;
use orc_raft::status::Progress;

use crate::{
    health::checks::{DISK_LATENCY, DISK_SPACE, apply_lag},
    render,
};

/// The results of one round of checks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// When the checks were done. `None` before the first round.
    pub checked_at: Option<Timestamp>,
    pub checks: Vec<Check>,
}

impl Report {
    pub fn is_healthy(&self) -> bool {
        self.unhealthy().next().is_none()
    }

    pub fn unhealthy(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| !check.is_ok)
    }

    /// Returns the reasons why callers should use another node. A slow or nearly full disk is not such a reason:
    /// the node still works, and the other nodes' disks are probably just as slow or full.
    pub fn readiness_failures(&self, progress: &Progress) -> Vec<String> {
        let cannot_write = |check: &&Check| {
            [DISK_SPACE, DISK_LATENCY].contains(&check.name.as_str()) && check.measured.is_none()
        };
        let behind = apply_lag(progress);
        // If the apply lag could not be measured, it does not affect readiness. Other checks cover that case:
        // consensus has its own health check, and `Replica::ready` reports a missing leader.
        let lags = Some(&behind).filter(|check| !check.is_ok && check.measured.is_some());
        let failed = lags.into_iter().chain(self.unhealthy().filter(cannot_write));
        failed.map(|check| format!("{}: {}", check.name, check.message)).collect()
    }

    pub fn show(&self) -> HealthStatus {
        let show = |check: &Check| HealthCheck {
            name: check.name.clone(),
            status: if check.is_ok { HealthState::Ok } else { HealthState::Unhealthy },
            measured: check.measured,
            limit: check.limit,
            unit: check.unit.to_owned(),
            message: check.message.clone(),
        };
        HealthStatus {
            healthy: self.is_healthy(),
            checked_at: self.checked_at.map(render::time),
            checks: self.checks.iter().map(show).collect(),
            unhealthy_components: self.unhealthy().map(|check| check.name.clone()).collect(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The name that identifies the check from one report to the next.
    pub name: String,
    pub is_ok: bool,
    /// The measured value. `None` if the measurement failed.
    pub measured: Option<u64>,
    /// The threshold for passing the check. It is usually a maximum, but a minimum for values such as free
    /// disk space.
    pub limit: u64,
    /// The unit of `measured` and `limit`.
    pub unit: &'static str,
    pub message: String,
}

/// The name, limit and unit of a check that has no result yet.
#[derive(Debug, Clone)]
pub struct Subject {
    name: String,
    limit: u64,
    unit: &'static str,
}

impl Subject {
    pub fn new(name: impl Into<String>, limit: u64, unit: &'static str) -> Self {
        Subject { name: name.into(), limit, unit }
    }

    /// A check that passes if the measured value is at most the limit.
    pub fn at_most(self, measured: u64, message: impl Into<String>) -> Check {
        let is_ok = measured <= self.limit;
        self.found(is_ok, Some(measured), message)
    }

    /// A check that passes if the measured value is at least the limit.
    pub fn at_least(self, measured: u64, message: impl Into<String>) -> Check {
        let is_ok = measured >= self.limit;
        self.found(is_ok, Some(measured), message)
    }

    /// A failed check whose value could not be measured.
    pub fn failed(self, message: impl Into<String>) -> Check {
        self.found(false, None, message)
    }

    fn found(self, is_ok: bool, measured: Option<u64>, message: impl Into<String>) -> Check {
        let Subject { name, limit, unit } = self;
        Check { name, is_ok, measured, limit, unit, message: message.into() }
    }
}
