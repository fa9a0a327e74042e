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

/// A [`Tail`] with the further tag 3, for an extension that has gained an optional field.
#[derive(Serialize, Deserialize)]
pub(crate) enum GrownTail<T, E, F> {
    None,
    Some(T),
    Extended(Option<T>, E),
    /// Requires [`Rules::V4`](crate::Rules::V4) or later.
    Grown(Option<T>, E, F),
}

impl<T, E, F> GrownTail<T, E, F> {
    /// `further` is a field of the extension, so the tail is extended whenever it has a value.
    pub(crate) fn join(tail: Tail<T, E>, further: Option<F>) -> Self {
        match (tail, further) {
            (Tail::None, _) => GrownTail::None,
            (Tail::Some(last), _) => GrownTail::Some(last),
            (Tail::Extended(last, extension), None) => GrownTail::Extended(last, extension),
            (Tail::Extended(last, extension), Some(further)) => GrownTail::Grown(last, extension, further),
        }
    }

    pub(crate) fn split(self) -> (Tail<T, E>, Option<F>) {
        match self {
            GrownTail::None => (Tail::None, None),
            GrownTail::Some(last) => (Tail::Some(last), None),
            GrownTail::Extended(last, extension) => (Tail::Extended(last, extension), None),
            GrownTail::Grown(last, extension, further) => (Tail::Extended(last, extension), Some(further)),
        }
    }
}

/// Implements `Serialize` and `Deserialize` for a struct with `#[serde(remote = "Self")]`. The arguments name
/// its last `Option`, its extension, and any fields after the `Option`. These fields need `#[serde(skip)]`.
/// So does a field that the extension gained later, which is named after a `+`.
macro_rules! extended {
    ($name:ident, $last:ident, $extension:ident $(+ $further:ident)? $(, $after:ident)*) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                #[derive(serde::Serialize)]
                struct Head<'a>(#[serde(serialize_with = "head")] &'a $name);
                fn head<S: serde::Serializer>(value: &$name, serializer: S) -> Result<S::Ok, S::Error> {
                    $name::serialize(value, serializer)
                }
                let tail = $crate::model::extension::Tail::join(self.$last.as_ref(), &self.$extension);
                $(let tail = $crate::model::extension::GrownTail::join(tail, self.$extension.$further.as_ref());)?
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
                $(let (tail, $further) = $crate::model::extension::GrownTail::split(tail);)?
                let ($last, $extension) = $crate::model::extension::Tail::split(tail);
                let value = $name { $last, $extension, $($after,)* ..head };
                $(
                    let mut value = value;
                    value.$extension.$further = $further;
                )?
                Ok(value)
            }
        }
    };
}
pub(crate) use extended;
