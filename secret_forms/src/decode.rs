//! Removes escapes and colour codes from a text, and remembers where each remaining byte came from.

use alloc::{string::String, vec::Vec};
use core::ops::Range;

/// The first byte of a terminal code.
pub const ESC: u8 = 0x1b;
/// The first bytes of the escape sequences that [`decode_escape`] decodes.
const ESCAPE_START: [u8; 5] = *b"\\%&+'";
/// Nested escapes are decoded up to this depth.
const NESTED_ESCAPES_MAX: usize = 4;

/// A text whose escapes can be decoded. Examples are `\"` and `\u0022` in JSON, `%22` and `+` in URLs,
/// `&quot;` in XML, and `'\''` in shells.
pub struct DecodedText {
    pub bytes: Vec<u8>,
    /// The offset of each decoded byte in the original text. A final entry holds the length of the original
    /// text.
    starts: Vec<usize>,
}

impl DecodedText {
    pub fn of(text: &str) -> DecodedText {
        DecodedText { bytes: text.as_bytes().to_vec(), starts: (0..=text.len()).collect() }
    }

    pub fn unescaped(mut self) -> DecodedText {
        for _ in 0..NESTED_ESCAPES_MAX {
            if !self.read_once() {
                break;
            }
        }
        self
    }

    /// Removes colours and the other codes that a terminal does not show.
    pub fn without_colours(self) -> DecodedText {
        let (mut bytes, mut starts, mut at) = (Vec::new(), Vec::new(), 0);
        for (index, piece) in self.bytes.split(|byte| *byte == ESC).enumerate() {
            let code = if index == 0 { 0 } else { code_length(piece) };
            bytes.extend(&piece[code..]);
            starts.extend(&self.starts[at + code..at + piece.len()]);
            at += piece.len() + 1;
        }
        starts.extend(self.starts.last());
        DecodedText { bytes, starts }
    }

    /// Decodes one level of escapes. Returns whether the text changed.
    fn read_once(&mut self) -> bool {
        let (mut bytes, mut starts) = (Vec::with_capacity(self.bytes.len()), Vec::new());
        let (mut at, mut changed) = (0, false);
        while at < self.bytes.len() {
            let rest = &self.bytes[at..];
            let plain = rest.iter().position(|byte| ESCAPE_START.contains(byte)).unwrap_or(rest.len());
            if plain > 0 {
                bytes.extend(&rest[..plain]);
                starts.extend(&self.starts[at..at + plain]);
                at += plain;
                continue;
            }
            let mut letter = [0; 4];
            let (length, decoded) = match decode_escape(rest, &mut letter) {
                Some((length, decoded)) => (length, decoded),
                None => (1, &rest[..1]),
            };
            changed |= length > 1 || decoded != &rest[..1];
            bytes.extend(decoded);
            starts.extend(decoded.iter().map(|_| self.starts[at]));
            at += length;
        }
        starts.extend(self.starts.last());
        (self.bytes, self.starts) = (bytes, starts);
        changed
    }

    /// Maps a range of decoded bytes to the original text. `None` if the range contains no escape.
    pub fn place(&self, text: &str, place: Range<usize>) -> Option<Range<usize>> {
        let mut end = place.end;
        // Extend the range to the end of a decoded character. All bytes of such a character map to the same
        // offset in the original text.
        while end < self.bytes.len() && self.starts[end] == self.starts[end - 1] {
            end += 1;
        }
        let found = self.starts[place.start]..self.starts[end];
        let is_quoted = text.as_bytes()[found.clone()] != self.bytes[place];
        is_quoted.then(|| text.floor_char_boundary(found.start)..text.ceil_char_boundary(found.end))
    }
}

/// The length of the terminal code whose `ESC` comes just before `text`. The code may be incomplete.
fn code_length(text: &[u8]) -> usize {
    let end = |from: usize, inner_max: u8| {
        let last = from + text[from..].iter().take_while(|byte| (b' '..=inner_max).contains(*byte)).count();
        last + usize::from(text.get(last).is_some_and(u8::is_ascii_graphic))
    };
    let length = match text.first() {
        Some(b'[') => end(1, b'?'),
        // A title or a link ends with a bell, or with the next code.
        Some(b']') => text.iter().position(|byte| matches!(byte, 7 | b'\n')).map_or(text.len(), |at| at + 1),
        _ => end(0, b'/'),
    };
    // On some terminals, `tput sgr0` ends with "shift in".
    length + usize::from(text.get(length) == Some(&0x0f))
}

