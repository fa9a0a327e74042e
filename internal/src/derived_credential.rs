//! Credentials whose secret follows from the cluster key, so that a command and a node compute the same text.

use orc_api::credential::{self, ID_LENGTH, Kind, SECRET_LENGTH};

pub struct DerivedCredential {
    kind: Kind,
    id: String,
}

impl DerivedCredential {
    /// Makes its holder an administrator until a time, in seconds since 1970. That time is its id.
    pub fn of_administrator(ends_at_s: u64) -> Self {
        DerivedCredential { kind: Kind::Local, id: credential::encode(ends_at_s.into(), ID_LENGTH) }
    }

    /// The token with this id.
    pub fn of_token(id: &str) -> Self {
        DerivedCredential { kind: Kind::Token, id: id.to_owned() }
    }

    /// The purpose for which the secret is derived from the cluster key.
    pub fn purpose(&self) -> String {
        format!("credential {}{}", self.kind.prefix(), self.id)
    }

    pub fn text(&self, secret: &[u8; 32]) -> String {
        let halves = secret.as_chunks().0.iter();
        let digits = halves.map(|half| credential::encode(u128::from_be_bytes(*half), SECRET_LENGTH / 2));
        credential::compose(self.kind, &[self.id.clone(), digits.collect()].concat())
    }
}
