//! Compares recorded event streams with the log (P17). A stream must deliver exactly the requested events, in
//! order and without gaps or duplicates. Events of the same rev must stay together. These rules also hold
//! across reconnections. A stream may lag behind the log, unless the recording says that it was read to the
//! end.

mod pattern;

use std::path::Path;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::{
    lines::{self, Place, Quote, TornLine},
    log::{Event, Log},
    verdict::{Findings, Harm, Rule},
};

use pattern::matches;

pub const GAP: Rule = Rule::new(17, "gap in an event stream").harms(Harm::Lost);
/// An event was delivered twice, either on one connection or after the client had resumed past it.
pub const TWICE: Rule = Rule::new(17, "delivered twice").harms(Harm::Duplicated);
pub const REORDERED: Rule = Rule::new(17, "delivered out of order");
/// The stream delivered an event that was never committed.
pub const NOT_IN_THE_LOG: Rule = Rule::new(17, "delivered but not in the log");
/// A delivered event differs from its copy in the log.
pub const DIFFERS_FROM_LOG: Rule = Rule::new(17, "delivered with other content than in the log");
pub const NOT_ASKED_FOR: Rule = Rule::new(17, "delivered but not asked for");
/// The client read the stream to the end of the log, but did not receive the last events.
pub const STOPPED_SHORT: Rule = Rule::new(17, "stream without the last events").harms(Harm::Lost);
/// A bookmark separates events of the same rev.
pub const REV_SPLIT: Rule = Rule::new(17, "rev split by a bookmark");

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Line {
    Open(Open),
    Event(Box<Event>),
    /// All requested events up to this sequence number were delivered. The server sends the number as the id
    /// of a heartbeat.
    Bookmark(u64),
    /// Events before this sequence number are no longer available.
    Reset(u64),
}

/// The request that opened a stream. If neither `since` nor `rev` is set, the stream begins with the next
/// event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Open {
    pub node: String,
    /// Selects the events after this sequence number.
    pub since: Option<u64>,
    /// Selects the events after this revision. The cluster need not have reached the revision yet.
    pub rev: Option<u64>,
    /// Event types or patterns. An empty list selects all types.
    pub types: Vec<String>,
    /// A state key or pattern that filters state changes. If it is set, other events are delivered only if
    /// `types` lists them.
    pub key: Option<String>,
}

#[derive(Deserialize)]
struct Changed {
    key: String,
}

impl Open {
    fn wants(&self, event: &Event) -> bool {
        // For event types, `*` matches everything.
        let typed = self.types.iter().any(|pattern| pattern == "*" || matches(pattern, &event.kind));
        let too_early = self.rev.is_some_and(|rev| event.rev <= rev);
        if too_early || !self.types.is_empty() && !typed {
            return false;
        }
        match (&self.key, event.kind.as_str()) {
            (Some(pattern), "state.changed") => {
                event.data::<Changed>().is_ok_and(|changed| matches(pattern, &changed.key))
            }
            (Some(_), _) => typed,
            (None, _) => true,
        }
    }
}

/// Checks a recorded stream. `to_the_end` says whether the stream was read to the end of the log.
///
/// # Errors
/// Fails at the first line that is not part of a watch.
pub fn check(path: &Path, log: &Log, to_the_end: bool, findings: &mut Findings) -> Result<()> {
    let mut stream: Option<Stream<'_>> = None;
    let mut delivered = 0;
    lines::read(path, TornLine::Skipped, |place, line: Line| {
        if let Line::Open(open) = line {
            stream = Some(Stream::open(log, open));
            return Ok(());
        }
        let Some(stream) = &mut stream else { bail!("the first line opens the watch") };
        match line {
            Line::Open(_) => {}
            Line::Event(event) => {
                delivered += 1;
                stream.event(&event, &place, findings);
            }
            Line::Bookmark(seq) => stream.bookmark(seq, &place, findings),
            Line::Reset(first_seq) => stream.reset(first_seq, &place, findings),
        }
        Ok(())
    })?;
    findings.counts.watched += delivered;
    if to_the_end {
        match &stream {
            Some(stream) => stream.end(findings),
            None => findings.void.push(format!("{} has no stream", lines::name_of(path))),
        }
    }
    Ok(())
}

