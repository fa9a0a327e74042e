//! The history of client operations, with one line for each call and one for its outcome. Times are
//! nanoseconds on a monotonic clock that all processes share. Every write to a key must use a distinct value.

use std::{
    collections::{HashMap, HashSet},
    io::{self, Write},
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    lines::{self, Place, Quote, TornLine},
    verdict::Counts,
};

/// A request to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Call {
    /// A linearizable read of a state key.
    Read { key: String },
    /// An unconditional write of a state key.
    Write { key: String, value: Value },
    /// A write that succeeds only if the key has the given version.
    CompareAndSet {
        key: String,
        /// The expected version, or 0 if the key must be absent.
        version: u64,
        value: Value,
    },
    /// Deletes a key. The call is rejected if the key is absent.
    Delete { key: String },
    /// Starts a run or a task. The creation event must contain the idempotency key, either as the run's label
    /// `key` or as the task's name.
    Start {
        what: Started,
        /// Repeated calls with the same key take effect only once.
        idempotency_key: String,
    },
    /// Reports the result of an attempt.
    Report {
        task: String,
        /// The token sent with the call. A test may deliberately send a wrong token.
        token: u64,
        /// The output or the error message. This text also serves as the idempotency key, so repeated calls
        /// take effect only once.
        mark: String,
    },
    /// Sends a durable message.
    Send {
        component: String,
        /// The payload. It also serves as the idempotency key, so repeated calls take effect only once.
        mark: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Started {
    Run,
    /// A task without a run.
    Task,
}

impl Call {
    /// The state key that the call reads or writes.
    pub fn key(&self) -> Option<&str> {
        match self {
            Call::Read { key }
            | Call::Write { key, .. }
            | Call::CompareAndSet { key, .. }
            | Call::Delete { key } => Some(key),
            Call::Start { .. } | Call::Report { .. } | Call::Send { .. } => None,
        }
    }

    /// The key that identifies repetitions of this call. Calls that share this key take effect only once.
    pub fn deduplication_key(&self) -> Option<&str> {
        match self {
            Call::Start { idempotency_key, .. } => Some(idempotency_key),
            Call::Report { mark, .. } | Call::Send { mark, .. } => Some(mark),
            Call::Read { .. } | Call::Write { .. } | Call::CompareAndSet { .. } | Call::Delete { .. } => None,
        }
    }

    pub fn written(&self) -> Option<&Value> {
        match self {
            Call::Write { value, .. } | Call::CompareAndSet { value, .. } => Some(value),
            _ => None,
        }
    }

    pub fn is_read(&self) -> bool {
        matches!(self, Call::Read { .. })
    }
}

/// The content of a successful answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Answer {
    /// For a write, the log index of the write. For a read, the log index that the node reported with the
    /// data.
    pub rev: u64,
    /// The version of the key, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The value that was read, or `None` if the key is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The id of the run, task or message that was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Outcome {
    Ok(Answer),
    /// The operation certainly had no effect.
    Rejected {
        /// Whether the state of the key caused the rejection: the version did not match, or the key to delete
        /// was absent.
        #[serde(default)]
        conflict: bool,
    },
    /// The operation may have taken effect, may take effect later, or may never take effect.
    Unknown,
}

/// An operation from its call to its outcome.
#[derive(Clone, Debug)]
pub struct Op {
    /// The client process.
    pub process: String,
    /// A sequence number that increases with each call that the process makes.
    pub number: u64,
    /// The node that received the call.
    pub node: String,
    pub call: Call,
    /// The time of the call, in nanoseconds.
    pub called_at: u64,
    /// The line that records the call.
    pub called: Place,
    /// The recorded outcome, or [`Outcome::Unknown`] if none was recorded.
    pub outcome: Outcome,
    /// The time of the outcome, and the line that records it.
    pub returned: Option<(u64, Place)>,
}

impl Op {
    /// The answer, if the operation succeeded.
    pub fn ok(&self) -> Option<&Answer> {
        match &self.outcome {
            Outcome::Ok(answer) => Some(answer),
            Outcome::Rejected { .. } | Outcome::Unknown => None,
        }
    }

    /// The time by which the operation had ended, or `None` if it may still take effect.
    pub fn returned_at(&self) -> Option<u64> {
        let ended = self.returned.as_ref().filter(|_| self.outcome != Outcome::Unknown);
        ended.map(|(at, _)| *at)
    }

