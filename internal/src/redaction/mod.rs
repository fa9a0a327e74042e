//! Finds secrets and tokens in text, even if a program has encoded or coloured them. Nodes and the built-in
//! actions apply it before they cut a text. It is no part of the client library's interface. See decision 050.

mod patterns;
mod screen;
#[cfg(test)]
mod tests;
mod wrapped;

use std::{collections::BTreeSet, fmt, ops::Range};

use orc_api::credential;
use orc_secret_forms::{DecodedText, ESC, Encodings, Form, colour_codes, of_mask, of_secret, read_string};
use serde::de::IgnoredAny;

pub use orc_secret_forms::{MaskFinder, SECRET_BYTES_MIN, Words};
use patterns::{Matcher, PIECE_BYTES, Pattern, rewritten};
pub use screen::ScreenRedactor;
pub use wrapped::without_token_lines;

/// Marks the place at which a log line or an error message was cut.
pub const CUT_MARK: &str = "…";
/// The text that replaces a secret.
const HIDDEN: &str = "***";
/// Follows the words "the secret" in the notice about a masked value.
pub const MASK_NAME: &str = "of `add-mask`";
/// The id of every key that signs identity tokens begins with this text.
pub const SIGNING_KEY_PREFIX: &str = "orc-id-";
/// `{"kid":"` and [`SIGNING_KEY_PREFIX`] in base64, and that text in base64 again, at each of the three offsets.
const IDENTITY_TOKEN_STARTS: [&str; 4] = [
    "eyJraWQiOiJvcmMtaWQt",
    "ZXlKcmFXUWlPaUp2Y21NdGFX",
    "eUpyYVdRaU9pSnZjbU10YVdR",
    "SnJhV1FpT2lKdmNtTXRhV1F0",
];
/// The length of an identity token's signature. A shorter text is no complete token.
const SIGNATURE_BYTES: usize = 342;
/// The minimum number of digits for a number to be redacted. Shorter numbers are likely to be harmless values
/// such as ports and years.
const DIGITS_MIN: usize = 6;
/// How many times longer a secret can get if each character has its own colour codes.
const GROWTH_MAX: usize = 64;
/// A patch is searched in parts of this size, because decoding takes many times the memory of a text.
const WINDOW_BYTES: usize = 1 << 20;

/// The part of a secret that a text contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The complete value, or a credential within a JSON value.
    Whole,
    /// One line of a multi-line value, or another field of a JSON value. Such a part is often not confidential.
    Line,
    /// The first or last bytes of a value or line, so close to a cut that the rest does not fit.
    Piece,
}

/// The sides on which a text may lack a part of a secret.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cuts {
    /// Whether the beginning may be missing.
    pub start: bool,
    /// Whether the end may be missing.
    pub end: End,
}

/// How a text ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum End {
    /// Nothing is missing.
    #[default]
    Complete,
    /// The end was cut off.
    Cut,
    /// The end may be missing. Such texts are common, so a piece needs more evidence.
    Open,
    /// A program is still writing, above the status lines of its screen.
    Growing,
}

/// Decides by a secret's name whether to hide a part of it. Tokens are always hidden.
pub type Wanted<'w> = &'w dyn Fn(&str, Part) -> bool;

/// Searches texts for tokens, and for a set of named secrets.
#[derive(Default)]
pub struct Redactor {
    names: Vec<String>,
    /// Matches the values, both literally and in base64.
    plain: Matcher,
    /// Matches the values in a text whose escapes are decoded. Escapes within the values are decoded as well.
    unquoted: Matcher,
    /// The whole values, each with the index of its name.
    values: BTreeSet<(usize, String)>,
    /// Whether any value contains a space, which URLs may encode as `+`.
    has_space: bool,
    /// The values that could appear in JSON as unquoted numbers.
    numbers: BTreeSet<String>,
    value_bytes_max: usize,
    /// The short masked values. They have the last of the names.
    words: Words,
}

/// A text in which at least one secret was replaced.
#[derive(Debug, Default)]
pub struct Redacted {
    /// The text without the secrets.
    pub text: String,
    /// `None` stands for a token.
    names: BTreeSet<Option<String>>,
}

/// An occurrence of a secret.
struct Found {
    place: Range<usize>,
    /// The index of the secret's name, or `None` for a token.
    secret: Option<usize>,
}

