// SPDX-License-Identifier: Apache-2.0

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use skein_sys as sys;

use crate::gateway::{Call, Gateway, Request};
use crate::machine::{REPLY_FAILURE, REPLY_VALUE};
use crate::{Error, Reason, Service, encoding, ffi, versions};

/// A handle to this process's node. It is cheap to clone, and works on any thread and executor.
///
/// Any node takes any call, and passes it on to the leader. A call waits for a leader and for its
/// outcome for at most `--command-timeout-ms`, by default 5 seconds. Calls that are in progress
/// together have no order. See [`Call`] for what dropping one means.
pub struct Node<S: Service> {
    pub(crate) gateway: Arc<Gateway>,
    process: Arc<Process>,
    /// In a simulation, the node to ask.
    number: u32,
    timeout_ns: u64,
    service: PhantomData<fn() -> S>,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// The leader answers after confirming with a majority that it still leads. The answer has
    /// every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The same guarantee, but this node answers, once it has caught up with the leader.
    Follower,
    /// The leader answers alone, trusting the clocks. It needs the flag `--lease-drift-ppm`.
    Lease,
    /// This node answers alone, from a state that is at most this old.
    Stale(Duration),
}

/// The id of a session, for [`Node::write_once`]. It is valid on every node, and survives failover
/// and restarts, so a client may keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Session(pub u64);

/// A node's view of its cluster. With partitions, it describes the group that keeps their map.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// This node's number.
    pub node: u32,
    /// The leader's number, if this node knows one.
    pub leader: Option<u32>,
    /// Whether this node leads.
    pub leads: bool,
    /// The term of the last applied entry.
    pub term: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The newest [edition](Service::EDITION) that every node runs.
    pub edition: u32,
}

impl<S: Service> Node<S> {
    pub(crate) fn new() -> Self {
        Self {
            gateway: Arc::new(Gateway::new()),
            process: Arc::default(),
            number: 0,
            timeout_ns: 0,
            service: PhantomData,
        }
    }

    pub(crate) fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    #[cfg(feature = "sim")]
    pub(crate) fn simulated(&self, number: u32) -> Self {
        Self {
            number,
            ..self.clone()
        }
    }

    /// Applies a command, and returns its reply once it is on the disks of a majority.
    pub fn write(&self, command: &S::Command) -> Call<S::Reply> {
        self.send(self.call(sys::SKEIN_GATEWAY_WRITE), command, decode_reply)
    }

    /// Like [`write`](Self::write), but safe to repeat, on any node: a `session` applies each
    /// `sequence` number once, and a repeat gets the first reply. Number the writes from 1, with at
    /// most 32 in progress. [`Error::NotApplied`] speaks only of this attempt.
    ///
    /// ```
    /// # use skein::{Error, Node, Reason, Service, Session};
    /// async fn surely<S: Service>(
    ///     node: &Node<S>,
    ///     session: Session,
    ///     sequence: u64,
    ///     command: &S::Command,
    /// ) -> Result<S::Reply, Error> {
    ///     loop {
    ///         match node.write_once(session, sequence, command).await {
    ///             Err(error) if matches!(error.reason(), Reason::NoAnswer | Reason::NoLeader) => {}
    ///             result => return result,
    ///         }
    ///     }
    /// }
    /// ```
    pub fn write_once(
        &self,
        session: Session,
        sequence: u64,
        command: &S::Command,
    ) -> Call<S::Reply> {
        let raw = self.call(sys::SKEIN_GATEWAY_WRITE);
        self.send_once(raw, (session, sequence), command, decode_reply)
    }

