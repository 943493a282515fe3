// SPDX-License-Identifier: Apache-2.0

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::scratch::Scratch;

/// The writing half of a [`Key`], which references, `str` and `[u8]` have too.
pub trait WriteKey {
    /// Appends the key's bytes, which must sort like the key and mark their own end.
    fn write(&self, out: &mut Vec<u8>);
}

/// The key of a [`Table`](crate::Table), whose entries are ordered by the keys' bytes.
///
/// Integers, `bool`, `String`, `Vec<u8>`, `[u8; N]`, `SystemTime`, `()` and tuples of keys are
/// keys, in their usual order. Integers are big-endian with the sign bit flipped. A string has 255
/// after each zero byte, and ends with two zeros. A time is an `i128` of nanoseconds since 1970. No
/// names are stored, so **the type of a table's key can never change**.
///
/// An enum lets one table hold several kinds of entries:
///
/// ```
/// use skein::{Key, WriteKey};
/// use std::time::SystemTime;
///
/// enum Entry {
///     Lease(String),
///     Expiry(SystemTime, String),
/// }
///
/// impl WriteKey for Entry {
///     fn write(&self, out: &mut Vec<u8>) {
///         match self {
///             Entry::Lease(name) => (0u8, name).write(out),
///             Entry::Expiry(time, name) => (1u8, time, name).write(out),
///         }
///     }
/// }
///
/// impl Key for Entry {
///     fn read(input: &mut &[u8]) -> Option<Self> {
///         match u8::read(input)? {
///             0 => Some(Entry::Lease(Key::read(input)?)),
///             1 => Some(Entry::Expiry(Key::read(input)?, Key::read(input)?)),
///             _ => None,
///         }
///     }
/// }
/// ```
pub trait Key: WriteKey + Sized + 'static {
    /// Takes what [`write`](WriteKey::write) wrote from the front of `input`.
    fn read(input: &mut &[u8]) -> Option<Self>;
}

/// What names an entry of a table whose keys are `K`: a `K`, a `str` for a `String`, and a `[u8]`
/// for a `Vec<u8>`. Unlike `Borrow`, it admits only types that write the same bytes as `K`.
pub trait Lookup<K>: WriteKey {}

impl<K: Key> Lookup<K> for K {}
impl Lookup<String> for str {}
impl Lookup<Vec<u8>> for [u8] {}

pub(crate) fn bytes_of(key: &(impl WriteKey + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    key.write(&mut bytes);
    bytes
}

/// The same, for bytes that are needed only briefly.
#[inline]
pub(crate) fn scratch_of(key: &(impl WriteKey + ?Sized)) -> Scratch {
    let mut bytes = Scratch::take();
    key.write(&mut bytes);
    bytes
}

pub(crate) fn read_stored<K: Key>(mut bytes: &[u8]) -> K {
    match K::read(&mut bytes) {
        Some(key) if bytes.is_empty() => key,
        _ => panic!(
            "the table has a key that is no {}; run a program with the type that wrote it",
            std::any::type_name::<K>()
        ),
    }
}

impl<T: WriteKey + ?Sized> WriteKey for &T {
    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }
}

impl<const N: usize> WriteKey for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

impl<const N: usize> Key for [u8; N] {
    fn read(input: &mut &[u8]) -> Option<Self> {
        let (key, rest) = input.split_first_chunk()?;
        *input = rest;
        Some(*key)
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl WriteKey for $type {
            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                (self ^ <$type>::MIN).to_be_bytes().write(out);
            }
        }

        impl Key for $type {
            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(<$type>::from_be_bytes(Key::read(input)?) ^ <$type>::MIN)
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

impl WriteKey for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }
}

impl Key for bool {
    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(u8::read(input)? != 0)
    }
}

/// Unlike `contains`, this has no early exit, so each chunk becomes a vector instruction.
#[inline]
fn has_zero(bytes: &[u8]) -> bool {
    let any = |part: &[u8]| part.iter().fold(false, |found, byte| found | (*byte == 0));
    let mut chunks = bytes.chunks_exact(16);
    any(chunks.remainder()) || chunks.any(any)
}

impl WriteKey for [u8] {
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        if has_zero(self) {
            let escape = |byte: &u8| {
                [*byte, 255]
                    .into_iter()
                    .take(if *byte == 0 { 2 } else { 1 })
            };
            out.extend(self.iter().flat_map(escape));
        } else {
            out.extend_from_slice(self);
        }
        out.extend_from_slice(&[0, 0]);
    }
}

impl WriteKey for Vec<u8> {
    fn write(&self, out: &mut Vec<u8>) {
        self.as_slice().write(out);
    }
}

impl Key for Vec<u8> {
    fn read(input: &mut &[u8]) -> Option<Self> {
        let mut key = Vec::new();
        loop {
            let (piece, rest) = input.split_at(input.iter().position(|byte| *byte == 0)?);
            key.extend_from_slice(piece);
            *input = rest;
            match <[u8; 2]>::read(input)? {
                [0, 0] => return Some(key),
                [0, 255] => key.push(0),
                _ => return None,
            }
        }
    }
}

impl WriteKey for str {
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        self.as_bytes().write(out);
    }
}

impl WriteKey for String {
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        self.as_bytes().write(out);
    }
}

impl Key for String {
    fn read(input: &mut &[u8]) -> Option<Self> {
        String::from_utf8(Key::read(input)?).ok()
    }
}

impl WriteKey for SystemTime {
    fn write(&self, out: &mut Vec<u8>) {
        match self.duration_since(UNIX_EPOCH) {
            Ok(after) => (after.as_nanos() as i128).write(out),
            Err(before) => (-(before.duration().as_nanos() as i128)).write(out),
        }
    }
}

impl Key for SystemTime {
    fn read(input: &mut &[u8]) -> Option<Self> {
        let nanos = i128::read(input)?;
        let seconds = u64::try_from(nanos.unsigned_abs() / 1_000_000_000).ok()?;
        let distance = Duration::new(seconds, (nanos.unsigned_abs() % 1_000_000_000) as u32);
        if nanos < 0 {
            UNIX_EPOCH.checked_sub(distance)
        } else {
            UNIX_EPOCH.checked_add(distance)
        }
    }
}

macro_rules! tuples {
    ($(($($type:ident $field:tt),*)),*) => {$(
        impl<$($type: WriteKey),*> WriteKey for ($($type,)*) {
            fn write(&self, _out: &mut Vec<u8>) {
                $(self.$field.write(_out);)*
            }
        }

        impl<$($type: Key),*> Key for ($($type,)*) {
            fn read(_input: &mut &[u8]) -> Option<Self> {
                Some(($($type::read(_input)?,)*))
            }
        }
    )*};
}

tuples!((), (A 0, B 1), (A 0, B 1, C 2), (A 0, B 1, C 2, D 3));
