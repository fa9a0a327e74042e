//! Finds secret values in text, even if a program has encoded them. It recognizes JSON, URL and XML escapes,
//! shell quoting, and base64.

use std::ops::Range;

use aho_corasick::AhoCorasick;
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};

/// The first bytes of the escape sequences that [`decode_escape`] decodes.
const ESCAPE_START: [u8; 5] = [b'\\', b'%', b'&', b'+', b'\''];
/// The text that replaces a secret.
const HIDDEN: &str = "***";
/// Secrets shorter than this are not redacted, because they would match ordinary text.
const SECRET_BYTES_MIN: usize = 4;
/// Base64 fragments shorter than this are not redacted, because long texts contain them by chance.
const BASE64_MIN: usize = 6;
/// The columns at which programs wrap lines of base64.
const BASE64_COLUMNS: [usize; 2] = [64, 76];
/// The minimum number of digits for a number to be redacted. Shorter numbers are likely to be harmless values
/// such as ports and years.
const DIGITS_MIN: usize = 6;
/// Nested escapes are decoded up to this depth.
const NESTED_ESCAPES_MAX: usize = 4;
/// Patterns of up to this total size get an automaton. A large one would take seconds to build.
const AUTOMATON_BYTES_MAX: usize = 4 << 10;

/// Searches texts for a set of secret values.
#[derive(Clone)]
pub(super) struct Finder {
    /// Matches the secret values, both literally and in base64.
    plain: Matcher,
    /// Matches the secret values in a [`DecodedText`]. Any escapes within the secrets themselves are decoded
    /// as well.
    unquoted: Matcher,
    /// Whether any secret value contains a space, which URLs may encode as `+`.
    has_space: bool,
    /// The secret values that could appear in JSON as unquoted numbers.
    numbers: Vec<String>,
}

impl Finder {
    /// Ignores values that are too short. Returns `None` if no value is left.
    pub(super) fn new<'v>(values: impl Iterator<Item = &'v str>) -> Option<Finder> {
        let (mut patterns, mut unquoted, mut numbers) = (Vec::new(), Vec::new(), Vec::new());
        for value in values.filter(|value| value.len() >= SECRET_BYTES_MIN) {
            patterns.push(value.to_owned());
            unquoted.push(DecodedText::of(value).bytes);
            for form in in_base64(value) {
                // `+` is the only escape that base64 can contain.
                unquoted.push(form.replace('+', " ").into_bytes());
                patterns.push(form);
            }
            if value.len() >= DIGITS_MIN && value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
                numbers.push(value.to_owned());
            }
        }
        unquoted.retain(|value| value.len() >= SECRET_BYTES_MIN);
        let has_space = unquoted.iter().any(|value| value.contains(&b' '));
        (!patterns.is_empty()).then(|| Finder {
            plain: Matcher::new(patterns.into_iter().map(String::into_bytes).collect()),
            unquoted: Matcher::new(unquoted),
            has_space,
            numbers,
        })
    }

    /// Returns the text with every secret replaced, or `None` if the text contains no secret.
    pub(super) fn redact(&self, text: &str) -> Option<String> {
        let mut redacted = String::new();
        let mut end = 0;
        for place in self.find(text) {
            redacted.push_str(&text[end..place.start]);
            redacted.push_str(HIDDEN);
            end = place.end;
        }
        (end > 0).then(|| redacted + &text[end..])
    }

    /// Redacts a JSON text and keeps it valid JSON. Parts that are not valid JSON are treated as plain text.
    pub(super) fn redact_json(&self, json: &str) -> Option<String> {
        if self.find(json).is_empty() {
            return None;
        }
        let (mut redacted, mut rest) = (String::new(), json);
        while let Some(first) = rest.chars().next() {
            let length = match first {
                '"' => end_of_string(rest),
                '-' | '0'..='9' => rest
                    .find(|c: char| !matches!(c, '-' | '+' | '.' | 'e' | 'E' | '0'..='9'))
                    .unwrap_or(rest.len()),
                _ => rest.find(|c: char| matches!(c, '"' | '-' | '0'..='9')).unwrap_or(rest.len()),
            };
            let (token, after) = rest.split_at(length);
            match first {
                '"' => match self.redact(&read_string(token)) {
                    Some(text) => redacted.push_str(&serde_json::Value::from(text).to_string()),
                    None => redacted.push_str(token),
                },
                _ if self.is_number(token) => redacted.push_str(&format!("\"{HIDDEN}\"")),
                _ => redacted.push_str(token),
            }
            rest = after;
        }
        Some(redacted)
    }

    fn is_number(&self, token: &str) -> bool {
        let number = token.trim_start_matches('-');
        let number = number.strip_suffix(".0").unwrap_or(number);
        self.numbers.iter().any(|value| value == number || value == token)
    }

    /// Returns the byte ranges of all secrets in the text, sorted and without overlaps.
    fn find(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = self.plain.find(text.as_bytes());
        let is_quoted = |byte| matches!(byte, b'\\' | b'%' | b'&') || (byte == b'+' && self.has_space);
        if text.bytes().any(is_quoted) {
            let unquoted = DecodedText::of(text);
            let places = self.unquoted.find(&unquoted.bytes).into_iter();
            // Keep only the matches that contain an escape, since the literal search above covers the rest.
            // Text without escapes could match a decoded secret without being the secret itself.
            found.extend(places.filter_map(|place| unquoted.place(text, place)));
        }
        found.sort_unstable_by_key(|place| place.start);
        found.dedup_by(|next, last| {
            let overlaps = next.start < last.end;
            if overlaps {
                last.end = last.end.max(next.end);
            }
            overlaps
        });
        found
    }
}