    pub(crate) fn send_once<T>(
        &self,
        mut raw: sys::skein_gateway_call,
        (session, sequence): (Session, u64),
        command: &S::Command,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Call<T> {
        // The library takes this for "no session", and would apply every repeat.
        if session.0 == 0 {
            let error = Error::invalid("0 is no session; get one from open_session");
            return Call::new(&self.gateway, raw, Err(error), decode);
        }
        raw.request.session = session.0;
        raw.request.sequence = sequence;
        self.send(raw, command, decode)
    }

    /// Opens a session, which expires after `lifetime` without a write: from a second to a week.
    /// With partitions, it expires in each separately. A cluster has at most 16,384 sessions.
    pub fn open_session(&self, lifetime: Duration) -> Call<Session> {
        let mut raw = self.call(sys::SKEIN_GATEWAY_SESSION_OPEN);
        raw.number = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        self.ask(raw, |bytes| decode_number(bytes).map(Session))
    }

    /// Ends a session, also one that has expired.
    pub fn close_session(&self, session: Session) -> Call<()> {
        let mut raw = self.call(sys::SKEIN_GATEWAY_SESSION_CLOSE);
        raw.request.session = session.0;
        self.ask(raw, |_| Ok(()))
    }

    /// Answers a query at [`Level::Linearizable`].
    pub fn read(&self, query: &S::Query) -> Call<S::Answer> {
        self.read_at(Level::Linearizable, query)
    }

    /// Answers a query at the given level.
    pub fn read_at(&self, level: Level, query: &S::Query) -> Call<S::Answer> {
        let request = Self::encode_query(query);
        Call::new(&self.gateway, self.read_call(level), request, decode_answer)
    }

    /// Answers a query from this node's own state, **which may be of any age**. It needs no other
    /// node, so it works while this one is offline. A node that has restarted offline may lack
    /// writes that it had applied before. It fails on a witness and in a partitioned cluster.
    pub fn read_local(&self, query: &S::Query) -> Call<S::Answer> {
        let raw = self.call(sys::SKEIN_GATEWAY_READ_LOCAL);
        Call::new(&self.gateway, raw, Self::encode_query(query), decode_answer)
    }

    /// Answers a query in every partition, or once if there are none. Each entry is seen exactly
    /// once, but the partitions are not read at one instant.
    pub fn read_all(&self, query: &S::Query) -> Call<Vec<S::Answer>> {
        let raw = self.call(sys::SKEIN_GATEWAY_READ_ALL);
        let request = encode(query, None).map(|(request, _)| request);
        Call::new(&self.gateway, raw, request, decode_answers)
    }

    /// Follows the answer to a query as it changes.
    pub fn watch(&self, query: &S::Query) -> Watch<S> {
        Watch {
            node: self.clone(),
            request: Self::encode_query(query),
            is_current: false,
            last: None,
        }
    }

    /// This node's view of its cluster. It needs no leader.
    pub fn status(&self) -> Call<Status> {
        self.ask(self.call(sys::SKEIN_GATEWAY_STATUS), |bytes| {
            assert_eq!(bytes.len(), size_of::<sys::skein_node_status>());
            // SAFETY: the reply to this kind of call is such a struct, as the library wrote it.
            let raw = unsafe {
                bytes
                    .as_ptr()
                    .cast::<sys::skein_node_status>()
                    .read_unaligned()
            };
            Ok(Status {
                node: raw.node,
                leader: Some(raw.leader_node).filter(|leader| *leader != 0),
                leads: raw.leads,
                term: raw.term,
                applied_index: raw.applied_index,
                edition: raw.edition,
            })
        })
    }

    /// A handle whose calls wait at most this long, if that is less than `--command-timeout-ms`.
    /// Unlike a timeout around the future, it can still report that a write was not applied.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout_ns: nanos(timeout).max(1),
            ..self.clone()
        }
    }

    /// Completes when the node begins to stop, as on SIGTERM. Stop taking clients then, and finish
    /// their requests. The node serves calls until your function returns, and at most for
    /// `--shutdown-timeout-ms`.
    pub fn stopping(&self) -> Stopping {
        Stopping {
            process: self.process.clone(),
            id: None,
        }
    }

    /// The value of an option that [`Program::option`](crate::Program::option) has added.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.process.options.get()?.get(name).map(String::as_str)
    }

    pub(crate) fn call(&self, kind: sys::skein_gateway_kind) -> sys::skein_gateway_call {
        sys::skein_gateway_call {
            kind,
            node: self.number,
            timeout_ns: self.timeout_ns,
            ..Default::default()
        }
    }

    fn read_call(&self, level: Level) -> sys::skein_gateway_call {
        let mut raw = self.call(sys::SKEIN_GATEWAY_READ);
        (raw.request.level, raw.request.stale_ns) = match level {
            Level::Linearizable => (sys::SKEIN_READ_LINEARIZABLE, 0),
            Level::Follower => (sys::SKEIN_READ_FOLLOWER, 0),
            Level::Lease => (sys::SKEIN_READ_LEASE, 0),
            Level::Stale(age) => (sys::SKEIN_READ_STALE, nanos(age)),
        };
        raw
    }

    pub(crate) fn ask<T>(
        &self,
        raw: sys::skein_gateway_call,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Call<T> {
        Call::new(&self.gateway, raw, Ok(Request::default()), decode)
    }

    /// A call whose reply is left to the caller.
    pub(crate) fn exchange(
        &self,
        kind: sys::skein_gateway_kind,
        number: u64,
        request: Request,
    ) -> Call<Vec<u8>> {
        self.request(kind, number, request, |bytes| Ok(bytes.to_vec()))
    }

    pub(crate) fn request<T>(
        &self,
        kind: sys::skein_gateway_kind,
        number: u64,
        request: Request,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Call<T> {
        let mut raw = self.call(kind);
        raw.number = number;
        self.submit(raw, request, decode)
    }

    pub(crate) fn submit<T>(
        &self,
        raw: sys::skein_gateway_call,
        request: Request,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Call<T> {
        Call::new(&self.gateway, raw, Ok(request), decode)
    }

    pub(crate) fn send<T>(
        &self,
        mut raw: sys::skein_gateway_call,
        command: &S::Command,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Call<T> {
        let request = encode(command, S::ROUTING.map(|routing| routing.command));
        let request = request.and_then(|(request, command)| {
            raw.edition = S::edition(&command);
            if raw.edition > S::EDITION.max(1) {
                return Err(Error::invalid(
                    "the command's edition is above Service::EDITION",
                ));
            }
            Ok(request)
        });
        Call::new(&self.gateway, raw, request, decode)
    }

    pub(crate) fn encode_query(query: &S::Query) -> Result<Request, Error> {
        encode(query, S::ROUTING.map(|routing| routing.query)).map(|(request, _)| request)
    }
}

impl<S: Service> Clone for Node<S> {
    fn clone(&self) -> Self {
        Self {
            gateway: self.gateway.clone(),
            process: self.process.clone(),
            ..*self
        }
    }
}

impl<S: Service> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Node").field(&S::NAME).finish()
    }
}

/// Far beyond any timeout, and far from overflowing when the library adds it to a time.
pub(crate) fn nanos(duration: Duration) -> u64 {
    duration.as_nanos().min(1 << 62) as u64
}

/// Also returns the value as the replicas will see it, which is what decides its routing.
pub(crate) fn encode<T>(value: &T, routing: Option<fn(&T) -> String>) -> Result<(Request, T), Error>
where
    T: Serialize + DeserializeOwned,
{
    let mut bytes = Vec::with_capacity(64);
    let value = encoding::append_request(&mut bytes, value)
        .map_err(|error| Error::invalid(format!("the request cannot be sent: {error}")))?;
    let key_bytes = routing.map(|key_of| {
        let key = key_of(&value);
        bytes.extend_from_slice(key.as_bytes());
        key.len()
    });
    Ok((Request { bytes, key_bytes }, value))
}

fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Reason> {
    match bytes {
        [REPLY_VALUE, value @ ..] => encoding::decode(value)
            .map_err(|error| Reason::Failed(format!("the reply cannot be decoded: {error}"))),
        [REPLY_FAILURE, text @ ..] => Err(Reason::Failed(String::from_utf8_lossy(text).into())),
        _ => Err(Reason::Failed(
            "the reply is empty or of an unknown kind".into(),
        )),
    }
}

pub(crate) fn decode_reply<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    decode_value(bytes).map_err(Error::ReplyLost)
}

