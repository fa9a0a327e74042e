//! Reads matching lines from a log, either after an offset or from the tail. Only files in the index are
//! read. A file that is deleted in the meantime counts as empty.

use std::{
    collections::BTreeSet,
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    path::Path,
};

use orc_api::{LogStream, dropped_log_lines};
use orc_domain::{RunId, StepIx, TaskId};
use serde::{Deserialize, Serialize};

use crate::task_logs::{Owner, Record, index::LogFile};

/// The maximum number of bytes read from one log at a time. The limit is low because a log stream combines
/// the lines from several nodes into one server-sent event.
const BYTES_MAX: usize = 512 * 1024;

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
}

/// Reads the matching lines of a log after a byte offset.
pub(super) fn read(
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
    // A tail read discards its oldest lines to stay within the limits. Remember each line's size, so that it
    // can be subtracted from the total.
    let mut sizes: VecDeque<usize> = lines.found.iter().map(|found| found.record.text.len()).collect();
    let mut bytes: usize = sizes.iter().sum();
    for file in files.iter().filter(|file| file.end() > after) {
        lines.upto = lines.upto.max(file.start);
        let Some(mut reader) = open(folder, owner, file, lines.upto)? else { continue };
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            let to = lines.upto + line.len() as u64;
            // Skips partial lines that a crash left behind.
            let record = serde_json::from_slice::<Record>(&line).ok().filter(|record| wanted.accepts(record));
            if let Some(record) = record {
                bytes += line.len();
                sizes.push_back(line.len());
                lines.found.push_back(FoundLine { owner, to, record });
            }
            lines.upto = to;
            line.clear();
            while wanted.tail && (lines.found.len() > wanted.limit || bytes > BYTES_MAX) {
                lines.found.pop_front();
                bytes -= sizes.pop_front().unwrap_or(0);
            }
            if !wanted.tail && (lines.found.len() >= wanted.limit || bytes > BYTES_MAX) {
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

/// Opens a file at an offset within the log. `None` if the file has been deleted.
fn open(
    folder: &Path,
    owner: Owner,
    file: &LogFile,
    after: u64,
) -> io::Result<Option<BufReader<io::Take<File>>>> {
    let mut open = match File::open(file.path(folder, owner)) {
        Ok(open) => open,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let skip = after.saturating_sub(file.start);
    open.seek(SeekFrom::Start(skip))?;
    Ok(Some(BufReader::new(open.take(file.length.saturating_sub(skip)))))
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