/// The codes in `text` that set a colour or a style.
pub fn colour_codes(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.match_indices(char::from(ESC)).filter_map(|(at, _)| {
        let parameters = text[at + 1..].strip_prefix('[')?;
        let rest = parameters.trim_start_matches(|sign| matches!(sign, '0'..=';')).strip_prefix('m')?;
        Some(&text[at..text.len() - rest.len()])
    })
}

/// Decodes the escape sequence at the start of `text`. Returns the length of the sequence and the decoded
/// bytes, which are stored in `letter`.
fn decode_escape<'l>(text: &[u8], letter: &'l mut [u8; 4]) -> Option<(usize, &'l [u8])> {
    let number = |digits: &[u8], radix| {
        let digits = core::str::from_utf8(digits).ok().filter(|digits| !digits.starts_with('+'))?;
        u32::from_str_radix(digits, radix).ok()
    };
    let hex = |digits: &[u8]| number(digits, 16);
    let (length, code) = match text {
        [b'+', ..] => (1, u32::from(b' ')),
        [b'\'', b'\\', b'\'', b'\'', ..] => (4, u32::from(b'\'')),
        [b'%', high, low, ..] => {
            letter[0] = u8::try_from(hex(&[*high, *low])?).ok()?;
            return Some((3, &letter[..1]));
        }
        [b'\\', b'x', high, low, ..] => {
            letter[0] = u8::try_from(hex(&[*high, *low])?).ok()?;
            return Some((4, &letter[..1]));
        }
        [b'\\', b'u', b'{', rest @ ..] => {
            let end = rest.iter().take(7).position(|byte| *byte == b'}')?;
            (end + 4, hex(&rest[..end])?)
        }
        [b'\\', b'u', rest @ ..] => match (hex(rest.get(..4)?)?, rest.get(4..10)) {
            (high @ 0xD800..0xDC00, Some([b'\\', b'u', low @ ..])) => {
                let low = hex(low).filter(|low| (0xDC00..0xE000).contains(low))?;
                (12, 0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00))
            }
            (code, _) => (6, code),
        },
        [b'\\', byte, ..] => {
            let decoded = match byte {
                b'"' | b'\'' | b'/' | b'\\' => *byte,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'b' => 8,
                b'f' => 12,
                _ => return None,
            };
            (2, u32::from(decoded))
        }
        [b'&', rest @ ..] => {
            let end = rest.iter().take(8).position(|byte| *byte == b';')?;
            let code = match &rest[..end] {
                b"amp" => u32::from(b'&'),
                b"lt" => u32::from(b'<'),
                b"gt" => u32::from(b'>'),
                b"quot" => u32::from(b'"'),
                b"apos" => u32::from(b'\''),
                [b'#', b'x' | b'X', digits @ ..] => hex(digits)?,
                [b'#', digits @ ..] => number(digits, 10)?,
                _ => return None,
            };
            (end + 2, code)
        }
        _ => return None,
    };
    Some((length, char::from_u32(code)?.encode_utf8(letter).as_bytes()))
}

/// Decodes a JSON string. A lone surrogate, which UTF-8 cannot represent, becomes U+FFFD.
pub fn read_string(token: &str) -> String {
    let inside = token.strip_prefix('"').unwrap_or(token);
    let inside = inside.strip_suffix('"').unwrap_or(inside);
    if !inside.contains('\\') {
        return String::from(inside);
    }
    let inside = inside.as_bytes();
    let (mut bytes, mut at) = (Vec::new(), 0);
    while at < inside.len() {
        let (mut letter, rest) = ([0; 4], &inside[at..]);
        let (length, decoded) = match rest {
            [b'\\', b'u', ..] => decode_escape(rest, &mut letter).unwrap_or((6, "\u{fffd}".as_bytes())),
            [b'\\', ..] => decode_escape(rest, &mut letter).unwrap_or((1, &rest[..1])),
            _ => (1, &rest[..1]),
        };
        bytes.extend(decoded);
        at += length;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
