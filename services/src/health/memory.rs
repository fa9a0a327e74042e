//! The memory use of this process and its limit. Above the limit, the node rejects new work.

use std::{fmt, fs::read_to_string, path::Path, time::Duration};

use orc_runtime::SIMULATED;
use orc_runtime::jobs::Jobs;
use orc_runtime::proc_bytes;
use tokio::{sync::watch, time::sleep};

/// The interval between measurements. It is so short that even growth of 100 MiB/s cannot fill a small
/// machine's memory between two measurements.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The default limit on systems that do not report their memory. It is so high that it has no effect.
const NO_LIMIT: u64 = 1 << 40;
/// The lowest default limit in bytes. It is enough for an idle node and some work.
const DEFAULT_MIN: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Memory {
    /// Resident memory in bytes.
    pub used: u64,
    /// The configured maximum in bytes.
    pub max: u64,
    /// The node rejects new work while it uses more than this number of bytes. The limit normally equals
    /// `max`. After exceeding `max`, memory use must fall 5 % below `max` before work is accepted again. This
    /// hysteresis prevents flapping.
    pub limit: u64,
}

impl Memory {
    fn of(max: u64) -> Memory {
        Memory { used: 0, max, limit: max }
    }

    /// Measures the resident memory of the process. The result is 0 if the system does not report memory use.
    /// It is also 0 in simulations, where several nodes share a process.
    fn measure(self) -> Memory {
        let status = if SIMULATED { None } else { read_to_string("/proc/self/status").ok() };
        self.with(status.and_then(|status| proc_bytes(&status, "VmRSS:")).unwrap_or(0))
    }

    fn with(self, used: u64) -> Memory {
        let now = Memory { used, ..self };
        Memory { limit: if now.is_over_limit() { self.max / 20 * 19 } else { self.max }, ..now }
    }

    /// Whether the node uses too much memory to accept new work.
    pub fn is_over_limit(&self) -> bool {
        self.used > self.limit
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} MiB are in use", self.used >> 20, self.max >> 20)
    }
}

/// Returns the default memory limit, which is three quarters of the usable memory. The usable memory is the
/// machine's memory or the process's cgroup limit, whichever is smaller.
pub fn default_memory_max() -> u64 {
    let machine = if SIMULATED { None } else { read_to_string("/proc/meminfo").ok() };
    let Some(machine) = machine.and_then(|text| proc_bytes(&text, "MemTotal:")) else { return NO_LIMIT };
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = groups.lines().filter_map(|line| group_limit(Path::new("/sys/fs/cgroup"), line));
    (limits.fold(machine, u64::min) / 4 * 3).max(DEFAULT_MIN)
}

/// Returns the lowest memory limit among a cgroup and its ancestors. `line` comes from `/proc/self/cgroup`,
/// in v1 or v2 format. In a container, the cgroup's folder may be missing, and the limit is then read from
/// the root cgroup.
fn group_limit(mounts: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (root, file) = match controllers {
        "" => (mounts.to_owned(), "memory.max"),
        _ if controllers.split(',').any(|name| name == "memory") => {
            (mounts.join("memory"), "memory.limit_in_bytes")
        }
        _ => return None,
    };
    let limit = |group: &Path| read_to_string(root.join(group).join(file)).ok()?.trim().parse().ok();
    Path::new(group).ancestors().filter_map(limit).min()
}

/// Measures the memory use repeatedly until all receivers are dropped. The first measurement is done before
/// the function returns.
pub fn follow(jobs: &Jobs, max: u64) -> watch::Receiver<Memory> {
    let (sender, memory) = watch::channel(Memory::of(max).measure());
    jobs.spawn("memory", sender, |sender| async move {
        while !sender.is_closed() {
            sleep(POLL_INTERVAL).await;
            let before = *sender.borrow();
            let found = before.measure();
            sender.send_replace(found);
            match (before.is_over_limit(), found.is_over_limit()) {
                (false, true) => {
                    tracing::warn!(memory = %found, "little memory is left: new work is refused")
                }
                (true, false) => tracing::info!(memory = %found, "there is memory again"),
                (true, true) | (false, false) => {}
            }
        }
    });
    memory
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_use_is_read_from_linux() {
        assert_eq!(
            proc_bytes("Name:\torc\nVmRSS:\t    20992 kB\nThreads:\t9\n", "VmRSS:"),
            Some(20_992 << 10)
        );
        assert_eq!(proc_bytes("Name:\torc\n", "VmRSS:"), None);
    }

    #[test]
    fn new_work_is_accepted_only_well_below_the_memory_limit() {
        let own = Memory::of(1 << 20).measure();
        assert!(own.is_over_limit() && own.used > 1 << 20, "{own:?}");
        let mut memory = Memory::of(100);
        for (used, is_over_limit) in [(100, false), (101, true), (96, true), (95, false), (96, false)] {
            memory = memory.with(used);
            assert_eq!(memory.is_over_limit(), is_over_limit, "{memory:?}");
        }
    }

    #[test]
    fn the_default_memory_limit_is_below_the_machines_memory() {
        let machine = proc_bytes(&read_to_string("/proc/meminfo").expect("Linux has this file"), "MemTotal:");
        let machine = machine.expect("a number");
        let most = default_memory_max();
        assert!(most >= DEFAULT_MIN && most <= (machine / 4 * 3).max(DEFAULT_MIN), "{most} of {machine}");
    }

    #[test]
    fn the_limits_of_both_cgroup_versions_are_read() {
        let mounts = tempfile::tempdir().expect("a folder");
        for (file, limit) in [
            ("a/memory.max", "100\n"),
            ("a/b/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "300\n"),
            ("memory/a/memory.limit_in_bytes", "200\n"),
        ] {
            let path = mounts.path().join(file);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
            std::fs::write(path, limit).expect("a file");
        }
        for (line, limit) in [
            ("0::/a/b", Some(100)),
            ("0::/", None),
            ("4:memory:/a", Some(200)),
            ("4:cpu,memory:/docker/1f", Some(300)),
            ("3:pids:/a", None),
        ] {
            assert_eq!(group_limit(mounts.path(), line), limit, "{line}");
        }
    }
}
