//! The command and the hidden markers in the comments of a host.

/// Addresses the agent of a landing.
pub(super) const COMMAND: &str = "/orc";
/// A command names a commit with at least this many digits. Its author could search for a commit with fewer.
pub(super) const COMMIT_DIGITS_MIN: usize = 12;

/// Each comment of an action has a line that begins with a marker. In a person's quote, that line begins with `>`.
pub(super) fn is_written_by_orc(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("<!-- orc"))
}

/// Marks the text if it loses its end.
pub(super) fn cut(text: &str, bytes_max: usize) -> String {
    let note = if text.len() > bytes_max { "\n[cut]" } else { "" };
    format!("{}{note}", &text[..text.floor_char_boundary(bytes_max)])
}
