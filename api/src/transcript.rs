//! The names of the artifacts that hold the transcripts of coding agents.

/// The name of a transcript's artifact is this prefix, the attempt, a dot and the fencing token.
pub const NAME_PREFIX: &str = "orc.transcript.";

/// Returns the attempt of a transcript, or `None` if the artifact with this name is no transcript.
#[must_use]
pub fn attempt_of(name: &str) -> Option<u32> {
    name.strip_prefix(NAME_PREFIX)?.split_once('.')?.0.parse().ok()
}
