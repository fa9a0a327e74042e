//! Typed identifiers, timestamps and opaque JSON text.

use alloc::{collections::BTreeMap, format, string::String, sync::Arc};
use core::{cmp::Ordering, fmt, ops::Add, str::FromStr, time::Duration};
use serde::{Deserialize, Deserializer, Serialize, de};
use uuid::Uuid;

use crate::model::{message::MessageId, snapshot::SnapshotId, sorted_text::SortedText};

/// Shared immutable text.
pub type Text = Arc<str>;
/// Name of the work that a worker offers, such as `train_model`.
pub type ActionName = Text;
/// The labels that a component has or a task requires.
pub type Labels = BTreeMap<Text, Text>;
/// The position of a step in its definition.
pub type StepIx = u16;
/// The index of a step list in a definition. Index 0 is the main list of the workflow.
pub type BlockIx = u16;

/// A text that is not a valid identifier.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct BadId {
    pub text: String,
    /// The expected form, in words.
    pub expected: &'static str,
}

/// Opaque JSON text, which the rules never interpret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Json(#[serde(deserialize_with = "read_text")] pub Text);

/// Copies the text once. serde would copy it into a `String` first.
pub(super) fn read_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
    struct Visitor;

    impl de::Visitor<'_> for Visitor {
        type Value = Text;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Text, E> {
            Ok(Text::from(text))
        }
    }
    deserializer.deserialize_str(Visitor)
}

impl Json {
    pub fn null() -> Self {
        Json(Text::from("null"))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Json {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl From<String> for Json {
    fn from(text: String) -> Self {
        Json(Text::from(text))
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Json(Text::from(text))
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Milliseconds since 1970-01-01 UTC, by the leader's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The time since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;
    fn add(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// A member of the cluster. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node-{}", self.0)
    }
}

/// The fencing token of an attempt. Tokens increase with every assignment and are unique across the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Token(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub Uuid);

/// The content hash of a workflow definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DefinitionId(pub [u8; 16]);

/// Hash of an idempotency key and its scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdempotencyKey(pub [u8; 16]);

/// Written as `run_` and 26 characters of base 32.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunId(pub Uuid);

/// Gives the same order as a bytewise comparison, but is faster. Speed matters because id lookups dominate
/// the cost of a command.
impl Ord for RunId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_u128().cmp(&other.0.as_u128())
    }
}

impl PartialOrd for RunId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Written as `task_` and 26 characters of base 32. The id of a step's task consists of the run's id and the
/// step's position: `task_…-3`. Task ids sort by time, whether the task is standalone or belongs to a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskId {
    /// A standalone task, which belongs to no run.
    Single(Uuid),
    /// The task of a run's step.
    Step(RunId, StepIx),
}

impl Ord for TaskId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let parts = |id: &TaskId| match id {
            TaskId::Single(id) => (id.as_u128(), 0),
            TaskId::Step(run, step) => (run.0.as_u128(), 1 + u32::from(*step)),
        };
        parts(self).cmp(&parts(other))
    }
}

impl PartialOrd for TaskId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl TaskId {
    /// The run and the step that the task belongs to, if any.
    pub fn step(self) -> Option<(RunId, StepIx)> {
        match self {
            TaskId::Single(_) => None,
            TaskId::Step(run, step) => Some((run, step)),
        }
    }
}

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// The digit that each byte stands for, in either case.
const DIGITS: &[Option<u8>; 256] = &{
    let (mut digits, mut digit) = ([None; 256], 0);
    while digit < ALPHABET.len() {
        let letter: u8 = ALPHABET[digit];
        digits[letter as usize] = Some(digit as u8);
        digits[letter.to_ascii_lowercase() as usize] = Some(digit as u8);
        digit += 1;
    }
    digits
};

/// Writes the prefix and the 26 digits at once, so that `to_string` allocates only once.
fn write_base32(f: &mut fmt::Formatter<'_>, prefix: &str, id: Uuid) -> fmt::Result {
    let mut buffer = [0u8; 32];
    let text = &mut buffer[..prefix.len() + 26];
    let (start, digits) = text.split_at_mut(prefix.len());
    start.copy_from_slice(prefix.as_bytes());
    let mut bits = id.as_u128();
    for digit in digits.iter_mut().rev() {
        *digit = ALPHABET[bits as usize & 31];
        bits >>= 5;
    }
    f.write_str(core::str::from_utf8(text).expect("the alphabet is ASCII"))
}

fn parse_base32(text: &str) -> Option<Uuid> {
    if text.len() != 26 {
        return None;
    }
    let mut bits = 0u128;
    for (place, byte) in text.bytes().enumerate() {
        let digit = u128::from(DIGITS[usize::from(byte)]?);
        if place == 0 && digit > 7 {
            return None;
        }
        bits = bits << 5 | digit;
    }
    Some(Uuid::from_u128(bits))
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TaskId::Single(id) => write_base32(f, "task_", *id),
            TaskId::Step(run, step) => write_base32(f, "task_", run.0).and_then(|()| write!(f, "-{step}")),
        }
    }
}

