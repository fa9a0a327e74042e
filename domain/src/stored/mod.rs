//! Adds fields to stored structs without changing the bytes of values that do not use them. See decision 056.

pub(crate) mod inferred;
pub(crate) mod tags;

/// Implements `Serialize`, `Deserialize` and `fields_rules_min` for a struct that can gain fields.
///
/// - `fixed` lists the original fields in their stored order. One of them, in brackets, is an `Option`
///   or a `bool`.
/// - `v3` and `v4` list the fields of two frozen [`tags`].
/// - A line such as `4 since V5: name;` adds a numbered field. Its default value is not stored.
///
/// With `in`, all fields except the fixed ones belong to a nested struct. Released lines never change.
macro_rules! layout {
    (
        $name:ident $(in $group:ident: $nested:ident)?;
        fixed: $($head:ident)* [$option:ident] $($rest:ident)*;
        $(v3: $($v3:ident)+;)?
        $(v4: $v4:ident;)?
        $($number:literal since $rules:ident: $field:ident;)*
    ) => { #[allow(unused_imports, unused_variables, reason = "a new struct has no added fields")] const _: () = {
        use $crate::{Rules, stored::{shape, tags::{self, Reader, Writer, is_set}}};
        assert!(tags::are_in_order(&[$($number),*]), "fields are numbered 4, 5, 6 and so on");

        impl $name {
            /// The oldest version of the rules that knows every field in use. It ignores the fields' contents.
            pub fn fields_rules_min(&self) -> Rules {
                let added = &self$(.$group)?;
                Rules::V0
                    $($(.max(tags::since(Rules::V3, &added.$v3)))+)?
                    $(.max(tags::since(Rules::V4, &added.$v4)))?
                    $(.max(tags::since(Rules::$rules, &added.$field)))*
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let shape!(
                    $name [$($head)* $option $($rest)*] $($group $nested)? [$($($v3)+)? $($v4)? $($field)*]
                ) = self;
                let tuple = serializer.serialize_tuple(tags::ELEMENTS_MAX)?;
                let mut writer = Writer::new(tuple, &[$($(is_set($v3)),+)?], &[$(is_set($v4))?]);
                $(writer.fixed($head)?;)*
                $(if is_set($field) { writer.numbered($number, $field)?; })*
                writer.option(tags::Tagged::as_option($option))?;
                $($(writer.v3($v3)?;)+)?
                $(writer.v4($v4.as_ref())?;)?
                $(writer.fixed($rest)?;)*
                writer.end()
            }
        }

        struct Visitor;

        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = $name;

            fn expecting(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                formatter.write_str(stringify!($name))
            }

            fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut tuple: A) -> Result<$name, A::Error> {
                $(let $head = tags::next(&mut tuple)?;)*
                let mut reader = Reader::new(&mut tuple)?;
                $(let $field = reader.numbered($number)?;)*
                let $option = reader.option()?;
                $($(let $v3 = reader.v3()?;)+)?
                $(let $v4 = reader.v4()?;)?
                reader.end()?;
                $(let $rest = tags::next(&mut tuple)?;)*
                Ok(shape!(
                    $name [$($head)* $option $($rest)*] $($group $nested)? [$($($v3)+)? $($v4)? $($field)*]
                ))
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_tuple(tags::ELEMENTS_MAX, Visitor)
            }
        }
    }; };
}

/// A struct as a pattern or an expression. It has no `..`, so a field that its layout omits does not compile.
macro_rules! shape {
    ($name:ident [$($fixed:ident)*] [$($added:ident)*]) => { $name { $($fixed,)* $($added,)* } };
    ($name:ident [$($fixed:ident)*] $group:ident $nested:ident [$($added:ident)*]) => {
        $name { $($fixed,)* $group: $nested { $($added,)* } }
    };
}

pub(crate) use {layout, shape};
