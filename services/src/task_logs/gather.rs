//! Reads a log from all nodes, merges the lines by time, and reports the nodes that did not respond.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use orc_domain::NodeId;
use orc_raft::error::ReadError;
use tokio::time::sleep;

use crate::{
    peers::PeerRequest,
    task_logs::{
        Answer, FoundLine, LineFilter, Log, Owner, Request, TaskLogs,
        gaps::Survey,
        merge::{Source, merge},
    },
};

/// How long a node may take to respond, on top of the requested wait for new lines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for a request that counts or filters lines, and may therefore read the whole log.
const SCAN_TIMEOUT: Duration = Duration::from_secs(20);

/// A cursor over several logs. For each node and log, it holds the byte offset at which reading continues.
/// Logs that are not in the map start at 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogCursor(BTreeMap<(NodeId, Owner), u64>);

impl LogCursor {
    /// Returns the offsets of the given logs on one node.
    pub fn on(&self, node: NodeId, owners: &[Owner]) -> Vec<(Owner, u64)> {
        owners.iter().map(|owner| (*owner, self.0.get(&(node, *owner)).copied().unwrap_or(0))).collect()
    }

    fn set(&mut self, node: NodeId, owner: Owner, offset: u64) {
        // Omit offsets of 0, so that the serialized cursor lists only the nodes that have log lines.
        if offset > 0 {
            self.0.insert((node, owner), offset);
        } else {
            self.0.remove(&(node, owner));
        }
    }
}

impl fmt::Display for LogCursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, ((node, owner), offset)) in self.0.iter().enumerate() {
            let separator = if number > 0 { "~" } else { "" };
            write!(formatter, "{separator}{}.{offset}.{owner}", node.0)?;
        }
        Ok(())
    }
}

impl FromStr for LogCursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut cursor = LogCursor::default();
        for entry in text.split('~').filter(|entry| !entry.is_empty()) {
            let mut parts = entry.splitn(3, '.');
            let mut part = || parts.next().ok_or(());
            let node = NodeId(part()?.parse().map_err(|_| ())?);
            let offset = part()?.parse().map_err(|_| ())?;
            cursor.set(node, part()?.parse().map_err(|_| ())?, offset);
        }
        Ok(cursor)
    }
}

/// A node and its response, or `None` if there was none.
pub type Answered = (NodeId, Option<Answer>);

