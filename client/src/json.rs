//! Writes the values of a program as JSON. `serde_json` alone would turn NaN and infinity into `null`.

use std::cell::Cell;
use std::fmt::Display;

use serde::ser::{self, Serialize, Serializer};

use crate::wire::{self, Raw};

/// Serializes `value` only once, because doing so may consume an iterator.
pub(crate) fn raw<T: Serialize + ?Sized>(value: &T) -> Result<Raw, serde_json::Error> {
    let refused = Refused::default();
    wire::raw(&refused.check(value)).map_err(|error| {
        let Some((place, number)) = refused.0.take() else { return error };
        let place = if place.is_empty() { "it" } else { &place };
        ser::Error::custom(format!("{place} is {number}: use a finite number, `None` or text"))
    })
}

/// The place and the value of the first number that is not finite.
#[derive(Default)]
struct Refused(Cell<Option<(String, f64)>>);

impl Refused {
    fn check<'a, T: ?Sized>(&'a self, value: &'a T) -> Checked<'a, T> {
        Checked { value, refused: self }
    }

    fn unless_finite<E: ser::Error>(&self, number: f64) -> Result<(), E> {
        if number.is_finite() {
            return Ok(());
        }
        self.0.set(Some((String::new(), number)));
        Err(E::custom("a number is not finite"))
    }

    /// Adds the name of an enclosing field or item to the place.
    fn inside(&self, name: impl Display) {
        self.0.set(self.0.take().map(|(place, number)| (format!("/{name}{place}"), number)));
    }
}

struct Checked<'a, T: ?Sized> {
    value: &'a T,
    refused: &'a Refused,
}

impl<T: Serialize + ?Sized> Serialize for Checked<'_, T> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(Guard { inner, refused: self.refused, item_count: 0 })
    }
}

/// Forwards everything but the numbers that are not finite.
struct Guard<'a, S> {
    inner: S,
    refused: &'a Refused,
    item_count: usize,
}

type Name = &'static str;

macro_rules! forward {
    ($($method:ident($($argument:ident: $kind:ty),*))+) => {
        $(fn $method(self, $($argument: $kind),*) -> Result<Self::Ok, Self::Error> {
            self.inner.$method($($argument),*)
        })+
    };
}

macro_rules! begin {
    ($($compound:ident $method:ident($($argument:ident: $kind:ty),*))+) => {
        $(fn $method(self, $($argument: $kind),*) -> Result<Self::$compound, Self::Error> {
            Ok(Guard { inner: self.inner.$method($($argument),*)?, refused: self.refused, item_count: 0 })
        })+
    };
}

impl<'a, S: Serializer> Serializer for Guard<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Guard<'a, S::SerializeSeq>;
    type SerializeTuple = Guard<'a, S::SerializeTuple>;
    type SerializeTupleStruct = Guard<'a, S::SerializeTupleStruct>;
    type SerializeTupleVariant = Guard<'a, S::SerializeTupleVariant>;
    type SerializeMap = Guard<'a, S::SerializeMap>;
    type SerializeStruct = Guard<'a, S::SerializeStruct>;
    type SerializeStructVariant = Guard<'a, S::SerializeStructVariant>;

    forward! {
        serialize_i8(value: i8) serialize_i16(value: i16) serialize_i32(value: i32) serialize_i64(value: i64)
        serialize_u8(value: u8) serialize_u16(value: u16) serialize_u32(value: u32) serialize_u64(value: u64)
        serialize_i128(value: i128) serialize_u128(value: u128) serialize_bool(value: bool)
        serialize_char(value: char) serialize_str(value: &str) serialize_bytes(value: &[u8])
        serialize_none() serialize_unit() serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }
    begin! {
        SerializeSeq serialize_seq(length: Option<usize>)
        SerializeTuple serialize_tuple(length: usize)
        SerializeTupleStruct serialize_tuple_struct(name: Name, length: usize)
        SerializeTupleVariant serialize_tuple_variant(name: Name, index: u32, variant: Name, length: usize)
        SerializeMap serialize_map(length: Option<usize>)
        SerializeStruct serialize_struct(name: Name, length: usize)
        SerializeStructVariant serialize_struct_variant(name: Name, index: u32, variant: Name, length: usize)
    }

    fn serialize_f32(self, number: f32) -> Result<S::Ok, S::Error> {
        self.refused.unless_finite::<S::Error>(number.into())?;
        self.inner.serialize_f32(number)
    }

    fn serialize_f64(self, number: f64) -> Result<S::Ok, S::Error> {
        self.refused.unless_finite::<S::Error>(number)?;
        self.inner.serialize_f64(number)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.inner.serialize_some(&self.refused.check(value))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_struct(name, &self.refused.check(value))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let Self { inner, refused, .. } = self;
        inner
            .serialize_newtype_variant(name, index, variant, &refused.check(value))
            .inspect_err(|_| refused.inside(variant))
    }
}

