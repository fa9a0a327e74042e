//! Searches a text for the forms of secrets.

use aho_corasick::AhoCorasick;
use orc_secret_forms::{Form, SECRET_BYTES_MIN};

use super::{Cuts, End, Found, Part};
use crate::json_text;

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

/// Returns a JSON object or array as a worker writes it after parsing an output. Its escapes, numbers and the
/// order of its fields may have changed.
pub(super) fn rewritten(value: &str) -> Option<Form> {
    let document = json_text::parse(value).ok().filter(|parsed| parsed.is_object() || parsed.is_array())?;
    let text = document.to_string();
    (text.len() >= PIECE_BYTES).then_some(Form { text, is_whole: true })
}
