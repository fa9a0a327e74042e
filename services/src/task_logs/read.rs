//! Reads matching lines from a log, forwards or backwards, or counts them. Only files in the index are
//! read. A file that is deleted in the meantime counts as empty.

use std::{
    collections::BTreeSet,
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::Path,
};

use aho_corasick::AhoCorasick;
use orc_api::{LogStream, dropped_log_lines};
use orc_domain::{RunId, StepIx, TaskId};
use serde::{Deserialize, Serialize};

use crate::task_logs::{Owner, Record, index::LogFile};

/// The maximum number of bytes read from one log at a time. The limit is low because a log stream combines
/// the lines from several nodes into one server-sent event.
const BYTES_MAX: usize = 512 * 1024;

/// The number of bytes that a backward read fetches at a time.
const BLOCK_BYTES: u64 = 64 * 1024;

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
    fn accepts(&self, record: &Record) -> bool {
        let has_text = || self.text.as_ref().is_none_or(|text| record.text.contains(&**text));
        if record.task.and_then(TaskId::step).is_some_and(|(run, _)| self.inner.contains(&run)) {
            return has_text();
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
struct Matcher<'a> {
    wanted: &'a LineFilter,
    /// Each of these finds something in every matching line.
    searches: Vec<AhoCorasick>,
}

impl Matcher<'_> {
    fn new(wanted: &LineFilter) -> Matcher<'_> {
        let quoted = wanted.text.as_ref().and_then(|text| serde_json::to_string(text).ok());
        let text = quoted.map(|quoted| vec![quoted[1..quoted.len() - 1].to_owned()]);
        // The lines of a child run are stored under a step of its parent.
        let steps = wanted.steps.as_ref().filter(|_| wanted.child.is_none()).map(|steps| {
            let fields = steps.iter().map(|step| format!(r#""step":{step},"#));
            fields.chain([r#""attempt":0,"#.to_owned()]).collect()
        });
        let searches = [text, steps].into_iter().flatten().filter_map(|any| AhoCorasick::new(any).ok());
        Matcher { wanted, searches: searches.collect() }
    }

    fn may_match(&self, bytes: &[u8]) -> bool {
        self.searches.iter().all(|search| search.is_match(bytes))
    }

    /// Returns `None` if the line does not match, or is a partial line that a crash left behind.
    fn record(&self, line: &[u8]) -> Option<Record> {
        let record = self.may_match(line).then(|| serde_json::from_slice(line).ok()).flatten();
        record.filter(|record| self.wanted.accepts(record))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundLine {
    pub owner: Owner,
    /// The byte offset after the line.
    pub to: u64,
    pub record: Record,
}

/// The lines found in one log.
#[derive(Debug, Default)]
pub(super) struct Lines {
    pub(super) found: VecDeque<FoundLine>,
    /// The offset up to which the log was searched.
    pub(super) upto: u64,
    /// There are more lines after `upto`.
    pub(super) more: bool,
    /// The offset at which a backward read stopped. It is 0 if the read reached the start of the log.
    pub(super) earlier: u64,
}

/// Reads the matching lines of a log after a byte offset.
pub(super) fn forwards(
    folder: &Path,
    owner: Owner,
    files: &[LogFile],
    after: u64,
    wanted: &LineFilter,
) -> io::Result<Lines> {
    // An offset past the end means that the log was deleted and recreated since the caller last read it. In
    // that case, read from the start.
    let after = if files.last().is_none_or(|last| last.end() < after) { 0 } else { after };
    let mut lines = Lines { upto: after, ..Lines::default() };
    if let Some(oldest) = files.first()
        && after < oldest.start
    {
        lines.upto = oldest.start;
        lines.found.extend(gap(folder, owner, oldest)?);
    }
    let (matcher, mut bytes) = (Matcher::new(wanted), 0);
    for file in files.iter().filter(|file| file.end() > after) {
        lines.upto = lines.upto.max(file.start);
        let Some(mut reader) = open(folder, owner, file, lines.upto)? else { continue };
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            let to = lines.upto + line.len() as u64;
            if let Some(record) = matcher.record(&line) {
                bytes += line.len();
                lines.found.push_back(FoundLine { owner, to, record });
            }
            lines.upto = to;
            line.clear();
            if lines.found.len() >= wanted.limit || bytes > BYTES_MAX {
                lines.more = files.last().is_some_and(|last| last.end() > lines.upto);
                return Ok(lines);
            }
        }
    }
    // Any remaining bytes belong to a partial line or a deleted file. Skip them, or a client that follows the
    // log would request them again in a busy loop.
    lines.upto = files.last().map_or(0, LogFile::end);
    Ok(lines)
}

/// Reads the last matching lines of a log before a byte offset.
pub(super) fn backwards(
    folder: &Path,
    owner: Owner,
    files: &[LogFile],
    before: u64,
    wanted: &LineFilter,
) -> io::Result<Lines> {
    let end = files.last().map_or(0, LogFile::end);
    let mut lines = Lines { upto: before.min(end), more: before < end, ..Lines::default() };
    let (matcher, mut bytes) = (Matcher::new(wanted), 0);
    for file in files.iter().rev().filter(|file| file.start < before) {
        let stopped_at = visit_backwards(folder, owner, file, before, &matcher, |to, length, record| {
            if lines.found.len() >= wanted.limit || bytes > BYTES_MAX {
                return false;
            }
            bytes += length;
            lines.found.push_front(FoundLine { owner, to, record });
            true
        })?;
        if let Some(earlier) = stopped_at {
            return Ok(Lines { earlier, ..lines });
        }
    }
    if let Some(oldest) = files.first().filter(|_| before > 0)
        && let Some(notice) = gap(folder, owner, oldest)?
    {
        lines.found.push_front(notice);
    }
    Ok(lines)
}

/// Counts the matching lines of a log.
pub(super) fn count(folder: &Path, owner: Owner, files: &[LogFile], wanted: &LineFilter) -> io::Result<u64> {
    let (matcher, mut count) = (Matcher::new(wanted), 0);
    for file in files {
        visit_backwards(folder, owner, file, u64::MAX, &matcher, |_, _, _| {
            count += 1;
            true
        })?;
    }
    Ok(count)
}

/// Passes the end offset, the length and the record of each matching line of a file to `take`, newest first.
/// Returns the end offset of the first line for which `take` returns false.
fn visit_backwards(
    folder: &Path,
    owner: Owner,
    file: &LogFile,
    before: u64,
    matcher: &Matcher<'_>,
    mut take: impl FnMut(u64, usize, Record) -> bool,
) -> io::Result<Option<u64>> {
    let Some(open) = open_file(folder, owner, file)? else { return Ok(None) };
    let mut start = (before - file.start).min(file.length).min(open.metadata()?.len());
    // The end of a line whose beginning is in the block before.
    let mut rest = Vec::new();
    while start > 0 {
        let length = start.min(BLOCK_BYTES);
        start -= length;
        let mut block = vec![0; usize::try_from(length).expect("a block is small")];
        open.read_exact_at(&mut block, start)?;
        block.append(&mut rest);
        let mut whole = &block[..];
        if start > 0 {
            whole.read_until(b'\n', &mut rest)?;
        }
        if !matcher.may_match(whole) {
            continue;
        }
        let mut to = file.start + start + block.len() as u64;
        for line in split_lines(whole)?.into_iter().rev() {
            let record = matcher.record(line).filter(|_| line.ends_with(b"\n"));
            if record.is_some_and(|record| !take(to, line.len(), record)) {
                return Ok(Some(to));
            }
            to -= line.len() as u64;
        }
    }
    Ok(None)
}

/// Unlike `split_inclusive`, `skip_until` examines many bytes at a time.
fn split_lines(mut bytes: &[u8]) -> io::Result<Vec<&[u8]>> {
    let mut lines = Vec::new();
    while !bytes.is_empty() {
        let line = bytes;
        lines.push(&line[..bytes.skip_until(b'\n')?]);
    }
    Ok(lines)
}

/// Opens a file at an offset within the log. `None` if the file has been deleted.
fn open(
    folder: &Path,
    owner: Owner,
    file: &LogFile,
    after: u64,
) -> io::Result<Option<BufReader<io::Take<File>>>> {
    let Some(mut open) = open_file(folder, owner, file)? else { return Ok(None) };
    let skip = after.saturating_sub(file.start);
    open.seek(SeekFrom::Start(skip))?;
    Ok(Some(BufReader::new(open.take(file.length.saturating_sub(skip)))))
}

fn open_file(folder: &Path, owner: Owner, file: &LogFile) -> io::Result<Option<File>> {
    match File::open(file.path(folder, owner)) {
        Ok(open) => Ok(Some(open)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Builds a notice that says how many older lines were deleted. Returns `None` if no lines were deleted.
fn gap(folder: &Path, owner: Owner, oldest: &LogFile) -> io::Result<Option<FoundLine>> {
    let mut first = Vec::new();
    if let Some(mut reader) = open(folder, owner, oldest, oldest.start)? {
        reader.read_until(b'\n', &mut first)?;
    }
    let at = serde_json::from_slice(&first).map_or(0, |record: Record| record.at);
    let text = dropped_log_lines(oldest.lines_before, "only so much of a log is kept");
    let record = Record { at, step: None, task: None, attempt: 0, stream: LogStream::System, text };
    Ok((oldest.lines_before > 0).then_some(FoundLine { owner, to: oldest.start, record }))
}
