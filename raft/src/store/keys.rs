//! The key layout of the state database. Encoding preserves the order of keys, and ids sort by creation time.

use orc_domain::{
    CacheKey, ComponentId, DefinitionId, ForEachItemsKey, MessageId, RunId, SavedPlace, ScheduleId, StateKey,
    TaskId, Text, TokenId, WorkflowName, WorkspaceKey,
};
use uuid::Uuid;

/// The log position that the state database has reached.
pub const POSITION: [u8; 1] = [0x00];
/// The parts of the state that belong to no table.
pub const META: [u8; 1] = [0x01];
/// The version of the index.
pub const INDEXED: [u8; 1] = [0x02];
/// The nodes that were removed from the cluster.
pub const GONE: [u8; 1] = [0x03];
/// The prefix of event rows, which are keyed by the number of their first event.
pub const EVENTS: u8 = b'e';
/// The prefix of rows with answers to idempotent requests. Each row is keyed by the log index of its last
/// answer.
pub const ANSWERS: u8 = b'a';
/// The prefixes of audit rows: one for each `AuditSeries`, in the order of its variants.
pub const AUDIT: [u8; 3] = *b"E+A";

/// The key prefixes of one table.
#[derive(Debug, Clone, Copy)]
pub struct Rows {
    pub live: u8,
    /// The prefix of archived rows.
    pub archive: u8,
    pub index: Option<Index>,
}

/// The key prefixes of an index over archived rows.
#[derive(Debug, Clone, Copy)]
pub struct Index {
    /// Indexes rows by group and status.
    pub groups: u8,
    /// Indexes rows by status and end time.
    pub ends: u8,
    /// Holds the row counts by group and status.
    pub counts: u8,
    /// Indexes the rows that have their own retention time, ordered by expiry time.
    pub expiries: u8,
}

pub const RUNS: Rows = Rows {
    live: b'r',
    archive: b'R',
    index: Some(Index { groups: b'f', ends: b'g', counts: b'h', expiries: b'j' }),
};
pub const TASKS: Rows = Rows {
    live: b't',
    archive: b'T',
    index: Some(Index { groups: b'F', ends: b'G', counts: b'H', expiries: b'J' }),
};
pub const COMPONENTS: Rows = Rows { live: b'c', archive: b'C', index: None };
/// State keys.
pub const KEYS: Rows = Rows { live: b'k', archive: b'K', index: None };
/// Old versions of state keys.
pub const VERSIONS: Rows = Rows { live: b'v', archive: b'V', index: None };
pub const DEFINITIONS: Rows = Rows { live: b'd', archive: b'D', index: None };
/// Tasks on the dead-letter list.
pub const DEAD: Rows = Rows { live: b'x', archive: b'X', index: None };

/// Items of `foreach` steps.
pub const FOREACH_ITEMS: Rows = Rows { live: b'i', archive: b'I', index: None };

pub const WORKFLOWS: Rows = Rows { live: b'w', archive: b'W', index: None };
pub const WORKFLOW_VERSIONS: Rows = Rows { live: b'n', archive: b'N', index: None };
pub const SCHEDULES: Rows = Rows { live: b's', archive: b'S', index: None };
/// Outputs of steps, cached for later runs.
pub const OUTPUTS: Rows = Rows { live: b'o', archive: b'O', index: None };

