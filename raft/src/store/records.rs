//! Reads the records of RocksDB's write-ahead logs and manifests, to find damage that RocksDB mishandles.
//!
//! These files consist of blocks of 32 KiB. Each record in a block starts with a checksum, a length and a
//! kind. A write that crosses the end of a block is split into several records.

const BLOCK: usize = 32 * 1024;
const HEADER: usize = 7;
/// The valid kinds of records: complete, first fragment, middle fragment and last fragment.
const KINDS: std::ops::RangeInclusive<u8> = 1..=4;
/// The kinds of records that end a write.
const FINAL_KINDS: [u8; 2] = [1, 4];
/// The kinds in recycled files, which neither database has.
const RECYCLED_KINDS: [u8; 6] = [5, 6, 7, 8, 11, 131];

/// The offset of the first record whose length is damaged or erased. RocksDB would drop the record and those after
/// it, as if a crash had truncated it. Dropping is safe only if no valid record follows.
pub fn damaged_length(bytes: &[u8]) -> Option<usize> {
    offsets(bytes).last().filter(|at| body(bytes, *at).is_none() && follows(bytes, at + 1))
}

/// The offset of the first record with the kind of a recycled file. RocksDB reads such a header in an endless loop,
/// before it checks the length or the checksum. After other damage, it continues with the next block.
pub fn damaged_kind(bytes: &[u8]) -> Option<usize> {
    bytes.chunks(BLOCK).enumerate().find_map(|(number, block)| {
        let at = offsets(block).find(|at| RECYCLED_KINDS.contains(&block[at + HEADER - 1]))?;
        read(&block[..at]).map(|_| number * BLOCK + at)
    })
}

/// The offset of the first record that is damaged or incomplete.
pub fn unreadable(bytes: &[u8]) -> Option<usize> {
    let is_valid =
        |at: usize| body(bytes, at).is_some_and(|body| checksum(body) == stored_checksum(bytes, at));
    let incomplete = || read(bytes).map(|contents| contents.end).filter(|end| *end < bytes.len());
    offsets(bytes).find(|at| !is_valid(*at)).or_else(incomplete)
}

/// The writes in a file.
#[derive(Debug, Default)]
pub struct Contents {
    pub writes: Vec<Vec<u8>>,
    /// The offset after the last complete write.
    pub end: usize,
}

/// Joins the records of each write. Returns `None` if a record is damaged.
pub fn read(bytes: &[u8]) -> Option<Contents> {
    let (mut contents, mut write) = (Contents::default(), Vec::new());
    for at in offsets(bytes) {
        let Some(body) = body(bytes, at) else { return (!follows(bytes, at + 1)).then_some(contents) };
        if checksum(body) != stored_checksum(bytes, at) {
            return None;
        }
        write.extend_from_slice(&body[1..]);
        if FINAL_KINDS.contains(&body[0]) {
            contents.writes.push(std::mem::take(&mut write));
            contents.end = at + HEADER - 1 + body.len();
        }
    }
    Some(contents)
}

/// The offset of each record, up to the first one without a body.
fn offsets(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let next = |at: &usize| {
        let end = at + HEADER - 1 + body(bytes, *at)?.len();
        Some(if BLOCK - end % BLOCK < HEADER { end.next_multiple_of(BLOCK) } else { end })
    };
    std::iter::successors(Some(0), next).take_while(|at| at + HEADER <= bytes.len())
}

/// The kind and the content of a record, unless they exceed the block or the file, or the header is empty.
fn body(bytes: &[u8], at: usize) -> Option<&[u8]> {
    bytes.get(at + 4..at + HEADER).filter(|rest| *rest != [0; 3])?;
    let end = at + HEADER + length_of(bytes, at);
    bytes.get(at + HEADER - 1..end).filter(|_| end <= (at / BLOCK + 1) * BLOCK)
}

fn length_of(bytes: &[u8], at: usize) -> usize {
    usize::from(u16::from_le_bytes([bytes[at + 4], bytes[at + 5]]))
}

/// Whether a valid record starts at or after the offset `from`.
fn follows(bytes: &[u8], from: usize) -> bool {
    (from..bytes.len().saturating_sub(HEADER)).any(|at| {
        let end = at + HEADER + length_of(bytes, at);
        let fits = KINDS.contains(&bytes[at + 6]) && end > at + HEADER && end <= bytes.len();
        fits && stored_checksum(bytes, at) == checksum(&bytes[at + 6..end])
    })
}

fn stored_checksum(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// The checksum of a record's kind and content, in the masked form that RocksDB stores.
fn checksum(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(out: &mut Vec<u8>, content: &[u8]) {
        let body = [&[1], content].concat();
        out.extend_from_slice(&checksum(&body).to_le_bytes());
        out.extend_from_slice(&u16::try_from(content.len()).unwrap().to_le_bytes());
        out.extend_from_slice(&body);
    }

    fn log() -> Vec<u8> {
        let mut log = Vec::new();
        (1..=4).for_each(|size| record(&mut log, &vec![7; size * 100]));
        log
    }

    #[test]
    fn a_log_cut_short_by_a_crash_is_accepted() {
        let log = log();
        for length in 0..=log.len() {
            assert_eq!(damaged_length(&log[..length]), None, "cut at {length}");
        }
        assert_eq!(damaged_length(&[log, vec![0; 500]].concat()), None);
    }

    #[test]
    fn a_recycled_kind_counts_only_where_rocksdb_reads_a_header() {
        let mut log = [log(), vec![5; HEADER]].concat();
        assert_eq!(damaged_kind(&log), Some(log.len() - HEADER));
        log[HEADER] ^= 1;
        assert_eq!(damaged_kind(&log), None);
        log.resize(BLOCK + HEADER, 5);
        assert_eq!(damaged_kind(&log), Some(BLOCK));
    }

    #[test]
    fn a_damaged_record_length_is_detected() {
        let mut log = log();
        log[5] ^= 0x10;
        assert_eq!(damaged_length(&log), Some(0));
    }
}
