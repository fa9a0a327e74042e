//! Chooses the limits of each sandbox, and the means by which this machine can enforce them.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit, getuid};

use super::cgroup::{self, Cgroups};

const PROCESSES_DEFAULT: u64 = 4096;
/// The assumed memory of a machine that does not report it.
const MEMORY_BYTES_FALLBACK: u64 = 8 << 30;
const PRLIMIT: &str = "/usr/bin/prlimit";

#[derive(Clone, Debug)]
pub(super) struct Limits {
    /// Threads count as processes.
    pub(super) processes: u64,
    pub(super) memory_bytes: u64,
    pub(super) cgroups: Option<Cgroups>,
    has_rlimit: bool,
}

impl Limits {
    /// The defaults leave a part of the worker's own allowance to its other steps.
    pub(super) fn new(processes: Option<u64>, memory_bytes: Option<u64>) -> Self {
        let of_user = getrlimit(Resource::Nproc).current.unwrap_or(u64::MAX);
        let half = of_user.min(cgroup::worker_limit("pids.max")) / 2;
        let memory =
            machine_memory().unwrap_or(MEMORY_BYTES_FALLBACK).min(cgroup::worker_limit("memory.max"));
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        Self {
            processes: processes.unwrap_or(half.min(PROCESSES_DEFAULT)).min(of_user),
            memory_bytes: memory_bytes.unwrap_or(memory / 4 * 3),
            cgroups: None,
            has_rlimit: !getuid().is_root() && counts_by_namespace(&kernel) && Path::new(PRLIMIT).exists(),
        }
    }

    /// The size of each of the three folders in memory. Together, they stay below the limit.
    pub(super) fn folder_bytes(&self) -> u64 {
        (self.memory_bytes / 4).max(1)
    }

    /// The words that limit processes from inside the sandbox, where the worker's other processes do not count.
    pub(super) fn prefix(&self) -> Vec<OsString> {
        let words = [PRLIMIT.into(), format!("--nproc={}", self.processes).into(), "--".into()];
        if self.has_rlimit && self.cgroups.is_none() { words.into() } else { Vec::new() }
    }

    /// The limits that depend on a control group.
    pub(super) fn of_cgroup(&self) -> &'static str {
        if self.has_rlimit { "memory" } else { "memory or processes" }
    }
}

fn machine_memory() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    Some(text.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

/// Older kernels count all processes of the user against `RLIMIT_NPROC`.
fn counts_by_namespace(release: &str) -> bool {
    release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).ge([5, 14])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_kernels_limit_processes_without_a_control_group() {
        let releases = ["", "5.4.0-1", "5.14.0-1.el9", "6.1.0"];
        assert_eq!(releases.map(counts_by_namespace), [false, false, true, true]);
    }
}
