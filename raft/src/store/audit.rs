//! The audit: a second copy of the access events, which is kept longer than the event log. The records form
//! three series, each with its own retention limit. See decision 033.
//!
//! A row holds the records of one flush. Trimming empties the last expired row instead of deleting it, so its
//! key still tells how far the series was trimmed.

use std::{cmp::Reverse, ops::Range, sync::Arc, time::Duration};

use orc_domain::{Meta, Recorded, Rules, Timestamp};
use rocksdb::{IteratorMode, ReadOptions, WriteBatch};

use super::{disk::StateDisk, keys, reader::StateReader};
use crate::{
    codec::{self, Corrupt, EventRow, Kind, Why},
    error::ReadError,
};

const KEPT_FOR: Duration = Duration::from_secs(90 * 24 * 3600);
/// The number of records that each series keeps.
const RECORDS_MAX: u64 = 1_000_000;
const ROW_MAX: usize = 512;
const TRIM_EVERY: Duration = Duration::from_secs(60);

pub struct AuditQuery {
    /// The sequence numbers to search.
    pub seqs: Range<u64>,
    pub newest_first: bool,
    pub limit: usize,
    pub filter: Box<dyn Fn(&Recorded) -> bool + Send>,
}

#[derive(Debug)]
pub struct AuditPage {
    /// There are fewer records than the limit only if no further record matches.
    pub records: Vec<Arc<Recorded>>,
    /// No record from this sequence number on has been deleted.
    pub first_seq: u64,
    /// The sequence number of the cluster's last event when the search began.
    pub last_seq: u64,
}

impl StateReader {
    pub async fn audit(&self, mut query: AuditQuery) -> Result<AuditPage, ReadError> {
        let last_seq = self.inspect(|state| state.meta.seq).await?;
        self.flush().await?;
        query.seqs.end = query.seqs.end.min(last_seq + 1);
        self.blocking(move |_, disk| page(disk, &query, last_seq)).await
    }
}

fn page(disk: &StateDisk, query: &AuditQuery, last_seq: u64) -> Result<AuditPage, ReadError> {
    let (mut records, mut first_seq) = (Vec::new(), 1);
    for prefix in keys::AUDIT {
        let series = Series { disk, prefix };
        records.extend(series.search(query)?);
        first_seq = first_seq.max(series.trimmed_upto()? + 1);
    }
    match query.newest_first {
        true => records.sort_unstable_by_key(|record| Reverse(record.seq)),
        false => records.sort_unstable_by_key(|record| record.seq),
    }
    records.truncate(query.limit);
    Ok(AuditPage { records, first_seq, last_seq })
}

#[derive(Default)]
pub(super) struct AuditWriter {
    /// How many records each series has ever had, once that was read from the disk.
    totals: [Option<u64>; keys::AUDIT.len()],
    trimmed_at: Timestamp,
}

impl AuditWriter {
    /// Adds the access events among `events` to the batch, and the deletion of expired rows.
    pub(super) fn write(
        &mut self,
        disk: &StateDisk,
        batch: &mut WriteBatch,
        events: &[Arc<Recorded>],
        meta: &Meta,
    ) -> Result<(), ReadError> {
        if meta.version < Rules::V4.number() {
            return Ok(());
        }
        let mut added = keys::AUDIT.map(|_| Vec::new());
        for recorded in events {
            if let Some(event) = recorded.event.access() {
                added[event.fact.series() as usize].push(recorded.clone());
            }
        }
        let trims = meta.now.since(self.trimmed_at) >= TRIM_EVERY;
        for ((prefix, known), records) in keys::AUDIT.into_iter().zip(&mut self.totals).zip(added) {
            let series = Series { disk, prefix };
            let mut total = known.map_or_else(|| series.total(), Ok)?;
            for row in records.chunks(ROW_MAX) {
                total += row.len() as u64;
                let last = &row[row.len() - 1];
                batch.put(
                    series.key(RowEnd { seq: last.seq, total, at: last.at }),
                    codec::encode(&EventRow(row.to_vec())),
                );
            }
            *known = Some(total);
            if trims {
                series.trim(batch, |end| {
                    end.total + RECORDS_MAX <= total || meta.now.since(end.at) > KEPT_FOR
                })?;
                self.trimmed_at = meta.now;
            }
        }
        Ok(())
    }
}

/// The key of a row, which describes its last record.
#[derive(Clone, Copy, Default)]
struct RowEnd {
    seq: u64,
    /// The position of the record in its series, from 1.
    total: u64,
    at: Timestamp,
}

type StoredRow = (RowEnd, Box<[u8]>);

struct Series<'a> {
    disk: &'a StateDisk,
    prefix: u8,
}

