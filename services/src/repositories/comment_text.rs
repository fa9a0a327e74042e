//! The command and the hidden markers in the comments of a host.

use pulldown_cmark::{Event, Parser, Tag};

/// Addresses the agent of a landing.
pub(super) const COMMAND: &str = "/orc";
/// A command names a commit with at least this many digits. Its author could search for a commit with fewer.
pub(super) const COMMIT_DIGITS_MIN: usize = 12;

/// Each comment of an action has a line that begins with a marker. In a person's quote, that line begins with `>`.
pub(super) fn is_written_by_orc(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("<!-- orc"))
}

/// The lines outside Markdown's code blocks. A command in an example or in a pasted log is not the author's own.
pub(super) fn prose_lines(text: &str) -> Vec<&str> {
    let (mut lines, mut from) = (Vec::new(), 0);
    for (event, range) in Parser::new(text).into_offset_iter() {
        if matches!(event, Event::Start(Tag::CodeBlock(_))) {
            lines.extend(text[from..range.start].lines());
            from = range.end;
        }
    }
    lines.extend(text[from..].lines());
    lines
}

/// Marks the text if it loses its end.
pub(super) fn cut(text: &str, bytes_max: usize) -> String {
    let note = if text.len() > bytes_max { "\n[cut]" } else { "" };
    format!("{}{note}", &text[..text.floor_char_boundary(bytes_max)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_block_holds_no_command() {
        for (text, expected) in [
            ("/a\r\n```sh\r\n/b\r\n```\r\n/c", "/a/c"),
            ("~~~\n```\n/a\n~~~\n/b", "/b"),
            ("````\n```\n/a\n```\n````\n/b", "/b"),
            ("1. ```\n   /a\n   ```\n/b", "1. /b"),
            ("```\n```sh\n/a", ""),
            ("```a```\n/b", "```a```/b"),
            ("    /a\n\t/b\n /c", "/c"),
        ] {
            assert_eq!(prose_lines(text).concat().trim(), expected, "{text}");
        }
    }
}
