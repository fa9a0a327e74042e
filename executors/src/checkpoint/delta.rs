//! The format of a link. A stream is cut into chunks where its content says so, and a link holds only the chunks
//! that its chain lacks. A list of spans then rebuilds the stream from all links.
//!
//! A link has a section with [`FORMAT`], its chunks, a section with the spans, and the offset of that section.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

use super::archive::{read_number, read_section, unknown_format, write_section};

/// An older worker expects a JSON object at the start of a conversation, and quotes this string in its error.
const FORMAT: &[u8] = br#""orc link 1: upgrade the worker to read this checkpoint""#;
const FIRST_OFFSET: u64 = 8 + FORMAT.len() as u64;
const CHUNK_BYTES_MIN: usize = 1 << 10;
const CHUNK_BYTES_MAX: usize = 32 << 10;
/// A chunk ends where the rolling hash is below this value, which takes 1 KiB on average.
const BOUNDARY: u64 = u64::MAX >> 10;
const HASH_BYTES: usize = 16;
/// The encoder knows this many chunks of the latest links, and as many of its own. Each covers about 450 MB.
const KNOWN_MAX: usize = 220_000;
const BUFFER_BYTES: usize = 256 << 10;

/// A random number for each byte, from SplitMix64.
static GEAR: [u64; 256] = {
    let (mut table, mut byte) = ([0; 256], 0);
    while byte < table.len() {
        let value = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        table[byte] = value ^ (value >> 31);
        byte += 1;
    }
    table
};

struct Span {
    position: u8,
    offset: u64,
    bytes: u64,
}

pub(super) struct Encoder {
    output: BufWriter<NamedTempFile>,
    position: u8,
    offset: u64,
    /// The position and the offset of each stored chunk.
    known: HashMap<[u8; HASH_BYTES], (u8, u64)>,
    index: Vec<u8>,
    spans: Vec<Span>,
    chunk: Vec<u8>,
    rolling_hash: u64,
}

pub(super) struct Encoded {
    pub(super) file: NamedTempFile,
    /// The hash and the length of the first chunks in the file.
    pub(super) index: Vec<u8>,
    pub(super) stream_bytes: u64,
}

impl Encoder {
    /// Begins the link at `position` as a file in `folder`. `index_at` reads the index of an earlier link.
    pub(super) fn new(
        folder: &Path,
        position: u8,
        index_at: impl Fn(u8) -> io::Result<Vec<u8>>,
    ) -> io::Result<Self> {
        let mut known = HashMap::new();
        for earlier in (0..position).rev() {
            let index = index_at(earlier)?;
            let (mut index, mut offset) = (index.as_slice(), FIRST_OFFSET);
            while known.len() < KNOWN_MAX
                && let Some((hash, [high, low, rest @ ..])) = index.split_first_chunk::<HASH_BYTES>()
            {
                known.insert(*hash, (earlier, offset));
                offset += u64::from(u16::from_be_bytes([*high, *low]));
                index = rest;
            }
        }
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, NamedTempFile::new_in(folder)?);
        write_section(&mut output, FORMAT)?;
        let (index, spans, chunk) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self { output, position, offset: FIRST_OFFSET, known, index, spans, chunk, rolling_hash: 0 })
    }

    /// Cuts the chunks of a link again, which yields its index.
    pub(super) fn repeat(folder: &Path, mut link: &File) -> io::Result<Encoded> {
        link.seek(SeekFrom::End(-8))?;
        let end = read_number(&mut link)?;
        link.seek(SeekFrom::Start(FIRST_OFFSET))?;
        let mut encoder = Self::new(folder, 0, |_| Ok(Vec::new()))?;
        io::copy(
            &mut BufReader::with_capacity(BUFFER_BYTES, link.take(end.saturating_sub(FIRST_OFFSET))),
            &mut encoder,
        )?;
        // A chunk that was left out would shift all later ones.
        let is_same = encoder.offset + encoder.chunk.len() as u64 == end;
        encoder
            .finish()
            .map(|encoded| Encoded { index: if is_same { encoded.index } else { Vec::new() }, ..encoded })
    }

    pub(super) fn finish(mut self) -> io::Result<Encoded> {
        if !self.chunk.is_empty() {
            self.end_chunk()?;
        }
        let numbers = self.spans.iter().flat_map(|span| [span.position.into(), span.offset, span.bytes]);
        write_section(&mut self.output, &Vec::from_iter(numbers.flat_map(u64::to_be_bytes)))?;
        self.output.write_all(&self.offset.to_be_bytes())?;
        let stream_bytes = self.spans.iter().map(|span| span.bytes).sum();
        Ok(Encoded { file: self.output.into_inner()?, index: self.index, stream_bytes })
    }

    fn end_chunk(&mut self) -> io::Result<()> {
        let (mut hash, bytes) = ([0; HASH_BYTES], self.chunk.len() as u64);
        hash.copy_from_slice(&Sha256::digest(&self.chunk)[..HASH_BYTES]);
        let end = (self.position, self.offset);
        let (position, offset) = self.known.get(&hash).copied().unwrap_or(end);
        if (position, offset) == end {
            self.output.write_all(&self.chunk)?;
            if self.index.len() < KNOWN_MAX * (HASH_BYTES + size_of::<u16>()) {
                self.known.insert(hash, end);
                self.index.extend(hash.into_iter().chain((bytes as u16).to_be_bytes()));
            }
            self.offset += bytes;
        }
        match self.spans.last_mut() {
            Some(last) if (last.position, last.offset + last.bytes) == (position, offset) => {
                last.bytes += bytes
            }
            _ => self.spans.push(Span { position, offset, bytes }),
        }
        self.chunk.clear();
        self.rolling_hash = 0;
        Ok(())
    }
}