pub(crate) fn decode_answer<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    decode_value(bytes).map_err(Error::NotApplied)
}

/// Takes a part that follows its length from the front of a reply.
pub(crate) fn take_part<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let (length, rest) = bytes.split_first_chunk().expect("the reply has a length");
    let part;
    (part, *bytes) = rest.split_at(u64::from_le_bytes(*length) as usize);
    part
}

pub(crate) fn decode_answers<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<Vec<T>, Error> {
    let mut answers = Vec::new();
    while !bytes.is_empty() {
        answers.push(decode_answer(take_part(&mut bytes))?);
    }
    Ok(answers)
}

pub(crate) fn decode_number(bytes: &[u8]) -> Result<u64, Error> {
    Ok(u64::from_le_bytes(
        bytes.try_into().expect("the reply is a number"),
    ))
}

impl Serialize for Session {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Session {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u64::deserialize(deserializer).map(Self)
    }
}

/// The changing answer to a query, from [`Node::watch`].
///
/// It asks again, at [`Level::Follower`], when this node's state gives another answer, and once a
/// second. The node looks for that in at most a twentieth of its time, so a thousand idle watches
/// delay an answer by up to 100 ms. In a partitioned cluster it asks every 50 ms, and less often if
/// there are many watches. So it skips answers that were soon replaced. If you need every change,
/// use [`Node::follow`].
pub struct Watch<S: Service> {
    node: Node<S>,
    request: Result<Request, Error>,
    /// The query was asked after the last wait.
    is_current: bool,
    last: Option<Vec<u8>>,
}

