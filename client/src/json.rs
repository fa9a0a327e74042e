//! Writes the values of a program as JSON. `serde_json` alone would turn NaN and infinity into `null`.

use std::fmt::Display;

use serde::ser::{self, Serialize};

use crate::wire::{self, Raw};

pub(crate) fn raw<T: Serialize + ?Sized>(value: &T) -> Result<Raw, serde_json::Error> {
    let raw = wire::raw(value)?;
    if raw.get().contains("null")
        && let Err(Stop::Number { place, number }) = value.serialize(Search::default())
    {
        let place = if place.is_empty() { "it" } else { &place };
        return Err(ser::Error::custom(format!("{place} is {number}: use a finite number, `None` or text")));
    }
    Ok(raw)
}

/// A serializer that writes nothing, and stops at the first number that is not finite.
#[derive(Default)]
struct Search {
    item_count: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("the search has stopped")]
enum Stop {
    Number {
        place: String,
        number: f64,
    },
    /// The value cannot be serialized a second time.
    Unreadable,
}

impl ser::Error for Stop {
    fn custom<T: Display>(_: T) -> Self {
        Self::Unreadable
    }
}

type Searched = Result<(), Stop>;

fn search_in<T: Serialize + ?Sized, N: Display>(value: &T, name: impl FnOnce() -> N) -> Searched {
    value.serialize(Search::default()).map_err(|stop| match stop {
        Stop::Number { place, number } => Stop::Number { place: format!("/{}{place}", name()), number },
        Stop::Unreadable => Stop::Unreadable,
    })
}

macro_rules! accept {
    ($result:ty: $($method:ident($($argument:ty),*))+) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$result, Stop> {
            Ok(Default::default())
        })+
    };
}

impl ser::Serializer for Search {
    type Ok = ();
    type Error = Stop;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    accept! { ():
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8]) serialize_none()
        serialize_unit() serialize_unit_struct(&str) serialize_unit_variant(&str, u32, &str)
    }
    accept! { Self:
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(&str, usize) serialize_tuple_variant(&str, u32, &str, usize)
        serialize_struct(&str, usize) serialize_struct_variant(&str, u32, &str, usize)
    }

    fn serialize_f32(self, number: f32) -> Searched {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Searched {
        if number.is_finite() { Ok(()) } else { Err(Stop::Number { place: String::new(), number }) }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Searched {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Searched {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        name: &str,
        value: &T,
    ) -> Searched {
        search_in(value, || name)
    }
}

macro_rules! compound {
    ($($kind:ident)+: $methods:tt) => { $(compound!(@one $kind $methods);)+ };
    (@one $kind:ident { $($method:item)+ }) => {
        impl ser::$kind for Search {
            type Ok = ();
            type Error = Stop;
            accept! { (): end() }
            $($method)+
        }
    };
}

compound! { SerializeSeq SerializeTuple: {
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched {
        self.item_count += 1;
        search_in(value, || self.item_count - 1)
    }
}}

compound! { SerializeTupleStruct SerializeTupleVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched {
        ser::SerializeSeq::serialize_element(self, value)
    }
}}

compound! { SerializeStruct SerializeStructVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Searched {
        search_in(value, || name)
    }
}}

compound! { SerializeMap: {
    fn serialize_entry<K: Serialize + ?Sized, T: Serialize + ?Sized>(&mut self, key: &K, value: &T) -> Searched {
        search_in(value, || serde_json::to_string(key).unwrap_or_default().replace('"', ""))
    }

    fn serialize_key<T: Serialize + ?Sized>(&mut self, _: &T) -> Searched {
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched {
        search_in(value, || "*")
    }
}}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    #[derive(serde::Serialize)]
    struct Report {
        losses: BTreeMap<&'static str, Vec<Option<f32>>>,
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
