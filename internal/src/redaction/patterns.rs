//! The forms in which a secret is searched for, and the search itself.

use aho_corasick::AhoCorasick;
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde_json::Value;

use super::{Cuts, End, Found, Part};
use crate::json_text;

/// Secrets shorter than this are not redacted, because they would match ordinary text.
pub(super) const SECRET_BYTES_MIN: usize = 4;
/// A field of a JSON secret counts as a credential if its name ends with one of these words, or their plural.
const CREDENTIAL_NAMES: [&str; 10] = [
    "auth",
    "authorization",
    "credential",
    "key",
    "pass",
    "passphrase",
    "passwd",
    "password",
    "secret",
    "token",
];
/// Base64 fragments shorter than this are not redacted, because long texts contain them by chance.
const BASE64_MIN: usize = 6;
/// The columns at which programs wrap lines of base64.
const BASE64_COLUMNS: [usize; 2] = [64, 76];
/// Patterns of up to this total size get an automaton. A large one would take seconds to build.
const AUTOMATON_BYTES_MAX: usize = 4 << 10;
/// A cut can leave this many bytes of an incomplete escape.
const ESCAPE_BYTES_MAX: usize = 16;
/// The size of the status lines that a screen can show below a growing text.
const STATUS_BYTES_MAX: usize = 512;
/// A piece is recognized by this many first or last bytes of its secret. Comparing all of its bytes would let the
/// author of a text guess a secret one character at a time.
pub(super) const PIECE_BYTES: usize = 8;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    pub(super) bytes: Vec<u8>,
    pub(super) secret: usize,
    pub(super) part: Part,
}

impl Pattern {
    /// Whether `rest`, which reaches to the end of a text and has the pattern's first four bytes, is a piece.
    fn is_begun_in(&self, rest: &[u8], end: End) -> bool {
        let begins = || self.bytes.get(..PIECE_BYTES).is_some_and(|first| rest.starts_with(first));
        match end {
            End::Complete => false,
            End::Cut => rest.len() < self.bytes.len() + ESCAPE_BYTES_MAX,
            End::Open => begins() && self.has_room_for(rest) && self.fits_first_line(rest),
            End::Growing => begins() && rest.len() < self.bytes.len() + STATUS_BYTES_MAX,
        }
    }

    /// Many documents share their first bytes, as a certificate does with a private key. The line in which these
    /// bytes end must therefore match too, if it is complete.
    fn fits_first_line(&self, piece: &[u8]) -> bool {
        let line_end = piece.iter().skip(PIECE_BYTES).position(|byte| *byte == b'\n');
        line_end.is_none_or(|at| self.bytes.starts_with(&piece[..=PIECE_BYTES + at]))
    }

    fn has_room_for(&self, piece: &[u8]) -> bool {
        piece.len() < self.bytes.len() + ESCAPE_BYTES_MAX
            && (self.bytes.contains(&b'\n') || !piece.contains(&b'\n'))
    }
}

/// Finds patterns of at least four bytes. It is quick to build, because each change of a secret rebuilds it.
#[derive(Default)]
pub(super) struct Matcher {
    /// Sorted, so the patterns with the same first bytes are adjacent.
    patterns: Vec<Pattern>,
    /// Says for each [`slot`] whether a pattern may begin with these bytes.
    beginnings: Vec<bool>,
    /// The last bytes of each pattern with the pattern's index, sorted.
    endings: Vec<([u8; PIECE_BYTES], usize)>,
    pattern_bytes_max: usize,
    /// Rules out most texts faster than the table does.
    automaton: Option<AhoCorasick>,
}

impl Matcher {
    pub(super) fn new(mut patterns: Vec<Pattern>) -> Matcher {
        patterns.retain(|pattern| pattern.bytes.len() >= SECRET_BYTES_MIN);
        if patterns.is_empty() {
            return Matcher::default();
        }
        patterns.sort_unstable();
        patterns.dedup();
        let slots = (patterns.len() * 16).next_power_of_two();
        let mut beginnings = vec![false; slots];
        let all = || patterns.iter().map(|pattern| &pattern.bytes);
        for pattern in all() {
            beginnings[slot(pattern, slots)] = true;
        }
        let is_small = all().map(Vec::len).sum::<usize>() <= AUTOMATON_BYTES_MAX;
        let automaton = is_small.then(|| AhoCorasick::new(all()).ok()).flatten();
        let mut endings: Vec<_> = all()
            .enumerate()
            .filter_map(|(index, bytes)| Some((*bytes.last_chunk::<PIECE_BYTES>()?, index)))
            .collect();
        endings.sort_unstable();
        let pattern_bytes_max = all().map(Vec::len).max().unwrap_or_default();
        Matcher { patterns, beginnings, endings, pattern_bytes_max, automaton }
    }

