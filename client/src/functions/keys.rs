//! The keys that identify a call in each execution, and the digests of its arguments.

use std::borrow::Cow;
use std::cmp::Reverse;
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

/// Hashes a value, whatever the order of the fields in its objects. The secrets are hidden first, so that the journal
/// confirms no guess of them, and their rotation changes no digest.
pub(super) fn digest(value: &Raw, secrets: Option<&TaskSecrets>) -> String {
    let mut text = Cow::Borrowed(value.get());
    if let Some(mut value) = text.contains('{').then(|| serde_json::from_str::<Value>(&text).ok()).flatten() {
        value.sort_all_objects();
        text = value.to_string().into();
    }
    let mut quoted = Vec::from_iter(
        secrets.into_iter().flat_map(TaskSecrets::iter).map(|(_, secret)| Value::from(secret).to_string()),
    );
    quoted.sort_by_key(|secret| Reverse(secret.len()));
    for secret in quoted.iter().map(|secret| &secret[1..secret.len() - 1]).filter(|secret| !secret.is_empty())
    {
        text = text.replace(secret, HIDDEN_SECRET).into();
    }
    hex::encode(&Sha256::digest(&*text)[..DIGEST_BYTES])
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
        let of = |text: &str, secrets| digest(&serde_json::from_str(text).unwrap(), secrets);
        assert_eq!(
            of(r#"["Bearer pass\"word",{"a":"pass"}]"#, Some(&secrets)),
            of(r#"["Bearer ***",{"a":"***"}]"#, None)
        );
    }
}
