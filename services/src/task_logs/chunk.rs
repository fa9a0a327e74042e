//! Reads log files in chunks of whole lines. The offset of a line is the position after it in the log, and
//! never changes. In a thinned file, a line can start with its offset, and does so if the file is plain.
//! A compressed file, or block, is one zstd frame and one chunk.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

use super::{index::LogFile, limits::BLOCK_BYTES, line::number_field};

/// Larger than any line, even if each of its characters is escaped.
const CHUNK_BYTES: u64 = 256 * 1024;
/// No block has more text. A damaged one could claim any size.
const TEXT_BYTES_MAX: usize = 16 * BLOCK_BYTES as usize;
/// The first bytes of a zstd frame. No UTF-8 text has them.
const FRAME_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const COMPRESSION_LEVEL: i32 = 1;

/// The lines between two offsets.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) bytes: Vec<u8>,
    /// The compressed form of `bytes`, if they come from a block.
    pub(super) frame: Option<Vec<u8>>,
}

impl Chunk {
    pub(super) fn plain(start: u64, end: u64, bytes: Vec<u8>) -> Chunk {
        Chunk { start, end, bytes, frame: None }
    }

    pub(super) fn of_frame(start: u64, end: u64, frame: Vec<u8>) -> io::Result<Chunk> {
        if !is_frame(&frame) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let bytes = zstd::bulk::decompress(&frame, TEXT_BYTES_MAX)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Chunk { start, end, bytes, frame: Some(frame) })
    }

    fn of_block(mut open: &File, file: &LogFile) -> io::Result<Chunk> {
        let mut frame = Vec::new();
        open.read_to_end(&mut frame)?;
        Chunk::of_frame(file.start, file.end(), frame)
    }

    /// Reads the first lines after an offset.
    pub(super) fn after(open: &File, file: &LogFile, offset: u64) -> io::Result<Chunk> {
        if file.is_block() {
            return Chunk::of_block(open, file);
        }
        let start = offset.max(file.start);
        let first = position(open, file, start)?;
        let last = file.length.min(first + CHUNK_BYTES);
        let mut chunk = Chunk::plain(start, file.end(), read(open, first, last)?);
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
        if file.is_block() {
            return Chunk::of_block(open, file);
        }
        let end = offset.min(file.end());
        let last = position(open, file, end)?;
        let first = last.saturating_sub(CHUNK_BYTES);
        let mut chunk = Chunk::plain(file.start, end, read(open, first, last)?);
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

pub(super) fn compress(text: &[u8]) -> io::Result<Vec<u8>> {
    let mut compressor = zstd::bulk::Compressor::new(COMPRESSION_LEVEL)?;
    compressor.include_checksum(true)?;
    compressor.compress(text)
}

pub(super) fn is_frame(bytes: &[u8]) -> bool {
    bytes.starts_with(&FRAME_MAGIC)
}

/// Whether a file is gone, cut or damaged.
pub(super) fn is_loss(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData
    )
}

fn stated_offset(line: &[u8]) -> Option<u64> {
    number_field(line, r#"{"to":"#).map(|(offset, _)| offset)
}

/// The position in a file of the first line after an offset.
fn position(open: &File, file: &LogFile, offset: u64) -> io::Result<u64> {
    if file.stated_end.is_none() {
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
