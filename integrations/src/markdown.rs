//! Puts text into Markdown so that it stays text.

/// Returns one line. Escapes would not do, because GitHub and Linear find links and mentions after them.
pub(crate) fn code_span(text: &str) -> String {
    let (text, fence) = (text.replace(char::is_control, " "), fence(text, 1));
    let padding = if fence.len() > 1 || text.is_empty() { " " } else { "" };
    format!("{fence}{padding}{text}{padding}{fence}")
}

pub(crate) fn code_block(text: &str) -> String {
    let fence = fence(text, 3);
    format!("{fence}\n{text}\n{fence}")
}

/// The fence is longer than any run of backticks in the text, so the text cannot end the code.
fn fence(text: &str, length_min: usize) -> String {
    let longest = text.split(|character| character != '`').map(str::len).max().unwrap_or(0);
    "`".repeat(length_min.max(longest + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_start_markup() {
        assert_eq!(
            code_span("@ann\n\nhttps://linear.app/a/profiles/b"),
            "`@ann  https://linear.app/a/profiles/b`"
        );
        assert_eq!(code_span("`a`` *b*"), "``` `a`` *b* ```");
        assert_eq!(code_span(""), "`  `");
        assert_eq!(code_block("plain"), "```\nplain\n```");
        assert_eq!(code_block("a\n````\n[b](c)"), "`````\na\n````\n[b](c)\n`````");
    }
}
