// SPDX-License-Identifier: Apache-2.0
//! Replicated services in safe Rust.
//!
//! You write a deterministic state machine and a port for its clients. The Skein library supplies
//! Raft, the log, snapshots, the links between nodes, flags, a dashboard, backups and recovery.
//!
//! | to | see |
//! |---|---|
//! | write the state machine | [`Service`], whose [`State`] is a value or a [`Table`] |
//! | make it a program | [`run`] |
//! | write, read and wait for changes | [`Node`], and [`Error`] for what became of a write |
//! | follow every change from a cursor | [`Service::FEED_EDITION`] and [`Node::follow`] |
//! | act on another key, later, or outside the service | [`Outbox`] and [`Node::attempt`] |
//! | follow the leader, the members and events | [`Node::views`] and [`Node::events`] |
//! | invite nodes, manage the cluster and check roles | [`Node::invite`], [`Node::manage`] and [`Node::token_role`] |
//! | work while offline | [`Node::read_local`] and [`Node::link`] |
//! | test it under crashes and faults | the module `sim` |
//! | test it on real nodes | [`Program::start`] |
//! | change it in a later version | [`Service::EDITION`] and [`encoding`] |
//! | spread it over many nodes and cores | [`Routing`] |
//! | know why it is sound | [`rules`] |
//!
//! The crate's `README.md` has a whole service, and says how to run and operate it. This one lends
//! names for a while, and shows a value as the state, and a timer:
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use skein::{Context, Service};
//! use std::collections::{BTreeSet, HashMap};
//! use std::time::{Duration, SystemTime};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Leases {
//!     owners: HashMap<String, String>,
//!     expiries: BTreeSet<(SystemTime, String)>,
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! enum Command {
//!     Acquire { name: String, owner: String, seconds: u32 },
//! }
//!
//! impl Service for Leases {
//!     const NAME: &str = "leases";
//!     type State = Self;
//!     type Command = Command;
//!     type Reply = bool;
//!     type Query = String;
//!     type Answer = Option<String>;
//!
//!     fn apply(state: &mut Self, command: Command, context: &Context) -> bool {
//!         let Command::Acquire { name, owner, seconds } = command;
//!         if state.owners.contains_key(&name) {
//!             return false;
//!         }
//!         let end = context.now() + Duration::from_secs(seconds.into());
//!         state.expiries.insert((end, name.clone()));
//!         state.owners.insert(name, owner);
//!         true
//!     }
//!
//!     fn query(state: &Self, name: String, _: &Context) -> Option<String> {
//!         state.owners.get(&name).cloned()
//!     }
//!
//!     fn next_timer(state: &Self) -> Option<SystemTime> {
//!         state.expiries.first().map(|(end, _)| *end)
//!     }
//!
//!     fn on_timer(state: &mut Self, context: &Context) {
//!         while Self::next_timer(state).is_some_and(|end| end <= context.now()) {
//!             let (_, name) = state.expiries.pop_first().unwrap();
//!             state.owners.remove(&name);
//!         }
//!     }
//! }
//!
//! // The functions are plain Rust, so a unit test needs no node.
//! let (mut state, start) = (Leases::default(), SystemTime::UNIX_EPOCH);
//! let command = Command::Acquire { name: "printer".into(), owner: "ann".into(), seconds: 5 };
//! assert!(Leases::apply(&mut state, command, &Context::at(start)));
//! Leases::on_timer(&mut state, &Context::at(start + Duration::from_secs(5)));
//! assert!(state.owners.is_empty());
//! ```

mod cluster;
pub mod encoding;
mod error;
mod feed;
mod ffi;
mod gateway;
mod key;
mod log;
mod machine;
mod manage;
mod node;
mod outbox;
mod program;
pub mod rules;
mod scratch;
mod service;
#[cfg(feature = "sim")]
pub mod sim;
mod table;
mod transaction;
mod versions;

pub use cluster::{Event, Events, Member, View, Views};
pub use error::{Error, Reason};
pub use feed::{Change, Cursor, Follower};
pub use gateway::Call;
pub use key::{Key, Lookup, WriteKey};
pub use manage::{Freshness, Link, Role};
pub use node::{Level, Node, Session, Status, Stopping, Watch};
pub use outbox::{Attempt, Delivery, Handler, Message, Outbox};
pub use program::{LocalNode, Program, run};
pub use service::{Context, FromValue, Merge, Routing, Service, State};
pub use table::{Iter, Migration, Refused, Table};
pub use transaction::Transaction;
