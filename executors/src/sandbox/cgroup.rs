//! Gives each sandbox a control group (version 2), if the worker's own group is delegated to it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use orc_client::TaskError;

use super::limits::Limits;

const MOUNT: &str = "/sys/fs/cgroup";
const REMOVAL_TRIES_MAX: u32 = 100;
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);

/// The group in which the worker was started.
#[derive(Clone, Debug)]
pub(super) struct Cgroups(PathBuf);

impl Cgroups {
    /// Moves the worker into a subgroup, because a group with processes cannot limit its children.
    pub(super) fn claim() -> io::Result<Self> {
        let group = own_group().ok_or_else(|| io::Error::other("the machine does not use cgroup v2"))?;
        let (read, pid) = (|file| fs::read_to_string(group.join(file)), std::process::id().to_string());
        let controllers = read("cgroup.controllers")?;
        let has_controllers = ["memory", "pids"].iter().all(|name| controllers.contains(name));
        if !has_controllers || !is_delegated(&group) || read("cgroup.procs")?.trim() != pid {
            return Err(io::Error::other("the worker has no control group of its own"));
        }
        fs::create_dir_all(group.join("worker"))?;
        fs::write(group.join("worker/cgroup.procs"), pid)?;
        fs::write(group.join("cgroup.subtree_control"), "+memory +pids")?;
        Ok(Self(group))
    }

    pub(super) fn create(&self, limits: &Limits) -> io::Result<Cgroup> {
        let path = self.0.join(format!("sandbox-{}", crate::random_name()));
        fs::create_dir(&path)?;
        let group = Cgroup { path, memory_bytes: limits.memory_bytes };
        fs::write(group.path.join("pids.max"), limits.processes.to_string())?;
        fs::write(group.path.join("memory.max"), limits.memory_bytes.to_string())?;
        // A kernel without swap lacks this file.
        fs::write(group.path.join("memory.swap.max"), "0").ok();
        Ok(group)
    }
}

/// The group of one sandbox. `launch.pl` enters it.
pub(crate) struct Cgroup {
    pub(super) path: PathBuf,
    memory_bytes: u64,
}

impl Cgroup {
    /// The error for a sandbox in which the kernel has killed a process.
    pub(crate) fn out_of_memory(&self) -> Option<TaskError> {
        let events = fs::read_to_string(self.path.join("memory.events")).ok()?;
        events.lines().find_map(|line| line.strip_prefix("oom_kill ")).filter(|count| *count != "0")?;
        let message = format!(
            "the sandbox ran out of memory. Its limit is {} MiB: raise `orc worker --sandbox-memory-mib`, or use less",
            self.memory_bytes >> 20
        );
        Some(TaskError::new(crate::container::OUT_OF_MEMORY, message))
    }
}

impl Drop for Cgroup {
    /// A group is busy until its killed processes have exited.
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            for _ in (0..REMOVAL_TRIES_MAX).take_while(|_| fs::remove_dir(&path).is_err()) {
                tokio::time::sleep(REMOVAL_PAUSE).await;
            }
        });
    }
}

/// The lowest value of a limit in the worker's group and the groups around it.
pub(super) fn worker_limit(file: &str) -> u64 {
    let group = own_group().unwrap_or_default();
    let groups = group.ancestors().take_while(|group| group.starts_with(MOUNT));
    groups
        .filter_map(|group| fs::read_to_string(group.join(file)).ok()?.trim().parse().ok())
        .min()
        .unwrap_or(u64::MAX)
}

fn own_group() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let group = Path::new(MOUNT).join(groups.lines().find_map(|line| line.strip_prefix("0::/"))?);
    group.join("cgroup.controllers").exists().then_some(group)
}

/// Root can write to every group, so it needs the mark of systemd.
fn is_delegated(group: &Path) -> bool {
    match rustix::process::geteuid().as_raw() {
        0 => rustix::fs::getxattr(group, "trusted.delegate", &mut [0; 8][..]).is_ok(),
        user => group.metadata().is_ok_and(|group| group.uid() == user),
    }
}
