//! The keys that identify a call in each execution, and the digests of its arguments.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Write;

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::misused;
use crate::TaskError;
use crate::wire::Raw;
use crate::wire::journal::{HIDDEN_SECRET, KEY_BYTES_MAX};
use crate::wire::setup::TaskSecrets;

/// Half of a SHA-256 hash is enough to notice a change, and keeps the entries small.
const DIGEST_BYTES: usize = 16;

/// Hands out the keys of one branch.
pub(super) struct Keys {
    /// Empty for the function itself. Otherwise the fork and the position, with a slash after each.
    pub(super) prefix: String,
    /// How often each name, or each name with an explicit key, has been used.
    counts: HashMap<String, u32>,
}

impl Keys {
    pub(super) fn below(prefix: String) -> Self {
        Self { prefix, counts: HashMap::new() }
    }

    pub(super) fn next(&mut self, name: &str, explicit: Option<&str>) -> Result<String, TaskError> {
        let mut segment = escape(name);
        segment.extend(explicit.map(bracket));
        let mut key = [&self.prefix, segment.as_str()].concat();
        let count = self.counts.entry(segment).or_default();
        match explicit {
            None => write!(key, "#{count}").expect("a string accepts text"),
            Some(_) if *count == 0 => {}
            Some(_) => return Err(misused(format!("the key {key} is used twice: give each step its own"))),
        }
        *count += 1;
        if key.len() > KEY_BYTES_MAX {
            let start = &key[..key.floor_char_boundary(100)];
            return Err(misused(format!(
                "the key {start}… has more than {KEY_BYTES_MAX} bytes: use shorter names, or fewer nested forks"
            )));
        }
        Ok(key)
    }
}

/// The prefix of each branch on the path of a key, with the fork or call that follows it.
pub(super) fn levels(key: &str) -> impl Iterator<Item = (&str, &str)> {
    let with_prefix = key.split('/').scan(0, |start, segment| {
        let prefix = &key[..*start];
        *start += segment.len() + 1;
        Some((prefix, segment))
    });
    with_prefix.step_by(2)
}

/// The key of each fork above a call, with the position of the call's branch.
pub(super) fn forks_above(key: &str) -> impl Iterator<Item = (&str, &str)> {
    levels(key).skip(1).filter_map(|(prefix, _)| prefix.strip_suffix('/')?.rsplit_once('/'))
}

/// Writes an explicit key as part of a segment.
pub(super) fn bracket(explicit: &str) -> String {
    format!("[{}]", escape(explicit))
}

fn escape(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len());
    for character in name.chars() {
        match character {
            '%' => escaped.push_str("%25"),
            '/' => escaped.push_str("%2F"),
            '#' => escaped.push_str("%23"),
            '[' => escaped.push_str("%5B"),
            ']' => escaped.push_str("%5D"),
            other => escaped.push(other),
        }
    }
    escaped
}

/// Hashes a value, whatever the order of the fields in its objects. Each scalar with a secret is left out, so that the
/// journal confirms no guess of it. The digest then ends with the places of these scalars.
pub(super) fn digest(value: &Raw, secrets: Option<&TaskSecrets>) -> String {
    let (text, mut places) = (sorted(value), 0);
    for (_, secret) in secrets.into_iter().flat_map(TaskSecrets::iter) {
        let quoted = Value::from(secret).to_string();
        let secret = &quoted[1..quoted.len() - 1];
        if !secret.is_empty() && text.contains(secret) {
            let found = pieces(&text).into_iter().filter(|(_, piece)| piece.contains(secret));
            places = found.fold(places, |places, (bit, _)| places | bit);
        }
    }
    digest_without(&text, places)
}

/// Whether a value has a recorded digest. The secrets may have changed since, and a check does not know them.
pub(super) fn has_digest(value: &Raw, recorded: &str) -> bool {
    let places = recorded.split_once('-').and_then(|(_, places)| u64::from_str_radix(places, 16).ok());
    digest_without(&sorted(value), places.unwrap_or(0)) == recorded
}

