//! Stores answers by idempotency key. The age and total size of the stored answers are limited. Every node
//! retains the same answers.
//!
//! A busy node holds a million answers and rarely reads one, so they are kept encoded, oldest first, in blocks.
//! A record has these parts:
//!
//! | part | bytes |
//! |---|---|
//! | the [`Place`] of the previous record in the same bucket of the hash table | 4 |
//! | the key | 16 |
//! | the hash of the request | 8 |
//! | `rev` and `at`, as distances from those of the block's first record | 2 to 18 |
//! | the answer | 1 or more |
//!
//! The layout and the size of the hash table can differ between nodes, but affect no result.

use alloc::{collections::VecDeque, vec, vec::Vec};
use core::time::Duration;

use bincode::{config::standard, enc::write::Writer, error::EncodeError};
use serde::de::DeserializeOwned;

use crate::{
    command::{Idempotency, answer::Answer},
    model::ids::{IdempotencyKey, Timestamp},
    state::AnswerRecord,
};

/// The weight of the smallest record.
const RECORD_BYTES: usize = 128;
const KEY_START: usize = size_of::<Place>();
const REQUEST_START: usize = KEY_START + size_of::<IdempotencyKey>();
const STAMP_START: usize = REQUEST_START + size_of::<u64>();
/// A block of this size takes no further record. The usual last record then still fits into 64 KiB.
const BLOCK_FULL_BYTES: usize = 63 << 10;

/// The stored answers, indexed by idempotency key. The oldest are removed first.
#[derive(Debug, Clone)]
pub(crate) struct Answers {
    blocks: VecDeque<Block>,
    /// A hash table with the place of each bucket's newest record. A chain ends at the first place before `oldest`.
    buckets: Vec<Place>,
    /// The place of the oldest record, which is in the first block. Without records, it is the place of the next one.
    oldest: Place,
    count: usize,
    /// The sum of the records' weights.
    bytes: usize,
}

/// Where a record begins. Blocks are numbered from 1, so the default is before every record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    block: u16,
    offset: u16,
}

#[derive(Debug, Clone)]
struct Block {
    rev: u64,
    at: Timestamp,
    records: Vec<u8>,
}

impl Default for Answers {
    fn default() -> Self {
        let oldest = Place { block: 1, offset: 0 };
        Answers { blocks: VecDeque::new(), buckets: Vec::new(), oldest, count: 0, bytes: 0 }
    }
}

impl Answers {
    pub(crate) const BYTES_MAX: usize = 128 * 1024 * 1024;
    pub(crate) const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
    /// One record more than fits, because `expire` runs before each `insert`.
    const COUNT_MAX: usize = Self::BYTES_MAX / RECORD_BYTES + 1;

    /// The newest record with this key.
    pub(crate) fn get(&self, key: &IdempotencyKey) -> Option<AnswerRecord> {
        let mut place = *self.buckets.get(bucket_of(key, self.buckets.len()))?;
        while place >= self.oldest {
            let (block, offset) = (&self.blocks[self.index_of(place)], usize::from(place.offset));
            if block.key(offset) == *key {
                return Some(block.record(offset).0);
            }
            place = block.previous(offset);
        }
        None
    }

    pub(crate) fn insert(&mut self, record: &AnswerRecord) {
        if self.count >= self.buckets.len() && self.count < Self::COUNT_MAX / 2 {
            self.rebuild_table((4 * self.count).max(16));
        } else if usize::from(self.oldest.block) + self.blocks.len() >= usize::from(u16::MAX) {
            self.rebuild_table(self.buckets.len());
        }
        if self.blocks.back().is_none_or(|last| last.records.len() >= BLOCK_FULL_BYTES) {
            if let Some(last) = self.blocks.back_mut() {
                last.records.shrink_to_fit();
            }
            self.blocks.push_back(Block { rev: record.rev, at: record.at, records: Vec::new() });
        }
        let index = self.blocks.len() - 1;
        let offset = self.blocks[index].push(record);
        self.link(index, offset);
        self.count += 1;
        self.bytes += weight(record);
    }