macro_rules! compound {
    ($($kind:ident)+: $methods:tt) => { $(compound!(@one $kind $methods);)+ };
    (@one $kind:ident { $($method:item)+ }) => {
        impl<S: ser::$kind> ser::$kind for Guard<'_, S> {
            type Ok = S::Ok;
            type Error = S::Error;
            forward! { end() }
            $($method)+
        }
    };
}

compound! { SerializeSeq SerializeTuple: {
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Self::Error> {
        self.item_count += 1;
        let written = self.inner.serialize_element(&self.refused.check(value));
        written.inspect_err(|_| self.refused.inside(self.item_count - 1))
    }
}}

compound! { SerializeTupleStruct SerializeTupleVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Self::Error> {
        self.item_count += 1;
        let written = self.inner.serialize_field(&self.refused.check(value));
        written.inspect_err(|_| self.refused.inside(self.item_count - 1))
    }
}}

compound! { SerializeStruct SerializeStructVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<(), Self::Error> {
        self.inner.serialize_field(name, &self.refused.check(value)).inspect_err(|_| self.refused.inside(name))
    }
}}

compound! { SerializeMap: {
    fn serialize_entry<K, T>(&mut self, key: &K, value: &T) -> Result<(), Self::Error>
    where
        K: Serialize + ?Sized,
        T: Serialize + ?Sized,
    {
        let name = || serde_json::to_string(key).unwrap_or_default().replace('"', "");
        self.inner.serialize_entry(key, &self.refused.check(value)).inspect_err(|_| self.refused.inside(name()))
    }

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Self::Error> {
        self.inner.serialize_key(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Self::Error> {
        self.inner.serialize_value(&self.refused.check(value)).inspect_err(|_| self.refused.inside("*"))
    }
}}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    #[derive(serde::Serialize)]
    struct Report {
        losses: BTreeMap<&'static str, Vec<Option<f32>>>,
    }

    struct Once(Cell<Option<Vec<Option<f32>>>>);

    impl serde::Serialize for Once {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.0.take().expect("the first use"))
        }
    }

    #[test]
    fn a_value_is_serialized_only_once() {
        let written = super::raw(&Once(Cell::new(Some(vec![None, Some(0.1)])))).unwrap();
        assert_eq!(written.get(), "[null,0.1]");
        assert_eq!(super::raw(&(written, 1)).unwrap().get(), "[[null,0.1],1]");
    }

    #[test]
    fn a_number_that_would_become_null_is_refused_with_its_place() {
        let write = |loss| super::raw(&Report { losses: [("test", vec![None, Some(loss)])].into() });
        assert_eq!(write(0.5).unwrap().get(), r#"{"losses":{"test":[null,0.5]}}"#);
        for loss in [f32::NAN, f32::NEG_INFINITY] {
            let error = write(loss).unwrap_err().to_string();
            assert!(error.starts_with(&format!("/losses/test/1 is {loss}:")), "{error}");
        }
    }
}
