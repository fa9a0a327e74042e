//! The text of credentials: a prefix such as `orct_`, a body in base 62, and six characters of CRC32C. The
//! checksum lets programs recognize a credential, or a mistyped one, without asking the cluster.

use std::{fmt, ops::Range};

/// The number of characters at the start of a body that identify the credential. They are not secret.
pub const ID_LENGTH: usize = 10;
/// The number of random characters that follow the id.
pub const SECRET_LENGTH: usize = 32;
/// The digits of base 62.
pub const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

const PREFIX_LENGTH: usize = 5;
const CHECKSUM_LENGTH: usize = 6;
const LENGTH_MIN: usize = PREFIX_LENGTH + ID_LENGTH + SECRET_LENGTH + CHECKSUM_LENGTH;
const LENGTH_MAX: usize = 256;

/// The kind of a credential, which its prefix shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// `orct_`: the token of a person, program or worker.
    Token,
    /// `orcs_`: a browser session.
    Session,
    /// `orck_`: the credential of a running task.
    Task,
    /// `orcj_`: the invitation of a node.
    Invitation,
    /// `orcl_`: the local key of a node.
    Local,
}

impl Kind {
    const ALL: [Kind; 5] = [Kind::Token, Kind::Session, Kind::Task, Kind::Invitation, Kind::Local];

    /// The first five characters of a credential of this kind.
    #[must_use]
    pub fn prefix(self) -> &'static str {
        match self {
            Kind::Token => "orct_",
            Kind::Session => "orcs_",
            Kind::Task => "orck_",
            Kind::Invitation => "orcj_",
            Kind::Local => "orcl_",
        }
    }

    fn of(text: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| text.starts_with(kind.prefix()))
    }
}

/// A well-formed credential. Only the cluster knows whether it is valid.
#[derive(Clone, Copy)]
pub struct Credential<'a> {
    kind: Kind,
    text: &'a str,
}

impl<'a> Credential<'a> {
    /// Returns `None` if the prefix, length, characters or checksum are wrong.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let kind = Kind::of(text)?;
        if !(LENGTH_MIN..=LENGTH_MAX).contains(&text.len()) || word_length(text) != text.len() {
            return None;
        }
        let (checked, checksum) = text.split_at(text.len() - CHECKSUM_LENGTH);
        (decode(checksum)? == u128::from(crc32c::crc32c(checked.as_bytes()))).then_some(Self { kind, text })
    }

    /// The kind of the credential.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The first ten characters of the body.
    #[must_use]
    pub fn id(&self) -> &'a str {
        &self.body()[..ID_LENGTH]
    }

    /// The characters between prefix and checksum, including the secret.
    #[must_use]
    pub fn body(&self) -> &'a str {
        &self.text[PREFIX_LENGTH..self.text.len() - CHECKSUM_LENGTH]
    }

    /// The characters of the body after id and secret. An invitation names its cluster's key there.
    #[must_use]
    pub fn suffix(&self) -> &'a str {
        &self.body()[ID_LENGTH + SECRET_LENGTH..]
    }
}

impl fmt::Debug for Credential<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}***", self.kind.prefix(), self.id())
    }
}

/// Adds prefix and checksum to a body, which must consist of 42 to 245 letters and digits.
#[must_use]
pub fn compose(kind: Kind, body: &str) -> String {
    let text = [kind.prefix(), body].concat();
    let checksum = encode(crc32c::crc32c(text.as_bytes()).into(), CHECKSUM_LENGTH);
    text + &checksum
}

/// Writes the lowest `length` digits of a number in base 62. A `u64` needs 11 digits, and a `u128` 22.
#[must_use]
pub fn encode(mut number: u128, length: usize) -> String {
    let mut digits = vec![b'0'; length];
    for digit in digits.iter_mut().rev() {
        *digit = DIGITS[(number % 62) as usize];
        number /= 62;
    }
    digits.into_iter().map(char::from).collect()
}

/// Reads a number in base 62. Returns `None` if it has other characters or is too large.
#[must_use]
pub fn decode(digits: &str) -> Option<u128> {
    digits.bytes().try_fold(0_u128, |number, digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'A'..=b'Z' => digit - b'A' + 10,
            b'a'..=b'z' => digit - b'a' + 36,
            _ => return None,
        };
        number.checked_mul(62)?.checked_add(value.into())
    })
}

/// Finds the byte ranges that match `orc[tskjl]_[0-9A-Za-z]{48,}`, in order and without overlaps. The
/// checksum is ignored, because a credential that runs into other letters is still a secret.
pub fn find(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut covered = 0;
    text.match_indices("orc").filter_map(move |(start, _)| {
        Kind::of(&text[start..])?;
        let end = start + Some(word_length(&text[start..])).filter(|length| *length >= LENGTH_MIN)?;
        Some(start.max(std::mem::replace(&mut covered, end))..end)
    })
}

/// Finds the beginning of a credential that reaches to the end of the text.
#[doc(hidden)]
pub fn begun_at_end(text: &str) -> Option<Range<usize>> {
    let start = text.trim_end_matches(|letter: char| letter.is_ascii_alphanumeric()).len();
    let start = start.checked_sub(PREFIX_LENGTH)?;
    Kind::of(text.get(start..)?).map(|_| start..text.len())
}

/// The length of the prefix that `text` starts with, plus the letters and digits after it.
fn word_length(text: &str) -> usize {
    PREFIX_LENGTH + text.bytes().skip(PREFIX_LENGTH).take_while(u8::is_ascii_alphanumeric).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(kind: Kind) -> String {
        compose(kind, &format!("0123456789{}", "s".repeat(SECRET_LENGTH)))
    }

    #[test]
    fn a_credential_shows_its_kind_and_id_but_not_its_secret() {
        for kind in Kind::ALL {
            let text = sample(kind);
            let parsed = Credential::parse(&text).expect("a credential");
            assert_eq!((parsed.kind(), parsed.id(), parsed.suffix()), (kind, "0123456789", ""));
            assert!(!format!("{parsed:?}").contains("ss"));
        }
    }

    #[test]
    fn a_mistyped_or_truncated_credential_is_rejected() {
        let text = sample(Kind::Token);
        for place in 0..text.len() {
            assert!(Credential::parse(&text[..place]).is_none());
            for other in ["", "l", "7", "ä", " "] {
                let changed = [&text[..place], other, &text[place + 1..]].concat();
                assert!(changed == text || Credential::parse(&changed).is_none(), "{place} {other}");
            }
        }
    }

    #[test]
    fn numbers_survive_base_62() {
        for number in [0, 61, 62, u128::MAX] {
            assert_eq!(decode(&encode(number, 22)), Some(number));
        }
        assert_eq!(decode(&"z".repeat(22)), None);
    }

    #[test]
    fn credentials_are_found_even_without_a_gap_between_them() {
        let (one, other) = (sample(Kind::Token), sample(Kind::Task));
        let text = format!("ä orct_short {one}{other}, force orc");
        assert_eq!(find(&text).map(|range| &text[range]).collect::<String>(), one + &other);
    }
}