/// Named snapshots of the state keys.
pub const SNAPSHOTS: Rows = Rows { live: b'p', archive: b'P', index: None };
/// State keys as they were when a named snapshot was made.
pub const SAVED: Rows = Rows { live: b'q', archive: b'Q', index: None };
pub const MESSAGES: Rows = Rows { live: b'm', archive: b'M', index: None };
/// Durable messages on the dead-letter list.
pub const DEAD_MESSAGES: Rows = Rows { live: b'y', archive: b'Y', index: None };
/// Runs that triggers hold back.
pub const DEBOUNCED: Rows = Rows { live: b'8', archive: b'9', index: None };
pub const DELIVERIES: Rows = Rows { live: 0x88, archive: 0x89, index: None };
pub const INTAKES: Rows = Rows { live: 0x8a, archive: 0x8b, index: None };
pub const HEADS: Rows = Rows { live: 0x8c, archive: 0x8d, index: None };
pub const WORK_ITEMS: Rows = Rows { live: 0x8e, archive: 0x8f, index: None };
pub const STATUSES: Rows = Rows { live: 0x9a, archive: 0x9b, index: None };
pub const ACCOUNTS: Rows = Rows { live: 0xa0, archive: 0xa1, index: None };
pub const COSTS: Rows = Rows { live: 0xa2, archive: 0xa3, index: None };
pub const RUN_COSTS: Rows = Rows { live: 0xa4, archive: 0xa5, index: None };
pub const GUESSES: Rows = Rows { live: 0xa6, archive: 0xa7, index: None };
pub const JOURNAL_ENTRIES: Rows = Rows { live: 0xa8, archive: 0xa9, index: None };
pub const JOURNAL_USERS: Rows = Rows { live: 0xaa, archive: 0xab, index: None };
pub const WORKSPACES: Rows = Rows { live: b'4', archive: b'5', index: None };
pub const SCHEDULER: Rows = Rows { live: b'6', archive: b'7', index: None };
pub const ARTIFACTS: Rows = Rows { live: b'2', archive: b'3', index: None };
pub const ARTIFACT_HOLDS: Rows = Rows { live: b'0', archive: b'1', index: None };
pub const RUN_LABELS: Rows = Rows { live: b'l', archive: b'L', index: None };
pub const ACCESS_SETTINGS: Rows = Rows { live: b'b', archive: b'B', index: None };
pub const TOKENS: Rows = Rows { live: b'u', archive: b'U', index: None };
pub const SECRETS: Rows = Rows { live: b'z', archive: b'Z', index: None };
pub const SEALED_SETTINGS: Rows = Rows { live: 0xb8, archive: 0xb9, index: None };
pub const REPOSITORIES: Rows = Rows { live: 0x80, archive: 0x81, index: None };
pub const ENVIRONMENTS: Rows = Rows { live: 0x82, archive: 0x83, index: None };
pub const GRANTEES: Rows = Rows { live: 0xc0, archive: 0xc1, index: None };

pub const TABLES: &[Rows] = &[
    RUNS,
    TASKS,
    COMPONENTS,
    KEYS,
    VERSIONS,
    DEFINITIONS,
    DEAD,
    FOREACH_ITEMS,
    WORKFLOWS,
    WORKFLOW_VERSIONS,
    SCHEDULES,
    OUTPUTS,
    SNAPSHOTS,
    SAVED,
    MESSAGES,
    DEAD_MESSAGES,
    RUN_LABELS,
    ARTIFACT_HOLDS,
    ARTIFACTS,
    WORKSPACES,
    SCHEDULER,
    ACCESS_SETTINGS,
    TOKENS,
    SECRETS,
    SEALED_SETTINGS,
    REPOSITORIES,
    ENVIRONMENTS,
    GRANTEES,
    DEBOUNCED,
    DELIVERIES,
    INTAKES,
    HEADS,
    WORK_ITEMS,
    STATUSES,
    ACCOUNTS,
    COSTS,
    RUN_COSTS,
    GUESSES,
    JOURNAL_ENTRIES,
    JOURNAL_USERS,
];

pub trait RowKey: Ord + Clone + Send + Sync + 'static {
    /// Appends the encoded key. The encoding must preserve the order of keys.
    fn write(&self, out: &mut Vec<u8>);
    /// Decodes a key, or returns `None` if the bytes are invalid.
    fn read(bytes: &[u8]) -> Option<Self>;
    /// A cheap hash that spreads keys over shards.
    fn spread(&self) -> usize;
}

pub fn row_key<K: RowKey>(prefix: u8, key: &K) -> Vec<u8> {
    let mut out = Vec::with_capacity(32);
    out.push(prefix);
    key.write(&mut out);
    out
}

pub fn events_key(first_seq: u64) -> [u8; 9] {
    numbered(EVENTS, first_seq)
}

/// Extracts the sequence number from the key of an event row.
pub fn events_seq(key: &[u8]) -> Option<u64> {
    key.strip_prefix(&[EVENTS])?.try_into().ok().map(u64::from_be_bytes)
}

