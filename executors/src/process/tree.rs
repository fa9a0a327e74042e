//! Finds and kills all processes of one attempt. The search reads `/proc`, so it works only on Linux.
//!
//! The attempt's processes are recognized in three ways: by process group, by parent, or by a marker variable
//! in their initial environment. The marker catches processes that left the group with `setsid` or a double
//! fork. A process that escapes all three checks can be found only with elevated privileges.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::time::Duration;

use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};
use tokio::process::Child;
use tokio::time::sleep;

/// The environment variable that marks the processes of an attempt.
pub(super) const MARKER: &str = "ORC_TASK_TOKEN";

/// How many times `/proc` is searched for processes to kill, at most. One search is not enough, because a
/// process may fork after it is found and before it is killed.
const ROUNDS_MAX: u32 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The processes of one attempt. They are killed when this value is dropped.
pub(super) struct Tree {
    group: Pid,
    marker: Vec<u8>,
    /// An older process cannot have inherited the marker.
    started_at: u64,
    empty: bool,
    is_sandbox: bool,
}

impl Tree {
    pub(super) fn new(child: &Child, marker: &str, is_sandbox: bool) -> Self {
        let id = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let group = id.expect("a child that was not awaited has an id, which is also the id of its group");
        let started_at = Process::read(group).map_or(0, |process| process.started_at);
        Self {
            group,
            marker: format!("{MARKER}={marker}").into_bytes(),
            started_at,
            empty: false,
            is_sandbox,
        }
    }

    /// Sends SIGTERM to each process once. Many tools skip their cleanup after a second signal.
    pub(super) fn terminate(&self) {
        if self.signal_sandbox(Signal::TERM) {
            return;
        }
        let mut outside_group = self.members();
        outside_group.retain(|member| getpgid(Some(*member)) != Ok(self.group));
        self.signal(&outside_group, Signal::TERM);
    }

    /// Sends SIGINT to the process group, as Ctrl-C does.
    pub(super) fn interrupt(&self) {
        if !self.signal_sandbox(Signal::INT) {
            kill_process_group(self.group, Signal::INT).ok();
        }
    }

    /// Signals the first process of a sandbox, which passes the signal on. Bubblewrap itself would die, and take
    /// the sandbox with it. Returns false if no program has started in a sandbox.
    fn signal_sandbox(&self, signal: Signal) -> bool {
        let processes = if self.is_sandbox { Process::all() } else { Vec::new() };
        let child_of =
            |parent| processes.iter().find(|child| child.parent == Some(parent)).map(|child| child.pid);
        let first = child_of(self.group).filter(|first| child_of(*first).is_some());
        first.is_some_and(|first| kill_process(first, signal).is_ok())
    }

    /// Waits until no process is left, without sending a signal.
    pub(super) async fn wait_until_empty(&self) {
        let mut pause = POLL_INTERVAL;
        while !self.members().is_empty() {
            sleep(pause).await;
            pause = (pause * 2).min(POLL_INTERVAL * 10);
        }
    }

    /// Kills all processes and waits until none is left.
    pub(super) async fn kill(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let members = self.members();
            if members.is_empty() {
                self.empty = true;
                return;
            }
            self.signal(&members, Signal::KILL);
            sleep(POLL_INTERVAL).await;
        }
        tracing::error!(members = self.members().len(), "processes survive SIGKILL");
    }

    fn signal(&self, members: &HashSet<Pid>, signal: Signal) {
        // Signal the whole process group first, to reach processes that were forked after `members` was
        // collected. Errors are ignored, because they mean that a process has already exited.
        kill_process_group(self.group, signal).ok();
        for &member in members {
            kill_process(member, signal).ok();
        }
    }

    fn members(&self) -> HashSet<Pid> {
        let processes = Process::all();
        let is_marked =
            |process: &Process| process.started_at >= self.started_at && process.has_marker(&self.marker);
        let mut members: HashSet<Pid> = processes
            .iter()
            .filter(|process| process.group == Some(self.group) || is_marked(process))
            .map(|process| process.pid)
            .collect();
        loop {
            let known = members.len();
            let parents = members.clone();
            let is_child =
                |process: &&Process| process.parent.is_some_and(|parent| parents.contains(&parent));
            members.extend(processes.iter().filter(is_child).map(|process| process.pid));
            if members.len() == known {
                return members;
            }
        }
    }
}

/// Kills the processes of an attempt whose worker is gone. `attempt` is the beginning of their marker.
#[expect(clippy::disallowed_methods, reason = "the caller runs on a blocking thread")]
pub(crate) fn kill_left(attempt: &str) {
    let marker = format!("{MARKER}={attempt}.").into_bytes();
    for _ in 0..ROUNDS_MAX {
        let is_marked = |process: &Process| process.has_variable(|variable| variable.starts_with(&marker));
        let left = Vec::from_iter(Process::all().into_iter().filter(is_marked));
        if left.is_empty() {
            return;
        }
        for process in left {
            // The attempt's first process leads its group, which also has the processes without the marker.
            if process.group == Some(process.pid) {
                kill_process_group(process.pid, Signal::KILL).ok();
            }
            kill_process(process.pid, Signal::KILL).ok();
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    tracing::error!(attempt, "processes of an earlier worker survive SIGKILL");
}

impl Drop for Tree {
    fn drop(&mut self) {
        for _ in 0..if self.empty { 0 } else { ROUNDS_MAX } {
            let members = self.members();
            if members.is_empty() {
                return;
            }
            self.signal(&members, Signal::KILL);
        }
    }
}

/// A process that has not exited.
struct Process {
    pid: Pid,
    parent: Option<Pid>,
    group: Option<Pid>,
    /// In clock ticks since the machine started.
    started_at: u64,
}

impl Process {
    fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten();
        entries
            .filter_map(|entry| Self::read(Pid::from_raw(entry.ok()?.file_name().to_str()?.parse().ok()?)?))
            .collect()
    }

    /// Parses `/proc/<pid>/stat`: `pid (name) state parent group ...`, where the name may contain any
    /// character.
    fn read(pid: Pid) -> Option<Self> {
        // One read returns all needed fields. `fs::read` takes seven calls for a file without a size.
        let mut stat = [0; 1024];
        let length = File::open(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?.read(&mut stat).ok()?;
        let stat = &stat[..length];
        let name_end = stat.iter().rposition(|&byte| byte == b')')?;
        let stat = String::from_utf8_lossy(&stat[name_end + 1..]);
        let mut fields = stat.split_ascii_whitespace();
        if matches!(fields.next()?, "Z" | "X") {
            return None;
        }
        let mut next_pid = || Pid::from_raw(fields.next()?.parse().ok()?);
        let (parent, group) = (next_pid(), next_pid());
        // The group is field 5, and the start is field 22.
        Some(Self { pid, parent, group, started_at: fields.nth(16)?.parse().ok()? })
    }

    fn has_marker(&self, marker: &[u8]) -> bool {
        self.has_variable(|variable| variable == marker)
    }

    fn has_variable(&self, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        let environment =
            fs::read(format!("/proc/{}/environ", self.pid.as_raw_nonzero())).unwrap_or_default();
        environment.split(|&byte| byte == 0).any(is_wanted)
    }
}
