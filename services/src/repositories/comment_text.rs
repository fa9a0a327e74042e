//! The command and the hidden markers in the comments of a host.

use std::ops::Range;

use pulldown_cmark::{Event, Parser, Tag};

/// Addresses the agent of a landing.
pub(super) const COMMAND: &str = "/orc";
/// A command names a commit with at least this many digits. Its author could search for a commit with fewer.
pub(super) const COMMIT_DIGITS_MIN: usize = 12;

/// Each comment of an action has a line that begins with a marker. In a person's quote, that line begins with `>`.
pub(super) fn is_written_by_orc(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("<!-- orc"))
}

/// The lines outside code blocks, HTML comments and quotations without `>`. A command in an example, in a pasted log or
/// in the hidden part of a template is not the author's own.
pub(super) fn prose_lines(text: &str) -> Vec<&str> {
    let (mut lines, mut from) = (Vec::new(), 0);
    for (event, range) in Parser::new(text).into_offset_iter() {
        let skipped = match event {
            Event::Start(Tag::CodeBlock(_)) => Some(range),
            Event::Start(Tag::HtmlBlock) | Event::InlineHtml(_) => enclosed_lines(text, range),
            _ => None,
        };
        if let Some(skipped) = skipped.filter(|skipped| !skipped.is_empty()) {
            lines.extend(text[from..skipped.start.max(from)].lines());
            from = skipped.end.max(from);
        }
    }
    lines.extend(text[from..].lines());
    outside_fenced_quotations(lines)
}

/// GitLab quotes the lines between two `>>>`, and each host those in a `<blockquote>`.
fn outside_fenced_quotations(lines: Vec<&str>) -> Vec<&str> {
    const FENCE: &str = ">>>";
    const END_TAG: &str = "</blockquote>";
    let (mut kept, mut open) = (Vec::new(), None::<(usize, &str)>);
    for line in lines {
        kept.push(line);
        let text = line.trim();
        match open {
            Some((count, end)) if text == end || end == END_TAG && text.contains(end) => {
                kept.truncate(count);
                open = None;
            }
            None if text == FENCE => open = Some((kept.len(), FENCE)),
            None if text.starts_with("<blockquote") && !text.contains(END_TAG) => {
                open = Some((kept.len(), END_TAG));
            }
            _ => {}
        }
    }
    kept
}

/// The lines that begin inside a comment or a `<pre>` of this HTML. Whole lines are cut, so that no word moves to the
/// beginning of one.
fn enclosed_lines(text: &str, html: Range<usize>) -> Option<Range<usize>> {
    let (offset, block) = (html.start, text[html].trim_end());
    let pairs = [("<!--", "-->"), ("<pre>", "</pre>"), ("<pre ", "</pre>")];
    let (start, closing) =
        pairs.into_iter().filter_map(|(opening, closing)| Some((block.find(opening)?, closing))).min()?;
    let end = block.rfind(closing).filter(|end| *end > start).unwrap_or(block.len());
    let next_line = |at: usize| text[at..].find('\n').map_or(text.len(), |length| at + length + 1);
    Some(next_line(offset + start)..next_line(offset + end))
}

/// Markdown counts a line directly below a `>` as quoted. Its author may have left out the empty line, or may have pasted
/// several lines of a stranger. A command that this text lacks is therefore in doubt.
pub(super) fn without_quotations(text: &str) -> String {
    let (mut parts, mut from) = (Vec::new(), 0);
    for (event, range) in Parser::new(text).into_offset_iter() {
        if matches!(event, Event::Start(Tag::BlockQuote(_))) && range.start >= from {
            parts.push(&text[from..range.start]);
            from = range.end;
        }
    }
    parts.push(&text[from..]);
    parts.join("\n")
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

    #[test]
    fn a_fenced_quotation_holds_no_command() {
        for (text, expected) in [
            (">>>\r\n/a\r\n\r\n>>>\r\n/b", ">>>|/b"),
            ("<blockquote>\n\n/a\n\nb</blockquote>\n\n/c", "<blockquote>||/c"),
            ("<blockquote>a</blockquote>\n\n/b", "<blockquote>a</blockquote>||/b"),
            (">>>\n\n/a", ">>>||/a"),
        ] {
            assert_eq!(prose_lines(text).join("|"), expected, "{text}");
        }
    }

    #[test]
    fn an_html_comment_holds_no_command() {
        for (text, expected) in [
            ("<!--\r\n/a\r\n\r\n-->\r\n/b", "<!--|/b"),
            ("a <!--\n/b\n--> /c\n/d", "a <!--|/d"),
            ("a <!-- b --> /c\n<!-- d -->\n/e", "a <!-- b --> /c|<!-- d -->|/e"),
            ("<pre>\n/a\n</pre>\n/b", "<pre>|/b"),
            ("<!--\n/a\n", "<!--"),
        ] {
            assert_eq!(prose_lines(text).join("|"), expected, "{text}");
        }
    }
}
