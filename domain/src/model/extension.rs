//! Adds fields to stored structs without changing the bytes of values that do not use them.
//!
//! The stored encoding has no field names. It writes an `Option` like an enum with the tags 0 and 1. An
//! extended struct writes its last `Option` with the tag 2 if new fields follow. See decision 026.

use serde::{Deserialize, Serialize};

/// The stored form of a struct's last `Option`, together with the struct's newer fields.
#[derive(Serialize, Deserialize)]
pub(crate) enum Tail<T, E> {
    None,
    Some(T),
    /// Requires [`Rules::V3`](crate::Rules::V3) or later.
    Extended(Option<T>, E),
}

impl<'a, T, E: Default + PartialEq> Tail<&'a T, &'a E> {
    pub(crate) fn join(last: Option<&'a T>, extension: &'a E) -> Self {
        if *extension != E::default() {
            return Tail::Extended(last, extension);
        }
        last.map_or(Tail::None, Tail::Some)
    }
}

impl<T, E: Default> Tail<T, E> {
    pub(crate) fn split(self) -> (Option<T>, E) {
        match self {
            Tail::None => (None, E::default()),
            Tail::Some(last) => (Some(last), E::default()),
            Tail::Extended(last, extension) => (last, extension),
        }
    }
}

/// Implements `Serialize` and `Deserialize` for a struct with `#[serde(remote = "Self")]`. The arguments name
/// its last `Option`, its extension, and any fields after the `Option`. These fields need `#[serde(skip)]`.
macro_rules! extended {
    ($name:ident, $last:ident, $extension:ident $(, $after:ident)*) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                #[derive(serde::Serialize)]
                struct Head<'a>(#[serde(serialize_with = "head")] &'a $name);
                fn head<S: serde::Serializer>(value: &$name, serializer: S) -> Result<S::Ok, S::Error> {
                    $name::serialize(value, serializer)
                }
                let tail = $crate::model::extension::Tail::join(self.$last.as_ref(), &self.$extension);
                serde::Serialize::serialize(&(Head(self), tail $(, &self.$after)*), serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(serde::Deserialize)]
                struct Head(#[serde(deserialize_with = "head")] $name);
                fn head<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                    $name::deserialize(deserializer)
                }
                let (Head(head), tail $(, $after)*) = serde::Deserialize::deserialize(deserializer)?;
                let ($last, $extension) = $crate::model::extension::Tail::split(tail);
                Ok($name { $last, $extension, $($after,)* ..head })
            }
        }
    };
}
pub(crate) use extended;
