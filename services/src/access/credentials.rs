//! Generates random credentials, and compares a credential with a stored hash.

use std::fmt;

use orc_api::credential::{DIGITS, ID_LENGTH, Kind, SECRET_LENGTH, compose};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// A new credential. The cluster stores only its id and its hash.
pub struct Generated {
    pub text: String,
    pub id: String,
    pub hash: [u8; 32],
}

impl fmt::Debug for Generated {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Generated").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Generates a credential. `suffix` follows the secret, and must consist of letters and digits.
pub fn generate(kind: Kind, suffix: &str) -> Generated {
    let id = random_digits(ID_LENGTH);
    let text = compose(kind, &[&id, &random_digits(SECRET_LENGTH), suffix].concat());
    Generated { hash: hash(&text), text, id }
}

/// A secret has 190 random bits, so a fast hash without a salt is enough.
pub fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

/// Compares a credential with a stored hash in constant time.
pub fn matches(text: &str, stored: &[u8; 32]) -> bool {
    hash(text).ct_eq(stored).into()
}

pub(crate) fn random_digits(count: usize) -> String {
    let bytes = std::iter::repeat_with(|| {
        let mut bytes = [0_u8; 64];
        if orc_runtime::SIMULATED {
            // The ids of tokens must follow from the seed, which does not control AWS-LC.
            bytes.fill_with(|| uuid::Uuid::new_v4().as_bytes()[0]);
        } else {
            aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random numbers");
        }
        bytes
    });
    // Skipping the values 62 and 63 keeps all digits equally likely.
    let digits = bytes.flatten().filter_map(|byte| DIGITS.get(usize::from(byte % 64)));
    digits.take(count).map(|digit| char::from(*digit)).collect()
}
