//! The encoding of `raft/src/codec.rs` without its envelope, which the tests of that crate cover.

use alloc::vec::Vec;
use bincode::{
    config::standard,
    serde::{decode_from_slice, encode_to_vec},
};
use serde::{Serialize, de::DeserializeOwned};

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    encode_to_vec(value, standard()).expect("stored values can be encoded")
}

/// Takes one value from the start of `bytes`.
pub(super) fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> T {
    let (value, length) = decode_from_slice(bytes, standard()).expect("stored values stay readable");
    *bytes = &bytes[length..];
    value
}

pub(crate) fn try_decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    decode_from_slice(bytes, standard()).ok().map(|(value, _)| value)
}