/// `part` distinguishes rows with the same last log index.
pub fn answers_key(last_rev: u64, part: u32) -> [u8; 13] {
    let mut out = [0; 13];
    out[..9].copy_from_slice(&numbered(ANSWERS, last_rev));
    out[9..].copy_from_slice(&part.to_be_bytes());
    out
}

fn numbered(prefix: u8, number: u64) -> [u8; 9] {
    let mut out = [prefix; 9];
    out[1..].copy_from_slice(&number.to_be_bytes());
    out
}

fn uuid_of(bytes: &[u8]) -> Option<Uuid> {
    Uuid::from_slice(bytes).ok()
}

/// Picks a shard by the last byte of the id, because that byte is random.
fn uuid_spread(id: &Uuid) -> usize {
    usize::from(id.as_bytes()[15])
}

fn text_of(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

fn text_spread(text: &str) -> usize {
    text.bytes().fold(0, |sum, byte| (sum ^ usize::from(byte)).wrapping_mul(0x0100_0193))
}

impl RowKey for RunId {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        uuid_of(bytes).map(RunId)
    }

    fn spread(&self) -> usize {
        uuid_spread(&self.0)
    }
}

impl RowKey for TaskId {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            TaskId::Single(id) => out.extend_from_slice(id.as_bytes()),
            TaskId::Step(run, step) => {
                run.write(out);
                out.extend_from_slice(&step.to_be_bytes());
            }
        }
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (id, step) = bytes.split_at_checked(16)?;
        let id = uuid_of(id)?;
        match step {
            [] => Some(TaskId::Single(id)),
            [high, low] => Some(TaskId::Step(RunId(id), u16::from_be_bytes([*high, *low]))),
            [_] | [_, _, _, ..] => None,
        }
    }

    fn spread(&self) -> usize {
        match self {
            TaskId::Single(id) => uuid_spread(id),
            TaskId::Step(run, step) => run.spread() + usize::from(*step),
        }
    }
}

impl RowKey for WorkspaceKey {
    fn write(&self, out: &mut Vec<u8>) {
        self.run.write(out);
        out.extend_from_slice(&self.owner.to_be_bytes());
        self.name.write(out);
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (run, rest) = bytes.split_at_checked(16)?;
        let (owner, name) = rest.split_first_chunk()?;
        Some(WorkspaceKey {
            run: RunId::read(run)?,
            owner: u16::from_be_bytes(*owner),
            name: Text::read(name)?,
        })
    }

    fn spread(&self) -> usize {
        self.run.spread()
    }
}

impl RowKey for Text {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        text_of(bytes).map(Text::from)
    }

    fn spread(&self) -> usize {
        text_spread(self)
    }
}

macro_rules! text_keys {
    ($($type:ty),+) => {
        $(impl RowKey for $type {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_str().as_bytes());
            }

            fn read(bytes: &[u8]) -> Option<Self> {
                text_of(bytes)?.parse().ok()
            }

            fn spread(&self) -> usize {
                text_spread(self.as_str())
            }
        })+
    };
}

text_keys!(ComponentId, StateKey, WorkflowName, ScheduleId);

/// A zero byte separates the key from its version. Keys never contain that byte, so all versions of a key are
/// adjacent.
macro_rules! version_keys {
    ($($type:ty),+) => {
        $(impl RowKey for ($type, u64) {
            fn write(&self, out: &mut Vec<u8>) {
                self.0.write(out);
                out.push(0);
                out.extend_from_slice(&self.1.to_be_bytes());
            }

            fn read(bytes: &[u8]) -> Option<Self> {
                let (rest, version) = bytes.split_last_chunk::<8>()?;
                let key = rest.strip_suffix(&[0])?;
                Some((<$type>::read(key)?, u64::from_be_bytes(*version)))
            }

            fn spread(&self) -> usize {
                self.0.spread()
            }
        })+
    };
}

version_keys!(StateKey, WorkflowName, ComponentId);

impl RowKey for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }

    fn spread(&self) -> usize {
        usize::from(self.to_be_bytes()[7])
    }
}

impl RowKey for SavedPlace {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        out.extend_from_slice(self.1.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (number, key) = bytes.split_first_chunk::<8>()?;
        Some((u64::from_be_bytes(*number), text_of(key)?.into()))
    }

    fn spread(&self) -> usize {
        text_spread(&self.1)
    }
}

