//! Finds and replaces masked values in plain text and in JSON text.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::ops::Range;

use super::{
    DecodedText, ESC, Encodings, SECRET_BYTES_MIN, Words,
    json::{self, Token},
    of_mask, read_string,
};

const HIDDEN: &str = "***";

/// The bytes to search for, and the index of their form.
type Pattern = (Vec<u8>, usize);

/// Searches for a set of masked values. All its lists are sorted.
#[derive(Default)]
pub struct MaskFinder {
    forms: Vec<String>,
    plain: Vec<Pattern>,
    decoded: Vec<Pattern>,
    words: Words,
    /// The values that are objects or arrays, without white space.
    documents: Vec<String>,
    /// The names and contents of their fields. A field such as `"pin":1` is hidden wherever it has the same name.
    /// Hiding each `1` or `true` would make all data unreadable, and would reveal the field too.
    fields: BTreeSet<(String, String)>,
}

impl MaskFinder {
    pub fn new(values: &[String]) -> MaskFinder {
        let words = Words::of(values.iter().map(String::as_str));
        let mut finder = MaskFinder { words, ..MaskFinder::default() };
        for value in values {
            finder.forms.extend(of_mask(value));
            finder.documents.extend(json::compact(value).filter(|text| text.len() >= SECRET_BYTES_MIN));
            let is_only_field = json::values_in(value).nth(1).is_none();
            let named = json::values_in(value)
                .filter(|token| !token.field.is_empty() && (is_only_field || token.text != "null"));
            finder.fields.extend(named.map(|token| field_of(&token)));
        }
        finder.forms.sort_unstable();
        finder.forms.dedup();
        finder.documents.sort_unstable();
        for (index, form) in finder.forms.iter().enumerate() {
            let Encodings { plain, decoded } = Encodings::of(form);
            finder.plain.extend(plain.into_iter().map(|bytes| (bytes, index)));
            finder.decoded.extend(decoded.into_iter().map(|bytes| (bytes, index)));
        }
        for patterns in [&mut finder.plain, &mut finder.decoded] {
            patterns.sort_unstable();
            patterns.dedup_by(|later, earlier| later.0 == earlier.0);
        }
        finder
    }

    /// Takes the values as JSON strings, as a run stores them.
    pub fn of_run(masks: &[impl AsRef<str>]) -> MaskFinder {
        let values: Vec<String> = masks.iter().map(|mask| read_string(mask.as_ref())).collect();
        MaskFinder::new(&values)
    }

    /// The values and parts of values that the text has, in any encoding.
    pub fn found_in(&self, text: &str) -> BTreeSet<&str> {
        self.find_with_words(text).into_iter().map(|(_, form)| form).collect()
    }

    /// Returns `None` if the text has no masked value. Values may overlap.
    pub fn hidden(&self, text: &str) -> Option<String> {
        replace(text, self.find_with_words(text))
    }

