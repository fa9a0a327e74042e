//! Shortens a full log. The attempts with the most lines lose their oldest lines, and a notice counts them.

use std::{
    collections::HashMap,
    fs::{self, File, OpenOptions},
    io::{self, BufRead, BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use orc_api::dropped_log_lines;

use super::{
    Owner,
    chunk::{Chunk, number_field},
    index::LogFile,
};

pub(super) const REASON: &str = "only so much of a log is kept (task-logs.bytes-per-run)";
/// What its offset adds to a line, and what a notice takes, at most.
const OFFSET_BYTES: u64 = 27;
const NOTICE_BYTES: u64 = 320;
/// Writers are grouped more coarsely if each would keep less than this.
const SHARE_BYTES_MIN: u64 = 1024;

#[derive(Clone, Copy, PartialEq)]
enum Grouping {
    Attempt,
    Step,
    Whole,
}

/// The bytes of each group.
type Sizes = HashMap<Vec<u8>, u64>;

/// Copies at most `budget` bytes of a log to one new file. `files` must not be empty.
pub(super) fn thin(folder: &Path, owner: Owner, files: &[LogFile], budget: u64) -> io::Result<LogFile> {
    let (grouping, sizes) = measure(folder, owner, files, budget)?;
    let share = share(&sizes, budget.saturating_sub(sizes.len() as u64 * NOTICE_BYTES));
    let mut groups: HashMap<_, _> = sizes.into_iter().map(|(group, left)| (group, (left, 0))).collect();
    let partial = folder.join("thinning");
    let open = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    let mut out = BufWriter::new(open);
    visit(folder, owner, files, |offset, line| {
        let group = line.group(grouping);
        let Some((left, dropped)) = groups.get_mut(group).filter(|(left, _)| *left > share) else {
            write!(out, r#"{{"to":{offset},"#)?;
            return out.write_all(line.fields);
        };
        (*left, *dropped) = (left.saturating_sub(line.bytes()), *dropped + line.count);
        if *left > share {
            return Ok(());
        }
        let attempt = if grouping == Grouping::Attempt { "" } else { r#""attempt":0,"# };
        let (at, group, text) =
            (line.at, String::from_utf8_lossy(group), dropped_log_lines(*dropped, REASON));
        write!(out, r#"{{"to":{offset},"dropped":{dropped},"at":{at},{group}{attempt}"#)?;
        writeln!(out, r#""stream":"system","text":"{text}"}}"#)
    })?;
    out.flush()?;
    let (length, thinned_end) = (out.get_ref().metadata()?.len(), files.last().map(LogFile::end));
    let thinned = LogFile { length, thinned_end, is_open: false, ..files[0] };
    fs::rename(partial, thinned.path(folder, owner))?;
    Ok(thinned)
}

fn measure(folder: &Path, owner: Owner, files: &[LogFile], budget: u64) -> io::Result<(Grouping, Sizes)> {
    let mut sizes = Sizes::new();
    for grouping in [Grouping::Attempt, Grouping::Step, Grouping::Whole] {
        sizes.clear();
        visit(folder, owner, files, |_, line| {
            let group = line.group(grouping);
            match sizes.get_mut(group) {
                Some(size) => *size += line.bytes(),
                None => _ = sizes.insert(group.to_vec(), line.bytes()),
            }
            Ok(())
        })?;
        if sizes.len() as u64 * SHARE_BYTES_MIN <= budget {
            return Ok((grouping, sizes));
        }
    }
    Ok((Grouping::Whole, sizes))
}

/// The largest number of bytes that every group may keep.
fn share(sizes: &Sizes, mut budget: u64) -> u64 {
    let mut sizes: Vec<u64> = sizes.values().copied().collect();
    sizes.sort_unstable();
    for (place, size) in sizes.iter().enumerate() {
        let equal = budget / (sizes.len() - place) as u64;
        if *size > equal {
            return equal;
        }
        budget -= size;
    }
    u64::MAX
}

fn visit(
    folder: &Path,
    owner: Owner,
    files: &[LogFile],
    mut take: impl FnMut(u64, Line<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for file in files {
        let (open, mut offset) = (File::open(file.path(folder, owner))?, file.start);
        while offset < file.end() {
            let chunk = Chunk::after(&open, file, offset)?;
            for (offset, line) in chunk.lines() {
                Line::split(line).map_or(Ok(()), |line| take(offset, line))?;
            }
            offset = chunk.end;
        }
    }
    Ok(())
}

/// A stored line. Parsing its JSON would keep the writer from new lines for too long.
struct Line<'a> {
    /// Everything after the brace and the offset.
    fields: &'a [u8],
    /// The number of lines that this line stands for.
    count: u64,
    at: u64,
    /// The fields `step`, `task` and `attempt`.
    writer: &'a [u8],
}

impl<'a> Line<'a> {
    fn split(line: &'a [u8]) -> Option<Line<'a>> {
        let fields = line.strip_prefix(b"{")?;
        let fields = number_field(fields, r#""to":"#).map_or(fields, |(_, rest)| rest);
        let (count, rest) = number_field(fields, r#""dropped":"#).unwrap_or((1, fields));
        let (at, rest) = number_field(rest, r#""at":"#)?;
        let mut length = 0;
        while !rest[length..].starts_with(br#""stream":"#) {
            length += (&rest[length..]).skip_until(b',').ok().filter(|skipped| *skipped > 0)?;
        }
        Some(Line { fields, count, at, writer: &rest[..length] })
    }

    fn bytes(&self) -> u64 {
        self.fields.len() as u64 + OFFSET_BYTES
    }

    fn group(&self, grouping: Grouping) -> &'a [u8] {
        let unused = match grouping {
            Grouping::Attempt => 0,
            Grouping::Step => {
                number_field(self.writer, r#""step":"#).map_or(self.writer, |(_, rest)| rest).len()
            }
            Grouping::Whole => self.writer.len(),
        };
        &self.writer[..self.writer.len() - unused]
    }
}
