//! Reads of shares: their limits, their load, and their place in the order of turns.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::{LastTurns, Load, Origin, Priority, RepositoryLimits, Resource, RuleChange, Share, State};

/// Four commits of the greatest size.
const DEFINITION_MIB_DEFAULT: u32 = 256;

/// The slots that a share holds, and when it last got one. The lowest turn goes first.
type Turn = (u64, u64);

impl State {
    /// Like [`Origin::share`], under the rules that know shares.
    pub(crate) fn share_of(&self, origin: &Origin) -> Option<Share> {
        origin.share().filter(|_| self.has(RuleChange::RepositoriesHaveShares))
    }

    pub fn load(&self, share: &Share, resource: Resource) -> Load {
        let (limits, config) = (self.limits_of(&share.repo), self.config());
        let usage = self.indexes.shares.get(share);
        let (used, limit) = match resource {
            Resource::RunningTasks => (
                usage.map(|usage| usage.running_tasks + self.kept_slots(share)),
                u64::from(limits.running_tasks.unwrap_or(config.tasks_running_max)),
            ),
            Resource::ActiveRuns => (
                self.indexes.admission.executing_by_share().get(share).map(|runs| runs.len() as u64),
                u64::from(limits.active_runs.unwrap_or(config.runs_active_max)),
            ),
            Resource::LiveRuns => (
                usage.map(|usage| usage.live_runs),
                u64::from(limits.live_runs.unwrap_or(config.runs_live_max / 4)),
            ),
            Resource::DefinitionBytes => (
                usage.map(|usage| usage.definition_bytes),
                u64::from(limits.definition_mib.unwrap_or(DEFINITION_MIB_DEFAULT)) << 20,
            ),
        };
        Load { used: used.unwrap_or(0), max: share.part_of(limit) }
    }

    pub(crate) fn limits_of(&self, repo: &crate::Text) -> RepositoryLimits {
        self.repositories.get(repo).map(|row| row.settings.limits).unwrap_or_default()
    }

    /// The slots of unused claims and of jobs between two steps. A job keeps a slot only while its next step is evaluated, so there are few to scan.
    pub(crate) fn kept_slots(&self, share: &Share) -> u64 {
        let keys = self.indexes.scheduler.jobs.reservations.values().flatten();
        let kept = keys.filter_map(|key| self.runs.get(&key.run)?.origin.share()).filter(|own| own == share);
        kept.count() as u64 + self.unused_claim_count(share)
    }

    /// `None` if the share may start no further task.
    pub(crate) fn task_turn(&self, share: &Share) -> Option<Turn> {
        let load = self.load(share, Resource::RunningTasks);
        (!load.is_full()).then(|| (load.used, self.last_turns(share).task))
    }

    /// `None` if the share may take no further run slot.
    pub(crate) fn run_turn(&self, share: &Share) -> Option<Turn> {
        let load = self.load(share, Resource::ActiveRuns);
        (!load.is_full()).then(|| (load.used, self.last_turns(share).run))
    }

    /// Whether the share's repository holds all run slots but one. Its untrusted commits leave that one to the other
    /// repositories, unless an operator has allowed it all slots.
    pub(crate) fn keeps_last_slot_from(&self, share: &Share) -> bool {
        let (admission, slots) = (&self.indexes.admission, self.config().runs_active_max);
        let own = admission.executing_by_share().iter().take_while(|(holder, _)| holder.repo == share.repo);
        let held: usize = own.map(|(_, runs)| runs.len()).sum();
        held > 0
            && held + 1 == slots as usize
            && self.repositories.len() > 1
            && held == admission.executing().len()
            && self.limits_of(&share.repo).active_runs.is_none_or(|set| set < slots)
    }

    pub(crate) fn last_turns(&self, share: &Share) -> LastTurns {
        self.indexes.scheduler.last_turns.get(share).copied().unwrap_or_default()
    }

    /// The limits that shares have reached.
    pub(crate) fn shortages(&self) -> BTreeMap<(Share, Resource), u64> {
        let shares = self.indexes.shares.iter().filter(|_| self.has(RuleChange::RepositoriesHaveShares));
        let pairs = shares.flat_map(|(share, _)| Resource::ALL.map(|resource| (share, resource)));
        let reached = pairs.filter_map(|(share, resource)| {
            let load = self.load(share, resource);
            let is_last = resource == Resource::ActiveRuns && self.keeps_last_slot_from(share);
            let max =
                if is_last { load.max.min(u64::from(self.config().runs_active_max) - 1) } else { load.max };
            (load.is_full() || is_last).then(|| ((share.clone(), resource), max))
        });
        reached.collect()
    }

    pub(crate) fn allowed_priority(&self, origin: &Origin, asked: Priority) -> Priority {
        self.limits_of_fork(origin).map_or(asked, |_| asked.min(Priority::Normal))
    }

    pub(crate) fn allowed_timeout(&self, origin: &Origin, asked: Duration) -> Duration {
        self.limits_of_fork(origin).map_or(asked, |limits| asked.min(limits.fork_timeout_max()))
    }

    /// Reviews and the tests of an agent's commit execute a file of the repository itself, which needs no caps.
    pub(crate) fn limits_of_fork(&self, origin: &Origin) -> Option<RepositoryLimits> {
        origin
            .git
            .as_ref()
            .filter(|git| git.is_fork() && !git.event.is_review() && !git.tests_agent_commit)?;
        Some(self.limits_of(&self.share_of(origin)?.repo))
    }
}
