//! Measures a value as the log stores it, so that a workflow's size can be checked without a node. A test of
//! the gateway compares the result with the codec of the log.

use std::fmt::Error;

use serde::{Serialize, Serializer, ser};

/// The maximum size of a compiled workflow. A log entry holds 3 MiB, which must also cover the command.
pub const STORED_MAX: usize = (3 << 20) - 1024;

/// The number of bytes that a value takes in the log.
pub fn stored_bytes(value: &impl Serialize) -> usize {
    let mut counter = Counter(0);
    value.serialize(&mut counter).expect("the parts of a definition can be serialized");
    counter.0
}

struct Counter(usize);

impl Counter {
    fn bytes(&mut self, count: usize) -> &mut Self {
        self.0 += count;
        self
    }

    fn number(&mut self, number: u64) -> &mut Self {
        self.bytes(match number {
            0..=250 => 1,
            251..=0xffff => 3,
            0x1_0000..=0xffff_ffff => 5,
            _ => 9,
        })
    }

    /// The sign is stored in the lowest bit.
    fn signed(&mut self, number: i64) -> &mut Self {
        self.number(((number << 1) ^ (number >> 63)) as u64)
    }
}

/// Implements the methods for values without parts.
macro_rules! scalars {
    ($($method:ident($($argument:tt: $type:ty),*) => $($count:ident($amount:expr)).+;)+) => {
        $(fn $method(self, $($argument: $type),*) -> Result<(), Error> {
            self$(.$count($amount))+;
            Ok(())
        })+
    };
}

/// Implements the methods that begin a value with parts.
macro_rules! headers {
    ($($method:ident($($argument:tt: $type:ty),*) => $count:ident($amount:expr);)+) => {
        $(fn $method(self, $($argument: $type),*) -> Result<Self, Error> {
            Ok(self.$count($amount))
        })+
    };
}

type Name = &'static str;

impl Serializer for &mut Counter {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(_: bool) => bytes(1);
        serialize_u8(_: u8) => bytes(1);
        serialize_u16(value: u16) => number(value.into());
        serialize_u32(value: u32) => number(value.into());
        serialize_u64(value: u64) => number(value);
        serialize_i8(_: i8) => bytes(1);
        serialize_i16(value: i16) => signed(value.into());
        serialize_i32(value: i32) => signed(value.into());
        serialize_i64(value: i64) => signed(value);
        serialize_f32(_: f32) => bytes(4);
        serialize_f64(_: f64) => bytes(8);
        serialize_char(value: char) => bytes(value.len_utf8());
        serialize_str(value: &str) => number(value.len() as u64).bytes(value.len());
        serialize_bytes(value: &[u8]) => number(value.len() as u64).bytes(value.len());
        serialize_none() => bytes(1);
        serialize_unit() => bytes(0);
        serialize_unit_struct(_: Name) => bytes(0);
        serialize_unit_variant(_: Name, index: u32, _: Name) => number(index.into());
    }

    headers! {
        serialize_seq(length: Option<usize>) => number(length.unwrap_or(0) as u64);
        serialize_map(length: Option<usize>) => number(length.unwrap_or(0) as u64);
        serialize_tuple(_: usize) => bytes(0);
        serialize_tuple_struct(_: Name, _: usize) => bytes(0);
        serialize_struct(_: Name, _: usize) => bytes(0);
        serialize_tuple_variant(_: Name, index: u32, _: Name, _: usize) => number(index.into());
        serialize_struct_variant(_: Name, index: u32, _: Name, _: usize) => number(index.into());
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self.bytes(1))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.number(index.into()))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The parts of a value follow each other without names or separators.
macro_rules! parts {
    ($($trait:ident: $($method:ident($($name:ty)?)),+;)+) => {
        $(impl ser::$trait for &mut Counter {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? part: &T) -> Result<(), Error> {
                part.serialize(&mut **self)
            })+

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })+
    };
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(Name);
    SerializeStructVariant: serialize_field(Name);
}
