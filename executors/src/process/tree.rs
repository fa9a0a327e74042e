//! Finds and kills all processes of one attempt. The search reads `/proc`, so it works only on Linux.
//!
//! The attempt's processes are recognized in three ways: by process group, by parent, or by a marker variable
//! in their initial environment. The marker catches processes that left the group with `setsid` or a double
//! fork. A process that escapes all three checks can be found only with elevated privileges. A process of another
//! user cannot be killed, so the worker can only wait for it.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};
use tokio::process::Child;
use tokio::time::sleep;

use super::groups::{Groups, current_record};

/// The environment variable that marks the processes of an attempt.
pub(super) const MARKER: &str = "ORC_TASK_TOKEN";

/// How many times `/proc` is searched for processes to kill, at most. One search is not enough, because a
/// process may fork after it is found and before it is killed.
const ROUNDS_MAX: u32 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The processes of one attempt. They are killed when this value is dropped.
pub(super) struct Tree {
    group: Pid,
    /// The groups that members have led.
    groups: Groups,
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
        let mut groups = Groups::new(current_record());
        groups.add(group);
        Self {
            group,
            groups,
            marker: format!("{MARKER}={marker}").into_bytes(),
            started_at,
            empty: false,
            is_sandbox,
        }
    }

    /// Sends SIGTERM to each process once. Many tools skip their cleanup after a second signal.
    pub(super) fn terminate(&mut self) {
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

    /// The processes that [`Self::kill`] has not ended.
    pub(super) fn survivors(&self) -> Vec<i32> {
        if self.empty { Vec::new() } else { numbers(&self.members()) }
    }

    /// Kills all processes and waits until none is left, for about a second at most.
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

    fn signal(&mut self, members: &HashSet<Pid>, signal: Signal) {
        for &member in members {
            self.groups.add(member);
        }
        // Signal the whole process group first, to reach processes that were forked after `members` was
        // collected. An error means that a process has already exited, or belongs to another user.
        kill_process_group(self.group, signal).ok();
        for &member in members {
            kill_process(member, signal).ok();
        }
    }

    fn members(&self) -> HashSet<Pid> {
        let all = Process::all();
        with_descendants(&all, |process| {
            process.group == Some(self.group)
                || self.groups.contain(process, &all)
                || (process.started_at >= self.started_at && process.has_marker(&self.marker))
        })
    }
}

fn with_descendants(all: &[Process], is_member: impl Fn(&Process) -> bool) -> HashSet<Pid> {
    let mut members: HashSet<Pid> =
        all.iter().filter(|process| is_member(process)).map(|process| process.pid).collect();
    loop {
        let parents = members.clone();
        let is_child = |process: &&Process| process.parent.is_some_and(|parent| parents.contains(&parent));
        members.extend(all.iter().filter(is_child).map(|process| process.pid));
        if members.len() == parents.len() {
            return members;
        }
    }
}

fn numbers(processes: &HashSet<Pid>) -> Vec<i32> {
    let mut numbers: Vec<i32> = processes.iter().map(|pid| pid.as_raw_nonzero().get()).collect();
    numbers.sort_unstable();
    numbers
}

/// Kills the processes of an attempt whose worker is gone, and waits for those that it cannot kill. `attempt` is the
/// beginning of their marker.
pub(crate) async fn end_left(attempt: &str, record: &Path) {
    let marker = format!("{MARKER}={attempt}.").into_bytes();
    // The record of a repeatable job is empty, and stays so.
    let has_groups = fs::metadata(record).is_ok_and(|file| file.len() > 0);
    let mut groups = Groups::new(has_groups.then(|| record.to_owned()));
    let mut round = 0_u32;
    loop {
        let all = Process::all();
        let mut left =
            with_descendants(&all, |process| process.has_variable(|variable| variable.starts_with(&marker)));
        left.iter().for_each(|member| groups.add(*member));
        for process in all.iter().filter(|process| left.contains(&process.pid)) {
            // A leader's group also has the processes without the marker.
            if process.group == Some(process.pid) {
                kill_process_group(process.pid, Signal::KILL).ok();
            }
            kill_process(process.pid, Signal::KILL).ok();
        }
        // The watchdog may still add groups. They get no signal, because a stranger may have their id by now.
        let recorded = Groups::read(record);
        left.extend(with_descendants(&all, |process| recorded.contain(process, &all)));
        if left.is_empty() {
            return;
        }
        if round == ROUNDS_MAX {
            tracing::warn!(
                attempt,
                processes = ?numbers(&left),
                record = %record.display(),
                "an earlier step has left processes that this worker cannot kill, so it connects only after their end: \
                 end them, or delete the record if they are harmless"
            );
        }
        round = round.saturating_add(1);
        sleep(if round > ROUNDS_MAX { POLL_INTERVAL * 50 } else { POLL_INTERVAL }).await;
    }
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
pub(super) struct Process {
    pub(super) pid: Pid,
    parent: Option<Pid>,
    pub(super) group: Option<Pid>,
    /// In clock ticks since the machine started.
    pub(super) started_at: u64,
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
    pub(super) fn read(pid: Pid) -> Option<Self> {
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
