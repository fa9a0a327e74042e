//! Replaces masked values in plain text and in JSON text.

use alloc::{borrow::Cow, format, string::String, vec, vec::Vec};
use core::{cell::OnceCell, iter::from_fn};

use crate::{
    decide::truncate::end_of_string,
    model::ids::{Json, Text},
};

const HIDDEN: &str = "***";
const VALUE_BYTES_MIN: usize = 4;
/// The limit for one line of a value, and for one field of a value that is JSON.
const PART_BYTES_MIN: usize = 8;
/// A shorter number is too common to hide.
const DIGITS_MIN: usize = 6;

/// The texts that would reveal the masks of a run.
pub(super) struct MaskedValues {
    masks: Vec<Json>,
    /// Built on first use, because many events have no data.
    forms: OnceCell<Vec<String>>,
}

impl MaskedValues {
    /// Takes the values as JSON strings.
    pub(super) fn new(masks: &[Json]) -> Self {
        Self { masks: masks.to_vec(), forms: OnceCell::new() }
    }

    fn forms(&self) -> &[String] {
        self.forms.get_or_init(|| self.build_forms()).as_slice()
    }

    fn build_forms(&self) -> Vec<String> {
        let mut forms: Vec<String> = Vec::new();
        for mask in &self.masks {
            let value = unquote(mask.as_str());
            let mut parts: Vec<String> = value.lines().map(|line| String::from(line.trim())).collect();
            if value.starts_with(['{', '[']) {
                let all: Vec<&str> = tokens(&value).filter(|token| !token.trim().is_empty()).collect();
                let fields = all.windows(2).filter(|pair| pair[0].starts_with('"') && pair[1] != ":");
                parts.extend(fields.map(|pair| unquote(pair[0]).into_owned()));
            }
            // Parsing removes the quotes of a JSON string, and may remove the padding of base64.
            let trimmed = value.trim();
            if trimmed.starts_with('"') {
                parts.push(unquote(trimmed).into_owned());
            }
            parts.push(String::from(trimmed.trim_end_matches('=')));
            forms.extend(parts.into_iter().filter(|part| part.len() >= PART_BYTES_MIN));
            // A text may contain JSON, in which the value has escapes.
            let value = value.trim_matches(['\r', '\n']);
            forms.extend([escape(value), String::from(value)]);
        }
        forms.retain(|form| form.len() >= VALUE_BYTES_MIN);
        forms.sort_unstable();
        forms.dedup();
        forms
    }

    pub(super) fn hide_in_text(&self, text: &mut Text) {
        if let Some(hidden) = self.hidden(text) {
            *text = Text::from(hidden);
        }
    }

    pub(super) fn hide_in_json(&self, json: &mut Json) {
        let mut result = String::with_capacity(json.as_str().len());
        for token in tokens(json.as_str()) {
            let hidden = if token.starts_with('"') {
                self.hidden(&unquote(token))
            } else {
                self.is_masked_number(token).then(|| String::from(HIDDEN))
            };
            match hidden {
                Some(hidden) => result.extend(["\"", escape(&hidden).as_str(), "\""]),
                None => result.push_str(token),
            }
        }
        if result != json.as_str() {
            *json = Json::from(result);
        }
    }

    fn is_masked_number(&self, token: &str) -> bool {
        let number = token.strip_suffix(".0").unwrap_or(token).trim_start_matches('-');
        number.len() >= DIGITS_MIN && self.forms().iter().any(|form| form == number || form == token)
    }

    /// Returns `None` if the text has no masked value. Values may overlap.
    pub(super) fn hidden(&self, text: &str) -> Option<String> {
        let mut is_masked = Vec::new();
        for form in self.forms().iter().filter(|form| text.contains(form.as_str())) {
            if is_masked.is_empty() {
                is_masked = vec![false; text.len()];
            }
            for (at, _) in text.match_indices(form.as_str()) {
                is_masked[at..at + form.len()].fill(true);
            }
        }
        if is_masked.is_empty() {
            return None;
        }
        let mut result = String::new();
        for (at, letter) in text.char_indices() {
            if !is_masked[at] {
                result.push(letter);
            } else if at == 0 || !is_masked[at - 1] {
                result.push_str(HIDDEN);
            }
        }
        Some(result)
    }
}

