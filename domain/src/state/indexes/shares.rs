//! Counts the runs, definitions and tasks of each share.

use alloc::collections::BTreeMap;

use crate::{Definition, DefinitionId, Run, Share, Table, Task, WakeUp};

/// A share without live work has no entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shares(BTreeMap<Share, Usage>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub running_tasks: u64,
    pub queued_tasks: u64,
    pub live_runs: u64,
    pub definition_bytes: u64,
    /// For each definition, the number of its live runs and its bytes.
    pub definitions: BTreeMap<DefinitionId, (u64, u64)>,
}

impl Shares {
    pub(crate) fn get(&self, share: &Share) -> Option<&Usage> {
        self.0.get(share)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Share, &Usage)> {
        self.0.iter()
    }

    pub(crate) fn set_run(&mut self, run: &Run, definitions: &Table<DefinitionId, Definition>, is_in: bool) {
        let Some(share) = run.origin.share() else { return };
        self.change(&share, |usage| {
            count(&mut usage.live_runs, is_in);
            let (runs, bytes) = usage.definitions.entry(run.definition).or_default();
            if *runs == 0 {
                *bytes = definitions.get(&run.definition).map_or(0, Definition::memory_bytes) as u64;
                usage.definition_bytes += *bytes;
            }
            count(runs, is_in);
            if *runs == 0 {
                usage.definition_bytes -= *bytes;
                usage.definitions.remove(&run.definition);
            }
        });
    }

    pub(super) fn set_task(&mut self, task: &Task, is_in: bool) {
        let Some(share) = &task.share else { return };
        if task.is_at_work() {
            self.change(share, |usage| count(&mut usage.running_tasks, is_in));
        } else if task.wake_up() == Some(WakeUp::Queue) {
            self.change(share, |usage| count(&mut usage.queued_tasks, is_in));
        }
    }

    fn change(&mut self, share: &Share, change: impl FnOnce(&mut Usage)) {
        let usage = self.0.entry(share.clone()).or_default();
        change(usage);
        if *usage == Usage::default() {
            self.0.remove(share);
        }
    }
}

fn count(counter: &mut u64, is_in: bool) {
    *counter = if is_in { *counter + 1 } else { *counter - 1 };
}
