// SPDX-License-Identifier: Apache-2.0

use std::cell::RefCell;
use std::ffi::{c_int, c_void};
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use skein_sys as sys;

use crate::key::{self, Key, Lookup, WriteKey};
use crate::{encoding, ffi};

/// A state that is an ordered map, which the library stores.
///
/// A table is in memory, or on disk with the flag `--store lmdb`. Its snapshots cost no pause, and
/// it can be [partitioned](crate::Routing). Values are [encoded](crate::encoding), so `get` returns
/// a copy, and a change counts only once you `insert` it.
///
/// A table exists only as the argument of a [`Service`](crate::Service)'s functions. If its disk
/// fails, the function is unwound, its reply is dropped and the node stops. A stored key or value
/// that does not decode as `K` or `V` is a panic.
pub struct Table<K, V> {
    raw: *mut sys::skein_table,
    /// The open cursors. They are kept here because an iterator can be forgotten.
    cursors: RefCell<Vec<*mut sys::skein_table_cursor>>,
    types: PhantomData<fn(K) -> V>,
}

/// Why a [`Table`] has not made a change. It can be a client's mistake, so do not panic, which would
/// halt the service. Unless the value was not encodable, the whole command is undone and fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refused {
    /// The key is longer than 64 KiB, or the value than 512 MiB.
    TooLarge,
    /// The value nests too deep, or its `Serialize` has failed.
    NotEncodable,
    /// The entry has another [routing key](crate::Routing) than the command.
    OtherPartition,
    /// A record was [emitted](crate::Context::emit) in a query, or without a
    /// [`FEED_EDITION`](crate::Service::FEED_EDITION).
    NoFeed,
    /// A message was [sent](crate::Outbox) in a query, before its edition, without a sender that it
    /// needs, or with a name but no due time.
    NotSent,
}

impl<K, V> Table<K, V> {
    /// # Safety
    ///
    /// `raw` must be an open table of this thread, which nothing else uses until the result is
    /// dropped.
    pub(crate) unsafe fn borrow(raw: *mut sys::skein_table) -> Self {
        Self {
            raw,
            cursors: RefCell::default(),
            types: PhantomData,
        }
    }

    /// The number of entries, in this partition.
    pub fn len(&self) -> usize {
        let mut stats = sys::skein_table_stats::default();
        // SAFETY: `raw` is open and this thread's, as `borrow` requires.
        unsafe { sys::skein_table_stats(self.raw, &mut stats) };
        stats.key_count as usize
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lookup(&self, key: &[u8]) -> Option<Value> {
        let mut value = sys::skein_bytes::default();
        // SAFETY: `raw` is open and this thread's, and the key is only read during the call.
        let rc =
            unsafe { sys::skein_table_get(self.raw, key.as_ptr().cast(), key.len(), &mut value) };
        is_found(rc).then(|| Value(value))
    }

    fn scan(&self, start: Vec<u8>, end: Option<Vec<u8>>) -> Iter<'_, K, V> {
        // No stored key is longer. The iterator skips the one key that this may let in.
        let count = start.len().min(sys::SKEIN_TABLE_KEY_BYTES_MAX as usize);
        // SAFETY: `raw` is open and this thread's, and `start` has `count` bytes.
        let cursor =
            unsafe { sys::skein_table_cursor_open(self.raw, start.as_ptr().cast(), count) };
        self.cursors.borrow_mut().push(cursor);
        Iter {
            table: self,
            cursor,
            start,
            end,
            has_ended: false,
        }
    }
}