impl Series<'_> {
    fn search(&self, query: &AuditQuery) -> Result<Vec<Arc<Recorded>>, ReadError> {
        let mut found = Vec::new();
        if query.seqs.is_empty() {
            return Ok(found);
        }
        // The first row that ends beyond the range may begin within it.
        let beyond = self.rows(query.seqs.end..u64::MAX, false).next().transpose()?;
        let ends = query.seqs.start..beyond.map_or(u64::MAX, |(end, _)| end.seq + 1);
        for row in self.rows(ends, query.newest_first) {
            let EventRow(records) = codec::decode(&row?.1)?;
            found.extend(
                records
                    .into_iter()
                    .filter(|record| query.seqs.contains(&record.seq) && (query.filter)(record)),
            );
            if found.len() >= query.limit {
                break;
            }
        }
        Ok(found)
    }

    /// The sequence number of the last deleted record, or 0.
    fn trimmed_upto(&self) -> Result<u64, ReadError> {
        let Some((end, bytes)) = self.rows(0..u64::MAX, false).next().transpose()? else { return Ok(0) };
        let EventRow(records) = codec::decode(&bytes)?;
        Ok(if records.is_empty() { end.seq } else { 0 })
    }

    fn total(&self) -> Result<u64, ReadError> {
        Ok(self.rows(0..u64::MAX, true).next().transpose()?.map_or(0, |(end, _)| end.total))
    }

    fn trim(&self, batch: &mut WriteBatch, has_expired: impl Fn(RowEnd) -> bool) -> Result<(), ReadError> {
        let (trimmed, mut last) = (self.trimmed_upto()?, None);
        for row in self.rows(trimmed + 1..u64::MAX, false) {
            let (end, _) = row?;
            if !has_expired(end) {
                break;
            }
            last = Some(self.key(end));
        }
        if let Some(last) = last {
            batch.delete_range(&self.bound(trimmed), &last);
            batch.put(last, codec::encode(&EventRow(Vec::new())));
        }
        Ok(())
    }

    /// The rows whose last record has one of these sequence numbers.
    fn rows(
        &self,
        ends: Range<u64>,
        newest_first: bool,
    ) -> impl Iterator<Item = Result<StoredRow, ReadError>> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(self.bound(ends.start)..self.bound(ends.end));
        options.fill_cache(false);
        let mode = if newest_first { IteratorMode::End } else { IteratorMode::Start };
        self.disk.db.iterator_opt(mode, options).map(|item| {
            let (key, bytes) = item?;
            let (&[seq, total, at], []) = key[1..].as_chunks::<8>() else {
                return Err(Corrupt { what: Kind::Events, why: Why::Parts }.into());
            };
            let [seq, total, at] = [seq, total, at].map(u64::from_be_bytes);
            Ok((RowEnd { seq, total, at: Timestamp(at) }, bytes))
        })
    }

    fn bound(&self, seq: u64) -> Vec<u8> {
        self.key(RowEnd { seq, ..RowEnd::default() })
    }

    fn key(&self, end: RowEnd) -> Vec<u8> {
        [&[self.prefix], [end.seq, end.total, end.at.0].map(u64::to_be_bytes).as_flattened()].concat()
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::{AccessFact, Operation, Subject};

    use super::*;

    /// Writes one flush. Record 10 changes the cluster, and record 11 changes a workflow.
    fn flush(disk: &StateDisk, mut writer: AuditWriter, seqs: Range<u64>, now: Duration) {
        let at = Timestamp(0) + now;
        let record = |seq: u64| {
            let operation = match seq {
                10 => Operation::Configure,
                11 => Operation::ApplyWorkflow,
                _ => Operation::StartRun,
            };
            Arc::new(Recorded {
                seq,
                rev: seq,
                at,
                event: AccessFact::Did(operation, Subject::Cluster).by(None),
            })
        };
        let meta = Meta { version: Rules::V4.number(), now: at, ..Meta::default() };
        let mut batch = WriteBatch::default();
        writer.write(disk, &mut batch, &seqs.map(record).collect::<Vec<_>>(), &meta).unwrap();
        disk.db.write(batch).unwrap();
    }

    fn read(disk: &StateDisk, seqs: Range<u64>, newest_first: bool) -> (Vec<u64>, u64) {
        let found =
            page(disk, &AuditQuery { seqs, newest_first, limit: 4, filter: Box::new(|_| true) }, 0).unwrap();
        (found.records.iter().map(|record| record.seq).collect(), found.first_seq)
    }

    #[test]
    fn pages_merge_all_series_across_rows() {
        let folder = tempfile::tempdir().unwrap();
        let disk = StateDisk::open(folder.path()).unwrap();
        for seqs in [1..8, 8..9, 9..25] {
            flush(&disk, AuditWriter::default(), seqs, TRIM_EVERY);
        }
        for seqs in (1..28).flat_map(|start| (0..28).map(move |end| start..end)) {
            let stored = seqs.start..seqs.end.min(25);
            assert_eq!(read(&disk, seqs.clone(), false), (stored.clone().take(4).collect(), 1));
            assert_eq!(read(&disk, seqs, true), (stored.rev().take(4).collect(), 1));
        }
    }

    #[test]
    fn records_displace_only_their_own_series_and_all_records_expire() {
        let folder = tempfile::tempdir().unwrap();
        let disk = StateDisk::open(folder.path()).unwrap();
        flush(&disk, AuditWriter::default(), 1..15, TRIM_EVERY);
        let (flood, flooded) =
            (Some(2 * RECORDS_MAX), |totals| AuditWriter { totals, ..AuditWriter::default() });
        flush(&disk, flooded([flood, None, None]), 15..17, 2 * TRIM_EVERY);
        assert_eq!(read(&disk, 0..99, false), (vec![10, 11, 15, 16], 15));
        flush(&disk, flooded([None, flood, None]), 17..17, 2 * TRIM_EVERY);
        assert_eq!(read(&disk, 0..99, false), (vec![10, 15, 16], 15));
        flush(&disk, AuditWriter::default(), 17..18, KEPT_FOR + 3 * TRIM_EVERY);
        assert_eq!(read(&disk, 0..99, false), (vec![17], 17));
    }
}
