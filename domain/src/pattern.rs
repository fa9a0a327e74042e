//! Glob patterns for dotted state keys. `*` matches one segment, so `app.*` matches `app.version`. `**`
//! matches any number of segments, so `app.**` also matches `app.db.url` and `app`. `*` can also match part
//! of a segment, as in `job-*.state`.

use alloc::{borrow::ToOwned, string::String, vec, vec::Vec};
use core::str::FromStr;

/// The maximum length of a pattern, in bytes.
const LENGTH_MAX: usize = 512;
/// The maximum number of `**` in a pattern. Each `**` multiplies the cost of matching.
const ANY_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    /// Matches any number of segments.
    Any,
    /// Matches one segment. The strings are the literal text around the `*` wildcards.
    One(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{pattern}` is not a pattern: {reason}")]
pub struct BadPattern {
    /// The pattern, truncated if it is long.
    pub pattern: String,
    pub reason: &'static str,
}

impl FromStr for Pattern {
    type Err = BadPattern;

    fn from_str(text: &str) -> Result<Self, BadPattern> {
        let bad = |reason| Err(BadPattern { pattern: text.chars().take(80).collect(), reason });
        if text.is_empty() || text.len() > LENGTH_MAX {
            return bad("it must have 1 to 512 bytes");
        }
        let mut parts: Vec<Part> = Vec::new();
        for part in text.split('.') {
            match part {
                "" => return bad("a part is empty"),
                "**" if parts.last() == Some(&Part::Any) => {}
                "**" => parts.push(Part::Any),
                _ if part.contains("**") => return bad("`**` must be a part of its own"),
                _ => parts.push(Part::One(part.split('*').map(str::to_owned).collect())),
            }
        }
        if parts.iter().filter(|part| **part == Part::Any).count() > ANY_MAX {
            return bad("it has too many `**`");
        }
        Ok(Pattern { parts })
    }
}

impl Pattern {
    pub fn matches(&self, key: &str) -> bool {
        let key: Vec<&str> = key.split('.').collect();
        parts_match(&self.parts, &key)
    }
}

/// Whether `limit` matches every name that `asked` matches.
///
/// Matches `asked` as if it were a name. Its `*` can then only be consumed by a wildcard of the limit, which
/// would consume any replacement, too. Its `**` stands for several segments, so only `**` may consume it.
pub fn covers(limit: &str, asked: &str) -> bool {
    let asked: Vec<&str> = asked.split('.').collect();
    // `reached[n]` says whether the limit's segments so far can consume the first `n` segments.
    let mut reached = vec![false; asked.len() + 1];
    reached[0] = true;
    for segment in limit.split('.') {
        if segment == "**" {
            let Some(first) = reached.iter().position(|reached| *reached) else { return false };
            reached[first..].fill(true);
            continue;
        }
        let Ok(pattern) = segment.parse::<Pattern>() else { return false };
        for (index, asked) in asked.iter().enumerate().rev() {
            reached[index + 1] = reached[index] && *asked != "**" && pattern.matches(asked);
        }
        reached[0] = false;
    }
    reached[asked.len()]
}

/// Matches a text without segments, such as a tag. `*` stands for any text.
pub(crate) fn glob_matches(glob: &str, text: &str) -> bool {
    pieces_match(&glob.split('*').map(str::to_owned).collect::<Vec<_>>(), text)
}

fn parts_match(parts: &[Part], key: &[&str]) -> bool {
    match (parts.split_first(), key.split_first()) {
        (None, first) => first.is_none(),
        (Some((Part::Any, rest)), _) => (0..=key.len()).any(|skipped| parts_match(rest, &key[skipped..])),
        (Some((Part::One(_), _)), None) => false,
        (Some((Part::One(pieces), rest)), Some((first, others))) => {
            pieces_match(pieces, first) && parts_match(rest, others)
        }
    }
}

fn pieces_match(pieces: &[String], text: &str) -> bool {
    let Some((first, others)) = pieces.split_first() else { return false };
    let Some((last, between)) = others.split_last() else { return text == first };
    let Some(mut rest) = text.strip_prefix(first.as_str()) else { return false };
    for piece in between {
        match rest.find(piece.as_str()) {
            Some(at) => rest = &rest[at + piece.len()..],
            None => return false,
        }
    }
    rest.ends_with(last.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_keys() {
        let table: &[(&str, &[&str], &[&str])] = &[
            ("app.version", &["app.version"], &["app", "app.version.x", "app.versions"]),
            ("app.*", &["app.version", "app.x"], &["app", "app.db.url", "apps.x"]),
            ("*", &["app"], &["app.version"]),
            ("**", &["app", "app.db.url"], &[]),
            ("app.**", &["app", "app.db", "app.db.url"], &["apps.db"]),
            ("**.url", &["url", "app.db.url"], &["app.url.x", "curl"]),
            ("a.**.z", &["a.z", "a.b.z", "a.b.c.z"], &["a.b", "z"]),
            ("a.**.**.z", &["a.z", "a.b.z"], &["a"]),
            ("*.db.*", &["app.db.url"], &["app.db", "db.url"]),
            ("job-*.state", &["job-1.state", "job-.state"], &["job.state", "job-1.2.state"]),
            ("a*b*c", &["abc", "aXbYc", "abbc", "abcbc"], &["ab", "acb", "bc"]),
            ("a*a", &["aa", "aba"], &["a"]),
        ];
        for (pattern, yes, no) in table {
            let parsed: Pattern = pattern.parse().expect(pattern);
            for key in *yes {
                assert!(parsed.matches(key), "{pattern} should match {key}");
            }
            for key in *no {
                assert!(!parsed.matches(key), "{pattern} should not match {key}");
            }
        }
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for text in ["", ".", "a..b", "a.", "a**", "**.a.**.b.**.c.**.d.**", &"x".repeat(600)] {
            assert!(text.parse::<Pattern>().is_err(), "{text}");
        }
    }
}