impl Redactor {
    /// Takes pairs of a name and a value. Ignores values that are too short.
    pub fn new<'s>(secrets: impl IntoIterator<Item = (&'s str, &'s str)>) -> Redactor {
        let mut redactor = Redactor::default();
        let (mut plain, mut unquoted) = (Vec::<Pattern>::new(), Vec::<Pattern>::new());
        // A secret that came from a file often ends in a line break, which programs strip before use.
        let secrets = secrets.into_iter().map(|(name, value)| (name, value.trim_matches(['\r', '\n'])));
        for (secret, (name, value)) in
            secrets.filter(|(_, value)| value.len() >= SECRET_BYTES_MIN).enumerate()
        {
            redactor.names.push(name.to_owned());
            redactor.value_bytes_max = redactor.value_bytes_max.max(value.len());
            if value.len() >= DIGITS_MIN && value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
                redactor.numbers.insert(value.to_owned());
            }
            for Form { text, is_whole } in of_secret(value).into_iter().chain(rewritten(value)) {
                let part = if is_whole { Part::Whole } else { Part::Line };
                let pattern = |bytes| Pattern { bytes, secret, part };
                let encodings = Encodings::of(&text);
                plain.extend(encodings.plain.into_iter().map(pattern));
                unquoted.extend(encodings.decoded.into_iter().map(pattern));
                redactor.values.extend(is_whole.then_some((secret, text)));
            }
        }
        redactor.has_space = unquoted.iter().any(|pattern| pattern.bytes.contains(&b' '));
        Redactor { plain: Matcher::new(plain), unquoted: Matcher::new(unquoted), ..redactor }
    }

    /// Like [`Redactor::new`], but it also finds each form of the values of `::add-mask::`, however short they are.
    #[must_use]
    pub fn with_masks(secrets: &[(String, String)], masks: &[String]) -> Redactor {
        let forms: Vec<String> = masks.iter().map(String::as_str).flat_map(of_mask).collect();
        let secrets = secrets.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut redactor = Redactor::new(secrets.chain(forms.iter().map(|form| (MASK_NAME, form.as_str()))));
        redactor.words = Words::of(masks.iter().map(String::as_str));
        if !redactor.words.is_empty() {
            redactor.names.push(MASK_NAME.to_owned());
        }
        redactor
    }

    /// How many bytes beyond a cut the reader of a stream must keep, to see all of a secret that spans the cut.
    #[must_use]
    pub fn margin_bytes(&self) -> usize {
        (self.value_bytes_max * GROWTH_MAX).clamp(16 << 10, 1 << 20)
    }

    /// Returns `None` if the text contains no wanted secret.
    pub fn redact(&self, text: &str, wanted: Wanted<'_>) -> Option<Redacted> {
        self.replace(text, self.find(text, Cuts::default(), wanted))
    }

    /// Like [`Redactor::redact`], but it also hides each [`Part::Piece`] at the `cuts`.
    pub fn redact_excerpt(&self, text: &str, cuts: Cuts, wanted: Wanted<'_>) -> Option<Redacted> {
        self.replace(text, self.find(text, cuts, wanted))
    }

    /// Redacts a log line or an error message. It also hides the pieces on both sides of each [`CUT_MARK`].
    pub fn redact_message(&self, text: &str, end: End, wanted: Wanted<'_>) -> Option<Redacted> {
        let unmarked = text.strip_suffix(CUT_MARK).filter(|_| end == End::Cut).unwrap_or(text);
        let (mut found, mut offset) = (self.find(unmarked, Cuts { start: false, end }, wanted), 0);
        for excerpt in unmarked.split(CUT_MARK) {
            if (PIECE_BYTES..unmarked.len()).contains(&excerpt.len()) {
                let end = if offset + excerpt.len() < unmarked.len() { End::Open } else { End::Complete };
                for Found { place, secret } in self.find(excerpt, Cuts { start: offset > 0, end }, wanted) {
                    found.push(Found { place: offset + place.start..offset + place.end, secret });
                }
            }
            offset += excerpt.len() + CUT_MARK.len();
        }
        found.sort_unstable_by_key(|one| one.place.start);
        self.replace(text, found)
    }

    /// Redacts a JSON text and keeps it valid JSON.
    pub fn redact_json(&self, json: &str, wanted: Wanted<'_>) -> Option<Redacted> {
        let found = self.find(json, Cuts::default(), wanted);
        if found.is_empty() {
            return None;
        }
        let (mut redacted, mut rest) = (Redacted::default(), json);
        while let Some(first) = rest.chars().next() {
            if let Some(Found { place, secret }) = document_at(json, json.len() - rest.len(), &found) {
                // Variables and the messages of agents must stay objects.
                redacted.text.push_str(if place.start == 0 { r#"{"***":"***"}"# } else { r#""***""# });
                redacted.names.insert(secret.map(|secret| self.names[secret].clone()));
                rest = &json[place.end..];
                continue;
            }
            let (token, after) = rest.split_at(crate::json_text::token_length(rest));
            let changed = match first {
                '"' => self.redact(&read_string(token), wanted),
                _ => self.secret_number(token).and_then(|number| self.redact(number, wanted)),
            };
            match changed {
                Some(Redacted { text, names }) => {
                    redacted.text.push_str(&serde_json::Value::from(text).to_string());
                    redacted.names.extend(names);
                }
                None => redacted.text.push_str(token),
            }
            rest = after;
        }
        (!redacted.names.is_empty()).then_some(redacted)
    }

    /// Returns the text from `start` on, without the rest of a secret that begins before `start`.
    #[must_use]
    pub fn tail<'t>(&self, text: &'t str, mut start: usize) -> &'t str {
        let near = &text[..text.floor_char_boundary(start + self.margin_bytes())];
        for Found { place, .. } in self.find(near, Cuts::default(), &|_, _| true) {
            if place.start < start {
                start = start.max(place.end);
            }
        }
        &text[text.ceil_char_boundary(start)..]
    }

    fn secret_number<'t>(&self, token: &'t str) -> Option<&'t str> {
        let number = token.trim_start_matches('-');
        [token, number.strip_suffix(".0").unwrap_or(number)]
            .into_iter()
            .find(|form| self.numbers.contains(*form))
    }

    /// Returns the occurrences in the order of their starts. They may overlap.
    fn find(&self, text: &str, cuts: Cuts, wanted: Wanted<'_>) -> Vec<Found> {
        let is_cut = cuts.end != End::Complete;
        let search = |matcher: &Matcher, bytes: &[u8]| {
            matcher.find(bytes, cuts, &|secret, part| wanted(&self.names[secret], part))
        };
        let mut found = search(&self.plain, text.as_bytes());
        found.extend(tokens(text, 0, is_cut));
        found.extend(self.find_wrapped(text, wanted));
        let words = self.words.find(text).into_iter();
        found.extend(words.map(|(place, _)| Found { place, secret: Some(self.names.len() - 1) }));
        let mut search_decoded = |matcher: &Matcher, decoded: &DecodedText| {
            let mut inside = search(matcher, &decoded.bytes);
            inside.extend(tokens_in_bytes(&decoded.bytes, is_cut));
            // Keep only the matches that needed decoding, since the literal search covers the rest. Text
            // without escapes could match a decoded secret without being the secret itself.
            let original =
                |one: Found| Some(Found { place: decoded.place(text, one.place)?, secret: one.secret });
            found.extend(inside.into_iter().filter_map(original));
        };
        let colourless = text.contains(char::from(ESC)).then(|| DecodedText::of(text).without_colours());
        if let Some(colourless) = &colourless {
            search_decoded(&self.plain, colourless);
        }
        if self.has_escapes(text) {
            // A colour code can split an escape, and can be escaped itself. A terminal's link can hold a secret.
            for decoded in colourless.into_iter().chain([DecodedText::of(text)]).map(DecodedText::unescaped) {
                search_decoded(&self.unquoted, &decoded);
                if decoded.bytes.contains(&ESC) {
                    search_decoded(&self.unquoted, &decoded.without_colours().unescaped());
                }
            }
        }
        found.sort_unstable_by_key(|one| one.place.start);
        found
    }

    /// Searches base64 of several lines. In a log, each line is a text of its own, and has only a piece.
    fn find_wrapped(&self, text: &str, wanted: Wanted<'_>) -> Vec<Found> {
        let wanted = |secret: usize, part: Part| wanted(&self.names[secret], part);
        let mut found = Vec::new();
        for block in wrapped::blocks(text) {
            let secrets = self.plain.find(&block.bytes, Cuts::default(), &wanted);
            // Binary data has a shorter value by chance.
            let is_text = str::from_utf8(&block.bytes).is_ok();
            let secrets = secrets.into_iter().filter(|one| is_text || one.place.len() >= PIECE_BYTES);
            for Found { place, secret } in secrets.chain(tokens_in_bytes(&block.bytes, false)) {
                found.extend(block.places(place).map(|place| Found { place, secret }));
            }
        }
        if !self.values.is_empty()
            && let Some(line) = wrapped::Line::at_end_of(text)
            && let Some((secret, _)) = self.values.iter().find(|(secret, value)| {
                wanted(*secret, Part::Piece) && wanted(*secret, Part::Line) && line.has_piece_of(value)
            })
        {
            found.push(Found { place: line.place, secret: Some(*secret) });
        }
        found
    }

    fn has_escapes(&self, text: &str) -> bool {
        if self.names.is_empty() {
            // No character of a token needs an escape, but JSON escapes the colour codes between them.
            return text.contains('\\') && text.contains("\\u001");
        }
        ['\\', '%', '&'].into_iter().chain(self.has_space.then_some('+')).any(|sign| text.contains(sign))
    }

    fn replace(&self, text: &str, found: Vec<Found>) -> Option<Redacted> {
        let (mut redacted, mut end) = (Redacted::default(), 0);
        for Found { place, secret } in found {
            if place.start >= end {
                redacted.text.extend([&text[end..place.start], HIDDEN]);
                end = place.start;
            }
            if place.end > end {
                // The rest of the line keeps its colours.
                redacted.text.extend(colour_codes(&text[end..place.end]).next_back());
                end = place.end;
            }
            redacted.names.insert(secret.map(|secret| self.names[secret].clone()));
        }
        (end > 0).then(|| Redacted { text: redacted.text + &text[end..], names: redacted.names })
    }
}

