//! Uses control groups (version 1) to limit the CPU time, disk writes and memory of processes. Requires root.

use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

const GROUPS: &str = "/sys/fs/cgroup";
const PERIOD_US: u32 = 100_000;
const MEMORY_MAX: &str = "memory.limit_in_bytes";

/// A control group of processes that share a limit. Dropping the group lifts the limit.
#[must_use = "dropping this value ends the limit"]
pub struct Group {
    controller: PathBuf,
    folder: PathBuf,
}

impl Group {
    /// Limits the combined CPU usage of the processes to `percent` percent of one processor.
    pub fn of_processor(pids: &[u32], percent: u32) -> Result<Group> {
        let group = Group::of("cpu", pids)?;
        group.set("cpu.cfs_period_us", PERIOD_US)?;
        group.set("cpu.cfs_quota_us", PERIOD_US / 100 * percent)?;
        Ok(group)
    }

    /// Limits how many times per second a process can write to a disk.
    pub fn of_disk(pid: u32, disk: &str, writes: u32) -> Result<Group> {
        let group = Group::of("blkio", &[pid])?;
        group.set("blkio.throttle.write_iops_device", format!("{disk} {writes}"))?;
        Ok(group)
    }

    /// Creates a group that tracks all future memory allocations of a process.
    pub fn of_memory(pid: u32) -> Result<Group> {
        Group::of("memory", &[pid])
    }

    fn of(controller: &str, pids: &[u32]) -> Result<Group> {
        let controller = Path::new(GROUPS).join(controller);
        let folder = controller.join(format!("orc-{}", pids.first().unwrap_or(&0)));
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create a control group in {}", controller.display()))?;
        let group = Group { controller, folder };
        pids.iter().try_for_each(|pid| group.set("cgroup.procs", pid))?;
        Ok(group)
    }

    /// Sets the memory limit. Returns false if the kernel could not reclaim enough memory.
    pub fn bound_memory(&self, bytes: u64) -> bool {
        self.set(MEMORY_MAX, bytes).is_ok()
    }

    /// The number of processes that the kernel has killed because of the memory limit.
    pub fn killed(&self) -> Result<u64> {
        let text = fs::read_to_string(self.folder.join("memory.oom_control"))?;
        let killed = text.lines().find_map(|line| line.strip_prefix("oom_kill "));
        Ok(killed.context("the kernel does not count the processes that it kills")?.trim().parse()?)
    }

    /// The number of writes to a disk.
    pub fn written(&self, disk: &str) -> Result<u64> {
        let text = fs::read_to_string(self.folder.join("blkio.throttle.io_serviced"))?;
        let written = text.lines().find_map(|line| line.strip_prefix(disk)?.strip_prefix(" Write "));
        Ok(written.unwrap_or("0").parse()?)
    }

    fn set(&self, name: &str, value: impl Display) -> Result<()> {
        let file = self.folder.join(name);
        fs::write(&file, value.to_string())
            .with_context(|| format!("cannot write {value} to {}", file.display()))
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // Move the remaining processes to the root group, because only an empty group can be removed.
        // Processes that have exited are no longer listed.
        let pids = fs::read_to_string(self.folder.join("cgroup.procs")).unwrap_or_default();
        for pid in pids.lines() {
            let _ = fs::write(self.controller.join("cgroup.procs"), pid);
        }
        if let Err(error) = fs::remove_dir(&self.folder) {
            eprintln!("could not remove {}: {error}", self.folder.display());
        }
    }
}
