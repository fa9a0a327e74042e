//! Receipts record the attempts and durable messages that components received. A component writes each
//! receipt before it starts the work.

use std::{
    io::{self, Write},
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::lines::{self, Place, Quote, TornLine};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Delivery {
    /// An attempt to execute.
    Attempt {
        task: String,
        /// The fencing token, which the result must carry.
        token: u64,
    },
    Message {
        /// The payload.
        mark: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    component: String,
    at: u64,
    got: Delivery,
}

/// An attempt or message that a component received.
#[derive(Clone, Debug)]
pub struct Receipt {
    pub component: String,
    /// The time of arrival, in nanoseconds on the history's clock.
    pub at: u64,
    pub got: Delivery,
    place: Place,
}

impl Receipt {
    /// Quotes the receipt's line for use in a report.
    pub fn quote(&self) -> Quote {
        let Receipt { component, at, got, place } = self.clone();
        Quote::new(&place, &Line { component, at, got })
    }
}

/// Writes receipts. Each line is written in a single call.
pub struct Recorder<W> {
    sink: Mutex<W>,
}

impl<W: Write> Recorder<W> {
    /// `sink` must be unbuffered, such as a plain file or a `Vec`.
    pub fn new(sink: W) -> Recorder<W> {
        Recorder { sink: Mutex::new(sink) }
    }

    /// Records that a component received something.
    ///
    /// # Errors
    /// Fails if the line cannot be written.
    pub fn record(&self, component: &str, at: u64, got: Delivery) -> io::Result<()> {
        let mut text = serde_json::to_vec(&Line { component: component.to_owned(), at, got })?;
        text.push(b'\n');
        self.sink.lock().unwrap_or_else(PoisonError::into_inner).write_all(&text)
    }
}

/// Reads the files of all components. The lines of each file stay in order.
///
/// # Errors
/// Fails at the first line that is not a receipt.
pub fn read(paths: &[PathBuf]) -> Result<Vec<Receipt>> {
    let mut receipts = Vec::new();
    for path in paths {
        lines::read(path, TornLine::Skipped, |place, Line { component, at, got }| {
            receipts.push(Receipt { component, at, got, place });
            Ok(())
        })?;
    }
    Ok(receipts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Folder;

    #[test]
    fn receipts_are_read_back_in_order() {
        let folder = Folder::new("receipts");
        let path = folder.path().join("receipts.jsonl");
        let recorder = Recorder::new(std::fs::File::create(&path).expect("a file"));
        let attempt = Delivery::Attempt { task: "task_1".to_owned(), token: 7 };
        recorder.record("x", 5, attempt.clone()).expect("a line");
        recorder.record("y", 4, Delivery::Message { mark: "m".to_owned() }).expect("a line");
        let read = read(&[path]).expect("receipts");
        assert_eq!((&*read[0].component, read[0].at, &read[0].got), ("x", 5, &attempt));
        assert_eq!(
            read[1].quote().text,
            r#"{"component":"y","at":4,"got":{"message":{"mark":"m"}}}"#,
            "the line format is stable"
        );
    }
}
