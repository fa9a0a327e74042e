//! Refuses to decode a [`Command::By`] inside another one. Otherwise, a few kilobytes from a peer could nest
//! commands until the stack overflows.

use core::fmt;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, VariantAccess, Visitor,
    value::{EnumAccessDeserializer, U32Deserializer},
};

use crate::Command;

/// The position of [`Command::By`] in its enum.
const BY_TAG: u32 = 62;

pub(super) fn plain_command<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
    deserializer.deserialize_enum("Command", &[], PlainCommand)
}

struct PlainCommand;

impl<'de> Visitor<'de> for PlainCommand {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command without a caller")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Command, A::Error> {
        match data.variant()? {
            (BY_TAG, _) => Err(A::Error::custom("a command has two callers")),
            (tag, fields) => Command::deserialize(EnumAccessDeserializer::new(Tagged { tag, fields })),
        }
    }
}

/// A variant whose tag was read already.
struct Tagged<V> {
    tag: u32,
    fields: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Tagged<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(U32Deserializer::<V::Error>::new(self.tag))?, self.fields))
    }
}
