//! Decodes files and request bodies: UTF-8, UTF-16 or UTF-32, with or without a byte-order mark.

use std::{
    borrow::Cow,
    io::{self, BufRead, Cursor, Read},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

/// The first `length_max` characters of a text, followed by `…` if it has more.
pub(crate) fn shortened(text: &str, length_max: usize) -> String {
    match text.char_indices().nth(length_max) {
        Some((end, _)) => format!("{}…", text[..end].trim_end()),
        None => text.to_owned(),
    }
}

/// Bytes that cannot be decoded, with their position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {detail}")]
pub struct NotText {
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// The problem and its solution.
    pub detail: String,
}

impl NotText {
    /// An error at the position right after `text`.
    fn after(text: &str, wrong: &str) -> NotText {
        let line = text.matches('\n').count() + 1;
        let column = text.rsplit('\n').next().unwrap_or(text).chars().count() + 1;
        let narrow = |number| u32::try_from(number).unwrap_or(u32::MAX);
        let detail = format!("{wrong}: save the text as UTF-8");
        NotText { line: narrow(line), column: narrow(column), detail }
    }
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
    Utf32(fn([u8; 4]) -> u32),
}

/// Decodes bytes as text and removes any byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (encoding, mark) = encoding_of(bytes);
    let bytes = &bytes[mark..];
    match encoding {
        Encoding::Utf8 => utf8(bytes).map(Cow::Borrowed),
        Encoding::Utf16(read) => utf16(bytes, read).map(Cow::Owned),
        Encoding::Utf32(read) => utf32(bytes, read).map(Cow::Owned),
    }
}

/// Whether a file argument stands for stdin or stdout.
pub fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns stdin to the first caller. A second one would silently read nothing.
pub fn take_stdin() -> io::Result<io::Stdin> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    match IS_TAKEN.swap(true, Ordering::Relaxed) {
        true => Err(io::Error::other("stdin can be read only once: name a file for the other argument")),
        false => Ok(io::stdin()),
    }
}

/// Reads a file that the user has named; `-` is stdin.
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    if !is_dash(path) {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    take_stdin()?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Like [`read_bytes`], and decodes the text.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(path)?;
    Ok(decode(&bytes).map_err(io::Error::other)?.into_owned())
}

/// Opens a long text for reading line by line. UTF-8 is streamed; other encodings are loaded into memory.
pub fn stream(mut source: Box<dyn BufRead>) -> io::Result<Box<dyn BufRead>> {
    let (encoding, mark) = encoding_of(source.fill_buf()?);
    if matches!(encoding, Encoding::Utf8) {
        source.consume(mark);
        return Ok(source);
    }
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes)?;
    let text = decode(&bytes).map_err(io::Error::other)?.into_owned();
    Ok(Box::new(Cursor::new(text)))
}

/// Detects the encoding from the first bytes, as section 5.2 of YAML 1.2 specifies. Also returns the length
/// of the byte-order mark. Without a mark, the text must start with an ASCII character.
fn encoding_of(bytes: &[u8]) -> (Encoding, usize) {
    match bytes {
        [0, 0, 0xFE, 0xFF, ..] => (Encoding::Utf32(u32::from_be_bytes), 4),
        [0xFF, 0xFE, 0, 0, ..] => (Encoding::Utf32(u32::from_le_bytes), 4),
        [0, 0, 0, _, ..] => (Encoding::Utf32(u32::from_be_bytes), 0),
        [_, 0, 0, 0, ..] => (Encoding::Utf32(u32::from_le_bytes), 0),
        [0xFE, 0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
        [0xFF, 0xFE, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
        [0, _, ..] => (Encoding::Utf16(u16::from_be_bytes), 0),
        [_, 0, ..] => (Encoding::Utf16(u16::from_le_bytes), 0),
        [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
        _ => (Encoding::Utf8, 0),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, NotText> {
    std::str::from_utf8(bytes).map_err(|error| {
        let (good, bad) = bytes.split_at(error.valid_up_to());
        let good = std::str::from_utf8(good).unwrap_or_default();
        NotText::after(good, &format!("the byte 0x{:02X} is not UTF-8", bad[0]))
    })
}

fn utf16(bytes: &[u8], read: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(units.len());
    for next in char::decode_utf16(units.iter().map(|unit| read(*unit))) {
        match next {
            Ok(next) => text.push(next),
            Err(half) => {
                let wrong = format!("0x{:04X} is half a character of UTF-16", half.unpaired_surrogate());
                return Err(NotText::after(&text, &wrong));
            }
        }
    }
    whole(text, rest, "UTF-16")
}

fn utf32(bytes: &[u8], read: fn([u8; 4]) -> u32) -> Result<String, NotText> {
    let (units, rest) = bytes.as_chunks::<4>();
    let mut text = String::with_capacity(units.len());
    for unit in units.iter().map(|unit| read(*unit)) {
        match char::from_u32(unit) {
            Some(next) => text.push(next),
            None => return Err(NotText::after(&text, &format!("0x{unit:08X} is not a character of UTF-32"))),
        }
    }
    whole(text, rest, "UTF-32")
}

fn whole(text: String, rest: &[u8], encoding: &str) -> Result<String, NotText> {
    match rest {
        [] => Ok(text),
        _ => Err(NotText::after(&text, &format!("the last character of this {encoding} text is cut"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Größe 🚀\n";

    fn utf16_of(text: &str, write: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(write).collect()
    }

    fn utf32_of(text: &str, write: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().flat_map(|next| write(next.into())).collect()
    }

    #[test]
    fn a_text_is_read_in_every_unicode_encoding_with_and_without_a_mark() {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}{TEXT}");
            for bytes in [
                text.clone().into_bytes(),
                utf16_of(&text, u16::to_le_bytes),
                utf16_of(&text, u16::to_be_bytes),
                utf32_of(&text, u32::to_le_bytes),
                utf32_of(&text, u32::to_be_bytes),
            ] {
                assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{bytes:?}");
                let lines =
                    stream(Box::new(Cursor::new(bytes.clone()))).expect("the input can be read").lines();
                assert_eq!(lines.map_while(Result::ok).collect::<Vec<_>>(), [TEXT.trim_end()], "{bytes:?}");
            }
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert_eq!(decode(b"1").as_deref(), Ok("1"));
    }

    fn check(bytes: &[u8], line: u32, column: u32, words: &str) {
        let error = decode(bytes).expect_err("the bytes are not text");
        assert_eq!((error.line, error.column), (line, column), "{error}");
        assert_eq!(error.detail, format!("{words}: save the text as UTF-8"));
    }

    #[test]
    fn text_that_is_not_unicode_is_rejected_with_its_position() {
        check(b"name: x\nrun: Z\xfcrich", 2, 7, "the byte 0xFC is not UTF-8");
        check(b"\xc3\xa9\xe2\x82", 1, 2, "the byte 0xE2 is not UTF-8");
        check(b"a\0\n\0\x00\xd8b\0", 2, 1, "0xD800 is half a character of UTF-16");
        check(b"a\0b\0c", 1, 3, "the last character of this UTF-16 text is cut");
        check(b"a\0\0\0\0\0\x11\0", 1, 2, "0x00110000 is not a character of UTF-32");
    }
}