    /// Like [`MaskFinder::hidden`], but the text stays valid JSON.
    pub fn hidden_in_json(&self, text: &str) -> Option<String> {
        let (mut result, mut end) = (String::new(), 0);
        for token in json::tokens(text) {
            if token.start < end {
                continue;
            }
            let (length, shown) = match self.document_at(&text[token.start..]) {
                // Inputs and outputs must stay objects.
                Some(length) if token.start == 0 => (length, String::from(r#"{"***":"***"}"#)),
                Some(length) => (length, format!("\"{HIDDEN}\"")),
                None => {
                    let Some(hidden) = self.hidden_token(&token) else { continue };
                    (token.text.len(), format!("\"{}\"", json::escape(&hidden)))
                }
            };
            result.extend([&text[end..token.start], shown.as_str()]);
            end = token.start + length;
        }
        (end > 0).then(|| result + &text[end..])
    }

    /// Like [`MaskFinder::hidden_in_json`], for the value of a variable.
    pub fn hidden_in_variable(&self, name: &str, text: &str) -> Option<String> {
        let first = json::tokens(text).next().filter(|token| token.is_value);
        if first.is_some_and(|token| self.fields.contains(&(String::from(name), token.content()))) {
            return Some(format!("\"{HIDDEN}\""));
        }
        self.hidden_in_json(text)
    }

    /// The length of the masked object or array with which `rest` begins.
    fn document_at(&self, rest: &str) -> Option<usize> {
        if !rest.starts_with(['{', '[']) {
            return None;
        }
        let earlier = &self.documents[..self.documents.partition_point(|known| known.as_str() <= rest)];
        earlier.last().filter(|known| rest.starts_with(known.as_str())).map(String::len)
    }

    fn hidden_token(&self, token: &Token<'_>) -> Option<String> {
        if token.is_value && !self.fields.is_empty() && self.fields.contains(&field_of(token)) {
            return Some(String::from(HIDDEN));
        }
        if token.is_string() {
            let text = token.content();
            // A name such as `id` is no copy of a short value.
            return if token.is_value { self.hidden(&text) } else { replace(&text, self.find(&text)) };
        }
        let is_masked = token.is_value
            && !token.is_literal()
            && (!self.find(token.text).is_empty() || self.words.contains(&token.content()));
        is_masked.then(|| String::from(HIDDEN))
    }

    fn find_with_words(&self, text: &str) -> Vec<(Range<usize>, &str)> {
        let mut found = self.words.find(text);
        found.extend(self.find(text).into_iter().map(|(place, form)| (place, self.forms[form].as_str())));
        found.sort_by_key(|(place, _)| place.start);
        found
    }

    /// Returns the places of the forms, in the order of their starts.
    fn find(&self, text: &str) -> Vec<(Range<usize>, usize)> {
        let mut found: Vec<_> = search(&self.plain, text.as_bytes()).collect();
        if !self.decoded.is_empty() && text.contains(['\\', '%', '&', '+', char::from(ESC)]) {
            let unescaped = DecodedText::of(text).unescaped();
            // A colour code can split an escape, and can be escaped itself.
            let colourless = unescaped
                .bytes
                .contains(&ESC)
                .then(|| DecodedText::of(text).without_colours().unescaped().without_colours().unescaped());
            for decoded in colourless.iter().chain([&unescaped]) {
                let inside = search(&self.decoded, &decoded.bytes);
                found.extend(inside.filter_map(|(place, form)| Some((decoded.place(text, place)?, form))));
            }
            found.sort_by_key(|(place, _)| place.start);
        }
        found
    }
}

/// Takes the places in the order of their starts.
fn replace<T>(text: &str, found: Vec<(Range<usize>, T)>) -> Option<String> {
    let (mut result, mut end) = (String::new(), 0);
    for (place, _) in found {
        if end == 0 || place.start > end {
            result.extend([&text[end..place.start], HIDDEN]);
        }
        end = end.max(place.end);
    }
    (end > 0).then(|| result + &text[end..])
}

fn field_of(token: &Token<'_>) -> (String, String) {
    (read_string(token.field), token.content())
}

/// Finds the longest pattern at each position.
fn search<'a>(patterns: &'a [Pattern], text: &'a [u8]) -> impl Iterator<Item = (Range<usize>, usize)> + 'a {
    text.windows(SECRET_BYTES_MIN).enumerate().filter_map(move |(start, beginning)| {
        let later = &patterns[patterns.partition_point(|(bytes, _)| bytes.as_slice() < beginning)..];
        let candidates = later.iter().take_while(|(bytes, _)| bytes.starts_with(beginning));
        let matching = candidates.filter(|(bytes, _)| text[start..].starts_with(bytes));
        let (length, form) = matching.map(|(bytes, form)| (bytes.len(), *form)).max()?;
        Some((start..start + length, form))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(cases: &[(&str, &str, &str)]) {
        for (mask, given, shown) in cases {
            let hidden = MaskFinder::new(&[String::from(*mask)]).hidden_in_json(given);
            assert_eq!(hidden.as_deref().unwrap_or(given), *shown, "{mask}");
        }
    }

    #[test]
    fn json_loses_its_masked_values_and_stays_valid() {
        check(&[
            ("t0ken", r#"{"a": ["x t0ken é", 1e-3, true]}"#, r#"{"a": ["x *** é", 1e-3, true]}"#),
            ("true", r#"[true,"true"]"#, r#"[true,"***"]"#),
            ("name", r#""\name""#, r#""\name""#),
            ("pé😀s", r#""\u0001p\u00e9\ud83d\ude00s\"""#, r#""\u0001***\"""#),
            ("a\"bc", r#"["a\"bc","{\"k\":\"a\\\"bc\"}"]"#, r#"["***","{\"k\":\"***\"}"]"#),
            (r#""long-t0ken""#, r#"["long-t0ken"]"#, r#"["***"]"#),
            ("bG9uZy10MGtlbg==", r#"{"bG9uZy10MGtlbg":"="}"#, r#"{"***":"="}"#),
            ("first line\nsecond line", r#""second line""#, r#""***""#),
            ("[1,[2]", "[1,[2],3]", "[1,[2],3]"),
        ]);
    }

    #[test]
    fn a_short_value_is_hidden_as_a_whole_word() {
        check(&[
            ("ab", r#"{"ab":["ab","x ab","label"]}"#, r#"{"ab":["***","x ***","label"]}"#),
            ("7", "[7,7.0,7.5,17]", r#"["***","***",7.5,17]"#),
        ]);
    }

    #[test]
    fn a_short_number_is_hidden() {
        check(&[("1234", "[1234,-1234.0,91234,123]", r#"["***","***","***",123]"#)]);
    }

    #[test]
    fn the_short_parts_of_a_json_value_are_hidden_and_other_fields_stay() {
        let mask = r#"{"user": "ann", "pin": 7, "admin": true, "port": 5432, "word": "plum"}"#;
        check(&[
            (
                mask,
                r#"{"a":{"user":"ann","pin":7,"admin":true,"port":5432,"word":"plum"},"b":7}"#,
                r#"{"a":"***","b":7}"#,
            ),
            (mask, r#"{"admin":true,"pin":7.0,"user":"ann"}"#, r#"{"admin":"***","pin":"***","user":"***"}"#),
            (mask, r#"["a plum",5432,7,true,{"pin":8}]"#, r#"["a ***","***",7,true,{"pin":8}]"#),
            (r#"{"a":null}"#, r#"{"a":null,"b":null}"#, r#"{"a":"***","b":null}"#),
            ("[1, 2]", r#"{"a":[1,2],"b":[1]}"#, r#"{"a":"***","b":[1]}"#),
            (r#"{"a":1}"#, r#"{"a":1}"#, r#"{"***":"***"}"#),
        ]);
    }

    #[test]
    fn a_variable_counts_as_a_field() {
        let finder = MaskFinder::new(&[String::from(r#"{"admin":true}"#)]);
        assert_eq!(finder.hidden_in_variable("admin", "true").as_deref(), Some(r#""***""#));
        assert_eq!(finder.hidden_in_variable("other", "true"), None);
    }

    #[test]
    fn an_encoded_value_is_hidden() {
        check(&[
            ("a/b c?>~", r#"["YS9iIGM/Pn4=","YS9iIGM_Pn4"]"#, r#"["***=","***"]"#),
            ("a/b c?>~", r#"["?k=a%2Fb+c%3F%3e~&l","a/b c?&gt;~"]"#, r#"["?k=***&l","***"]"#),
            ("t0ken", r#""t0\u001b[1mken""#, r#""***""#),
        ]);
    }

    #[test]
    fn values_that_overlap_leave_no_rest() {
        let finder = MaskFinder::of_run(&[r#""abcd""#, r#""cdef""#]);
        assert_eq!(finder.hidden("<abcdef>").as_deref(), Some("<***>"));
    }
}