/// Sends a request to one node, which may be this one.
pub async fn ask(logs: Arc<TaskLogs>, node: NodeId, request: Request) -> Answered {
    if node == logs.cluster.node() {
        return (node, Some(logs.read(node, &request).await));
    }
    let (wait, is_count, is_search) = (request.wait, request.wanted.count, request.wanted.skips_lines());
    let timeout = wait + if is_count || is_search { SCAN_TIMEOUT } else { RESPONSE_TIMEOUT };
    let read = async { logs.cluster.ask(node, &PeerRequest::ReadLogs(request), timeout).await.ok() };
    let is_alive = async {
        is_count
            || !is_search
            || logs.cluster.ask(node, &PeerRequest::LogUptime, RESPONSE_TIMEOUT / 2).await.is_ok()
    };
    let answer = Box::pin(unless_silent(read, is_alive, wait)).await;
    (node, answer.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

/// Waits beyond `RESPONSE_TIMEOUT` only for a node that is alive.
async fn unless_silent<T>(
    read: impl Future<Output = Option<T>>,
    is_alive: impl Future<Output = bool>,
    wait: Duration,
) -> Option<T> {
    let probe = async {
        sleep(wait + RESPONSE_TIMEOUT / 2).await;
        futures::future::join(is_alive, sleep(RESPONSE_TIMEOUT / 2)).await.0
    };
    tokio::select! {
        biased;
        answer = read => answer,
        false = probe => None,
    }
}

#[derive(Debug, Default)]
pub struct Gathered {
    /// The lines in time order, each with the node that stores it.
    pub lines: Vec<(NodeId, FoundLine)>,
    pub more: bool,
    /// Nodes that did not respond or could not read their logs.
    pub missing: BTreeSet<NodeId>,
    /// After a read from the end: the position before the lines, unless no earlier lines match.
    pub previous: Option<LogCursor>,
    /// The number of all matching lines, if every node has counted them.
    pub total: Option<u64>,
}

/// Requests the lines after `cursor` from all nodes, and advances `cursor` past the returned lines.
/// The artifact store stands in for nodes that are silent or no longer members.
pub async fn gather(
    logs: &Arc<TaskLogs>,
    log: &Log,
    wanted: &LineFilter,
    cursor: &mut LogCursor,
) -> Result<Gathered, ReadError> {
    let (owner, lifetime) = (log.owner, log.lifetime.clone());
    let request =
        |node| Request { after: cursor.on(node, &[owner]), wanted: wanted.clone(), wait: Duration::ZERO };
    let asked = logs.cluster.members().into_iter().map(|node| ask(logs.clone(), node, request(node)));
    let members = join_all(asked).await;
    let survey = logs.cluster.inspect(move |state| Survey::of(state, owner, &lifetime)).await?;
    let notices = survey.notices(owner, &members, wanted, cursor);
    let mut answers: BTreeMap<NodeId, Option<Answer>> = members.into_iter().chain([notices]).collect();
    let mut silent = Vec::new();
    for node in survey.sources {
        if !matches!(answers.get(&node), Some(Some(Answer::Lines { .. }))) {
            let stored = logs.read(node, &request(node)).await;
            silent.extend(answers.insert(node, Some(stored)).map(|_| node));
        }
    }
    let mut gathered = merge_nodes(answers.into_iter().collect(), wanted, cursor);
    gathered.total = gathered.total.filter(|_| silent.is_empty());
    gathered.missing.extend(silent);
    Ok(gathered)
}

/// Merges the nodes' responses, and advances `cursor` past the returned lines. The requests must have started
/// at `cursor`.
pub fn merge_nodes(answers: Vec<Answered>, wanted: &LineFilter, cursor: &mut LogCursor) -> Gathered {
    let total = |(_, answer): &Answered| match answer {
        Some(Answer::Lines { total, .. }) => *total,
        Some(Answer::Failed) | None => None,
    };
    let total = answers.iter().map(total).sum();
    let merge = if wanted.tail { merge_backwards } else { merge_forwards };
    Gathered { total, ..merge(answers, wanted, cursor) }
}

fn merge_forwards(answers: Vec<Answered>, wanted: &LineFilter, cursor: &mut LogCursor) -> Gathered {
    let mut gathered = Gathered::default();
    let (mut sources, mut ends) = (Vec::new(), Vec::new());
    for (node, answer) in answers {
        let Some(Answer::Lines { lines, upto, more, .. }) = answer else {
            gathered.missing.insert(node);
            continue;
        };
        ends.push((node, lines.len(), upto, more));
        sources.push(Source { lines: lines.into_iter().map(|line| (node, line)).collect(), more });
    }
    (gathered.lines, gathered.more) = merge(sources, wanted.limit, |(_, found)| found.record.at);
    let mut taken: BTreeMap<NodeId, usize> = BTreeMap::new();
    for (node, found) in &gathered.lines {
        cursor.set(*node, found.owner, found.to);
        *taken.entry(*node).or_default() += 1;
    }
    for (node, count, upto, more) in ends {
        if !more && taken.get(&node).copied().unwrap_or(0) == count {
            upto.into_iter().for_each(|(owner, offset)| cursor.set(node, owner, offset));
        }
    }
    gathered
}

/// Keeps the newest lines. A missing node keeps its offset in both cursors.
fn merge_backwards(answers: Vec<Answered>, wanted: &LineFilter, cursor: &mut LogCursor) -> Gathered {
    let (mut gathered, mut previous) = (Gathered::default(), cursor.clone());
    let (mut sources, mut offsets) = (Vec::new(), BTreeMap::new());
    // The reverse order of nodes gives lines with equal times the same order as in a forward read.
    for (node, answer) in answers.into_iter().rev() {
        match answer {
            // An older node ignores `before`, and has sent other lines.
            Some(Answer::Lines { lines, upto, more, earlier, .. }) if earlier.is_some() || !wanted.before => {
                let earlier = earlier.unwrap_or_default();
                upto.into_iter().for_each(|(owner, offset)| cursor.set(node, owner, offset));
                earlier.iter().for_each(|(owner, offset)| previous.set(node, *owner, *offset));
                gathered.more |= more;
                offsets.insert(node, lines.iter().map(|found| (found.owner, found.to)).collect::<Vec<_>>());
                let more = earlier.iter().any(|(_, offset)| *offset > 0);
                sources
                    .push(Source { lines: lines.into_iter().rev().map(|line| (node, line)).collect(), more });
            }
            Some(Answer::Lines { .. } | Answer::Failed) | None => drop(gathered.missing.insert(node)),
        }
    }
    let (newest_first, has_earlier) = merge(sources, wanted.limit, |(_, found)| u64::MAX - found.record.at);
    for (node, offsets) in offsets {
        // The next page ends with the newest line that did not fit into this one.
        let left = offsets.len() - newest_first.iter().filter(|(of, _)| *of == node).count();
        offsets[..left].iter().for_each(|(owner, to)| previous.set(node, *owner, *to));
    }
    gathered.lines = newest_first.into_iter().rev().collect();
    gathered.previous = has_earlier.then_some(previous);
    gathered
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task_logs::Record;
    use orc_api::LogStream;
    use orc_domain::RunId;
    use uuid::Uuid;

    const OWNER: Owner = Owner::Run(RunId(Uuid::from_u128(1)));

    /// A response with lines at the given times, each ten bytes long.
    fn answer(node: u64, times: &[u64], more: bool) -> Answered {
        let line = |(number, at): (usize, &u64)| {
            let record = Record {
                at: *at,
                step: None,
                task: None,
                attempt: 1,
                stream: LogStream::Stdout,
                text: at.to_string(),
            };
            FoundLine { owner: OWNER, to: 10 * (number as u64 + 1), record }
        };
        let lines: Vec<FoundLine> = times.iter().enumerate().map(line).collect();
        let upto = vec![(OWNER, 100)];
        (NodeId(node), Some(Answer::Lines { lines, upto, more, earlier: None, total: None, disk: None }))
    }

    fn check(answers: Vec<Answered>, limit: usize, tail: bool, times: &[u64], cursor: &str, more: bool) {
        let wanted = LineFilter { limit, tail, ..LineFilter::default() };
        let mut reached = LogCursor::default();
        let gathered = merge_nodes(answers, &wanted, &mut reached);
        let found: Vec<u64> = gathered.lines.iter().map(|(_, found)| found.record.at).collect();
        assert_eq!((found.as_slice(), gathered.more), (times, more));
        let cursor = cursor.replace('O', &OWNER.to_string());
        assert_eq!(reached.to_string(), cursor);
        assert_eq!(cursor.parse(), Ok(reached), "the text form can be parsed");
    }

    #[test]
    fn cursors_advance_past_the_returned_lines_only() {
        let two = || vec![answer(1, &[1, 4], false), answer(2, &[2, 3, 5], false)];
        check(two(), 9, false, &[1, 2, 3, 4, 5], "1.100.O~2.100.O", false);
        check(two(), 2, false, &[1, 2], "1.10.O~2.10.O", true);
        check(two(), 2, true, &[4, 5], "1.100.O~2.100.O", false);
        let cut = vec![answer(1, &[1, 4], true), answer(2, &[2, 9], false)];
        check(cut, 9, false, &[1, 2, 4], "1.20.O~2.10.O", true);
        check(vec![answer(1, &[], false)], 9, false, &[], "1.100.O", false);
    }

    #[test]
    fn a_node_that_cannot_read_backwards_counts_as_missing() {
        let wanted = LineFilter { limit: 9, tail: true, before: true, ..LineFilter::default() };
        let gathered = merge_nodes(vec![answer(1, &[1], false)], &wanted, &mut LogCursor::default());
        assert_eq!((gathered.lines.len(), gathered.missing), (0, [NodeId(1)].into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_search_is_awaited_only_from_a_node_that_is_alive() {
        for (millis, is_alive, expected) in [(9_000, true, true), (2_100, false, false), (1_900, false, true)]
        {
            let read = async {
                sleep(Duration::from_millis(millis)).await;
                Some(())
            };
            let found = unless_silent(read, std::future::ready(is_alive), Duration::ZERO).await;
            assert_eq!(found.is_some(), expected, "{millis} ms");
        }
    }

    #[test]
    fn nodes_that_do_not_respond_are_named() {
        let wanted = LineFilter { limit: 9, tail: false, ..LineFilter::default() };
        let mut cursor = "2.50.".to_owned() + &OWNER.to_string();
        let mut reached: LogCursor = cursor.parse().expect("the cursor is valid");
        let answers = vec![answer(1, &[1], false), (NodeId(2), None), (NodeId(3), Some(Answer::Failed))];
        let gathered = merge_nodes(answers, &wanted, &mut reached);
        assert_eq!(gathered.missing, [NodeId(2), NodeId(3)].into());
        cursor.insert_str(0, &format!("1.100.{OWNER}~"));
        assert_eq!(reached.to_string(), cursor, "the offset of a missing node does not change");
        assert_eq!("2.x.run_1".parse::<LogCursor>(), Err(()));
    }
}