impl fmt::Debug for Redactor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(&self.names).finish()
    }
}

impl Redacted {
    /// The log line that reports the change. `place` names a value that later steps can read.
    #[must_use]
    pub fn notice(&self, place: &str) -> String {
        let describe = |name: &Option<String>| {
            name.as_ref().map_or("a token".to_owned(), |name| format!("the secret {name}"))
        };
        let secrets: Vec<String> = self.names.iter().map(describe).collect();
        format!("{place} contained {}, so later steps read {HIDDEN} there", secrets.join(" and "))
    }
}

/// Takes pairs of a name and a value, and returns the name of a value that the added lines have in any encoding.
pub fn secret_in_patch<'s>(
    patch: &[u8],
    secrets: impl Iterator<Item = (&'s str, &'s str)>,
) -> Option<String> {
    // A shorter value would be found in ordinary code.
    let redactor = Redactor::new(secrets.filter(|(_, value)| value.len() >= PIECE_BYTES));
    let patch = String::from_utf8_lossy(patch);
    let added: String = patch.split_inclusive('\n').filter_map(|line| line.strip_prefix('+')).collect();
    let has_token = |text: &str| identity_tokens(text).any(|place| place.len() > SIGNATURE_BYTES);
    if has_token(&added)
        || wrapped::blocks(&added).iter().any(|block| has_token(&String::from_utf8_lossy(&block.bytes)))
    {
        return Some(orc_api::ID_TOKEN_SECRET.to_owned());
    }
    if redactor.names.is_empty() {
        return None;
    }
    let mut found = (0..added.len()).step_by(WINDOW_BYTES).flat_map(|start| {
        let end = added.floor_char_boundary(start + WINDOW_BYTES + redactor.margin_bytes());
        redactor.find(&added[added.floor_char_boundary(start)..end], Cuts::default(), &|_, part| {
            part == Part::Whole
        })
    });
    // A project's tests may have a text in the form of a token, which has no name here.
    found.find_map(|one| one.secret).map(|secret| redactor.names[secret].clone())
}

