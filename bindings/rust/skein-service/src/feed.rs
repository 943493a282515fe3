// SPDX-License-Identifier: Apache-2.0
//! A service's feed of changes: emitting, cursors and following.

use std::any::type_name;
use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use skein_sys as sys;

use crate::gateway::{Call, Request};
use crate::key::{self, Key, WriteKey};
use crate::node::{self, take_part};
use crate::{Context, Error, Node, Reason, Refused, Service, Session, encoding};

/// The first byte of an item in the reply to `SKEIN_GATEWAY_FEED`.
const REMOVAL: u8 = 1;
const END: u8 = 2;

/// A position in a service's feed. It is valid on every node, across failovers, restarts and splits,
/// and its text is safe in URLs and HTTP headers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cursor(pub String);

/// A record of a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    /// The key of the record, or of the table's entry.
    pub key: K,
    /// `None` if the table's entry was removed.
    pub value: Option<V>,
}

impl Context {
    /// Adds a record to the service's [feed](Node::follow), in `apply` or `on_timer`. It does nothing
    /// before [`Service::FEED_EDITION`] is in force, and in a unit test.
    ///
    /// The records of a key are in order if their commands have one [routing key](crate::Routing).
    /// A record that is too large undoes a [`Table`](crate::Table)'s command.
    pub fn emit(
        &self,
        key: &(impl WriteKey + ?Sized),
        record: &(impl Serialize + ?Sized),
    ) -> Result<(), Refused> {
        let mut bytes = key::scratch_of(key);
        let key_bytes = bytes.len();
        encoding::append(&mut bytes, record).map_err(|_| Refused::NotEncodable)?;
        let (key, data) = bytes.split_at(key_bytes);
        // SAFETY: any thread may call this at any time, and it copies both slices.
        let rc = unsafe {
            sys::skein_feed_emit(
                key.as_ptr().cast(),
                key.len(),
                data.as_ptr().cast(),
                data.len(),
            )
        };
        match rc.unsigned_abs() {
            0 => Ok(()),
            sys::SKEIN_ETOOBIG => Err(Refused::TooLarge),
            // SAFETY: any thread may call this at any time.
            _ if unsafe { sys::skein_command_edition() } == u16::MAX => Ok(()),
            _ => Err(Refused::NoFeed),
        }
    }
}

/// These calls need a [`Service::FEED_EDITION`].
impl<S: Service> Node<S> {
    /// Follows the records after `cursor` whose keys begin with the whole parts `prefix`, as in
    /// [`Table::prefix`](crate::Table::prefix). `&()` selects all. `K` and `V` are the types that
    /// were [emitted](Context::emit), or with [`Service::FEED_ROWS`] those of the table.
    ///
    /// ```
    /// # use skein::{Error, Node, Service};
    /// async fn show<S: Service>(node: &Node<S>, list: &S::Query) -> Result<(), Error> {
    ///     let (_entries, cursor) = node.read_all_with_cursor(list).await?;
    ///     let mut changes = node.follow::<(String, u64), String>("ann", cursor);
    ///     loop {
    ///         println!("{:?}", changes.next().await?);
    ///     }
    /// }
    /// ```
    pub fn follow<K: Key, V: DeserializeOwned>(
        &self,
        prefix: &(impl WriteKey + ?Sized),
        cursor: Cursor,
    ) -> Follower<S, K, V> {
        Follower {
            node: self.clone(),
            prefix: key::bytes_of(prefix),
            cursor,
            batch: Vec::new(),
            taken: 0,
            types: PhantomData,
        }
    }

    /// The present end of the feed. Every write that begins after the call lies after it.
    pub fn cursor(&self) -> Call<Cursor> {
        self.request(sys::SKEIN_GATEWAY_FEED, 0, Request::default(), |bytes| {
            Ok(cursor_of(take_part(&mut &bytes[1..])))
        })
    }

    /// Like [`write`](Self::write), with the cursor just after the command's own records.
    pub fn write_with_cursor(&self, command: &S::Command) -> Call<(S::Reply, Cursor)> {
        let raw = self.cursor_call(sys::SKEIN_GATEWAY_WRITE);
        self.send(raw, command, |bytes| split(bytes, node::decode_reply))
    }

    /// The same for [`write_once`](Self::write_once).
    pub fn write_once_with_cursor(
        &self,
        session: Session,
        sequence: u64,
        command: &S::Command,
    ) -> Call<(S::Reply, Cursor)> {
        let raw = self.cursor_call(sys::SKEIN_GATEWAY_WRITE);
        self.send_once(raw, (session, sequence), command, |bytes| {
            split(bytes, node::decode_reply)
        })
    }

