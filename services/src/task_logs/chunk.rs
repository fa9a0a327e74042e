//! Reads log files in chunks of whole lines. The offset of a line is the position after it in the log, and
//! never changes. In a thinned file, each line starts with its offset.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

use super::index::LogFile;

/// Larger than any line, even if each of its characters is escaped.
const CHUNK_BYTES: u64 = 256 * 1024;

/// The lines between two offsets.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) bytes: Vec<u8>,
}

impl Chunk {
    /// Reads the first lines after an offset.
    pub(super) fn after(open: &File, file: &LogFile, offset: u64) -> io::Result<Chunk> {
        let start = offset.max(file.start);
        let first = position(open, file, start)?;
        let last = file.length.min(first + CHUNK_BYTES);
        let mut chunk = Chunk { start, end: file.end(), bytes: read(open, first, last)? };
        if last < file.length {
            if let Some(place) = chunk.bytes.iter().rposition(|byte| *byte == b'\n') {
                chunk.bytes.truncate(place + 1);
            }
            let line = chunk.bytes.rsplit(|byte| *byte == b'\n').nth(1);
            let stated = line.and_then(stated_offset).filter(|end| *end > start);
            chunk.end = stated.unwrap_or(start + chunk.bytes.len() as u64);
        }
        Ok(chunk)
    }

    /// Reads the last lines up to an offset.
    pub(super) fn before(open: &File, file: &LogFile, offset: u64) -> io::Result<Chunk> {
        let end = offset.min(file.end());
        let last = position(open, file, end)?;
        let first = last.saturating_sub(CHUNK_BYTES);
        let mut chunk = Chunk { start: file.start, end, bytes: read(open, first, last)? };
        if first > 0 {
            let partial = chunk.bytes.as_slice().skip_until(b'\n')?;
            if partial < chunk.bytes.len() {
                chunk.bytes.drain(..partial);
            }
            let stated = stated_offset(&chunk.bytes).filter(|offset| *offset <= end);
            chunk.start = stated
                .map_or(end.saturating_sub(chunk.bytes.len() as u64), |offset| offset.saturating_sub(1));
        }
        Ok(chunk)
    }

    /// Returns each line with its offset, except for a partial line that a crash left behind.
    pub(super) fn lines(&self) -> Vec<(u64, &[u8])> {
        let (mut lines, mut rest, mut offset) = (Vec::new(), self.bytes.as_slice(), self.start);
        while !rest.is_empty() {
            let all = rest;
            // Unlike `split_inclusive`, `skip_until` examines many bytes at a time.
            let line = &all[..rest.skip_until(b'\n').expect("a slice can be read")];
            offset = stated_offset(line).unwrap_or(offset + line.len() as u64);
            lines.extend(line.ends_with(b"\n").then_some((offset, line)));
        }
        lines
    }
}

/// Splits a leading field such as `"to":12,` from the fields that follow it.
pub(super) fn number_field<'a>(fields: &'a [u8], name: &str) -> Option<(u64, &'a [u8])> {
    let value = fields.strip_prefix(name.as_bytes())?;
    let comma = value.iter().position(|byte| *byte == b',')?;
    Some((std::str::from_utf8(&value[..comma]).ok()?.parse().ok()?, &value[comma + 1..]))
}

fn stated_offset(line: &[u8]) -> Option<u64> {
    number_field(line, r#"{"to":"#).map(|(offset, _)| offset)
}

/// The position in a file of the first line after an offset.
fn position(open: &File, file: &LogFile, offset: u64) -> io::Result<u64> {
    if file.thinned_end.is_none() {
        return Ok(offset - file.start);
    }
    let (mut reader, mut line) = (BufReader::new(open), Vec::new());
    let (mut low, mut high, mut found) = (0, file.length, file.length);
    while low < high {
        let middle = low + (high - low) / 2;
        let mut start = reader.seek(SeekFrom::Start(middle.saturating_sub(1)))?;
        if middle > 0 {
            start += reader.skip_until(b'\n')? as u64;
        }
        line.clear();
        reader.read_until(b'\n', &mut line)?;
        if stated_offset(&line).is_some_and(|stated| stated <= offset) {
            low = start + 1;
        } else {
            (high, found) = (middle, start.min(file.length));
        }
    }
    Ok(found)
}

fn read(open: &File, first: u64, last: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(last - first).expect("a chunk is small")];
    open.read_exact_at(&mut bytes, first)?;
    Ok(bytes)
}
