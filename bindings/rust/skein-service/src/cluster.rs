// SPDX-License-Identifier: Apache-2.0
//! Waiting for a cluster's leader, members and events.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use skein_sys as sys;

use crate::gateway::Request;
use crate::{Error, Node, Reason, Service};

/// The leader and the members, as one node sees them. With partitions, it describes the group that
/// keeps their map. A data node knows the members, but not their leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// This node's number.
    pub node: u32,
    /// The leader's number, if this node knows one.
    pub leader: Option<u32>,
    /// That leader's term, or 0. Each later leader has a higher one.
    pub term: u64,
    /// Whether this node leads. A leader that is cut off notices that only after up to two election
    /// timeouts, so this is no lock.
    pub leads: bool,
    /// The members in the order of their numbers. It is empty until this node has joined.
    pub members: Vec<Member>,
}

/// A member in a [`View`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its number.
    pub node: u32,
    /// False for a learner, and while a lost data directory is being replaced.
    pub votes: bool,
    /// Whether it is a witness, which holds no data.
    pub is_witness: bool,
    /// Its public Ed25519 key, if the cluster has keys.
    pub key: Option<[u8; 32]>,
}

/// Something that has happened in the cluster. The manual's page on events lists the kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Its type, such as `member.added`, or `events.lost` if some may have been missed.
    pub kind: String,
    /// The node that it is about.
    pub node: u32,
    /// When it happened.
    pub time: SystemTime,
    /// A human-readable message of one line.
    pub message: String,
    /// Details, as the text of a JSON object.
    pub data: String,
    /// The position after it, for [`Node::events_after`].
    pub cursor: String,
}

impl<S: Service> Node<S> {
    /// Follows the leader and the members as they change.
    pub fn views(&self) -> Views<S> {
        Views {
            node: self.clone(),
            digest: 0,
        }
    }

    /// Subscribes to the events from now on. `kinds` lists types or their beginnings, as in
    /// `"leader,member.added"`, and is empty for all.
    pub async fn events(&self, kinds: &str) -> Result<Events<S>, Error> {
        let mut events = self.events_after(kinds, "");
        events.fetch().await?;
        Ok(events)
    }

    /// Like [`events`](Self::events), but continues after the event that had this cursor.
    pub fn events_after(&self, kinds: &str, cursor: &str) -> Events<S> {
        Events {
            node: self.clone(),
            kinds: kinds.into(),
            cursor: cursor.into(),
            fetched: VecDeque::new(),
        }
    }
}

/// The changing leader and members, from [`Node::views`]. It skips views that were soon replaced.
pub struct Views<S: Service> {
    node: Node<S>,
    digest: u64,
}

impl<S: Service> Views<S> {
    /// Returns the present view the first time, and from then on waits for a different one. It has
    /// no timeout, and fails with [`Reason::Stopped`] once the node begins to stop. You may call it
    /// again after an error, or after dropping its future.
    pub async fn next(&mut self) -> Result<View, Error> {
        loop {
            let (kind, request) = (sys::SKEIN_GATEWAY_VIEW, Request::default());
            let bytes = self.node.exchange(kind, self.digest, request).await?;
            if bytes.is_empty() {
                continue;
            }
            assert_eq!(bytes.len(), size_of::<sys::skein_node_view>());
            // SAFETY: the reply to this kind of call is such a struct, as the library wrote it.
            let raw: sys::skein_node_view =
                unsafe { std::ptr::read_unaligned(bytes.as_ptr().cast()) };
            let members = raw.members[..raw.member_count as usize].iter();
            let members = members.map(|member| Member {
                node: member.node,
                votes: member.votes,
                is_witness: member.is_witness,
                key: Some(member.key.bytes).filter(|key| *key != [0; 32]),
            });
            self.digest = raw.digest;
            return Ok(View {
                node: raw.node,
                leader: Some(raw.leader_node).filter(|leader| *leader != 0),
                term: raw.term,
                leads: raw.leads,
                members: members.collect(),
            });
        }
    }
}

/// A subscription to events, from [`Node::events`].
pub struct Events<S: Service> {
    node: Node<S>,
    kinds: String,
    /// The position after the last of `fetched`.
    cursor: String,
    fetched: VecDeque<Event>,
}

impl<S: Service> Events<S> {
    /// Waits for the next event. It has no timeout, and fails with [`Reason::Stopped`] once the node
    /// begins to stop. Neither an error nor dropping its future loses an event.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            if let Some(event) = self.fetched.pop_front() {
                return Ok(event);
            }
            self.fetch().await?;
        }
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let request = Request {
            bytes: [self.kinds.as_bytes(), self.cursor.as_bytes()].concat(),
            key_bytes: Some(self.cursor.len()),
        };
        let call = self.node.exchange(sys::SKEIN_GATEWAY_EVENTS, 0, request);
        let bytes = call.await.map_err(|error| match error.reason() {
            Reason::Invalid(_) => Error::invalid("the kinds of events or the cursor are malformed"),
            _ => error,
        })?;
        let text = String::from_utf8_lossy(&bytes);
        let mut fields: Vec<_> = text.split_terminator('\0').collect();
        self.cursor = fields.pop().expect("the reply ends with a cursor").into();
        for event in fields.chunks_exact(6) {
            let time_ms = event[2].parse().expect("the time is a number");
            self.fetched.push_back(Event {
                kind: event[0].into(),
                node: event[1].parse().expect("the node is a number"),
                time: SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms),
                message: event[3].into(),
                data: event[4].into(),
                cursor: event[5].into(),
            });
        }
        Ok(())
    }
}
