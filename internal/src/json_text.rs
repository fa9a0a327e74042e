//! Splits JSON text for code that replaces single values and keeps all other bytes.

/// The length of the string, number or other character at the start of `text`.
#[inline]
pub fn token_length(text: &str) -> usize {
    let mut is_escaped = false;
    let ends_string = |byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    };
    match text.chars().next() {
        Some('"') => text.bytes().skip(1).position(ends_string).map_or(text.len(), |end| end + 2),
        Some('-' | '0'..='9') => text.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count(),
        other => other.map_or(0, char::len_utf8),
    }
}
