//! Splits JSON text into tokens. It accepts any text, because a secret may only look like JSON.

use alloc::{format, string::String, vec::Vec};
use core::iter::from_fn;

use super::read_string;

/// A string with its quotes, a number, a word, or another single character.
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    pub(super) start: usize,
    /// The quoted name of the nearest field around the token, or an empty text.
    pub(super) field: &'a str,
    /// Whether it is a string, number or word, and not the name of a field.
    pub(super) is_value: bool,
    /// The number of objects and arrays that are open after the token.
    depth: usize,
}

impl Token<'_> {
    pub(super) fn is_string(&self) -> bool {
        self.text.starts_with('"')
    }

    pub(super) fn is_literal(&self) -> bool {
        matches!(self.text, "true" | "false" | "null")
    }

    /// An expression may write a whole number with `.0`.
    pub(super) fn content(&self) -> String {
        if self.is_string() {
            return read_string(self.text);
        }
        String::from(self.text.strip_suffix(".0").unwrap_or(self.text))
    }
}

pub(super) fn tokens(json: &str) -> impl Iterator<Item = Token<'_>> {
    let is_bare = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '+' | '-');
    let (mut start, mut field) = (0, "");
    let mut outer: Vec<&str> = Vec::new();
    from_fn(move || {
        let rest = &json[start..];
        let first = rest.chars().next()?;
        let length = match first {
            '"' => end_of_string(rest.as_bytes(), 0).map(|end| end + 1),
            _ if is_bare(first) => rest.find(|letter: char| !is_bare(letter)),
            _ => Some(first.len_utf8()),
        };
        let (text, after) = rest.split_at(length.unwrap_or(rest.len()));
        let is_name = first == '"' && after.trim_start().starts_with(':');
        match first {
            '{' | '[' => outer.push(field),
            '}' | ']' => field = outer.pop().unwrap_or_default(),
            _ if is_name => field = text,
            _ => {}
        }
        let is_value = !is_name && (first == '"' || is_bare(first));
        let token = Token { text, start, field, is_value, depth: outer.len() };
        start += text.len();
        Some(token)
    })
}

/// The strings, numbers and literals within a text that is one object or array.
pub(super) fn values_in(text: &str) -> impl Iterator<Item = Token<'_>> {
    tokens(if is_document(text) { text } else { "" }).filter(|token| token.is_value && is_json_value(token))
}

/// Removes the white space from a text that is one object or array.
pub(super) fn compact(text: &str) -> Option<String> {
    is_document(text).then(|| tokens(text).map(|token| token.text.trim()).collect())
}

fn is_document(text: &str) -> bool {
    let text = text.trim();
    text.starts_with(['{', '['])
        && tokens(text).find(|token| token.depth == 0).is_some_and(|last| last.start + 1 == text.len())
}

fn is_json_value(token: &Token<'_>) -> bool {
    token.is_literal() || token.text.starts_with(|first: char| matches!(first, '"' | '-' | '0'..='9'))
}

/// The inside of the JSON string for a text.
pub(super) fn escape(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '"' | '\\' => result.extend(['\\', letter]),
            '\n' => result.push_str("\\n"),
            '\r' => result.push_str("\\r"),
            '\t' => result.push_str("\\t"),
            _ if letter < ' ' => result.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => result.push(letter),
        }
    }
    result
}

/// The position of the `"` that ends the JSON string which starts at `begin`.
pub fn end_of_string(bytes: &[u8], begin: usize) -> Option<usize> {
    let mut at = begin + 1;
    loop {
        match bytes.get(at)? {
            b'"' => return Some(at),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}