struct Stream<'a> {
    log: &'a Log,
    open: Open,
    /// The stream has delivered all requested events up to this sequence number. The value is `None` while
    /// the starting position is unknown.
    after: Option<u64>,
}

impl<'a> Stream<'a> {
    fn open(log: &'a Log, open: Open) -> Stream<'a> {
        Stream { log, after: open.since.or(open.rev.map(|_| 0)), open }
    }

    fn event(&mut self, event: &Event, place: &Place, findings: &mut Findings) {
        let quoted = || Quote::new(place, event);
        let Some(index) = self.log.find(event.seq) else {
            return findings.violated(NOT_IN_THE_LOG, format!("event {}", event.seq), vec![quoted()]);
        };
        if !self.log.events[index].is_equivalent(event) {
            let lines = vec![self.log.quote(index), quoted()];
            return findings.violated(DIFFERS_FROM_LOG, format!("event {}", event.seq), lines);
        }
        if !self.open.wants(event) {
            findings.violated(NOT_ASKED_FOR, format!("event {}", event.seq), vec![quoted()]);
        }
        match self.after {
            Some(after) if event.seq == after => {
                findings.violated(TWICE, format!("event {after}"), vec![quoted()]);
            }
            Some(after) if event.seq < after => {
                findings.violated(
                    REORDERED,
                    format!("event {} after event {after}", event.seq),
                    vec![quoted()],
                );
            }
            _ => self.reach(event.seq, event.seq, quoted(), findings),
        }
    }

    fn bookmark(&mut self, seq: u64, place: &Place, findings: &mut Findings) {
        let quoted = Quote::new(place, &Line::Bookmark(seq));
        if self.after.is_some_and(|after| seq < after) {
            return findings.violated(REORDERED, format!("the bookmark {seq} falls"), vec![quoted]);
        }
        if let Some(index) = self.log.find(seq) {
            let rev = self.log.events[index].rev;
            let rest = self.log.events[index + 1..].iter().take_while(|event| event.rev == rev);
            if { rest }.any(|event| self.open.wants(event)) {
                let lines = vec![self.log.quote(index), self.log.quote(index + 1), quoted.clone()];
                findings.violated(REV_SPLIT, format!("rev {rev} continues after the bookmark {seq}"), lines);
            }
        }
        self.reach(seq, seq + 1, quoted, findings);
    }

    /// Handles a reset, in which the server claims that the events before `first_seq` were deleted. The
    /// claim is false for every event that is still in the exported log, so the check reports those events.
    fn reset(&mut self, first_seq: u64, place: &Place, findings: &mut Findings) {
        let quoted = Quote::new(place, &Line::Reset(first_seq));
        let first_seq = first_seq.max(1);
        if self.after.is_some_and(|after| first_seq <= after) {
            return findings.violated(REORDERED, format!("the reset {first_seq} falls"), vec![quoted]);
        }
        self.reach(first_seq - 1, first_seq, quoted, findings);
    }

    /// Checks that the stream delivered every requested event before it ended.
    fn end(&self, findings: &mut Findings) {
        let from = self.log.count_up_to(self.after.unwrap_or(0));
        let mut left =
            (from..self.log.events.len()).filter(|index| self.open.wants(&self.log.events[*index]));
        if let Some(missing) = left.next() {
            let after = self.after.unwrap_or(0);
            let what =
                format!("{} events after event {after} never came from {}", 1 + left.count(), self.open.node);
            findings.violated(STOPPED_SHORT, what, vec![self.log.quote(missing)]);
        }
    }

    /// Advances the stream's position to `seq`. Requested events are reported as missing if they lie between
    /// the previous position and `end`.
    fn reach(&mut self, seq: u64, end: u64, quoted: Quote, findings: &mut Findings) {
        if let Some(after) = self.after {
            let (first, last) = (self.log.count_up_to(after), self.log.count_up_to(end - 1));
            let mut skipped =
                (first..last.max(first)).filter(|index| self.open.wants(&self.log.events[*index]));
            if let Some(missing) = skipped.next() {
                let what = format!("{} events after event {after} are missing", 1 + skipped.count());
                findings.violated(GAP, what, vec![self.log.quote(missing), quoted]);
            }
        }
        self.after = Some(seq);
    }
}

#[cfg(test)]
mod tests;
