//! Puts text into Markdown so that it stays text.

/// Returns one line in which no character starts markup.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if "\\`*_~[]<>&!#|".contains(character) {
            escaped.push('\\');
        }
        escaped.push(if character.is_control() { ' ' } else { character });
    }
    escaped
}

/// The fence is longer than any run of backticks in the text, so the text cannot end the block.
pub(super) fn code_block(text: &str) -> String {
    let longest = text.split(|character| character != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}\n{text}\n{fence}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_start_markup() {
        assert_eq!(escape("![a](b)\n# *c*"), r"\!\[a\](b) \# \*c\*");
        assert_eq!(code_block("plain"), "```\nplain\n```");
        assert_eq!(code_block("a\n````\n[b](c)"), "`````\na\n````\n[b](c)\n`````");
    }
}
