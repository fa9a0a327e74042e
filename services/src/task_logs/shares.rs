//! Chooses the lines that a full log keeps. The largest attempts lose their middle, and a notice counts it.

use std::collections::BTreeMap;

use orc_api::dropped_log_lines;

use super::{
    limits::Quota,
    line::{Line, number_field},
};

pub(super) const RUN_REASON: &str = "only so much of a log is kept (task-logs.bytes-per-run)";
const STEP_REASON: &str = "only the start and the end of a long step are kept (task-logs.bytes-per-step)";
/// The cost of one stored byte. The part of a line in a compressed block is no whole number of bytes.
pub(super) const BYTE_COST: u64 = 1024;
const NOTICE_COST: u64 = 320 * BYTE_COST;
/// Writers are grouped more coarsely if each would keep less than this.
const SHARE_BYTES_MIN: u64 = 1024;

/// Receives all lines twice: first through `measure`, and after `divide` through `judge`.
pub(super) struct Shares {
    quota: Quota,
    grouping: Grouping,
    groups: BTreeMap<Vec<u8>, Group>,
}

#[derive(Clone, Copy, PartialEq)]
enum Grouping {
    Attempt,
    Step,
    Whole,
}

#[derive(Default)]
struct Group {
    cost: u64,
    /// The part of `cost` that stays.
    kept: u64,
    /// The cost of the lines that were judged.
    passed: u64,
    /// The number of lines since the head ended.
    dropped: Option<u64>,
    reason: &'static str,
}

pub(super) enum Verdict {
    Keep,
    Drop,
    /// The line is the last of a gap. A notice with these fields takes its offset.
    Replace(String),
}

impl Shares {
    pub(super) fn new(quota: Quota) -> Shares {
        Shares { quota, grouping: Grouping::Attempt, groups: BTreeMap::new() }
    }

    pub(super) fn measure(&mut self, line: &Line<'_>, cost: u64) {
        self.add(line.writer, cost);
        while self.grouping != Grouping::Whole
            && self.groups.len() as u64 * SHARE_BYTES_MIN > self.quota.owner_bytes / 2
        {
            self.grouping = if self.grouping == Grouping::Attempt { Grouping::Step } else { Grouping::Whole };
            for (writer, group) in std::mem::take(&mut self.groups) {
                self.add(&writer, group.cost);
            }
        }
    }

    fn add(&mut self, writer: &[u8], cost: u64) {
        let key = self.grouping.key(writer);
        match self.groups.get_mut(key) {
            Some(group) => group.cost += cost,
            None => _ = self.groups.insert(key.to_vec(), Group { cost, ..Group::default() }),
        }
    }

    /// A step or a log beyond its limit gets half of that limit. Returns whether any line must go.
    pub(super) fn divide(&mut self) -> bool {
        let (step_max, owner_max) = (self.quota.step_bytes * BYTE_COST, self.quota.owner_bytes * BYTE_COST);
        let limits_steps = step_max < owner_max && self.grouping == Grouping::Attempt;
        for group in self.groups.values_mut() {
            group.kept = if limits_steps && group.cost > step_max { step_max / 2 } else { group.cost };
            group.reason = STEP_REASON;
        }
        let costs: Vec<u64> = self.groups.values().map(|group| group.kept).collect();
        if costs.iter().sum::<u64>() > owner_max {
            let budget = (owner_max / 2).saturating_sub(costs.len() as u64 * NOTICE_COST);
            let share = share(costs, budget);
            for group in self.groups.values_mut().filter(|group| group.kept > share) {
                (group.kept, group.reason) = (share, RUN_REASON);
            }
        }
        self.groups.values().any(|group| group.kept < group.cost)
    }

    pub(super) fn judge(&mut self, line: &Line<'_>, cost: u64) -> Verdict {
        let key = self.grouping.key(line.writer);
        let Some(group) = self.groups.get_mut(key).filter(|group| group.kept < group.cost) else {
            return Verdict::Keep;
        };
        let tail_start = group.cost - group.kept / 2;
        let is_tail = group.passed >= tail_start;
        group.passed += cost;
        // The head ends at an earlier gap, so that the two gaps become one.
        let is_head = group.passed <= group.kept / 2 && group.dropped.or(line.dropped).is_none();
        if is_head || is_tail {
            return Verdict::Keep;
        }
        let dropped = group.dropped.unwrap_or(0) + line.dropped.unwrap_or(1);
        group.dropped = Some(dropped);
        if group.passed < tail_start {
            return Verdict::Drop;
        }
        let attempt = if self.grouping == Grouping::Attempt { "" } else { r#""attempt":0,"# };
        let (at, key, text) =
            (line.at, String::from_utf8_lossy(key), dropped_log_lines(dropped, group.reason));
        Verdict::Replace(
            format!(r#""dropped":{dropped},"at":{at},{key}{attempt}"stream":"system","text":"{text}"}}"#)
                + "\n",
        )
    }

    /// The bytes that the log can gain before a step may exceed its limit.
    pub(super) fn step_room(&self) -> u64 {
        let largest = self.groups.values().map(|group| group.kept).max().unwrap_or(0);
        self.quota.step_bytes.saturating_sub(largest / BYTE_COST)
    }
}

impl Grouping {
    fn key(self, writer: &[u8]) -> &[u8] {
        let unused = match self {
            Grouping::Attempt => 0,
            Grouping::Step => number_field(writer, r#""step":"#).map_or(writer, |(_, rest)| rest).len(),
            Grouping::Whole => writer.len(),
        };
        &writer[..writer.len() - unused]
    }
}

/// The largest cost that every group may keep.
fn share(mut costs: Vec<u64>, mut budget: u64) -> u64 {
    costs.sort_unstable();
    for (place, cost) in costs.iter().enumerate() {
        let equal = budget / (costs.len() - place) as u64;
        if *cost > equal {
            return equal;
        }
        budget -= cost;
    }
    u64::MAX
}
