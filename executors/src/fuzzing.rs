//! The entry points through which fuzz targets reach the parsers of a worker. Each one panics if a parser breaks
//! one of its rules.

use orc_internal::failure_cause::CauseReader;

use crate::{agent, checkout, checkpoint, output, proxy, redaction::Redaction, reports};

/// Parses the bytes as a JUnit file, and as the lines of `$ORC_ENV`.
pub fn script_file(bytes: &[u8]) {
    let _ = reports::with_tests(orc_api::TestReport::default(), bytes, &Redaction::default());
    let _ = output::for_each_pair("$ORC_ENV", &String::from_utf8_lossy(bytes), |_, _| {});
}

/// Reads the bytes as the log of a failed job, whole and in pieces.
pub fn job_log(bytes: &[u8]) {
    let outcomes = [usize::MAX, 7].map(|piece_bytes| {
        let mut reader = CauseReader::default();
        bytes.chunks(piece_bytes).for_each(|piece| reader.push(piece));
        let cause = reader.finish();
        let excerpts = [0, 20, 300, 2048].map(|bytes_max| (cause.excerpt(bytes_max), bytes_max));
        assert!(excerpts.iter().all(|(excerpt, bytes_max)| excerpt.len() <= *bytes_max), "{excerpts:?}");
        (cause.tests, excerpts)
    });
    assert_eq!(outcomes[0], outcomes[1], "the pieces have changed the cause");
}

/// Parses the bytes as a git index that a job has left.
pub fn git_index(bytes: &[u8]) {
    checkpoint::fuzz_index(bytes);
}

/// Parses the bytes as git's answers to a checkout.
pub fn git_packets(bytes: &[u8]) {
    checkout::fuzz_packets(bytes);
}

/// Parses the bytes as the answer of a model's API, and as an agent's `stream-json`.
pub fn model_answer(bytes: &[u8]) {
    proxy::metered_answer(bytes);
    agent::fuzzing::stream_json(bytes);
}

/// Parses the bytes as the messages of an ACP agent.
pub fn acp(bytes: &[u8]) {
    agent::fuzzing::acp_messages(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replays each file of a corpus, shortened in steps of `step_bytes`.
    fn replay(name: &str, step_bytes: usize, target: fn(&[u8])) {
        let corpus = format!("{}/../tests/fuzz/corpus/{name}", env!("CARGO_MANIFEST_DIR"));
        for entry in std::fs::read_dir(corpus).unwrap() {
            let bytes = std::fs::read(entry.unwrap().path()).unwrap();
            (0..=bytes.len()).rev().step_by(step_bytes).for_each(|length| target(&bytes[..length]));
        }
    }

    #[test]
    fn no_prefix_of_the_corpus_causes_a_panic() {
        replay("script_file", 1, script_file);
        replay("job_log", 3, job_log);
        replay("git_index", 1, git_index);
        replay("git_packets", 1, git_packets);
        replay("model_answer", 13, model_answer);
        replay("acp", 13, acp);
    }
}
