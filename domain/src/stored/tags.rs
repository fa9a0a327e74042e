//! Reads and writes the tags of a [`layout`](super::layout). The stored encoding has no field names, and an
//! `Option` uses only the tags 0 and 1. Higher tags in that place announce further fields.

use serde::{
    Deserialize, Serialize,
    de::{Error, SeqAccess},
    ser::SerializeTuple,
};

use crate::Rules;

const NONE: u32 = 0;
const SOME: u32 = 1;
/// Frozen. The whole `Option` follows, and then all fields that version 3 of the rules added.
const V3: u32 = 2;
/// Frozen. Like [`V3`], followed by the value of the optional field that version 4 added.
const V4: u32 = 3;
/// This tag and each higher one is the number of a field. The field's value follows, and then another tag.
const NUMBER_MIN: u32 = 4;

/// A struct is encoded as a tuple, whose length is not stored.
pub(crate) const ELEMENTS_MAX: usize = 1024;

pub(crate) const fn are_in_order(numbers: &[u32]) -> bool {
    match numbers {
        [] => true,
        [earlier @ .., last] => *last == NUMBER_MIN + earlier.len() as u32 && are_in_order(earlier),
    }
}

pub(crate) fn is_set<T: Default + PartialEq>(field: &T) -> bool {
    *field != T::default()
}

pub(crate) fn since<T: Default + PartialEq>(rules: Rules, field: &T) -> Rules {
    if is_set(field) { rules } else { Rules::V0 }
}

/// A field that is encoded with the tag 0 or 1, which leaves the higher tags free.
pub(crate) trait Tagged {
    type Value;
    fn as_option(&self) -> Option<&Self::Value>;
    fn from_option(option: Option<Self::Value>) -> Self;
}

impl<T> Tagged for Option<T> {
    type Value = T;

    fn as_option(&self) -> Option<&T> {
        self.as_ref()
    }

    fn from_option(option: Option<T>) -> Self {
        option
    }
}

impl Tagged for bool {
    type Value = ();

    fn as_option(&self) -> Option<&()> {
        self.then_some(&())
    }

    fn from_option(option: Option<()>) -> Self {
        option.is_some()
    }
}

pub(crate) struct Writer<S> {
    tuple: S,
    frozen_tag: Option<u32>,
}

impl<S: SerializeTuple> Writer<S> {
    /// The lists say which fields of the frozen tags are set.
    pub(crate) fn new(tuple: S, v3: &[bool], v4: &[bool]) -> Self {
        Writer { tuple, frozen_tag: v4.contains(&true).then_some(V4).or(v3.contains(&true).then_some(V3)) }
    }

    pub(crate) fn fixed(&mut self, field: &impl Serialize) -> Result<(), S::Error> {
        self.tuple.serialize_element(field)
    }

    pub(crate) fn numbered(&mut self, number: u32, field: &impl Serialize) -> Result<(), S::Error> {
        self.fixed(&number)?;
        self.fixed(field)
    }

    pub(crate) fn option(&mut self, field: Option<&impl Serialize>) -> Result<(), S::Error> {
        match (self.frozen_tag, field) {
            (Some(tag), _) => self.numbered(tag, &field),
            (None, Some(value)) => self.numbered(SOME, value),
            (None, None) => self.fixed(&NONE),
        }
    }

    pub(crate) fn v3(&mut self, field: &impl Serialize) -> Result<(), S::Error> {
        if self.frozen_tag.is_some() { self.fixed(field) } else { Ok(()) }
    }

    pub(crate) fn v4(&mut self, field: Option<&impl Serialize>) -> Result<(), S::Error> {
        field.map_or(Ok(()), |value| self.fixed(value))
    }

    pub(crate) fn end(self) -> Result<S::Ok, S::Error> {
        self.tuple.end()
    }
}

pub(crate) struct Reader<'a, A> {
    tuple: &'a mut A,
    tag: u32,
    /// The highest tag whose fields the layout has read.
    known: u32,
}

impl<'a, 'de, A: SeqAccess<'de>> Reader<'a, A> {
    pub(crate) fn new(tuple: &'a mut A) -> Result<Self, A::Error> {
        Ok(Reader { tag: next(tuple)?, tuple, known: SOME })
    }

    pub(crate) fn numbered<T: Deserialize<'de> + Default>(&mut self, number: u32) -> Result<T, A::Error> {
        if self.tag != number {
            return Ok(T::default());
        }
        let field = next(self.tuple)?;
        self.tag = next(self.tuple)?;
        Ok(field)
    }

    pub(crate) fn option<T: Tagged<Value: Deserialize<'de>>>(&mut self) -> Result<T, A::Error> {
        Ok(T::from_option(match self.tag {
            SOME => Some(next(self.tuple)?),
            V3 | V4 => next(self.tuple)?,
            _ => None,
        }))
    }

    pub(crate) fn v3<T: Deserialize<'de> + Default>(&mut self) -> Result<T, A::Error> {
        self.known = V3;
        if matches!(self.tag, V3 | V4) { next(self.tuple) } else { Ok(T::default()) }
    }

    pub(crate) fn v4<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, A::Error> {
        self.known = V4;
        if self.tag == V4 { next(self.tuple).map(Some) } else { Ok(None) }
    }

    /// Rejects an unknown field. A node that skipped it would reach another state than its peers.
    pub(crate) fn end(self) -> Result<(), A::Error> {
        if self.tag > self.known {
            return Err(A::Error::custom(format_args!("field {} is unknown or out of order", self.tag)));
        }
        Ok(())
    }
}

pub(crate) fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(tuple: &mut A) -> Result<T, A::Error> {
    tuple.next_element()?.ok_or_else(|| A::Error::custom("a field is missing"))
}