    /// Removes expired answers, and evicts the oldest answers until the total size is within the limit.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        while self.oldest_at().is_some_and(|at| self.bytes > Self::BYTES_MAX || at + Self::KEPT_FOR < now) {
            let (record, end) = self.blocks[0].record(usize::from(self.oldest.offset));
            self.count -= 1;
            self.bytes -= weight(&record);
            if end < self.blocks[0].records.len() {
                self.oldest = self.place_of(0, end);
            } else {
                self.oldest = self.place_of(1, 0);
                self.blocks.pop_front();
            }
        }
    }

    pub(crate) fn oldest_rev(&self) -> Option<u64> {
        Some(self.blocks.front()?.stamp(usize::from(self.oldest.offset)).0)
    }

    pub(crate) fn oldest_at(&self) -> Option<Timestamp> {
        Some(self.blocks.front()?.stamp(usize::from(self.oldest.offset)).1)
    }

    /// Also numbers the blocks from 1 again, so that the numbers never run out.
    fn rebuild_table(&mut self, bucket_count: usize) {
        self.buckets = vec![Place::default(); bucket_count];
        self.oldest.block = 1;
        let mut offset = usize::from(self.oldest.offset);
        for index in 0..self.blocks.len() {
            while offset < self.blocks[index].records.len() {
                self.link(index, offset);
                offset = self.blocks[index].record(offset).1;
            }
            offset = 0;
        }
    }

    /// Makes a record the newest one of its bucket.
    fn link(&mut self, index: usize, offset: usize) {
        let (place, block) = (self.place_of(index, offset), &mut self.blocks[index]);
        let bucket = bucket_of(&block.key(offset), self.buckets.len());
        block.set_previous(offset, core::mem::replace(&mut self.buckets[bucket], place));
    }

    fn place_of(&self, index: usize, offset: usize) -> Place {
        Place {
            block: u16::try_from(usize::from(self.oldest.block) + index).expect("numbers restart in time"),
            offset: u16::try_from(offset).expect("no record begins in a full block"),
        }
    }

    fn index_of(&self, place: Place) -> usize {
        usize::from(place.block - self.oldest.block)
    }
}

impl Block {
    /// Appends a record that has no previous one. Returns its offset.
    fn push(&mut self, record: &AnswerRecord) -> usize {
        let AnswerRecord { idempotency, rev, at, answer } = record;
        let offset = self.records.len();
        self.records.extend([0; KEY_START]);
        self.records.extend(idempotency.key.0);
        self.records.extend(idempotency.request.to_le_bytes());
        let rest = (rev.wrapping_sub(self.rev), at.0.wrapping_sub(self.at.0), answer);
        bincode::serde::encode_into_writer(rest, &mut *self, standard())
            .expect("every answer has an encoding");
        offset
    }

    /// Returns the record and the offset of its end.
    fn record(&self, offset: usize) -> (AnswerRecord, usize) {
        let request = u64::from_le_bytes(self.array(offset + REQUEST_START));
        let (rev, at, answer_start) = self.stamp(offset);
        let (answer, end) = self.decode(answer_start);
        (AnswerRecord { idempotency: Idempotency { key: self.key(offset), request }, rev, at, answer }, end)
    }

    /// Returns `rev`, `at` and the offset of the answer.
    fn stamp(&self, offset: usize) -> (u64, Timestamp, usize) {
        let ((rev, at), end): ((u64, u64), _) = self.decode(offset + STAMP_START);
        (rev.wrapping_add(self.rev), Timestamp(at.wrapping_add(self.at.0)), end)
    }

    fn key(&self, offset: usize) -> IdempotencyKey {
        IdempotencyKey(self.array(offset + KEY_START))
    }

    fn previous(&self, offset: usize) -> Place {
        Place {
            block: u16::from_le_bytes(self.array(offset)),
            offset: u16::from_le_bytes(self.array(offset + 2)),
        }
    }

    fn set_previous(&mut self, offset: usize, previous: Place) {
        let bytes = [previous.block.to_le_bytes(), previous.offset.to_le_bytes()];
        self.records[offset..offset + KEY_START].copy_from_slice(bytes.as_flattened());
    }

    fn array<const LENGTH: usize>(&self, start: usize) -> [u8; LENGTH] {
        *self.records[start..].first_chunk().expect("a block has whole records")
    }

    fn decode<T: DeserializeOwned>(&self, start: usize) -> (T, usize) {
        let decoded = bincode::serde::decode_from_slice(&self.records[start..], standard());
        let (value, length) = decoded.expect("`push` has encoded this value");
        (value, start + length)
    }
}

impl Writer for Block {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.records.extend_from_slice(bytes);
        Ok(())
    }
}