    /// The lines that record the operation.
    pub fn quote(&self) -> Vec<Quote> {
        let (process, op) = (self.process.clone(), self.number);
        let (node, call) = (Some(self.node.clone()), Some(self.call.clone()));
        let called = Line { process: process.clone(), op, at: self.called_at, node, call, outcome: None };
        let mut quoted = vec![Quote::new(&self.called, &called)];
        if let Some((at, place)) = &self.returned {
            let outcome = Some(self.outcome.clone());
            let returned = Line { process, op, at: *at, node: None, call: None, outcome };
            quoted.push(Quote::new(place, &returned));
        }
        quoted
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    process: String,
    op: u64,
    at: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    call: Option<Call>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
}

/// Writes a history. Each line takes a single write call, so killing the recording process can damage only
/// the last line.
pub struct Recorder<W> {
    sink: Mutex<W>,
}

impl<W: Write> Recorder<W> {
    /// `sink` must be unbuffered, such as a plain file or a `Vec`.
    pub fn new(sink: W) -> Recorder<W> {
        Recorder { sink: Mutex::new(sink) }
    }

    /// Records that an operation is about to be called. `at` is the time in nanoseconds on the caller's
    /// clock.
    ///
    /// # Errors
    /// Fails if the line cannot be written.
    pub fn called(&self, process: &str, op: u64, at: u64, node: &str, call: &Call) -> io::Result<()> {
        let (node, call) = (Some(node.to_owned()), Some(call.clone()));
        self.write(&Line { process: process.to_owned(), op, at, node, call, outcome: None })
    }

    /// Records the outcome of an operation.
    ///
    /// # Errors
    /// Fails if the line cannot be written.
    pub fn returned(&self, process: &str, op: u64, at: u64, outcome: &Outcome) -> io::Result<()> {
        let outcome = Some(outcome.clone());
        self.write(&Line { process: process.to_owned(), op, at, node: None, call: None, outcome })
    }

    pub fn into_inner(self) -> W {
        self.sink.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, line: &Line) -> io::Result<()> {
        let mut text = serde_json::to_vec(line)?;
        text.push(b'\n');
        self.sink.lock().unwrap_or_else(PoisonError::into_inner).write_all(&text)
    }
}

/// The operations of a history, in the order of their calls.
#[derive(Debug, Default)]
pub struct History {
    pub ops: Vec<Op>,
}

impl History {
    /// Reads the files of all processes.
    ///
    /// # Errors
    /// Fails if a line is malformed, an outcome has no matching call, or a value is written twice.
    pub fn read(paths: &[PathBuf]) -> Result<History> {
        let mut reader = Reader::default();
        for path in paths {
            lines::read(path, TornLine::Skipped, |place, line: Line| reader.line(place, line))?;
        }
        let mut ops = reader.ops;
        ops.sort_by(|one, other| (one.called_at, &one.called).cmp(&(other.called_at, &other.called)));
        Ok(History { ops })
    }

    /// Counts the operations by their outcome.
    pub fn count(&self, counts: &mut Counts) {
        for op in &self.ops {
            counts.operations += 1;
            match op.outcome {
                Outcome::Ok(_) => counts.ok += 1,
                Outcome::Rejected { .. } => counts.rejected += 1,
                Outcome::Unknown => counts.unknown += 1,
            }
        }
    }
}

#[derive(Default)]
struct Reader {
    ops: Vec<Op>,
    known: HashMap<(String, u64), usize>,
    written: HashSet<(String, String)>,
}

impl Reader {
    fn line(&mut self, place: Place, line: Line) -> Result<()> {
        let Line { process, op, at, node, call, outcome } = line;
        match (node, call, outcome) {
            (Some(node), Some(call), None) => {
                if let (Some(key), Some(value)) = (call.key(), call.written()) {
                    let fresh = self.written.insert((key.to_owned(), value.to_string()));
                    ensure!(fresh, "{value} is written to {key} a second time: values must be unique");
                }
                let known = self.known.insert((process.clone(), op), self.ops.len());
                ensure!(known.is_none(), "operation {op} of {process} is called a second time");
                let outcome = Outcome::Unknown;
                self.ops.push(Op {
                    process,
                    number: op,
                    node,
                    call,
                    called_at: at,
                    called: place,
                    outcome,
                    returned: None,
                });
            }
            (None, None, Some(outcome)) => {
                let known = self.known.get(&(process.clone(), op)).map(|index| &mut self.ops[*index]);
                let Some(known) = known else { bail!("operation {op} of {process} was not called") };
                ensure!(known.returned.is_none(), "operation {op} of {process} ends a second time");
                ensure!(at >= known.called_at, "operation {op} of {process} ends before it was called");
                (known.outcome, known.returned) = (outcome, Some((at, place)));
            }
            _ => bail!("a line has either `node` and `call`, or `outcome`"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
