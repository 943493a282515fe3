// SPDX-License-Identifier: Apache-2.0

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};

use super::*;

#[inline]
pub(super) fn decode<T: DeserializeOwned>(input: &[u8], limit: usize) -> Result<T, Error> {
    let mut decoder = Decoder::new(input, limit);
    let value = T::deserialize(&mut decoder)?;
    if !decoder.input.is_empty() {
        return Err(Error::new("bytes follow the value"));
    }
    Ok(value)
}

/// The head of a data item, with the content of a string.
pub(super) enum Item<'de> {
    Unsigned(u128),
    Negative(i128),
    Bytes(&'de [u8]),
    Text(&'de str),
    Array(u64),
    Map(u64),
    Some,
    Null,
    Bool(bool),
    Float32(f32),
    Float64(f64),
}

pub(super) struct Decoder<'de> {
    input: &'de [u8],
    depth: usize,
    limit: usize,
}

impl<'de> Decoder<'de> {
    #[inline]
    pub(super) fn new(input: &'de [u8], limit: usize) -> Self {
        Self {
            input,
            depth: 0,
            limit,
        }
    }

    #[inline]
    fn take(&mut self, count: u64) -> Result<&'de [u8], Error> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((taken, rest)) = self.input.split_at_checked(count) else {
            return Err(Error::new("the bytes end within a value"));
        };
        self.input = rest;
        Ok(taken)
    }

    /// Returns the first byte, and the number that it has or introduces.
    #[inline]
    fn head(&mut self) -> Result<(u8, u64), Error> {
        let first = self.take(1)?[0];
        let bytes = match first & 31 {
            info @ 0..24 => return Ok((first, info.into())),
            info @ 24..28 => self.take(1 << (info - 24))?,
            _ => return Err(Error::new("a length is indefinite")),
        };
        let number = bytes.iter().fold(0, |n, byte| (n << 8) | u64::from(*byte));
        Ok((first, number))
    }

    /// Whether the next item has this major type.
    #[inline]
    fn is_at(&self, major: u8) -> bool {
        self.input.first().is_some_and(|first| first >> 5 == major)
    }

    #[inline]
    fn text(&mut self, count: u64) -> Result<&'de str, Error> {
        let bytes = self.take(count)?;
        if bytes.is_ascii() {
            // SAFETY: ASCII is UTF-8. The general check is several times slower for short names.
            return Ok(unsafe { std::str::from_utf8_unchecked(bytes) });
        }
        std::str::from_utf8(bytes).map_err(Error::new)
    }

    fn big_number(&mut self) -> Result<u128, Error> {
        let (first, count) = self.head()?;
        if first >> 5 != BYTES || count > 16 {
            return Err(Error::new("an integer is malformed or too large"));
        }
        let bytes = self.take(count)?.iter();
        Ok(bytes.fold(0, |n, byte| (n << 8) | u128::from(*byte)))
    }

    #[inline]
    pub(super) fn item(&mut self) -> Result<Item<'de>, Error> {
        let (first, number) = self.head()?;
        Ok(match (first >> 5, first) {
            (UNSIGNED, _) => Item::Unsigned(number.into()),
            (NEGATIVE, _) => Item::Negative(!i128::from(number)),
            (BYTES, _) => Item::Bytes(self.take(number)?),
            (TEXT, _) => Item::Text(self.text(number)?),
            (ARRAY, _) => Item::Array(number),
            (MAP, _) => Item::Map(number),
            (TAG, _) if number == TAG_BIG_UNSIGNED => Item::Unsigned(self.big_number()?),
            (TAG, _) if number == TAG_BIG_NEGATIVE => {
                Item::Negative(!i128::try_from(self.big_number()?).map_err(Error::new)?)
            }
            (TAG, _) if number == SOME[1].into() => Item::Some,
            (_, NULL) => Item::Null,
            (_, FALSE | TRUE) => Item::Bool(first == TRUE),
            (_, FLOAT32) => Item::Float32(f32::from_bits(number as u32)),
            (_, FLOAT64) => Item::Float64(f64::from_bits(number)),
            _ => return Err(Error::new("a tag or a simple value is unknown")),
        })
    }

    /// Reads a whole value. Returns its head, and the bytes of each value within it.
    pub(super) fn split(&mut self) -> Result<(Item<'de>, Vec<&'de [u8]>), Error> {
        let item = self.item()?;
        let count = match item {
            Item::Array(count) => count,
            Item::Map(count) => count.saturating_mul(2),
            Item::Some => 1,
            _ => 0,
        };
        let mut inner = Vec::new();
        for _ in 0..count {
            let before = self.input;
            self.deserialize_any(de::IgnoredAny)?;
            inner.push(&before[..before.len() - self.input.len()]);
        }
        Ok((item, inner))
    }

    /// Every way into a further `Deserialize` passes here, also those that consume no input.
    #[inline]
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth >= self.limit {
            return Err(Error::too_deep(self.limit));
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }

    fn entries<T>(
        &mut self,
        left: u64,
        visit: impl FnOnce(&mut Entries<'_, 'de>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.nested(|decoder| {
            let mut entries = Entries { decoder, left };
            let value = visit(&mut entries)?;
            if entries.left > 0 {
                return Err(Error::new("a collection is longer than its type"));
            }
            Ok(value)
        })
    }
}