/// Splits JSON text into strings with their quotes, numbers, and single characters.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    from_fn(move || {
        let length = match rest.chars().next()? {
            '"' => end_of_string(rest.as_bytes(), 0).map(|end| end + 1),
            '-' | '0'..='9' => {
                rest.find(|letter: char| !letter.is_ascii_digit() && !".eE+-".contains(letter))
            }
            other => Some(other.len_utf8()),
        };
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
        rest = after;
        Some(token)
    })
}

/// The content of a JSON string.
fn unquote(string: &str) -> Cow<'_, str> {
    let inner = string.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(string);
    if !inner.contains('\\') {
        return Cow::Borrowed(inner);
    }
    let (mut source, mut units) = (inner.encode_utf16(), Vec::new());
    while let Some(unit) = source.next() {
        let escaped = if unit == u16::from(b'\\') { source.next() } else { None };
        units.push(match escaped.and_then(|letter| u8::try_from(letter).ok()) {
            Some(b'b') => 0x08,
            Some(b'f') => 0x0c,
            Some(b'n') => u16::from(b'\n'),
            Some(b'r') => u16::from(b'\r'),
            Some(b't') => u16::from(b'\t'),
            Some(b'u') => {
                let digits: Vec<u16> = source.by_ref().take(4).collect();
                u16::from_str_radix(&String::from_utf16_lossy(&digits), 16).unwrap_or(0xfffd)
            }
            _ => escaped.unwrap_or(unit),
        });
    }
    Cow::Owned(String::from_utf16_lossy(&units))
}

/// The inside of the JSON string for a text.
fn escape(text: &str) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_loses_its_masked_values_and_stays_valid() {
        for (mask, given, shown) in [
            (r#""t0ken""#, r#"{"a": ["x t0ken é", 1e-3, true]}"#, r#"{"a": ["x *** é", 1e-3, true]}"#),
            (r#""true""#, r#"[true,"true"]"#, r#"[true,"***"]"#),
            (r#""name""#, r#""\name""#, r#""\name""#),
            (r#""pé😀s""#, r#""\u0001p\u00e9\ud83d\ude00s\"""#, r#""\u0001***\"""#),
            (r#""a\"bc""#, r#"["a\"bc","{\"k\":\"a\\\"bc\"}"]"#, r#"["***","{\"k\":\"***\"}"]"#),
            (r#""123456""#, "[123456,-123456.0,1234567]", r#"["***","***",1234567]"#),
            (r#""1234""#, "[1234]", "[1234]"),
            (r#""\"long-t0ken\"""#, r#"["long-t0ken"]"#, r#"["***"]"#),
            (r#""bG9uZy10MGtlbg==""#, r#"{"bG9uZy10MGtlbg":"="}"#, r#"{"***":"="}"#),
            (r#""first line\nsecond line""#, r#""second line""#, r#""***""#),
            (r#""{\"password\": \"12345abc\"}""#, r#"{"password":"12345abc"}"#, r#"{"password":"***"}"#),
        ] {
            let mut json = Json::from(given);
            MaskedValues::new(&[Json::from(mask)]).hide_in_json(&mut json);
            assert_eq!(json.as_str(), shown, "{mask}");
        }
    }

    #[test]
    fn values_that_overlap_leave_no_rest() {
        let mut text = Text::from("<abcdef>");
        MaskedValues::new(&[r#""abcd""#, r#""cdef""#].map(Json::from)).hide_in_text(&mut text);
        assert_eq!(&*text, "<***>");
    }
}
