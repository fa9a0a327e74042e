//! Reads matching lines from one node's part of a log, forwards or backwards, or counts them.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    sync::Arc,
};

use aho_corasick::AhoCorasick;
use orc_domain::{RunId, StepIx, TaskId};
use serde::{Deserialize, Serialize};

use crate::task_logs::{
    Answer, Owner, Record, Request,
    chunk::Chunk,
    line::{Line, number_field},
    merge::{Source, merge},
    spans::{LOST, Places, Spans},
};

/// The maximum number of bytes read from one log at a time. The limit is low because a log stream combines
/// the lines from several nodes into one server-sent event.
const BYTES_MAX: usize = 512 * 1024;

/// This field marks a notice that stands for missing lines. It matches any text, and is not counted.
const DROPPED: &str = r#""dropped":"#;

/// A filter for log lines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineFilter {
    /// Selects the lines of this child run. If this field is set, `steps` refers to the child's steps.
    pub child: Option<RunId>,
    /// Selects the lines of these steps.
    pub steps: Option<Vec<StepIx>>,
    /// Also selects the lines of these runs, which are nested in the selected steps of `child`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub inner: BTreeSet<RunId>,
    /// Leaves out the lines of these child runs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded: BTreeSet<RunId>,
    /// Selects the lines that contain this text.
    pub text: Option<String>,
    /// The maximum number of lines.
    pub limit: usize,
    /// Return the last lines instead of the first.
    pub tail: bool,
    /// With `tail`: the offsets of the request are the ends of the logs, not the starts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before: bool,
    /// Also count all matching lines.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub count: bool,
}

impl LineFilter {
    pub(super) fn skips_lines(&self) -> bool {
        self.child.is_some() || self.steps.is_some() || self.text.is_some() || !self.excluded.is_empty()
    }

    fn accepts(&self, record: &Record, is_gap: bool) -> bool {
        let has_text = || is_gap || self.text.as_ref().is_none_or(|text| record.text.contains(&**text));
        match record.task.and_then(TaskId::step) {
            Some((run, _)) if self.excluded.contains(&run) => return false,
            Some((run, _)) if self.inner.contains(&run) => return has_text(),
            _ => {}
        }
        let of_child = |child: RunId| {
            let (run, step) = record.task.and_then(TaskId::step)?;
            (run == child).then_some(step)
        };
        let place = self.child.map_or(record.step, of_child);
        if self.child.is_some() && place.is_none() {
            return record.attempt == 0;
        }
        let step = match (&self.steps, place) {
            (Some(steps), Some(step)) => steps.contains(&step),
            (Some(_), None) => record.attempt == 0,
            (None, _) => true,
        };
        step && has_text()
    }
}

/// Applies a filter to stored lines. Parsing is slow, so it first searches the raw bytes.
struct Matcher {
    wanted: LineFilter,
    /// Each of these finds something in every matching line.
    searches: Vec<AhoCorasick>,
}

