//! The checks that fuzz targets apply to the parsers of agents' output.

use orc_client::wire::Timestamp;
use orc_internal::json_text;
use orc_internal::transcript::{self, Entry};

pub(crate) use super::acp::fuzzing::acp_messages;
use super::answer::Answer;
use super::stream::{self, MESSAGE_BYTES_MAX, ResultMessage};

/// Reads the bytes as `stream-json`. Each event must be readable from a transcript, and errors must be short.
pub(crate) fn stream_json(bytes: &[u8]) {
    let output = String::from_utf8_lossy(bytes);
    let messages = output.lines().filter_map(|line| json_text::parse(line).ok());
    for event in messages.filter_map(|message| stream::events(&message)).flatten() {
        let shown = event.to_string();
        let line = Entry::new(Timestamp(0), event).to_line();
        assert_eq!(transcript::entries(&transcript::archive("a", &line)).len(), 1, "{shown}");
    }
    let text = stream::text_so_far(&output).unwrap_or_default();
    assert!(Answer::from_text(text).to_text_output().is_ok(), "every text fits into a result");
    let Some(result) = ResultMessage::of(&output) else { return };
    for error in [result.failure(), result.idleness(), result.denial()].into_iter().flatten() {
        assert!(error.message.len() <= 2 * MESSAGE_BYTES_MAX + 256, "{}", error.message);
    }
    assert_eq!(result.metadata().contains_key("deniedTools"), result.denial().is_some());
}