    /// Returns the longest wanted match at each position.
    pub(super) fn find(&self, text: &[u8], cuts: Cuts, wanted: &dyn Fn(usize, Part) -> bool) -> Vec<Found> {
        let mut found = Vec::from_iter(cuts.start.then(|| self.piece_at_start(text, wanted)).flatten());
        let rules_out = |automaton: &AhoCorasick| cuts.end == End::Complete && !automaton.is_match(text);
        if self.patterns.is_empty() || self.automaton.as_ref().is_some_and(rules_out) {
            return found;
        }
        for (start, beginning) in text.windows(SECRET_BYTES_MIN).enumerate() {
            if !self.beginnings[slot(beginning, self.beginnings.len())] {
                continue;
            }
            let rest = &text[start..];
            let length = |pattern: &Pattern| {
                if rest.starts_with(&pattern.bytes) {
                    return wanted(pattern.secret, pattern.part).then_some(pattern.bytes.len());
                }
                (pattern.is_begun_in(rest, cuts.end) && wanted(pattern.secret, Part::Piece))
                    .then_some(rest.len())
            };
            let first = self.patterns.partition_point(|pattern| pattern.bytes.as_slice() < beginning);
            let candidates =
                self.patterns[first..].iter().take_while(|pattern| pattern.bytes.starts_with(beginning));
            let longest = candidates.filter_map(|pattern| Some((length(pattern)?, pattern.secret))).max();
            found.extend(
                longest.map(|(length, secret)| Found { place: start..start + length, secret: Some(secret) }),
            );
        }
        found
    }

    /// Finds the longest beginning of `text` that may be the end of a pattern.
    fn piece_at_start(&self, text: &[u8], wanted: &dyn Fn(usize, Part) -> bool) -> Option<Found> {
        let near = &text[..text.len().min(self.pattern_bytes_max + ESCAPE_BYTES_MAX)];
        near.windows(PIECE_BYTES).enumerate().rev().find_map(|(at, last)| {
            let piece = &text[..at + PIECE_BYTES];
            let first = self.endings.partition_point(|(ending, _)| ending.as_slice() < last);
            let candidates = self.endings[first..].iter().take_while(|(ending, _)| ending.as_slice() == last);
            let pattern = candidates.map(|(_, index)| &self.patterns[*index]).find(|pattern| {
                pattern.has_room_for(piece)
                    && !piece.ends_with(&pattern.bytes)
                    && wanted(pattern.secret, Part::Piece)
            })?;
            Some(Found { place: 0..piece.len(), secret: Some(pattern.secret) })
        })
    }
}

/// Hashes the first four bytes to a number below `slots`, which is a power of two.
fn slot(bytes: &[u8], slots: usize) -> usize {
    let word = u64::from(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]));
    (word.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize & (slots - 1)
}

/// Returns the form that a value has after a worker has parsed it as an output, if that form differs. JSON is
/// written again, and the padding of base64 is read as the `=` after a name.
pub(super) fn as_parsed(value: &str) -> Option<String> {
    let parsed = match json_text::parse(value) {
        Ok(document @ (Value::Object(_) | Value::Array(_))) => document.to_string(),
        Ok(Value::String(text)) => text,
        _ => value.trim_end_matches('=').to_owned(),
    };
    (parsed != value && parsed.len() >= PIECE_BYTES).then_some(parsed)
}

/// Returns the texts within a value that is a JSON object or array. Only credentials count as whole secrets,
/// because other fields, such as the name of a project, also appear in ordinary results.
pub(super) fn fields(value: &str) -> Vec<(String, Part)> {
    let Ok(document @ (Value::Object(_) | Value::Array(_))) = json_text::parse(value) else {
        return Vec::new();
    };
    let part_of = |name: &str| {
        let name = name.to_ascii_lowercase();
        let forms = [name.as_str(), name.trim_end_matches('s')];
        let is_credential = CREDENTIAL_NAMES.iter().any(|word| forms.iter().any(|form| form.ends_with(word)));
        if is_credential { Part::Whole } else { Part::Line }
    };
    let (mut pending, mut texts) = (vec![(document, Part::Line)], Vec::new());
    while let Some((value, part)) = pending.pop() {
        match value {
            Value::Object(object) => {
                pending.extend(object.into_iter().map(|(name, value)| (value, part_of(&name))))
            }
            Value::Array(items) => pending.extend(items.into_iter().map(|item| (item, part))),
            Value::String(text) => texts.push((text.trim().to_owned(), part)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    texts
}

/// Returns all base64 forms of a value. They cover the three possible alignments within a longer text, the
/// standard and URL-safe alphabets, and line wrapping.
pub(super) fn in_base64(value: &str) -> Vec<String> {
    let whole = STANDARD_NO_PAD.encode(value);
    let mut forms = vec![whole.clone()];
    for before in 0..3 {
        let text = STANDARD_NO_PAD.encode([&[0; 3][..before], value.as_bytes()].concat());
        // Drop the base64 characters at both ends that depend on the surrounding bytes.
        let (start, end) = ((before * 8).div_ceil(6), (before + value.len()) * 8 / 6);
        forms.push(text[start..end].to_owned());
    }
    for columns in BASE64_COLUMNS.into_iter().filter(|columns| whole.len() > *columns) {
        forms.extend(whole.as_bytes().chunks(columns).map(|line| String::from_utf8_lossy(line).into_owned()));
    }
    let url_safe = forms.iter().filter(|form| form.contains('+') || form.contains('/'));
    let url_safe: Vec<String> = url_safe.map(|form| form.replace('+', "-").replace('/', "_")).collect();
    forms.extend(url_safe);
    forms.retain(|form| form.len() >= BASE64_MIN);
    forms
}