impl FromStr for TaskId {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        let parse = || {
            let rest = text.strip_prefix("task_")?;
            match rest.split_once('-') {
                None => parse_base32(rest).map(TaskId::Single),
                Some((run, step)) => Some(TaskId::Step(RunId(parse_base32(run)?), step.parse().ok()?)),
            }
        };
        parse().ok_or_else(|| BadId { text: text.into(), expected: "a task id (task_ and 26 characters)" })
    }
}

macro_rules! base32_ids {
    ($($type:ty, $prefix:literal, $what:literal;)+) => {
        $(impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_base32(f, $prefix, self.0)
            }
        }

        impl FromStr for $type {
            type Err = BadId;
            fn from_str(text: &str) -> Result<Self, BadId> {
                let id = text.strip_prefix($prefix).and_then(parse_base32).map(Self);
                id.ok_or_else(|| BadId { text: text.chars().take(80).collect(), expected: $what })
            }
        })+
    };
}

base32_ids! {
    RunId, "run_", "a run id (run_ and 26 characters)";
    SnapshotId, "snap_", "a snapshot id (snap_ and 26 characters)";
    MessageId, "msg_", "a durable message's id (msg_ and 26 characters)";
}

/// Matches `[a-z0-9][a-z0-9._-]{0,62}`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ComponentId(Text);

impl ComponentId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ComponentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for ComponentId {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        let first = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        let legal = text.len() <= 63
            && text.bytes().next().is_some_and(first)
            && text.bytes().all(|byte| first(byte) || matches!(byte, b'.' | b'_' | b'-'));
        if legal {
            return Ok(ComponentId(Text::from(text)));
        }
        Err(BadId { text: text.into(), expected: "a component id ([a-z0-9][a-z0-9._-]{0,62})" })
    }
}

/// The name of a value in the state store. It consists of dot-separated parts and is at most 512 bytes long.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateKey(SortedText);

impl StateKey {
    /// The maximum length of a key, in bytes.
    pub const LENGTH_MAX: usize = 512;

    #[inline]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for StateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for StateKey {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        let legal = !text.is_empty()
            && text.len() <= Self::LENGTH_MAX
            && text.split('.').all(|part| !part.is_empty())
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b':' | b'/'));
        if legal {
            return Ok(StateKey(SortedText::new(Text::from(text))));
        }
        let shown = if text.len() > 80 {
            format!("{}…", text.chars().take(80).collect::<String>())
        } else {
            text.into()
        };
        Err(BadId {
            text: shown,
            expected: "a state key (dotted parts of letters, digits, `_-:/`, at most 512 bytes)",
        })
    }
}

/// Priority of a task or run. Each level adds a head start in the queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Priority {
    Low,
    #[default]
    Normal,
    High,
    Critical,
    Urgent,
}

impl Priority {
    /// Every level with its name, lowest first.
    pub const ALL: [(Priority, &'static str); 5] = [
        (Priority::Low, "LOW"),
        (Priority::Normal, "NORMAL"),
        (Priority::High, "HIGH"),
        (Priority::Critical, "CRITICAL"),
        (Priority::Urgent, "URGENT"),
    ];

    /// The level as a number from 1 to 5.
    pub fn level(self) -> u8 {
        self as u8 + 1
    }

    /// Converts a level from 1 to 5 into a priority.
    pub fn from_level(level: u64) -> Option<Priority> {
        let place = usize::try_from(level).ok()?.checked_sub(1)?;
        Self::ALL.get(place).map(|(priority, _)| *priority)
    }

    /// The name of the level, such as `NORMAL`.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn ids_survive_their_text_form() {
        for bits in [0u128, 1, u128::MAX, 0x0193_4c5e_7d2a_7b3c_8f10_1122_3344_5566] {
            let run = RunId(Uuid::from_u128(bits));
            assert_eq!(run.to_string().parse(), Ok(run));
            assert_eq!(run.to_string().to_lowercase().parse(), Ok(run));
            let single = TaskId::Single(run.0);
            assert_eq!(single.to_string().parse(), Ok(single));
            let step = TaskId::Step(run, 65_535);
            assert_eq!(step.to_string().parse(), Ok(step));
        }
    }

    #[test]
    fn invalid_ids_are_rejected() {
        assert!("run_short".parse::<RunId>().is_err());
        assert!("run_ZZZZZZZZZZZZZZZZZZZZZZZZZZ".parse::<RunId>().is_err(), "more than 128 bits");
        assert!("task_00000000000000000000000000-x".parse::<TaskId>().is_err());
        assert!("run_0000000000000000000000000U".parse::<RunId>().is_err());
        assert!("-w".parse::<ComponentId>().is_err());
        assert!("W".parse::<ComponentId>().is_err());
        assert!("a..b".parse::<StateKey>().is_err());
        assert!("app.version".parse::<StateKey>().is_ok());
    }
}