/// Finds patterns of at least four bytes. It is quick to build, because each change of a secret rebuilds it.
#[derive(Clone)]
struct Matcher {
    /// Sorted, so the patterns with the same first bytes are adjacent.
    patterns: Vec<Vec<u8>>,
    /// Says for each [`slot`] whether a pattern may begin with these bytes.
    beginnings: Vec<bool>,
    /// Rules out most texts faster than the table does.
    automaton: Option<AhoCorasick>,
}

impl Matcher {
    fn new(mut patterns: Vec<Vec<u8>>) -> Matcher {
        patterns.sort_unstable();
        patterns.dedup();
        let slots = (patterns.len() * 16).next_power_of_two();
        let mut beginnings = vec![false; slots];
        for pattern in &patterns {
            beginnings[slot(pattern, slots)] = true;
        }
        let is_small = patterns.iter().map(Vec::len).sum::<usize>() <= AUTOMATON_BYTES_MAX;
        let automaton = is_small.then(|| AhoCorasick::new(&patterns).ok()).flatten();
        Matcher { patterns, beginnings, automaton }
    }

    /// Returns all matches, including those that overlap.
    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        if self.automaton.as_ref().is_some_and(|automaton| !automaton.is_match(text)) {
            return found;
        }
        for (start, beginning) in text.windows(SECRET_BYTES_MIN).enumerate() {
            if self.beginnings[slot(beginning, self.beginnings.len())] {
                let first = self.patterns.partition_point(|pattern| pattern.as_slice() < beginning);
                let candidates =
                    self.patterns[first..].iter().take_while(|pattern| pattern.starts_with(beginning));
                let matches = candidates.filter(|pattern| text[start..].starts_with(pattern));
                found.extend(matches.map(|pattern| start..start + pattern.len()));
            }
        }
        found
    }
}

/// Hashes the first four bytes to a number below `slots`, which is a power of two.
fn slot(bytes: &[u8], slots: usize) -> usize {
    let word = u64::from(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]));
    (word.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize & (slots - 1)
}