impl Matcher {
    fn new(wanted: &LineFilter) -> Matcher {
        let quoted = wanted.text.as_ref().and_then(|text| serde_json::to_string(text).ok());
        let text = quoted.map(|quoted| vec![quoted[1..quoted.len() - 1].to_owned(), DROPPED.to_owned()]);
        // The lines of a child run are stored under a step of its parent.
        let steps = wanted.steps.as_ref().filter(|_| wanted.child.is_none()).map(|steps| {
            let fields = steps.iter().map(|step| format!(r#""step":{step},"#));
            fields.chain([r#""attempt":0,"#.to_owned()]).collect()
        });
        let searches = [text, steps].into_iter().flatten().filter_map(|any| AhoCorasick::new(any).ok());
        Matcher { wanted: wanted.clone(), searches: searches.collect() }
    }

    fn may_match(&self, bytes: &[u8]) -> bool {
        self.searches.iter().all(|search| search.is_match(bytes))
    }

    /// The lines of a chunk that may match. Of consecutive lines of one attempt, only the first is parsed.
    fn candidates<'a>(&self, chunk: &'a Chunk) -> Vec<(u64, &'a [u8])> {
        let mut lines = if self.may_match(&chunk.bytes) { chunk.lines() } else { Vec::new() };
        let LineFilter { child, steps, excluded, .. } = &self.wanted;
        if child.is_some() || steps.is_some() || !excluded.is_empty() {
            let (mut last, mut is_wanted) = (None, true);
            lines.retain(|&(_, line)| {
                let writer = Line::split(line).map(|line| line.writer);
                if writer.is_none() || writer != last {
                    let Ok(record) = serde_json::from_slice::<Record>(line) else {
                        return self.may_match(line);
                    };
                    (last, is_wanted) = (writer, self.wanted.accepts(&record, true));
                }
                is_wanted
            });
        }
        lines
    }

    fn record(&self, line: &[u8]) -> Option<Record> {
        let damaged = |_| Record::notice(0, "a line was lost here: its file is damaged".to_owned());
        let record = self.may_match(line).then(|| serde_json::from_slice(line).unwrap_or_else(damaged));
        record.filter(|record| self.wanted.accepts(record, is_gap(line)))
    }
}

fn is_gap(line: &[u8]) -> bool {
    number_field(line, r#"{"to":"#).is_some_and(|(_, rest)| rest.starts_with(DROPPED.as_bytes()))
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundLine {
    pub owner: Owner,
    /// The byte offset after the line.
    pub to: u64,
    pub record: Record,
}

pub(super) async fn answer(places: Places<'_>, request: &Request) -> Answer {
    if let Some(store) = places.local {
        store.await_lines(request).await;
    }
    read(places, request).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "logs of tasks cannot be read");
        Answer::Failed
    })
}

async fn read(places: Places<'_>, request: &Request) -> io::Result<Answer> {
    let (wanted, matcher) = (&request.wanted, Arc::new(Matcher::new(&request.wanted)));
    let (mut sources, mut upto, mut earlier) = (Vec::new(), Vec::new(), Vec::new());
    let (mut total, mut has_later) = (0, false);
    for &(owner, offset) in &request.after {
        let mut spans = Spans::of(places, owner).await?;
        let offset = if wanted.tail && !wanted.before { spans.end() } else { offset };
        let mut scan = Scan { owner, offset, found: VecDeque::new(), bytes: 0, is_full: false };
        while !scan.is_full {
            let Some(chunk) = spans.next(scan.offset, wanted.tail).await? else { break };
            let matcher = matcher.clone();
            scan = orc_runtime::reading(move || scan.through(&chunk, &matcher))
                .await
                .map_err(io::Error::other)?;
        }
        if wanted.count {
            total += count(&mut spans, &matcher).await?;
        }
        let reached = offset.max(scan.offset);
        let more = reached < spans.end();
        has_later |= more;
        upto.push((owner, reached));
        earlier.push((owner, if scan.is_full { scan.offset } else { 0 }));
        // After a backward read, `more` does not mean that a source has lines missing from the merge.
        sources.push(Source { lines: scan.found, more: more && !wanted.tail });
    }
    let limit = if wanted.tail { usize::MAX } else { wanted.limit };
    let (lines, more) = merge(sources, limit, |found| found.record.at);
    let (earlier, total) = (wanted.tail.then_some(earlier), wanted.count.then_some(total));
    let disk = places.local.map(|store| store.disk);
    Ok(Answer::Lines { lines, upto, more: more || has_later, earlier, total, disk })
}

/// Collects one page of a log.
struct Scan {
    owner: Owner,
    /// The offset at which the search continues.
    offset: u64,
    found: VecDeque<FoundLine>,
    bytes: usize,
    is_full: bool,
}

impl Scan {
    fn through(mut self, chunk: &Chunk, matcher: &Matcher) -> Scan {
        let LineFilter { tail, limit, .. } = matcher.wanted;
        let mut lines = matcher.candidates(chunk);
        lines.retain(|(to, _)| (*to <= self.offset) == tail);
        if tail {
            lines.reverse();
        }
        let is_full = |scan: &Scan| scan.found.len() >= limit || scan.bytes > BYTES_MAX;
        for (to, line) in lines {
            let Some(record) = matcher.record(line) else { continue };
            let neighbour = if tail { self.found.front() } else { self.found.back() };
            if is_gap(line) && record.text == LOST && neighbour.is_some_and(|found| found.record.text == LOST)
            {
                continue;
            }
            // A backward read stops at the first line that does not fit, which proves that a page precedes it.
            if tail && is_full(&self) {
                return Scan { offset: to, is_full: true, ..self };
            }
            self.bytes += line.len();
            self.found
                .insert(if tail { 0 } else { self.found.len() }, FoundLine { owner: self.owner, to, record });
            if !tail && is_full(&self) {
                return Scan { offset: to, is_full: true, ..self };
            }
        }
        Scan { offset: if tail { chunk.start } else { chunk.end }, ..self }
    }
}

async fn count(spans: &mut Spans<'_>, matcher: &Arc<Matcher>) -> io::Result<u64> {
    let (mut total, mut offset) = (0, 0);
    while let Some(chunk) = spans.next(offset, false).await? {
        let (matcher, after) = (matcher.clone(), std::mem::replace(&mut offset, chunk.end));
        let count = move || {
            let lines = matcher.candidates(&chunk).into_iter();
            let has_text = |line: &[u8]| matcher.wanted.text.is_none() || matcher.record(line).is_some();
            lines.filter(|(to, line)| *to > after && !is_gap(line) && has_text(line)).count()
        };
        total += orc_runtime::reading(count).await.map_err(io::Error::other)? as u64;
    }
    Ok(total)
}
