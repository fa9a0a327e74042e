//! Finds the periods whose lines were never stored or have expired, and words a notice for each.

use std::{collections::BTreeSet, ops::RangeInclusive};

use orc_domain::{LogBundle, NodeId, State, Timestamp};

use super::{Answer, FoundLine, LineFilter, LogCursor, Owner, Record, gather::Answered};
use crate::render::time;

/// The notices are merged and paged like the lines of a node with this id.
pub(super) const CLUSTER: NodeId = NodeId(u64::MAX);

/// What the replicated state knows about a log.
#[derive(Default)]
pub(super) struct Survey {
    /// The nodes whose bundles have lines of the log.
    pub(super) sources: BTreeSet<NodeId>,
    /// The bundles without content from the lifetime of the run or task, each with an offset for its notice.
    open: Vec<(u64, LogBundle)>,
    expired_until: Option<Timestamp>,
}

impl Survey {
    pub(super) fn of(state: &State, owner: Owner, lifetime: &RangeInclusive<Timestamp>) -> Survey {
        let mut survey = Survey::default();
        for (file, bundle) in state.log_bundles() {
            let overlaps = bundle.since <= *lifetime.end() && *lifetime.start() <= bundle.until;
            if file.id() == LogBundle::EXPIRED {
                survey.expired_until = overlaps.then_some(bundle.until);
            } else if file.content.is_none() && overlaps {
                survey.open.push((file.seq + 1, bundle.clone()));
            } else if bundle.pieces_of(owner.id()).next().is_some() {
                survey.sources.insert(bundle.source.node);
            }
        }
        survey.open.sort_by_key(|(offset, _)| *offset);
        survey
    }

    /// `members` are the answers of all members. A silent member may still return with its lines.
    pub(super) fn notices(
        &self,
        owner: Owner,
        members: &[Answered],
        wanted: &LineFilter,
        cursor: &LogCursor,
    ) -> Answered {
        let is_lost = |bundle: &LogBundle| match members.iter().find(|(node, _)| *node == bundle.source.node)
        {
            Some((_, Some(Answer::Lines { disk: Some(disk), .. }))) => *disk != bundle.source.disk,
            Some(_) => false,
            None => true,
        };
        let expired = self.expired_until.map(|until| {
            let limits = "task-logs.age, task-logs.bytes";
            (1, Record::notice(0, format!("lines from before {} may have expired ({limits})", time(until))))
        });
        let lost = self.open.iter().filter(|(_, bundle)| is_lost(bundle)).map(|(offset, bundle)| {
            let (node, since, until) = (bundle.source.node, time(bundle.since), time(bundle.until));
            let text = format!("lines may be lost here: {node} did not store those from {since} to {until}");
            (*offset, Record::notice(bundle.since.0, text))
        });
        let offset = cursor.on(CLUSTER, &[owner])[0].1;
        let due = expired.into_iter().chain(lost).filter(|(to, _)| (*to <= offset) == wanted.before);
        let lines: Vec<FoundLine> = due.map(|(to, record)| FoundLine { owner, to, record }).collect();
        let upto = vec![(owner, lines.last().map_or(offset, |line| line.to))];
        let (earlier, total) = (Some(vec![(owner, 0)]), wanted.count.then_some(0));
        (CLUSTER, Some(Answer::Lines { lines, upto, more: false, earlier, total, disk: None }))
    }
}