/// Returns the occurrence at `start` if it is a whole object or array of `json`.
fn document_at<'f>(json: &str, start: usize, found: &'f [Found]) -> Option<&'f Found> {
    if !json[start..].starts_with(['{', '[']) {
        return None;
    }
    let later = &found[found.partition_point(|one| one.place.start < start)..];
    let mut here = later.iter().take_while(|one| one.place.start == start);
    here.find(|one| serde_json::from_str::<IgnoredAny>(&json[one.place.clone()]).is_ok())
}

fn tokens_in_bytes(bytes: &[u8], is_cut: bool) -> Vec<Found> {
    let (mut found, mut offset) = (Vec::new(), 0);
    for chunk in bytes.utf8_chunks() {
        if chunk.valid().len() >= PIECE_BYTES {
            found.extend(tokens(chunk.valid(), offset, is_cut && chunk.invalid().is_empty()));
        }
        offset += chunk.valid().len() + chunk.invalid().len();
    }
    found
}

/// Finds the credentials of `orc` in a text that begins at `offset`.
fn tokens(text: &str, offset: usize, is_cut: bool) -> Vec<Found> {
    // This test is several times faster than the search for positions.
    if !text.contains("orc") && !IDENTITY_TOKEN_STARTS.iter().any(|start| text.contains(start)) {
        return Vec::new();
    }
    let begun = is_cut.then(|| credential::begun_at_end(text)).flatten();
    let places = credential::find(text)
        .chain(identity_tokens(text))
        .chain(begun.filter(|place| place.len() >= PIECE_BYTES));
    places.map(|place| Found { place: offset + place.start..offset + place.end, secret: None }).collect()
}

/// No node stores an identity token, so only its header tells it from other text.
fn identity_tokens(text: &str) -> impl Iterator<Item = Range<usize>> {
    IDENTITY_TOKEN_STARTS.into_iter().flat_map(move |header| {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = end + text[end..].find(header)?;
            end = start
                + text[start..].split(|letter| !is_in_token(letter)).next()?.trim_end_matches('.').len();
            Some(start..end)
        })
    })
}

fn is_in_token(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_.".contains(letter)
}