impl<S: Service> Watch<S> {
    /// Returns the present answer the first time, and from then on waits for a different one. It
    /// has no timeout. You may call it again after an error, or after dropping its future.
    pub async fn next(&mut self) -> Result<S::Answer, Error> {
        loop {
            if let (true, Some(last)) = (self.is_current, &self.last) {
                let mut raw = self.node.call(sys::SKEIN_GATEWAY_WATCH);
                raw.number = versions::hash(last);
                Call::new(&self.node.gateway, raw, self.request.clone(), |_| Ok(())).await?;
                self.is_current = false;
            }
            let read = Call::new(
                &self.node.gateway,
                self.node.read_call(Level::Follower),
                self.request.clone(),
                |bytes| Ok(bytes.to_vec()),
            );
            let bytes = read.await?;
            self.is_current = true;
            if self.last.as_ref() != Some(&bytes) {
                return decode_answer(self.last.insert(bytes));
            }
        }
    }
}

/// What the handles of a node share beside its gateway.
#[derive(Default)]
pub(crate) struct Process {
    pub(crate) options: OnceLock<BTreeMap<String, String>>,
    waiters: Mutex<Waiters>,
}

#[derive(Default)]
struct Waiters {
    is_stopping: bool,
    wakers: BTreeMap<u64, Waker>,
    last_id: u64,
}

impl Process {
    pub(crate) fn begin_stopping(&self) {
        let mut waiters = ffi::lock(&self.waiters);
        waiters.is_stopping = true;
        let wakers = std::mem::take(&mut waiters.wakers);
        drop(waiters);
        for waker in wakers.into_values() {
            let _ = ffi::catch(|| waker.wake());
        }
    }
}

/// The future of [`Node::stopping`].
#[must_use = "a future does nothing until it is awaited"]
pub struct Stopping {
    process: Arc<Process>,
    id: Option<u64>,
}

impl Future for Stopping {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { process, id } = self.get_mut();
        let waker = context.waker().clone();
        let mut waiters = ffi::lock(&process.waiters);
        if waiters.is_stopping {
            return Poll::Ready(());
        }
        waiters.last_id += 1;
        let id = *id.get_or_insert(waiters.last_id);
        // Dropping a waker may drop another `Stopping`, which takes the lock.
        let old = waiters.wakers.insert(id, waker);
        drop(waiters);
        drop(old);
        Poll::Pending
    }
}

impl Drop for Stopping {
    fn drop(&mut self) {
        let waker = self
            .id
            .and_then(|id| ffi::lock(&self.process.waiters).wakers.remove(&id));
        drop(waker);
    }
}
