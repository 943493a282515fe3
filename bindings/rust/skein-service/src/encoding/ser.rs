// SPDX-License-Identifier: Apache-2.0

use serde::ser::{self, Serialize};

use super::*;

pub(super) fn append<T>(out: &mut Vec<u8>, value: &T, limit: usize) -> Result<(), Error>
where
    T: Serialize + ?Sized,
{
    value.serialize(&mut Encoder {
        out,
        depth: 0,
        limit,
    })
}

#[inline]
pub(super) fn put_head(out: &mut Vec<u8>, major: u8, value: u64) {
    let (info, count) = match value {
        0..24 => return out.push((major << 5) | value as u8),
        24..0x100 => (24, 1),
        0x100..0x1_0000 => (25, 2),
        0x1_0000..0x1_0000_0000 => (26, 4),
        _ => (27, 8),
    };
    // A copy of a fixed length needs no call.
    let mut head = [(major << 5) | info; 9];
    head[1..].copy_from_slice(&(value << (64 - 8 * count)).to_be_bytes());
    out.extend_from_slice(&head);
    out.truncate(out.len() - (8 - count));
}

/// serde presents a `HashSet` like a `Vec`, and a `HashMap` like a map whose order matters. Only
/// the name of the type that it iterates tells them apart.
fn is_hash_table<I>() -> bool {
    const ADAPTERS: [&str; 5] = ["::Map", "::Filter", "::FilterMap", "::Cloned", "::Copied"];
    let is_adapter = |path: &&str| {
        path.starts_with("core::iter::") && ADAPTERS.iter().any(|name| path.ends_with(name))
    };
    let paths = std::any::type_name::<I>().split('<');
    let mut paths = paths.map(|path| path.trim_start_matches('&'));
    paths.find(|path| !is_adapter(path)).is_some_and(|path| {
        path.starts_with("std::collections::hash::") || path.starts_with("hashbrown::")
    })
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
    limit: usize,
}

impl<'a> Encoder<'a> {
    #[inline]
    fn enter(&mut self) -> Result<(), Error> {
        if self.depth >= self.limit {
            return Err(Error::too_deep(self.limit));
        }
        self.depth += 1;
        Ok(())
    }

    fn nested<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let depth = self.depth;
        self.enter()?;
        value.serialize(&mut *self)?;
        self.depth = depth;
        Ok(())
    }

    #[inline]
    fn put_string(&mut self, major: u8, bytes: &[u8]) -> Result<(), Error> {
        put_head(self.out, major, bytes.len() as u64);
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn put_integer(&mut self, major: u8, tag: u64, value: u128) -> Result<(), Error> {
        if let Ok(value) = u64::try_from(value) {
            put_head(self.out, major, value);
            return Ok(());
        }
        put_head(self.out, TAG, tag);
        let zeros = value.leading_zeros() as usize / 8;
        self.put_string(BYTES, &value.to_be_bytes()[zeros..])
    }

    #[inline]
    fn open(&mut self, major: u8, length: Option<usize>) -> Result<Compound<'_, 'a>, Error> {
        let depth = self.depth;
        self.enter()?;
        if let Some(length) = length {
            put_head(self.out, major, length as u64);
        }
        Ok(Compound {
            start: self.out.len(),
            encoder: self,
            major,
            length,
            count: 0,
            depth,
            offsets: None,
        })
    }

    fn open_variant(
        &mut self,
        name: &str,
        major: u8,
        length: usize,
    ) -> Result<Compound<'_, 'a>, Error> {
        put_head(self.out, MAP, 1);
        self.put_string(TEXT, name.as_bytes())?;
        self.open(major, Some(length))
    }
}

/// An array or a map that is being written.
struct Compound<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    major: u8,
    /// Without a length, the head is inserted at the end.
    length: Option<usize>,
    count: usize,
    start: usize,
    depth: usize,
    /// Where each entry begins, if they are to be sorted.
    offsets: Option<Vec<usize>>,
}

impl Compound<'_, '_> {
    fn sorted(mut self, is_sorted: bool) -> Self {
        self.offsets = is_sorted.then(Vec::new);
        self
    }

    /// Writes an element, or the key of an entry.
    fn begin<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.count += 1;
        if let Some(offsets) = &mut self.offsets {
            offsets.push(self.encoder.out.len() - self.start);
        }
        value.serialize(&mut *self.encoder)
    }

    fn entry<K, V>(&mut self, key: &K, value: &V) -> Result<(), Error>
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        self.begin(key)?;
        value.serialize(&mut *self.encoder)
    }

    fn close(self) -> Result<(), Error> {
        let out = &mut *self.encoder.out;
        self.encoder.depth = self.depth;
        if let Some(mut offsets) = self.offsets {
            let body = out.split_off(self.start);
            offsets.push(body.len());
            let mut entries: Vec<_> = offsets.windows(2).map(|at| &body[at[0]..at[1]]).collect();
            entries.sort_unstable();
            for entry in entries {
                out.extend_from_slice(entry);
            }
        }
        match self.length {
            Some(length) if length == self.count => Ok(()),
            Some(_) => Err(Error::new("a collection has another length than it said")),
            None => {
                let end = out.len();
                put_head(out, self.major, self.count as u64);
                let head_bytes = out.len() - end;
                out[self.start..].rotate_right(head_bytes);
                Ok(())
            }
        }
    }
}

fn exact_length(iterator: &impl Iterator) -> Option<usize> {
    let (low, high) = iterator.size_hint();
    high.filter(|high| *high == low)
}

