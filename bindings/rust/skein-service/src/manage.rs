// SPDX-License-Identifier: Apache-2.0
//! Management operations, roles and the state of links.

use std::time::Duration;

use skein_sys as sys;

use crate::gateway::{Call, Request};
use crate::node::decode_number;
use crate::{Error, Node, Reason, Service};

/// What the cluster allows a key or a token to do. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// The key is unknown, or the token is malformed, expired or revoked.
    None,
    /// Reads the cluster's status, health and events.
    Observer,
    /// Reads metrics, the configuration, and facts on logs and backups.
    Monitor,
    /// Changes members and leaders.
    MemberManager,
    /// Does everything, which includes reading and writing data.
    Admin,
}

/// How current the answer about a [`Role`] must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The node first catches up with the leader, and so sees every revocation.
    Linearizable,
    /// The node answers from its own copy, also while it is offline, and may miss a revocation.
    Local,
}

/// The state of this node's link with another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Link {
    /// There is no connection, or no such member.
    Down,
    /// Packets go straight to the member.
    Direct,
    /// Packets go through a relay.
    Relayed,
}

impl<S: Service> Node<S> {
    /// Runs an operation of the management API as an admin, and returns its result. `arguments` and
    /// the result are the texts of JSON objects, and either may be empty. `skein api` lists the
    /// operations; those that transfer a file or a value do not work here.
    ///
    /// It goes to the leader if it must, and waits for at most `--command-timeout-ms` at each step,
    /// whatever [`with_timeout`](Self::with_timeout) says. Check who is asking before you run an
    /// operation for a client, and build the arguments with a JSON library if they contain a
    /// client's text.
    ///
    /// ```
    /// # async fn leave<S: skein::Service>(node: skein::Node<S>) -> Result<(), skein::Error> {
    /// node.manage("remove-member", r#"{"node": 3}"#).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn manage(&self, operation: &str, arguments: &str) -> Call<String> {
        let request = operation_request(operation, arguments);
        self.request(sys::SKEIN_GATEWAY_MANAGE, 0, request, |bytes| {
            Ok(String::from_utf8_lossy(bytes).into())
        })
    }

    /// Makes a ticket with which one new node can join as a voter, within `valid_for`: from a second
    /// to 30 days. The new node gets it in `--ticket`. Whoever holds a ticket can become a member,
    /// so treat it as a secret. The operation `invite` of [`manage`](Self::manage) has more options.
    pub fn invite(&self, valid_for: Duration) -> Call<String> {
        let arguments = format!(r#"{{"valid_seconds": {}}}"#, valid_for.as_secs());
        let request = operation_request("invite", &arguments);
        self.request(sys::SKEIN_GATEWAY_MANAGE, 0, request, |bytes| {
            // A ticket has no character that JSON escapes.
            let result = String::from_utf8_lossy(bytes);
            let ticket = result.split('"').find(|text| text.starts_with("skein-"));
            let reason = || Reason::Failed("the result has no ticket".into());
            ticket
                .map(String::from)
                .ok_or_else(|| Error::ReplyLost(reason()))
        })
    }

    /// The role of a public Ed25519 key. A member's key is an admin unless a grant says otherwise.
    pub fn key_role(&self, key: &[u8; 32], freshness: Freshness) -> Call<Role> {
        self.role(sys::SKEIN_GATEWAY_KEY_ROLE, key, freshness)
    }

    /// The role of one of the cluster's tokens.
    pub fn token_role(&self, token: &str, freshness: Freshness) -> Call<Role> {
        self.role(sys::SKEIN_GATEWAY_TOKEN_ROLE, token.as_bytes(), freshness)
    }

    /// The state of the link with the member `node`. It asks no other node, so it also works while
    /// this one is offline. A link whose peer has vanished is down once its connection has timed
    /// out. The operation `get-cluster` lists the links between all nodes.
    pub fn link(&self, node: u32) -> Call<Link> {
        let request = Request::default();
        self.request(sys::SKEIN_GATEWAY_LINK, node.into(), request, |bytes| {
            Ok(match decode_number(bytes)? as sys::skein_node_link {
                sys::SKEIN_NODE_LINK_DIRECT => Link::Direct,
                sys::SKEIN_NODE_LINK_RELAYED => Link::Relayed,
                _ => Link::Down,
            })
        })
    }

    fn role(&self, kind: sys::skein_gateway_kind, name: &[u8], freshness: Freshness) -> Call<Role> {
        let request = Request {
            bytes: name.into(),
            key_bytes: None,
        };
        let is_linearizable = freshness == Freshness::Linearizable;
        self.request(kind, is_linearizable.into(), request, |bytes| {
            Ok(match decode_number(bytes)? as sys::skein_role {
                sys::SKEIN_ROLE_OBSERVER => Role::Observer,
                sys::SKEIN_ROLE_MONITOR => Role::Monitor,
                sys::SKEIN_ROLE_MEMBER_MANAGER => Role::MemberManager,
                sys::SKEIN_ROLE_ADMIN => Role::Admin,
                _ => Role::None,
            })
        })
    }
}

fn operation_request(operation: &str, arguments: &str) -> Request {
    Request {
        bytes: [arguments.as_bytes(), operation.as_bytes()].concat(),
        key_bytes: Some(operation.len()),
    }
}
