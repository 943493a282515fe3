// SPDX-License-Identifier: Apache-2.0
//! Finds out what a type's `Deserialize` asks for at one place within it.
//!
//! A probe leads it down a path, and ends with an error that says what was asked for there. So it
//! needs values only for what comes before that place in a tuple or a map.

use std::any::type_name;
use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, Visitor};

use crate::ffi;

const SAMPLE_DEPTH_MAX: usize = 16;

type Names = &'static [&'static str];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// A kind of value, with this many unnamed parts.
    Plain(&'static str, usize),
    /// A struct or an enum, with the name of its type unless it is a variant.
    Named(&'static str, Option<&'static str>, Names),
    /// The tag of an enum must be one of these.
    Variants(Names),
    /// The struct needs this field too.
    Missing(&'static str),
    /// It has been given a field under two of its names.
    Duplicate,
    Complete,
    /// serde does not show the type, or a sample was refused.
    Hidden,
}

/// Follows `path`, which has the number of a part for each level. With `fields`, the struct at its
/// end is given those.
pub(super) fn probe<T: DeserializeOwned>(path: &[usize], fields: Option<&[&'static str]>) -> Found {
    // A `Deserialize` may panic at a sample, which must not end the program.
    if cfg!(panic = "abort") {
        return Found::Hidden;
    }
    let found = ffi::catch(|| T::deserialize(Probe::Path(path, fields)).err());
    found.ok().flatten().unwrap_or(Found::Hidden)
}

#[derive(Clone, Copy)]
enum Probe<'a> {
    Path(&'a [usize], Option<&'a [&'static str]>),
    /// Gives some value. The number is its depth.
    Sample(usize),
}

impl Probe<'_> {
    /// Returns the part to go into and its probe, or `found` at the end of the path.
    fn enter(self, found: Found) -> Result<(usize, Self), Found> {
        match self {
            Self::Path([], _) => Err(found),
            Self::Path([part, rest @ ..], fields) => Ok((*part, Self::Path(rest, fields))),
            Self::Sample(SAMPLE_DEPTH_MAX) => Err(Found::Hidden),
            Self::Sample(depth) => Ok((0, Self::Sample(depth + 1))),
        }
    }

    fn is_sample(self) -> bool {
        matches!(self, Self::Sample(_))
    }

    /// This probe at `part`, and samples at the others.
    fn among(self, part: usize, count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(move |at| {
            if at == part || self.is_sample() {
                self
            } else {
                Self::Sample(0)
            }
        })
    }

    fn visit_struct<'de, V: Visitor<'de>>(
        self,
        name: Option<&'static str>,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Found> {
        if let Self::Path([], Some(given)) = self {
            let entries = given.iter().map(|field| (*field, Self::Sample(0)));
            visitor.visit_map(MapDeserializer::new(entries))?;
            return Err(Found::Complete);
        }
        let (part, inner) = self.enter(Found::Named("struct", name, fields))?;
        if self.is_sample() {
            return visitor.visit_seq(SeqDeserializer::new(inner.among(0, fields.len())));
        }
        visitor.visit_map(MapDeserializer::new(
            fields.get(part).map(|field| (*field, inner)).into_iter(),
        ))
    }
}

macro_rules! scalars {
    ($($name:ident $kind:literal $visit:ident($($sample:expr)?);)*) => {$(
        fn $name<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
            self.enter(Found::Plain($kind, 0))?;
            visitor.$visit($($sample)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Found;

    scalars! {
        deserialize_bool "bool" visit_bool(false);
        deserialize_u8 "u8" visit_u64(1);
        deserialize_u16 "u16" visit_u64(1);
        deserialize_u32 "u32" visit_u64(1);
        deserialize_u64 "u64" visit_u64(1);
        deserialize_u128 "u128" visit_u64(1);
        deserialize_i8 "i8" visit_u64(1);
        deserialize_i16 "i16" visit_u64(1);
        deserialize_i32 "i32" visit_u64(1);
        deserialize_i64 "i64" visit_u64(1);
        deserialize_i128 "i128" visit_u64(1);
        deserialize_f32 "f32" visit_f32(1.0);
        deserialize_f64 "f64" visit_f64(1.0);
        deserialize_char "char" visit_str("1");
        deserialize_str "text" visit_str("1");
        deserialize_string "text" visit_str("1");
        deserialize_bytes "bytes" visit_bytes(b"1");
        deserialize_byte_buf "bytes" visit_bytes(b"1");
        deserialize_unit "unit" visit_unit();
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    /// An enum with `#[serde(tag)]` misses its tag, and lists its variants when given a wrong one.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        if let Self::Path([], given) = self {
            let entries = given.unwrap_or_default().iter().map(|tag| (*tag, "\0"));
            visitor.visit_map(MapDeserializer::<_, Found>::new(entries))?;
        }
        Err(Found::Hidden)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Found> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        if self.is_sample() {
            return visitor.visit_none();
        }
        visitor.visit_some(self.enter(Found::Plain("option", 1))?.1)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Found> {
        let found = Found::Named("newtype", Some(type_name::<V::Value>()), &[""]);
        visitor.visit_newtype_struct(self.enter(found)?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        let (_, inner) = self.enter(Found::Plain("list", 1))?;
        visitor.visit_seq(SeqDeserializer::new(
            inner.among(0, usize::from(!self.is_sample())),
        ))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Found> {
        let (part, inner) = self.enter(Found::Plain("tuple", count))?;
        visitor.visit_seq(SeqDeserializer::new(inner.among(part, count)))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Found> {
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        let (part, inner) = self.enter(Found::Plain("map", 2))?;
        let mut parts = inner.among(part, 2);
        let entry = parts.next().zip(parts.next()).filter(|_| !self.is_sample());
        let value = visitor.visit_map(MapDeserializer::new(entry.into_iter()));
        // A struct with a flattened field is a map, and what it misses is not its parent's field.
        value.map_err(|found| {
            if self.is_sample() {
                Found::Hidden
            } else {
                found
            }
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Found> {
        self.visit_struct(Some(type_name::<V::Value>()), fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Found> {
        let (part, inner) = self.enter(Found::Named(
            "enum",
            Some(type_name::<V::Value>()),
            variants,
        ))?;
        visitor.visit_enum(Variant(variants.get(part).ok_or(Found::Hidden)?, inner))
    }
}

struct Variant<'a>(&'static str, Probe<'a>);

impl<'de, 'a> de::EnumAccess<'de> for Variant<'a> {
    type Error = Found;
    type Variant = Probe<'a>;

    fn variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<(T::Value, Probe<'a>), Found> {
        let name: StrDeserializer<'_, Found> = self.0.into_deserializer();
        Ok((seed.deserialize(name)?, self.1))
    }
}

impl<'de> de::VariantAccess<'de> for Probe<'_> {
    type Error = Found;

    fn unit_variant(self) -> Result<(), Found> {
        self.enter(Found::Plain("name", 0)).map(drop)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Found> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Found> {
        self.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Found> {
        self.visit_struct(None, fields, visitor)
    }
}

impl IntoDeserializer<'_, Found> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl de::Error for Found {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Hidden
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }

    fn unknown_variant(_: &str, variants: Names) -> Self {
        Self::Variants(variants)
    }

    fn duplicate_field(_: &'static str) -> Self {
        Self::Duplicate
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("skein is examining this type")
    }
}

impl std::error::Error for Found {}