macro_rules! widen {
    ($wide:ident: $($name:ident($type:ty)),*) => {$(
        #[inline]
        fn $name(self, value: $type) -> Result<(), Error> {
            self.$wide(value.into())
        }
    )*};
}

impl<'e, 'a> ser::Serializer for &'e mut Encoder<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Compound<'e, 'a>;
    type SerializeTuple = Compound<'e, 'a>;
    type SerializeTupleStruct = Compound<'e, 'a>;
    type SerializeTupleVariant = Compound<'e, 'a>;
    type SerializeMap = Compound<'e, 'a>;
    type SerializeStruct = Compound<'e, 'a>;
    type SerializeStructVariant = Compound<'e, 'a>;

    widen!(serialize_u64: serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));
    widen!(serialize_i64: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.out.push(if value { TRUE } else { FALSE });
        Ok(())
    }

    #[inline]
    fn serialize_u64(self, value: u64) -> Result<(), Error> {
        put_head(self.out, UNSIGNED, value);
        Ok(())
    }

    #[inline]
    fn serialize_i64(self, value: i64) -> Result<(), Error> {
        match u64::try_from(value) {
            Ok(value) => put_head(self.out, UNSIGNED, value),
            Err(_) => put_head(self.out, NEGATIVE, !value as u64),
        }
        Ok(())
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.put_integer(UNSIGNED, TAG_BIG_UNSIGNED, value)
    }

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        match u128::try_from(value) {
            Ok(value) => self.serialize_u128(value),
            Err(_) => self.put_integer(NEGATIVE, TAG_BIG_NEGATIVE, !value as u128),
        }
    }

    // Processors differ in the NaN that an operation gives, so all are stored as one.
    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        let bits = if value.is_nan() {
            0x7fc << 20
        } else {
            value.to_bits()
        };
        self.out.push(FLOAT32);
        self.out.extend_from_slice(&bits.to_be_bytes());
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        let bits = if value.is_nan() {
            0x7ff8 << 48
        } else {
            value.to_bits()
        };
        self.out.push(FLOAT64);
        self.out.extend_from_slice(&bits.to_be_bytes());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.put_string(TEXT, value.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        self.put_string(BYTES, value)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.out.push(NULL);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    // Without the tag, `Some(None)` would come out of a snapshot as `None`.
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let start = self.out.len();
        self.nested(value)?;
        if self.out[start..] == [NULL] || self.out[start..].starts_with(&SOME) {
            self.out.extend_from_slice(&SOME);
            self.out[start..].rotate_right(SOME.len());
        }
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
    ) -> Result<(), Error> {
        self.serialize_str(name)
    }

    fn serialize_newtype_struct<T>(self, _: &'static str, value: &T) -> Result<(), Error>
    where
        T: Serialize + ?Sized,
    {
        self.nested(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        put_head(self.out, MAP, 1);
        self.put_string(TEXT, name.as_bytes())?;
        self.nested(value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'e, 'a>, Error> {
        self.open(ARRAY, length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Compound<'e, 'a>, Error> {
        self.open(ARRAY, Some(length))
    }

    fn serialize_tuple_struct(
        self,
        _: &'static str,
        length: usize,
    ) -> Result<Compound<'e, 'a>, Error> {
        self.open(ARRAY, Some(length))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'e, 'a>, Error> {
        self.open_variant(name, ARRAY, length)
    }

    // A map without a length is a struct with a flattened field, which may be a `HashMap`.
    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'e, 'a>, Error> {
        Ok(self.open(MAP, length)?.sorted(length.is_none()))
    }

    fn serialize_struct(self, _: &'static str, length: usize) -> Result<Compound<'e, 'a>, Error> {
        self.open(MAP, Some(length))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'e, 'a>, Error> {
        self.open_variant(name, MAP, length)
    }

    fn collect_seq<I>(self, items: I) -> Result<(), Error>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut items = items.into_iter();
        let array = self.open(ARRAY, exact_length(&items))?;
        let mut array = array.sorted(is_hash_table::<I>());
        items.try_for_each(|item| array.begin(&item))?;
        array.close()
    }

    fn collect_map<K, V, I>(self, entries: I) -> Result<(), Error>
    where
        K: Serialize,
        V: Serialize,
        I: IntoIterator<Item = (K, V)>,
    {
        let mut entries = entries.into_iter();
        let map = self.open(MAP, exact_length(&entries))?;
        let mut map = map.sorted(is_hash_table::<I>());
        entries.try_for_each(|(key, value)| map.entry(&key, &value))?;
        map.close()
    }
}

macro_rules! compound {
    ($($trait:ident::$name:ident($($key:ident)?) => $write:ident),*) => {$(
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn $name<T>(&mut self, $($key: &'static str,)? value: &T) -> Result<(), Error>
            where
                T: Serialize + ?Sized,
            {
                self.$write($($key,)? value)
            }

            fn end(self) -> Result<(), Error> {
                self.close()
            }
        }
    )*};
}

compound!(
    SerializeSeq::serialize_element() => begin,
    SerializeTuple::serialize_element() => begin,
    SerializeTupleStruct::serialize_field() => begin,
    SerializeTupleVariant::serialize_field() => begin,
    SerializeStruct::serialize_field(key) => entry,
    SerializeStructVariant::serialize_field(key) => entry
);

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.begin(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut *self.encoder)
    }

    fn end(self) -> Result<(), Error> {
        self.close()
    }
}