/// Returns all base64 forms of a value. They cover the three possible alignments within a longer text, the
/// standard and URL-safe alphabets, and line wrapping.
fn in_base64(value: &str) -> Vec<String> {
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

/// A text whose escapes have been decoded. Examples are `\"` and `\u0022` in JSON, `%22` and `+` in URLs,
/// `&quot;` in XML, and `'\''` in shells.
struct DecodedText {
    bytes: Vec<u8>,
    /// The offset of each decoded byte in the original text. A final entry holds the length of the original
    /// text.
    starts: Vec<usize>,
}

impl DecodedText {
    fn of(text: &str) -> DecodedText {
        let mut unquoted =
            DecodedText { bytes: text.as_bytes().to_vec(), starts: (0..=text.len()).collect() };
        for _ in 0..NESTED_ESCAPES_MAX {
            if !unquoted.read_once() {
                break;
            }
        }
        unquoted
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
    fn place(&self, text: &str, place: Range<usize>) -> Option<Range<usize>> {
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

/// Decodes the escape sequence at the start of `text`. Returns the length of the sequence and the decoded
/// bytes, which are stored in `letter`.
fn decode_escape<'l>(text: &[u8], letter: &'l mut [u8; 4]) -> Option<(usize, &'l [u8])> {
    let number = |digits: &[u8], radix| {
        let digits = std::str::from_utf8(digits).ok().filter(|digits| !digits.starts_with('+'))?;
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

/// The length of the JSON string at the start of `text`.
fn end_of_string(text: &str) -> usize {
    let mut is_escaped = false;
    let end = text.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(text.len(), |end| end + 2)
}

/// Decodes a JSON string. A lone surrogate, which UTF-8 cannot represent, becomes U+FFFD.
fn read_string(token: &str) -> String {
    if let Ok(text) = serde_json::from_str(token) {
        return text;
    }
    let inside = token.strip_prefix('"').unwrap_or(token);
    let inside = inside.strip_suffix('"').unwrap_or(inside).as_bytes();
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

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWORD: &str = "pine\"app&le/7ä \\'x\n😀";

    fn finder(values: &[&str]) -> Finder {
        Finder::new(values.iter().copied()).expect("some values are long enough")
    }

    /// Checks that each text in `written` is redacted completely, and that the surrounding text is unchanged.
    fn check(value: &str, written: &[&str]) {
        for text in written {
            let line = format!("a {text}: b");
            assert_eq!(finder(&[value]).redact(&line).as_deref(), Some("a ***: b"), "{value} in {line}");
        }
    }

    #[test]
    fn a_secret_is_found_however_a_program_quotes_it() {
        let json = serde_json::Value::from(PASSWORD).to_string();
        let inside = &json[1..json.len() - 1];
        let twice = serde_json::Value::from(inside).to_string();
        check(
            PASSWORD,
            &[
                PASSWORD,
                inside,
                &twice[1..twice.len() - 1],
                r#"pine\"app\u0026le\/7\u00e4 \\\u0027x\n\ud83d\ude00"#,
                r"pine\u0022app&le/7\u{e4} \\\'x\n\u{1f600}",
                "pine%22app%26le%2F7%C3%A4+%5C%27x%0A%F0%9F%98%80",
                "pine%22app%26le%2f7%c3%a4%20%5c'x%0a%f0%9f%98%80",
                "pine&quot;app&amp;le/7ä \\&apos;x\n😀",
                "pine&#34;app&#x26;le/7&#228; \\&#x27;x&#10;&#x1F600;",
            ],
        );
        check("it's", &["it's", r"it'\''s", r"it\'s", "it&#39;s"]);
        check("a b+c%41", &["a+b%2Bc%2541", "a%20b+c%2541", "a b+c%41"]);
        check(r"C:\new\\x", &[r"C:\new\\x", r"C:\\new\\\\x", "C:%5Cnew%5C%5Cx"]);
    }

    #[test]
    fn a_secret_is_found_in_base64_wherever_it_begins() {
        let secret = "s3cret~~~?>pass";
        let finder = finder(&[secret]);
        for before in ["", "u", "us", "use", "user:"] {
            for after in ["", "1", "12"] {
                let standard = STANDARD_NO_PAD.encode(format!("{before}{secret}{after}"));
                for text in
                    [standard.replace('+', "-").replace('/', "_"), standard.replace('/', r"\/"), standard]
                {
                    let redacted = finder.redact(&text).expect(&text);
                    // A base64 character may stay unredacted only if it also encodes bits of the surrounding
                    // text.
                    let left = redacted.replacen("***", "", 1).len();
                    assert!(left <= (before.len() + after.len()) * 8 / 6 + 2, "{text}: {redacted}");
                }
            }
        }
        let key = "-----BEGIN KEY-----\n".repeat(18);
        let wrapped = STANDARD_NO_PAD.encode(&key).into_bytes();
        for line in wrapped.chunks(76) {
            let line = std::str::from_utf8(line).expect("ASCII");
            assert_eq!(super::tests::finder(&[&key]).redact(line).as_deref(), Some("***"));
        }
    }

    #[test]
    fn each_of_many_similar_secrets_is_found() {
        let values: Vec<String> = (0..1000).map(|number| format!("key-{number}")).collect();
        let finder = Finder::new(values.iter().map(String::as_str)).expect("the values are long enough");
        for value in values {
            assert_eq!(finder.redact(&format!("key-x {value}")).as_deref(), Some("key-x ***"));
        }
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        let finder = finder(&["1234", "8080", "abc", "%50%41%53%53", "hello+world", "net use"]);
        for text in [
            "123 abc hello world PASS 50% a\\b & c + d %4 \\u12 &; \\ud83d",
            "MTIz NDU2 MDgw",
            "C:\\net\\use",
            "",
        ] {
            assert_eq!(finder.redact(text), None, "{text}");
        }
        // The secret ends in `%E4`, which decodes to the first byte of a multi-byte character in the text.
        // The whole character must be redacted.
        assert_eq!(super::tests::finder(&["bcd%E4"]).redact("a%62cd䀀e").as_deref(), Some("a***e"));
        assert!(Finder::new(["abc"].into_iter()).is_none(), "it is too short");
    }

    #[test]
    fn a_redacted_result_is_valid_json() {
        let finder = finder(&["x/y&", "12345678", "8080", "pin", "k\"ey", "emoji", "0.987650"]);
        let check = |json: &str, expected: &str| {
            let redacted = finder.redact_json(json);
            assert_eq!(redacted.as_deref().unwrap_or(json), expected);
        };
        check(r#"{"a":"x\/y\u0026","n":1.50}"#, r#"{"a":"***","n":1.50}"#);
        check(r#"{"pin":12345678,"b":[-12345678.0, 123456789]}"#, r#"{"pin":"***","b":["***", 123456789]}"#);
        check(r#"{"port":8080,"text":"8080"}"#, r#"{"port":8080,"text":"***"}"#);
        check("0.987650", "\"***\"");
        check(r#"{"k\"ey":{"k\u0022ey ":null}}"#, r#"{"***":{"*** ":null}}"#);
        check(
            r#"{"a":"\ud83d an emoji\n","b":"\ud83d"}"#,
            "{\"a\":\"\u{fffd} an ***\\n\",\"b\":\"\\ud83d\"}",
        );
        check(r#"{"a":"an emoji"#, r#"{"a":"an ***""#);
    }
}
