//! The forms in which a secret or a masked value can appear in a text. The rules and the redactor of logs share them.
//! Stored events depend on these forms, so a change needs a new version of the rules.

#![no_std]
extern crate alloc;

mod decode;
mod finder;
mod json;
mod words;

use alloc::{borrow::ToOwned, string::String, vec, vec::Vec};

pub use self::decode::{DecodedText, ESC, colour_codes, read_string};
pub use self::finder::MaskFinder;
pub use self::json::end_of_string;
pub use self::words::Words;

/// Secrets shorter than this are not redacted, because they would match ordinary text.
pub const SECRET_BYTES_MIN: usize = 4;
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
/// The limit for a part of a secret that is often not confidential.
const PART_BYTES_MIN: usize = 8;

/// A text that reveals a value, or a part of it.
pub struct Form {
    pub text: String,
    /// False for a line of the value, and for a field that is no credential.
    pub is_whole: bool,
}

/// The bytes to search for, to find one form.
pub struct Encodings {
    /// For a text as it is.
    pub plain: Vec<Vec<u8>>,
    /// For a text whose escapes are [decoded](DecodedText::unescaped).
    pub decoded: Vec<Vec<u8>>,
}

/// The forms of a stored secret. Hiding one changes the results of steps, so short parts are left out.
pub fn of_secret(value: &str) -> Vec<Form> {
    let is_long = |form: &Form| form.is_whole || form.text.len() >= PART_BYTES_MIN;
    forms(value).into_iter().filter(is_long).collect()
}

/// The forms of a value of `::add-mask::`. Each of them counts as a whole secret. [`Words`] has the short values.
pub fn of_mask(value: &str) -> Vec<String> {
    let mut texts: Vec<String> = forms(value).into_iter().map(|form| form.text).collect();
    texts.sort_unstable();
    texts.dedup();
    texts
}

fn forms(value: &str) -> Vec<Form> {
    // A value that came from a file often ends in a line break, which programs strip before use.
    let value = value.trim_matches(['\r', '\n']);
    let parsed = as_parsed(value.trim());
    let mut forms = vec![
        Form { text: value.to_owned(), is_whole: true },
        Form { is_whole: parsed.len() >= PART_BYTES_MIN, text: parsed },
    ];
    for token in json::values_in(value).filter(|token| !token.is_literal()) {
        let is_whole = token.is_string() && is_credential(token.field);
        forms.push(Form { text: token.content().trim().to_owned(), is_whole });
    }
    let lines = forms.iter().filter(|form| form.text.contains(['\r', '\n']));
    let lines = lines.flat_map(|form| form.text.split(['\r', '\n']));
    let lines: Vec<Form> = lines.map(|line| Form { text: line.trim().to_owned(), is_whole: false }).collect();
    forms.extend(lines);
    forms.retain(|form| form.text.len() >= SECRET_BYTES_MIN);
    forms
}

/// Reading an output removes the white space of JSON and the quotes of a string. It also takes the padding of base64
/// for the `=` after a name.
fn as_parsed(value: &str) -> String {
    match json::tokens(value).next() {
        Some(token) if token.is_string() && token.text == value => token.content(),
        _ => json::compact(value).unwrap_or_else(|| value.trim_end_matches('=').to_owned()),
    }
}

fn is_credential(field: &str) -> bool {
    let name = read_string(field).to_ascii_lowercase();
    let forms = [name.as_str(), name.trim_end_matches('s')];
    CREDENTIAL_NAMES.iter().any(|word| forms.iter().any(|form| form.ends_with(word)))
}

impl Encodings {
    pub fn of(text: &str) -> Encodings {
        let mut plain = vec![text.as_bytes().to_vec()];
        let mut decoded = vec![DecodedText::of(text).unescaped().bytes];
        for form in in_base64(text) {
            // `+` is the only escape that base64 can contain.
            decoded.push(form.replace('+', " ").into_bytes());
            plain.push(form.into_bytes());
        }
        Encodings { plain, decoded }
    }
}

/// Returns all base64 forms of a value. They cover the three possible alignments within a longer text, the
/// standard and URL-safe alphabets, and line wrapping.
fn in_base64(value: &str) -> Vec<String> {
    let whole = base64(value.as_bytes());
    let mut forms = vec![whole.clone()];
    for before in 0..3 {
        let text = base64(&[&[0; 3][..before], value.as_bytes()].concat());
        // Drop the base64 characters at both ends that depend on the surrounding bytes.
        let (start, end) = ((before * 8).div_ceil(6), (before + value.len()) * 8 / 6);
        forms.extend(text.get(start..end).map(String::from));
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

/// Uses the standard alphabet, without padding.
fn base64(bytes: &[u8]) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let byte = |at: usize| usize::from(chunk.get(at).copied().unwrap_or_default());
        let bits = (byte(0) << 16) | (byte(1) << 8) | byte(2);
        let sextets = [bits >> 18, bits >> 12, bits >> 6, bits];
        text.extend(sextets[..=chunk.len()].iter().map(|sextet| char::from(LETTERS[*sextet & 63])));
    }
    text
}
