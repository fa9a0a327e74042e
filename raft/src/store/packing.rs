//! Keeps waiting runs and parked tasks in memory in their stored encoding, which is several times smaller. See decision 083.

use std::fmt::Debug;

use orc_domain::{Facet, Listed, Packed, PackedSummary, Run, RunStatus, Step, Task};
use serde::{Serialize, de::DeserializeOwned};

use super::index::Group;
use crate::codec;

/// Larger rows stay whole, because each reader decodes a packed row again.
const STEPS_MAX: usize = 64;
const BYTES_MAX: usize = 8 << 10;

pub(super) fn pack_run(run: &Run) -> Option<Packed<Run>> {
    // Each delivery of a repository reads all runs that have a commit.
    if run.status != RunStatus::Waiting || run.origin.git.is_some() || is_large(run) {
        return None;
    }
    pack(run)
}

/// Scans for queued tasks skip the packed ones.
pub(super) fn pack_task(task: &Task) -> Option<Packed<Task>> {
    (task.is_parked() && task.payload.as_str().len() <= BYTES_MAX).then(|| pack(task))?
}

/// Recognizes most large runs without the cost of encoding them.
fn is_large(run: &Run) -> bool {
    run.steps.len() > STEPS_MAX
        || run.inputs.as_str().len() + run.steps.iter().map(Step::json_bytes).sum::<usize>() > BYTES_MAX
}

fn pack<V: Listed + Serialize + DeserializeOwned + PartialEq + Debug>(row: &V) -> Option<Packed<V>> {
    let bytes = codec::encode_message(row);
    debug_assert_eq!(decode::<V>(&bytes), *row, "packing loses nothing");
    (bytes.len() <= BYTES_MAX).then(|| Packed {
        bytes: bytes.as_slice().into(),
        decode,
        summary: summary(row),
    })
}

fn decode<V: DeserializeOwned>(bytes: &[u8]) -> V {
    codec::decode_message(bytes).expect("this process has encoded the row")
}

fn summary(row: &impl Listed) -> PackedSummary {
    let labels =
        row.labels().iter().map(|(name, value)| Group::of(&Facet::Label(name.clone(), value.clone())));
    PackedSummary {
        is_listed: row.is_listed(),
        status: row.status_number(),
        counted_by: Group::of(&row.counted_by()).0,
        labels: labels.fold(0, |filter, label| filter | bits(label)),
    }
}

pub(super) fn may_have_label(summary: &PackedSummary, label: Group) -> bool {
    (summary.labels & bits(label)) == bits(label)
}

/// The three bits of a label in the Bloom filter.
fn bits(Group(hash): Group) -> u64 {
    (0..3_u32).fold(0, |bits, part| bits | (1_u64 << ((hash >> (6 * part)) & 63)))
}