impl Write for Encoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES_MAX - self.chunk.len())];
        // The hash depends on the last 64 bytes.
        let missing = CHUNK_BYTES_MIN.saturating_sub(self.chunk.len());
        let (mut taken, mut is_boundary) = (missing.saturating_sub(64).min(bytes.len()), false);
        while taken < bytes.len() && !is_boundary {
            self.rolling_hash = (self.rolling_hash << 1).wrapping_add(GEAR[usize::from(bytes[taken])]);
            taken += 1;
            is_boundary = self.rolling_hash < BOUNDARY && taken >= missing;
        }
        self.chunk.extend_from_slice(&bytes[..taken]);
        if is_boundary || self.chunk.len() == CHUNK_BYTES_MAX {
            self.end_chunk()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Reads the stream of one link.
pub(super) struct Decoder {
    links: Arc<[File]>,
    spans: VecDeque<Span>,
}

impl Decoder {
    pub(super) fn open(links: &Arc<[File]>, position: usize) -> io::Result<BufReader<Self>> {
        let mut file = links.get(position).ok_or(ErrorKind::InvalidInput)?;
        file.rewind()?;
        if read_section(&mut file)? != FORMAT {
            return Err(unknown_format());
        }
        file.seek(SeekFrom::End(-8))?;
        let start = read_number(&mut file)?;
        file.seek(SeekFrom::Start(start))?;
        let (section, mut spans) = (read_section(&mut file)?, VecDeque::new());
        let rest = &mut section.as_slice();
        while !rest.is_empty() {
            let position = u8::try_from(read_number(rest)?).map_err(|_| unknown_format())?;
            spans.push_back(Span { position, offset: read_number(rest)?, bytes: read_number(rest)? });
        }
        Ok(BufReader::with_capacity(BUFFER_BYTES, Self { links: links.clone(), spans }))
    }
}

impl Read for Decoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(span) = self.spans.front_mut() else { return Ok(0) };
        let file = self.links.get(usize::from(span.position)).ok_or(ErrorKind::InvalidInput)?;
        let bytes = span.bytes.min(buffer.len() as u64);
        file.read_exact_at(&mut buffer[..bytes as usize], span.offset)?;
        (span.offset, span.bytes) = (span.offset + bytes, span.bytes - bytes);
        if span.bytes == 0 {
            self.spans.pop_front();
        }
        Ok(bytes as usize)
    }
}
