//! Remembers the process groups of an attempt, because a worker can neither signal a process of another user nor read
//! its marker. Such a process, as `sudo` starts it, is recognized only by its group once its parent has ended.
//!
//! An attempt may have a *record*, a file that outlasts its worker. The worker and the watchdog append one line for each
//! group: the id of the boot, the id of the group, and the start of its leader. The next worker waits for these groups.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::process::Pid;

use super::tree::Process;

tokio::task_local! {
    static RECORD: Option<PathBuf>;
}

static BOOT: LazyLock<String> = LazyLock::new(|| {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
});

/// Records the groups of the programs that `work` runs, for as long as the file `record` exists.
pub(crate) fn recorded_in<F: Future>(record: Option<PathBuf>, work: F) -> impl Future<Output = F::Output> {
    RECORD.scope(record, work)
}

/// The record of the current attempt. A service has none, nor has a job that may be repeated.
pub(super) fn current_record() -> Option<PathBuf> {
    RECORD.try_with(Option::clone).ok().flatten()
}

pub(super) struct Groups {
    record: Option<PathBuf>,
    known: Vec<Group>,
}

struct Group {
    id: Pid,
    /// When its leader started, in clock ticks. A younger process with the group's id leads another group.
    existed_at: u64,
}

impl Groups {
    pub(super) fn new(record: Option<PathBuf>) -> Self {
        Self { record, known: Vec::new() }
    }

    /// Reads the groups that a record names for this boot of the machine.
    pub(super) fn read(record: &Path) -> Self {
        let parse = |line: &str| {
            let (id, existed_at) = line.strip_prefix(BOOT.as_str())?.strip_prefix(' ')?.split_once(' ')?;
            let id = Pid::from_raw(id.parse::<i32>().ok().filter(|id| *id > 0)?)?;
            Some(Group { id, existed_at: existed_at.parse().ok()? })
        };
        let text = fs::read_to_string(record).unwrap_or_default();
        Self { record: None, known: text.lines().filter_map(parse).collect() }
    }

    /// Adds the group that a process leads. Another group may be that of a shared server, such as sccache, which starts
    /// programs with the environments of its clients.
    pub(super) fn add(&mut self, member: Pid) {
        let Some(Process { group: Some(id), started_at, .. }) = Process::read(member) else { return };
        if id != member || self.known.iter().any(|group| group.id == id) {
            return;
        }
        self.known.push(Group { id, existed_at: started_at });
        if let Some(record) = &self.record {
            let line = format!("{} {} {started_at}\n", BOOT.as_str(), id.as_raw_nonzero());
            OpenOptions::new()
                .append(true)
                .open(record)
                .and_then(|mut file| file.write_all(line.as_bytes()))
                .ok();
        }
    }

    /// `all` are the processes of the machine.
    pub(super) fn contain(&self, process: &Process, all: &[Process]) -> bool {
        let is_reused = |group: &Group| {
            all.iter().any(|other| other.pid == group.id && other.started_at > group.existed_at)
        };
        self.known.iter().any(|group| process.group == Some(group.id) && !is_reused(group))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_member_in_the_group_of_a_shared_server_does_not_take_that_server_along() {
        let start = |group| Command::new("sleep").arg("60").process_group(group).spawn().unwrap();
        let mut server = start(0);
        let server_id = Pid::from_child(&server);
        let mut member = start(server_id.as_raw_nonzero().get());
        let contains_server = |added| {
            let mut groups = Groups::new(None);
            groups.add(added);
            groups.contain(&Process::read(server_id).unwrap(), &[])
        };
        let found = [Pid::from_child(&member), server_id].map(contains_server);
        for child in [&mut member, &mut server] {
            child.kill().and_then(|()| child.wait()).unwrap();
        }
        assert_eq!(found, [false, true]);
    }
}
