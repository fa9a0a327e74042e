//! The results of health checks. Each has a name, the measured value, its limit and a message.

use orc_domain::Timestamp;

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