    /// Like [`read`](Self::read), with the cursor of the state that the query saw.
    pub fn read_with_cursor(&self, query: &S::Query) -> Call<(S::Answer, Cursor)> {
        let raw = self.cursor_call(sys::SKEIN_GATEWAY_READ);
        Call::new(&self.gateway, raw, Self::encode_query(query), |bytes| {
            split(bytes, node::decode_answer)
        })
    }

    /// Like [`read_all`](Self::read_all). The changes after the cursor are exactly those that the
    /// answers lack.
    pub fn read_all_with_cursor(&self, query: &S::Query) -> Call<(Vec<S::Answer>, Cursor)> {
        let raw = self.cursor_call(sys::SKEIN_GATEWAY_READ_ALL);
        let request = node::encode(query, None).map(|(request, _)| request);
        Call::new(&self.gateway, raw, request, |bytes| {
            split(bytes, node::decode_answers)
        })
    }

    /// Waits until this node has caught up with `cursor`, so that its reads of any
    /// [level](crate::Level) see a write that was made through another node.
    pub fn wait_for(&self, cursor: &Cursor) -> Call<()> {
        self.request(
            sys::SKEIN_GATEWAY_FEED_WAIT,
            0,
            request_of(&[], cursor),
            |_| Ok(()),
        )
    }

    fn cursor_call(&self, kind: sys::skein_gateway_kind) -> sys::skein_gateway_call {
        sys::skein_gateway_call {
            wants_cursor: true,
            ..self.call(kind)
        }
    }
}

/// The records of a feed, from [`Node::follow`]. A slow follower delays nobody.
pub struct Follower<S: Service, K, V> {
    node: Node<S>,
    prefix: Vec<u8>,
    cursor: Cursor,
    /// The last reply, and how many of its bytes were used.
    batch: Vec<u8>,
    taken: usize,
    types: PhantomData<fn() -> (K, V)>,
}

impl<S: Service, K: Key, V: DeserializeOwned> Follower<S, K, V> {
    /// Waits for the next record, without a timeout. Each comes once, also if you call this again
    /// after an error or after dropping its future.
    ///
    /// After [`Reason::Trimmed`], read the state again. After [`Reason::Failed`], a record of other
    /// types was skipped. After any other error, you can go on from the [`cursor`](Self::cursor) on
    /// any node.
    pub async fn next(&mut self) -> Result<Change<K, V>, Error> {
        loop {
            if self.taken == self.batch.len() {
                let request = request_of(&self.prefix, &self.cursor);
                self.batch = self
                    .node
                    .exchange(sys::SKEIN_GATEWAY_FEED, 0, request)
                    .await?;
                self.taken = 0;
            }
            let (kind, mut rest) = (self.batch[self.taken], &self.batch[self.taken + 1..]);
            self.cursor = cursor_of(take_part(&mut rest));
            let record = (kind != END).then(|| (take_part(&mut rest), take_part(&mut rest)));
            self.taken = self.batch.len() - rest.len();
            if let Some((key, value)) = record {
                return decode(key, Some(value).filter(|_| kind != REMOVAL))
                    .map_err(|why| Error::NotApplied(Reason::Failed(why)));
            }
        }
    }

    /// The position after the last record that [`next`](Self::next) has returned.
    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }
}

fn decode<K: Key, V: DeserializeOwned>(
    mut key: &[u8],
    value: Option<&[u8]>,
) -> Result<Change<K, V>, String> {
    let read = K::read(&mut key).filter(|_| key.is_empty());
    let value = value.map(encoding::decode).transpose();
    Ok(Change {
        key: read.ok_or_else(|| format!("a record's key is no {}", type_name::<K>()))?,
        value: value.map_err(|error| format!("a record is no {}: {error}", type_name::<V>()))?,
    })
}

fn request_of(prefix: &[u8], cursor: &Cursor) -> Request {
    Request {
        bytes: [prefix, cursor.0.as_bytes()].concat(),
        key_bytes: Some(cursor.0.len()),
    }
}

fn cursor_of(text: &[u8]) -> Cursor {
    Cursor(String::from_utf8_lossy(text).into())
}

/// Decodes a reply that follows a cursor and a zero.
fn split<T>(bytes: &[u8], decode: fn(&[u8]) -> Result<T, Error>) -> Result<(T, Cursor), Error> {
    let end = bytes.iter().position(|byte| *byte == 0);
    let end = end.expect("the reply begins with a cursor");
    Ok((decode(&bytes[end + 1..])?, cursor_of(&bytes[..end])))
}

impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Cursor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self)
    }
}