/// Methods that do what `deserialize_any` does, with a short way for the item that they expect.
macro_rules! expect {
    ($major:ident, |$decoder:pat_param, $visitor:ident, $number:ident| $visit:expr;) => {};
    ($major:ident, |$decoder:pat_param, $visitor:ident, $number:ident| $visit:expr;
     $name:ident $($rest:ident)*) => {
        #[inline]
        fn $name<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, Error> {
            if !self.is_at($major) {
                return self.deserialize_any($visitor);
            }
            let (_, $number) = self.head()?;
            let $decoder = self;
            $visit
        }

        expect!($major, |$decoder, $visitor, $number| $visit; $($rest)*);
    };
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    expect!(UNSIGNED, |_, visitor, value| visitor.visit_u64(value);
            deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    expect!(TEXT, |decoder, visitor, count| visitor.visit_borrowed_str(decoder.text(count)?);
            deserialize_str deserialize_string deserialize_identifier);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.item()? {
            Item::Unsigned(value) => match u64::try_from(value) {
                Ok(value) => visitor.visit_u64(value),
                Err(_) => visitor.visit_u128(value),
            },
            Item::Negative(value) => match i64::try_from(value) {
                Ok(value) => visitor.visit_i64(value),
                Err(_) => visitor.visit_i128(value),
            },
            Item::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Item::Text(text) => visitor.visit_borrowed_str(text),
            Item::Array(count) => self.entries(count, |entries| visitor.visit_seq(entries)),
            Item::Map(count) => self.entries(count, |entries| visitor.visit_map(entries)),
            Item::Some => self.nested(|decoder| visitor.visit_some(decoder)),
            Item::Null => visitor.visit_unit(),
            Item::Bool(value) => visitor.visit_bool(value),
            Item::Float32(value) => visitor.visit_f32(value),
            Item::Float64(value) => visitor.visit_f64(value),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if let Some(rest) = self.input.strip_prefix(&[NULL]) {
            self.input = rest;
            return visitor.visit_none();
        }
        self.input = self.input.strip_prefix(&SOME).unwrap_or(self.input);
        self.nested(|decoder| visitor.visit_some(decoder))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.nested(|decoder| visitor.visit_newtype_struct(decoder))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (first, count) = self.head()?;
        match (first >> 5, count) {
            (TEXT, _) => visitor.visit_enum(BorrowedStrDeserializer::new(self.text(count)?)),
            (MAP, 1) => visitor.visit_enum(self),
            _ => Err(Error::new("expected a variant of an enum")),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u128 f32 f64 char bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct ignored_any
    }
}

impl<'de> de::EnumAccess<'de> for &mut Decoder<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((self.nested(|decoder| seed.deserialize(decoder))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Decoder<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        de::Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        self.nested(|decoder| seed.deserialize(decoder))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }
}

/// The rest of an array or a map.
struct Entries<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u64,
}

impl<'de> Entries<'_, 'de> {
    fn next<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    /// A claimed length must not reserve more than the input could fill.
    fn length(&self) -> Option<usize> {
        Some(self.left.min(self.decoder.input.len() as u64) as usize)
    }
}

impl<'de> de::SeqAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T>(&mut self, seed: T) -> Result<Option<T::Value>, Error>
    where
        T: DeserializeSeed<'de>,
    {
        self.next(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.length()
    }
}

impl<'de> de::MapAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.next(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        self.length()
    }
}

/// The start of an encoded value, written much like JSON, for a message.
#[cfg(feature = "sim")]
pub(crate) fn describe(input: &[u8]) -> String {
    const CHARS_MAX: usize = 300;

    fn write(decoder: &mut Decoder<'_>, out: &mut String) -> Result<(), Error> {
        let (count, is_map) = match decoder.item()? {
            Item::Array(count) => (count, false),
            Item::Map(count) => (count.saturating_mul(2), true),
            Item::Some => return decoder.nested(|decoder| write(decoder, out)),
            scalar => {
                *out += &match scalar {
                    Item::Unsigned(value) => value.to_string(),
                    Item::Negative(value) => value.to_string(),
                    Item::Bytes(bytes) => format!("b\"{}\"", bytes.escape_ascii()),
                    Item::Text(text) => format!("{text:?}"),
                    Item::Bool(value) => value.to_string(),
                    Item::Float32(value) => value.to_string(),
                    Item::Float64(value) => value.to_string(),
                    _ => "null".into(),
                };
                return Ok(());
            }
        };
        out.push(if is_map { '{' } else { '[' });
        for at in 0..count {
            match at {
                0 => {}
                _ if is_map && at % 2 == 1 => *out += ": ",
                _ => *out += ", ",
            }
            decoder.nested(|decoder| write(decoder, out))?;
        }
        out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    let mut text = String::new();
    let is_whole = write(&mut Decoder::new(input, DEPTH_MAX), &mut text).is_ok();
    if !is_whole || text.chars().count() > CHARS_MAX {
        text = text.chars().take(CHARS_MAX).chain("...".chars()).collect();
    }
    text
}