impl RowKey for orc_domain::ArtifactId {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        uuid_of(bytes).map(Self)
    }

    fn spread(&self) -> usize {
        uuid_spread(&self.0)
    }
}

impl RowKey for TokenId {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(TokenId)
    }

    fn spread(&self) -> usize {
        usize::from(self.0[9])
    }
}

impl RowKey for MessageId {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        uuid_of(bytes).map(MessageId)
    }

    fn spread(&self) -> usize {
        uuid_spread(&self.0)
    }
}

impl RowKey for CacheKey {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(CacheKey)
    }

    fn spread(&self) -> usize {
        usize::from(self.0[15])
    }
}

impl RowKey for DefinitionId {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(DefinitionId)
    }

    fn spread(&self) -> usize {
        usize::from(self.0[15])
    }
}

impl RowKey for ForEachItemsKey {
    fn write(&self, out: &mut Vec<u8>) {
        let (run, step, number) = self;
        run.write(out);
        out.extend_from_slice(&step.to_be_bytes());
        out.extend_from_slice(&number.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (run, rest) = bytes.split_at_checked(16)?;
        let [a, b, c, d] = rest else { return None };
        Some((RunId::read(run)?, u16::from_be_bytes([*a, *b]), u16::from_be_bytes([*c, *d])))
    }

    fn spread(&self) -> usize {
        self.0.spread() + usize::from(self.1) + usize::from(self.2)
    }
}

impl RowKey for orc_domain::EntryKey {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        out.extend_from_slice(&self.1.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (task, number) = bytes.split_last_chunk()?;
        Some((TaskId::read(task)?, u32::from_be_bytes(*number)))
    }

    fn spread(&self) -> usize {
        self.0.spread()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<K: RowKey + std::fmt::Debug>(ascending: &[K]) {
        let stored: Vec<Vec<u8>> = ascending.iter().map(|key| row_key(b'x', key)).collect();
        assert!(stored.is_sorted(), "{ascending:?}");
        for (key, stored) in ascending.iter().zip(&stored) {
            assert_eq!(K::read(&stored[1..]).as_ref(), Some(key));
        }
    }

    fn key(text: &str) -> StateKey {
        text.parse().unwrap()
    }

    #[test]
    fn encoded_keys_sort_like_the_original_keys() {
        let id = |number| Uuid::from_u128(number);
        check(&[RunId(id(1)), RunId(id(2)), RunId(id(u128::MAX))]);
        check(&[
            TaskId::Single(id(1)),
            TaskId::Step(RunId(id(1)), 0),
            TaskId::Step(RunId(id(1)), 256),
            TaskId::Single(id(2)),
        ]);
        check(&[
            (key("a"), 1),
            (key("a"), 255),
            (key("a"), 256),
            (key("a-b"), 1),
            (key("a.b"), 1),
            (key("b"), 0),
        ]);
        check(&[key("a"), key("a.b"), key("b")]);
        let saved: [SavedPlace; 4] = [(1, "z".into()), (2, "".into()), (2, "a".into()), (256, "a".into())];
        check(&saved);
        check(&[(RunId(id(1)), 1, 255), (RunId(id(1)), 1, 256), (RunId(id(1)), 2, 0), (RunId(id(2)), 0, 0)]);
        assert_eq!(events_seq(&events_key(7)), Some(7));
        assert!(answers_key(7, 1) < answers_key(8, 0));
    }

    #[test]
    fn no_archive_shares_a_prefix_with_rows_that_are_deleted_by_range() {
        let indexes = TABLES.iter().filter_map(|rows| rows.index);
        let indexed = indexes.flat_map(|index| [index.groups, index.ends, index.counts, index.expiries]);
        for prefix in indexed.chain([EVENTS, ANSWERS]).chain(AUDIT) {
            assert!(TABLES.iter().all(|rows| rows.archive != prefix), "{}", char::from(prefix));
        }
    }

    #[test]
    fn invalid_bytes_do_not_decode_as_keys() {
        assert_eq!(TaskId::read(&[0; 17]), None);
        assert_eq!(<(StateKey, u64)>::read(&[1; 9]), None);
        assert_eq!(StateKey::read(b"\xff"), None);
    }
}