fn sorted(value: &Raw) -> Cow<'_, str> {
    let text = value.get();
    match text.contains('{').then(|| serde_json::from_str::<Value>(text).ok()).flatten() {
        Some(mut value) => {
            value.sort_all_objects();
            Cow::Owned(value.to_string())
        }
        None => Cow::Borrowed(text),
    }
}

fn digest_without(text: &str, places: u64) -> String {
    if places == 0 {
        return hex::encode(&Sha256::digest(text)[..DIGEST_BYTES]);
    }
    let rest: String = pieces(text)
        .into_iter()
        .map(|(bit, piece)| if places & bit == 0 { piece } else { HIDDEN_SECRET })
        .collect();
    format!("{}-{places:x}", digest_without(&rest, 0))
}

/// Splits JSON. Each text, key, number and literal has the bit of its place, and punctuation has none.
fn pieces(mut rest: &str) -> Vec<(u64, &str)> {
    let is_punctuation = |character: char| "[]{},:".contains(character) || character.is_whitespace();
    let (mut pieces, mut next_bit) = (Vec::new(), 1_u64);
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' => quoted_length(rest),
            _ if is_punctuation(first) => first.len_utf8(),
            _ => rest.find(is_punctuation).unwrap_or(rest.len()),
        };
        let (piece, after) = rest.split_at(length);
        if is_punctuation(first) {
            pieces.push((0, piece));
        } else {
            pieces.push((next_bit, piece));
            next_bit = next_bit.rotate_left(1);
        }
        rest = after;
    }
    pieces
}

/// The bytes of the JSON string with which `text` begins.
fn quoted_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (place, byte) in text.bytes().enumerate().skip(1) {
        if byte == b'"' && !is_escaped {
            return place + 1;
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_its_own_count() {
        let mut keys = Keys::below("f#0/3/".to_owned());
        let calls = [("a", None), ("b", None), ("a", Some("c/7")), ("a", None), ("%/#[]", None)];
        assert_eq!(
            calls.map(|(name, explicit)| keys.next(name, explicit).unwrap()),
            ["f#0/3/a#0", "f#0/3/b#0", "f#0/3/a[c%2F7]", "f#0/3/a#1", "f#0/3/%25%2F%23%5B%5D#0"]
        );
    }

    #[test]
    fn the_order_of_fields_does_not_change_a_digest() {
        let of = |text: &str| digest(&serde_json::from_str(text).unwrap(), None);
        assert_eq!(of(r#"[{"a":1,"b":{"c":2,"d":3}}]"#), of(r#"[{"b":{"d":3,"c":2},"a":1}]"#));
        assert_ne!(of("[1,2]"), of("[2,1]"));
    }

    #[test]
    fn a_digest_does_not_depend_on_a_secret() {
        let mut secrets = TaskSecrets::default();
        secrets.insert("A", "pass");
        secrets.insert("B", "pass\"word");
        let raw = |text: &str| serde_json::from_str::<Raw>(text).unwrap();
        let recorded = digest(&raw(r#"["Bearer pass\"word",{"a":"pass"},7]"#), Some(&secrets));
        assert_eq!(recorded, format!("{}-5", digest_without(r#"[***,{"a":***},7]"#, 0)));
        assert!(has_digest(&raw(r#"["Bearer ***",{"a":"other"},7]"#), &recorded));
        assert!(!has_digest(&raw(r#"["Bearer ***",{"a":"other"},8]"#), &recorded));
    }

    #[test]
    fn ordinary_text_that_equals_a_secret_fits_without_that_secret() {
        let mut secrets = TaskSecrets::default();
        secrets.insert("STAGE", "production");
        let value = serde_json::from_str::<Raw>(r#"["production-eu",7]"#).unwrap();
        for known in [Some(&secrets), None] {
            assert!(has_digest(&value, &digest(&value, known)));
        }
    }
}