impl<K: Key, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Returns a copy of the key's value.
    pub fn get(&self, key: &(impl Lookup<K> + ?Sized)) -> Option<V> {
        let value = self.lookup(&key::scratch_of(key))?;
        // SAFETY: `value` holds a reference, which keeps these bytes alive and unchanged.
        Some(decode_stored(unsafe { view(&value.0) }))
    }

    /// Whether the key has a value.
    pub fn contains_key(&self, key: &(impl Lookup<K> + ?Sized)) -> bool {
        self.lookup(&key::scratch_of(key)).is_some()
    }

    /// Inserts or replaces an entry.
    ///
    /// A value that does not decode again is stored all the same, but the node logs an error and
    /// lists the problem `unreadable_value`, and a simulation fails.
    pub fn insert(&mut self, key: &(impl Lookup<K> + ?Sized), value: &V) -> Result<(), Refused> {
        let mut bytes = key::scratch_of(key);
        let key_bytes = bytes.len();
        encoding::append(&mut bytes, value).map_err(|_| Refused::NotEncodable)?;
        let (key, value) = bytes.split_at(key_bytes);
        // SAFETY: `raw` is open and this thread's, and the table copies both slices. The change
        // invalidates cursors, but `&mut self` shows that no iterator can be used again.
        let rc = unsafe {
            let (key_at, value_at) = (key.as_ptr().cast(), value.as_ptr().cast());
            sys::skein_table_write(self.raw, key_at, key.len(), value_at, value.len())
        };
        outcome_of_change(rc).map(|_| read_back::<V>(value))
    }

    /// Removes an entry, and returns whether there was one.
    pub fn remove(&mut self, key: &(impl Lookup<K> + ?Sized)) -> Result<bool, Refused> {
        let key = key::scratch_of(key);
        // SAFETY: as in `insert`.
        outcome_of_change(unsafe {
            sys::skein_table_remove(self.raw, key.as_ptr().cast(), key.len())
        })
    }

    /// Iterates over all entries, in the order of their keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.scan(Vec::new(), None)
    }

    /// Iterates over the entries whose keys lie in `range`.
    pub fn range(&self, range: impl RangeBounds<K>) -> Iter<'_, K, V> {
        let after = |key| [key::bytes_of(key), vec![0]].concat();
        let start = match range.start_bound() {
            Bound::Included(key) => key::bytes_of(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => Vec::new(),
        };
        let end = match range.end_bound() {
            Bound::Included(key) => Some(after(key)),
            Bound::Excluded(key) => Some(key::bytes_of(key)),
            Bound::Unbounded => None,
        };
        self.scan(start, end)
    }

    /// Iterates over the entries whose keys begin with the whole parts `prefix`. With keys of
    /// `(String, u64)`, `prefix("ann")` gives `("ann", 1)`, but not `("anna", 1)`. The parts must
    /// have the key's own types, so write `&7u64` and not `&7`.
    pub fn prefix(&self, prefix: &(impl WriteKey + ?Sized)) -> Iter<'_, K, V> {
        let start = key::bytes_of(prefix);
        let end = start.iter().rposition(|byte| *byte < 255);
        let end = end.map(|last| [&start[..last], &[start[last] + 1]].concat());
        self.scan(start, end)
    }
}

impl<K, V> Drop for Table<K, V> {
    fn drop(&mut self) {
        for cursor in self.cursors.get_mut().drain(..) {
            // SAFETY: a listed cursor is open. Its iterator borrowed `self`, so it was forgotten.
            unsafe { sys::skein_table_cursor_close(cursor) };
        }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("len", &self.len()).finish()
    }
}

/// The entries of a [`Table`], in ascending order. To change them, collect the keys first.
pub struct Iter<'a, K, V> {
    table: &'a Table<K, V>,
    cursor: *mut sys::skein_table_cursor,
    start: Vec<u8>,
    /// The first key that is left out.
    end: Option<Vec<u8>>,
    has_ended: bool,
}

impl<K: Key, V: DeserializeOwned> Iterator for Iter<'_, K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        while !self.has_ended {
            let (mut key, mut value) = Default::default();
            self.has_ended = true;
            // SAFETY: the cursor is open until `drop`, and valid because the table is borrowed.
            if !is_found(unsafe { sys::skein_table_cursor_next(self.cursor, &mut key, &mut value) })
            {
                break;
            }
            // SAFETY: the views last until the cursor is used again or the table changes. The two
            // borrows exclude both, and `K` and `V` are decoded as owned values.
            let (key, value) = unsafe { (view(&key), view(&value)) };
            self.has_ended = self.end.as_deref().is_some_and(|end| key >= end);
            if !self.has_ended && key >= self.start.as_slice() {
                return Some((key::read_stored(key), decode_stored(value)));
            }
        }
        None
    }
}

impl<K, V> Drop for Iter<'_, K, V> {
    fn drop(&mut self) {
        let mut cursors = self.table.cursors.borrow_mut();
        cursors.retain(|cursor| *cursor != self.cursor);
        // SAFETY: the cursor is open, and the table will not close it now that it is unlisted.
        unsafe { sys::skein_table_cursor_close(self.cursor) };
    }
}

