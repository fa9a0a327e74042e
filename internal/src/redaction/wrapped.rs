//! Reads base64 that a program has wrapped into lines. The breaks can fall anywhere in a secret, so no fixed
//! pattern finds it.

use std::ops::{Range, RangeInclusive};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};

use super::{HIDDEN, patterns::PIECE_BYTES};

/// Programs wrap at 60, 64 or 76 columns by default.
const COLUMNS: RangeInclusive<usize> = 40..=128;
/// A piece beside a break needs less evidence than one at a cut, because the log also has the rest of its value.
const EDGE_BYTES: usize = 4;

/// Consecutive lines of base64.
#[derive(Default)]
pub(super) struct Block {
    pub(super) bytes: Vec<u8>,
    /// The place of each line in the text, and the offset of its first byte.
    lines: Vec<(Range<usize>, usize)>,
}

impl Block {
    /// The characters of each line that encode these bytes.
    pub(super) fn places(&self, bytes: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let Range { start, end } = bytes;
        let first = self.lines.partition_point(|(_, offset)| *offset <= start) - 1;
        self.lines[first..].iter().take_while(move |(_, offset)| *offset < end).map(move |(line, offset)| {
            let (from, to) = (start.saturating_sub(*offset) * 4 / 3, ((end - offset) * 4).div_ceil(3));
            line.start + from..line.end.min(line.start + to)
        })
    }
}

/// Finds the blocks with at least two lines. Their breaks may be escaped, or replaced with spaces.
pub(super) fn blocks(text: &str) -> Vec<Block> {
    let (mut blocks, mut open, mut offset) = (Vec::new(), Block::default(), 0);
    if !may_have_full_line(text.as_bytes()) {
        return blocks;
    }
    for word in text.as_bytes().split(|byte| !is_letter(*byte)) {
        let is_escape = text.as_bytes()[..offset].ends_with(b"\\") && !word.is_empty();
        let place = offset + usize::from(is_escape)..offset + word.len();
        offset = place.end + 1;
        let line = &text.as_bytes()[place.clone()];
        if line.is_empty() || (open.lines.is_empty() && !is_full(line)) {
            continue;
        }
        open.lines.push((place, open.bytes.len()));
        open.bytes.extend(decode(line));
        if !is_full(line) {
            blocks.push(std::mem::take(&mut open));
        }
    }
    blocks.extend((open.lines.len() > 1).then_some(open));
    blocks
}

/// A full line covers a few consecutive chunks. Ordinary words cover none, and unwrapped data covers more.
fn may_have_full_line(text: &[u8]) -> bool {
    const CHUNK_BYTES: usize = *COLUMNS.start() / 2;
    let is_line = |count| (1..=COLUMNS.end() / CHUNK_BYTES).contains(&count);
    let mut count = 0;
    for chunk in text.as_chunks::<CHUNK_BYTES>().0 {
        if chunk.iter().copied().all(is_letter) {
            count += 1;
        } else if is_line(std::mem::take(&mut count)) {
            return true;
        }
    }
    is_line(count)
}

/// One line of a block, for a reader that does not see the others.
pub(super) struct Line {
    pub(super) place: Range<usize>,
    decoded: String,
    is_full: bool,
}

impl Line {
    /// Reads the last word of `text`, if it is base64 of a text.
    pub(super) fn at_end_of(text: &str) -> Option<Line> {
        let text = text.trim_end().trim_end_matches('=').as_bytes();
        let word = text.rsplit(|byte| !is_letter(*byte)).next()?;
        if !((EDGE_BYTES * 4).div_ceil(3)..=*COLUMNS.end()).contains(&word.len()) {
            return None;
        }
        // A break can split a character.
        let decoded =
            String::from_utf8_lossy(&decode(word)).trim_matches(char::REPLACEMENT_CHARACTER).to_owned();
        let is_text = decoded.len() >= EDGE_BYTES && !decoded.contains(char::REPLACEMENT_CHARACTER);
        is_text.then(|| Line { place: text.len() - word.len()..text.len(), decoded, is_full: is_full(word) })
    }

    /// Whether the line has the end, a middle part or the beginning of a value that continues in another line.
    pub(super) fn has_piece_of(&self, value: &str) -> bool {
        let (own, whole) = (self.decoded.as_bytes(), value.as_bytes());
        let overlaps = |length: usize| {
            let is_long = length >= EDGE_BYTES;
            let is_rest_shown = whole.len() - length < EDGE_BYTES;
            (is_long && whole.ends_with(&own[..length]))
                || (self.is_full && (is_long || is_rest_shown) && own.ends_with(&whole[..length]))
        };
        (1..whole.len().min(own.len() + 1)).any(overlaps) || (self.is_full && value.contains(&self.decoded))
    }
}

/// Hides each line of base64 that may continue an identity token. Only the first line has the token's header, so this
/// also hides lines of other random text. Returns `None` if there is no such line.
#[must_use]
pub fn without_token_lines(text: &str) -> Option<String> {
    let (mut kept, mut end, mut offset) = (String::new(), 0, 0);
    for whole in text.split_inclusive('\n') {
        if let Some(Line { place, decoded, .. }) = Line::at_end_of(whole)
            && let Some(first) = decoded.split(|letter| !super::is_in_token(letter)).next()
            && first.len() >= PIECE_BYTES
            && first.contains(char::is_uppercase)
        {
            kept.extend([&text[end..offset + place.start], HIDDEN]);
            end = offset + place.end;
        }
        offset += whole.len();
    }
    (end > 0).then(|| kept + &text[end..])
}

/// A digest in hexadecimal has no capital letter.
fn is_full(line: &[u8]) -> bool {
    COLUMNS.contains(&line.len()) && line.len().is_multiple_of(4) && line.iter().any(u8::is_ascii_uppercase)
}

fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')
}

/// The end of a cut line may be incomplete.
fn decode(line: &[u8]) -> Vec<u8> {
    STANDARD_NO_PAD
        .decode(line)
        .or_else(|_| STANDARD_NO_PAD.decode(&line[..line.len() / 4 * 4]))
        .unwrap_or_default()
}
