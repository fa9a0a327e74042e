//! Makes serde read types as JSON Schema defines them: a list is not an object, and `5.0` is an integer. By
//! itself, serde fills the fields of a struct from a list, in their order.
//!
//! This code is compiled for every field of every body, so each visitor has only the methods that it needs.

use std::fmt;

use orc_workflow::expression::whole_number_of;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor,
    value::StringDeserializer,
};

/// Wraps a deserializer, and in turn each visitor, seed, list and map on the way to a nested value.
/// Deserializing a `SchemaTypes<T>` reads a `T` in this way.
pub struct SchemaTypes<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for SchemaTypes<T> {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        T::deserialize(SchemaTypes(value)).map(SchemaTypes)
    }
}

/// Implements methods of a deserializer. Each passes its visitor through `$wrap`.
macro_rules! forward {
    ($wrap:path: $($method:ident($($argument:ident: $type:ty),*))+) => {
        $(fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.0.$method($($argument,)* $wrap(visitor))
        })+
    };
}

type Name = &'static str;

impl<'de, D: Deserializer<'de>> Deserializer<'de> for SchemaTypes<D> {
    type Error = D::Error;

    forward! { SchemaTypes:
        deserialize_any() deserialize_option() deserialize_seq() deserialize_map()
        deserialize_tuple(length: usize) deserialize_tuple_struct(name: Name, length: usize)
        deserialize_newtype_struct(name: Name)
    }

    forward! { Integer:
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
    }

    forward! { std::convert::identity:
        deserialize_bool() deserialize_f32() deserialize_f64() deserialize_char() deserialize_str()
        deserialize_string() deserialize_bytes() deserialize_byte_buf() deserialize_identifier()
        deserialize_unit() deserialize_unit_struct(name: Name) deserialize_ignored_any()
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: Name,
        _: &'static [Name],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_map(Object(visitor))
    }

    /// The enums of the API are words. Serde would also take `{"set": null}` for `"set"`.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: Name,
        _: &'static [Name],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        visitor.visit_enum(StringDeserializer::new(String::deserialize(self.0)?))
    }
}

/// Implements methods of a visitor for values without parts.
macro_rules! scalars {
    ($($method:ident($($value:ident: $type:ty)?))+) => {
        $(fn $method<E: Error>(self, $($value: $type)?) -> Result<V::Value, E> {
            self.0.$method($($value)?)
        })+
    };
}

impl<'de, V: Visitor<'de>> Visitor<'de> for SchemaTypes<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    scalars! {
        visit_bool(value: bool) visit_u64(value: u64) visit_i64(value: i64) visit_f64(value: f64)
        visit_str(value: &str) visit_borrowed_str(value: &'de str) visit_unit() visit_none()
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(SchemaTypes(value))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(SchemaTypes(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(SchemaTypes(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(SchemaTypes(map))
    }
}

struct Object<V>(V);

impl<'de, V: Visitor<'de>> Visitor<'de> for Object<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(SchemaTypes(map))
    }
}

struct Integer<V>(V);

impl<'de, V: Visitor<'de>> Visitor<'de> for Integer<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    scalars! { visit_u64(value: u64) visit_i64(value: i64) }

    fn visit_f64<E: Error>(self, value: f64) -> Result<V::Value, E> {
        match whole_number_of(&value.into()).and_then(|whole| whole.as_i64()) {
            Some(whole) => self.0.visit_i64(whole),
            None => self.0.visit_f64(value),
        }
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for SchemaTypes<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(SchemaTypes(seed))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for SchemaTypes<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(SchemaTypes(seed))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for SchemaTypes<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(SchemaTypes(value))
    }
}