/// One step of [`Service::migrate`](crate::Service::migrate).
pub struct Migration<'a> {
    pub(crate) edition: u16,
    /// These two are the callback's.
    pub(crate) step: &'a sys::skein_command,
    pub(crate) next: *mut sys::skein_reply,
}

impl Migration<'_> {
    /// The edition to migrate to.
    pub fn edition(&self) -> u16 {
        self.edition
    }

    /// Returns the next 256 entries, for you to change. If there are more, `migrate` is called
    /// again. Commands run between the steps, so they meet entries of both forms, and so may a step.
    pub fn entries<K: Key, V: DeserializeOwned>(self, table: &Table<K, V>) -> Vec<(K, V)> {
        type Rows = Vec<(Vec<u8>, Vec<u8>)>;
        unsafe extern "C" fn add(
            rows: *mut c_void,
            key: sys::skein_bytes,
            value: sys::skein_bytes,
        ) {
            // SAFETY: `rows` is the vector below, and the entry is valid during the call.
            unsafe { (*rows.cast::<Rows>()).push((view(&key).into(), view(&value).into())) };
        }
        let mut rows = Rows::new();
        // SAFETY: the table is open and this thread's, and the lifetime keeps `self` in its callback.
        is_found(unsafe {
            sys::skein_table_migrate(
                table.raw,
                self.step,
                self.next,
                Some(add),
                (&raw mut rows).cast(),
            )
        });
        rows.into_iter()
            .map(|(key, value)| (key::read_stored(&key), decode_stored(&value)))
            .collect()
    }
}

/// A counted reference to a stored value.
struct Value(sys::skein_bytes);

impl Drop for Value {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: this is the one release of the reference, on the thread that got it.
        unsafe { sys::skein_bytes_unref(&mut self.0) };
    }
}

/// # Safety
///
/// The bytes must stay alive and unchanged while `bytes` is borrowed.
#[inline]
unsafe fn view(bytes: &sys::skein_bytes) -> &[u8] {
    // SAFETY: the caller promises that.
    unsafe { ffi::slice(bytes.data.cast(), bytes.count) }
}

/// This only reports. A refusal would change the outcome of commands that release 0.5.0 committed.
fn read_back<V: DeserializeOwned>(bytes: &[u8]) {
    let error = match ffi::catch(|| encoding::decode::<V>(bytes).map(drop)) {
        Ok(Err(error)) => error.to_string(),
        Err(ffi::Unwound::Panic(message)) => message,
        _ => return,
    };
    let name = std::any::type_name::<V>();
    let line = ffi::line_of(&format!(
        "the table was given a {name} that does not decode: {error}"
    ));
    // SAFETY: the line ends with a zero, and a table exists only within a callback.
    unsafe { sys::skein_binding_report_unreadable(line.as_ptr().cast()) };
}

fn decode_stored<V: DeserializeOwned>(bytes: &[u8]) -> V {
    encoding::decode(bytes).unwrap_or_else(|error| {
        let name = std::any::type_name::<V>();
        panic!("the table has a value that is no {name}: {error}")
    })
}

#[inline]
fn is_found(rc: c_int) -> bool {
    if rc < 0 && rc.unsigned_abs() != sys::SKEIN_ENOTFOUND {
        ffi::unwind_for_storage_error();
    }
    rc >= 0
}

#[inline]
fn outcome_of_change(rc: c_int) -> Result<bool, Refused> {
    match rc.unsigned_abs() {
        sys::SKEIN_ETOOBIG => Err(Refused::TooLarge),
        sys::SKEIN_EINVALID => Err(Refused::OtherPartition),
        _ => Ok(is_found(rc)),
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooLarge => "the key or the value is too large",
            Self::NotEncodable => "the value cannot be encoded",
            Self::OtherPartition => "the entry has another routing key than the command",
            Self::NoFeed => "only a command of a service with a feed can emit",
            Self::NotSent => "the message cannot be sent here, or not in this edition",
        })
    }
}

impl std::error::Error for Refused {}

// As serde would derive them, without making every user build its macros.
impl Serialize for Refused {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{self:?}"))
    }
}

impl<'de> Deserialize<'de> for Refused {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let all = [
            Self::TooLarge,
            Self::NotEncodable,
            Self::OtherPartition,
            Self::NoFeed,
            Self::NotSent,
        ];
        let known = all.into_iter().find(|one| format!("{one:?}") == name);
        known.ok_or_else(|| D::Error::custom(format_args!("unknown refusal {name:?}")))
    }
}
