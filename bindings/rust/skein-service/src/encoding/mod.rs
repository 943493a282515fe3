// SPDX-License-Identifier: Apache-2.0
//! The encoding of commands, queries, replies, states and the values of tables.
//!
//! It is CBOR (RFC 8949) with definite lengths and the shortest form of each integer, and it will
//! not change:
//!
//! | Rust | CBOR |
//! |---|---|
//! | `bool`, integers, `f32`, `f64`, strings | the same; an integer beyond 64 bits has tag 2 or 3 |
//! | `char`; bytes, as with `serde_bytes` | a text string; a byte string |
//! | `()`, a unit struct, `None` | `null` |
//! | `Some(x)`, a newtype | `x`; but `Some(x)` has tag 122 if `x` is `null` or has that tag |
//! | sequences and tuples | an array |
//! | maps; structs | a map; one whose keys are the fields' names |
//! | an enum's variant | its name, or with data a map from its name to the data |
//!
//! Types that have a readable form, such as `IpAddr`, use that. As with any format, serde cannot
//! decode a 128-bit integer within `#[serde(flatten)]`, `tag` or `untagged`, so do not store one.
//!
//! # Hash tables
//!
//! Replicas are compared by their bytes. So a `HashMap` or `HashSet`, of `std` or `hashbrown`, is
//! sorted by its encoded entries. So is a map that does not say its length, which is what a struct
//! with a flattened field is. Every other collection keeps its own order.
//!
//! serde hides a hash table in two places: as the only content of a variant of an enum with
//! `#[serde(tag)]`, and within a variant of a flattened enum. Use a `BTreeMap` or `BTreeSet` there,
//! and in place of other crates' hash tables. The simulator reports a state that needs this.
//!
//! # Changing your types
//!
//! Logs, checkpoints and backups hold what earlier versions of your program wrote. Since names are
//! stored, you may reorder fields and variants, widen an integer, make a field an `Option`, and add
//! a field that is an `Option` or has `#[serde(default)]`. Do not remove a command.
//!
//! While an older node runs, a write that it would not understand whole waits for the upgrade. The
//! state has no such guard. Keep its stored names with `#[serde(rename = "old")]`, because an older
//! node drops a name that it does not know, and give it new kinds of data only under a new
//! [edition](crate::Context::edition). Commands may also be renamed with `#[serde(alias)]`.
//!
//! ```
//! let bytes = skein::encoding::encode(&("fig", 3))?;
//! assert_eq!(bytes, b"\x82\x63fig\x03");
//! assert_eq!(skein::encoding::decode::<(String, u64)>(&bytes)?, ("fig".into(), 3));
//! # Ok::<(), skein::encoding::Error>(())
//! ```

mod de;
mod probe;
mod schema;
mod ser;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[cfg(feature = "sim")]
pub(crate) use de::describe;
pub(crate) use schema::Schema;

/// How deep a command or a query may nest. Each struct, collection, newtype, `Some` and variant
/// with data is a level.
pub const REQUEST_DEPTH_MAX: usize = 128;
/// How deep any other value may nest, so that a state can hold the deepest command.
pub const DEPTH_MAX: usize = 512;

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;

const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;
const FLOAT32: u8 = 0xfa;
const FLOAT64: u8 = 0xfb;
const TAG_BIG_UNSIGNED: u64 = 2;
const TAG_BIG_NEGATIVE: u64 = 3;
const SOME: [u8; 2] = [0xd8, 122];

/// Why a value cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(Box<str>);

impl Error {
    #[cold]
    fn new(text: impl fmt::Display) -> Self {
        Self(text.to_string().into())
    }

    #[cold]
    fn too_deep(limit: usize) -> Self {
        Self::new(format_args!("it nests deeper than {limit} levels"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

impl serde::ser::Error for Error {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }
}

/// Encodes a value.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    append(&mut bytes, value)?;
    Ok(bytes)
}

/// Decodes a value, which must take all of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    // A type may count more levels when it is decoded, and what was stored must stay readable.
    de::decode(bytes, 2 * DEPTH_MAX)
}

pub(crate) fn append<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) -> Result<(), Error> {
    ser::append(out, value, DEPTH_MAX)
}

/// Encodes a command or a query, and returns it as the replicas will decode it. One that they could
/// not decode must never reach the log.
pub(crate) fn append_request<T>(out: &mut Vec<u8>, value: &T) -> Result<T, Error>
where
    T: Serialize + DeserializeOwned,
{
    let start = out.len();
    ser::append(out, value, REQUEST_DEPTH_MAX)?;
    de::decode(&out[start..], REQUEST_DEPTH_MAX)
}