/// Most keys are hashes already. The multiplication also spreads the others, such as ids.
fn bucket_of(key: &IdempotencyKey, bucket_count: usize) -> usize {
    let bits = u128::from_be_bytes(key.0);
    let hash = ((bits >> 64) as u64 ^ bits as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    ((u128::from(hash) * bucket_count as u128) >> 64) as usize
}

/// Estimates the memory use of a decoded record, in bytes. The estimate determines which answers
/// are evicted, so all nodes must agree on it. The formula must not depend on `size_of`, and changing it
/// requires a new version of the rules.
fn weight(record: &AnswerRecord) -> usize {
    const TASK: usize = 32;
    RECORD_BYTES
        + match &record.answer {
            Answer::Done
            | Answer::Run { .. }
            | Answer::Key { .. }
            | Answer::Count(_)
            | Answer::Snapshot(_)
            | Answer::Token(_)
            | Answer::Version { .. } => 0,
            Answer::Tasks(tasks) => TASK * (tasks.len() + 1),
            Answer::Messages(messages) => 2 * TASK * (messages.len() + 1),
            Answer::Keys(versions) => 8 * (versions.len() + 1),
            Answer::Session { component, .. } => TASK + component.as_str().len(),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ComponentId, MessageId, RunId, RunStatus, SessionId, TaskId, TaskStatus};

    fn record(number: u64, answer: Answer) -> AnswerRecord {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes());
        let idempotency = Idempotency { key: IdempotencyKey(key), request: number };
        AnswerRecord { idempotency, rev: number, at: Timestamp(number), answer }
    }

    fn tasks(count: usize) -> Answer {
        Answer::Tasks(vec![(TaskId::Single(uuid::Uuid::max()), TaskStatus::Queued); count])
    }

    fn memory_bytes(answers: &Answers) -> usize {
        let blocks = answers.blocks.iter().map(|block| size_of::<Block>() + block.records.capacity());
        blocks.sum::<usize>() + size_of_val(&answers.buckets[..])
    }

    /// Compares the store with a list, while answers of many sizes arrive ever faster and keys repeat.
    fn finds_the_same_answers_as_a_list(mut answers: Answers, rounds: u64) -> Answers {
        let (mut list, mut minutes) = (VecDeque::<AnswerRecord>::new(), 0);
        for rev in 0..rounds {
            minutes += 200 / (1 + rev / 20) + if rev == 300 { 2_000 } else { 0 };
            let at = Timestamp(minutes * 60_000);
            answers.expire(at);
            list.retain(|one| one.at + Answers::KEPT_FOR >= at);
            assert_eq!(
                answers.oldest_rev().zip(answers.oldest_at()),
                list.front().map(|one| (one.rev, one.at))
            );
            for key in (rev % 7..101).step_by(7).map(|number| record(number, Answer::Done).idempotency.key) {
                assert_eq!(answers.get(&key).as_ref(), list.iter().rfind(|one| one.idempotency.key == key));
            }
            let answer = match rev % 50 {
                0 => tasks(4_000),
                1..5 => tasks(500),
                _ => Answer::Key { version: rev << (rev % 50) },
            };
            let new = AnswerRecord { rev, at, ..record(rev % 100, answer) };
            answers.insert(&new);
            list.push_back(new);
        }
        assert_eq!(answers.count, list.len());
        answers
    }

    #[test]
    fn the_index_finds_the_same_answers_as_a_scan() {
        let answers = finds_the_same_answers_as_a_list(Answers::default(), 600);
        assert!(
            (101..300).contains(&answers.count) && answers.blocks.len() > 2,
            "keys have expired and repeated"
        );
    }

    #[test]
    fn answers_are_found_after_the_numbers_of_blocks_have_run_out() {
        for left in 0..4 {
            let oldest = Place { block: u16::MAX - left, offset: 0 };
            let worn = Answers { oldest, buckets: vec![Place::default(); 1_000], ..Answers::default() };
            assert!(finds_the_same_answers_as_a_list(worn, 150).oldest.block < 100);
        }
    }

    #[test]
    fn an_answer_is_returned_as_it_was_stored() {
        let (id, component) = (uuid::Uuid::max(), "worker-1".parse::<ComponentId>().unwrap());
        let kinds = [
            Answer::Run { id: RunId(id), status: RunStatus::Running },
            Answer::Session { component: component.clone(), session: SessionId(id) },
            Answer::Messages(vec![(MessageId(id), component)]),
            Answer::Keys(vec![0, u64::MAX]),
            tasks(0),
        ];
        let mut answers = Answers::default();
        // A distance from the block's first record may be negative.
        let records: Vec<_> =
            [5, u64::MAX, 0, 1 << 40, 7].into_iter().zip(kinds).map(|(n, kind)| record(n, kind)).collect();
        records.iter().for_each(|one| answers.insert(one));
        for one in records {
            assert_eq!(answers.get(&one.idempotency.key), Some(one));
        }
    }

    #[test]
    fn a_million_answers_to_writes_take_less_than_42_mib() {
        let mut answers = Answers::default();
        for number in 0..Answers::COUNT_MAX as u64 + 10 {
            answers.expire(Timestamp(number));
            answers.insert(&record(number, Answer::Key { version: 100 }));
        }
        assert_eq!(answers.count, Answers::COUNT_MAX);
        assert!(memory_bytes(&answers) < 42 << 20, "{} MiB", memory_bytes(&answers) >> 20);
    }

    #[test]
    fn the_oldest_answers_are_evicted_at_the_size_limit() {
        let mut answers = Answers::default();
        let fits = (Answers::BYTES_MAX / weight(&record(0, tasks(1_000)))) as u64;
        for number in 0..fits + 10 {
            answers.expire(Timestamp(number));
            answers.insert(&record(number, tasks(1_000)));
        }
        answers.expire(Timestamp(fits + 10));
        assert_eq!((answers.count as u64, answers.oldest_rev()), (fits, Some(10)));
        assert!(memory_bytes(&answers) <= Answers::BYTES_MAX);
        assert!(answers.get(&record(9, Answer::Done).idempotency.key).is_none());
        let kept =
            answers.get(&record(10, Answer::Done).idempotency.key).expect("the oldest answer is stored");
        assert_eq!(kept.rev, 10);
        answers.expire(Timestamp(u64::MAX));
        assert_eq!((answers.bytes, answers.count, answers.blocks.len()), (0, 0, 0));
    }
}
