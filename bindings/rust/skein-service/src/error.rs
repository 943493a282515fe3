// SPDX-License-Identifier: Apache-2.0

use std::ffi::c_int;
use std::fmt;

use skein_sys as sys;

use crate::ffi;

/// Why a call on a [`Node`](crate::Node) has no result, and what became of its write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// This call has changed nothing and never will, so it is safe to repeat. Every error of a read
    /// is of this kind.
    NotApplied(Reason),
    /// The write may have been applied, or may still be. Repeating it could apply it twice, unless
    /// it is a [`write_once`](crate::Node::write_once).
    Unknown(Reason),
    /// The write was applied, but its reply could not be encoded or decoded.
    ReplyLost(Reason),
}

/// The cause of an [`Error`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// There was no leader in time, or a new leader discarded the command.
    NoLeader,
    /// No answer came in time.
    NoAnswer,
    /// The node has too many calls in progress, or too many sessions.
    Busy,
    /// A node is short of memory or disk space, and the command might add data.
    Full,
    /// The node is stopping, has stopped, or has a failed disk. Ask another.
    Stopped,
    /// The node could not prove that its state is fresh enough for the read.
    Stale,
    /// The command needs an [edition](crate::Service::edition) that not every node runs yet, or
    /// an older node would not understand all of it.
    Edition,
    /// The session is closed or has expired. An earlier attempt may have been applied.
    SessionExpired,
    /// The session has applied this sequence number or 32 higher ones, and has not kept the reply.
    /// After an upgrade, it may also be unable to tell whether that was the same command.
    Repeated,
    /// The command is larger than the node's limit, which by default is 16 MiB, or has given its
    /// table a key or a value that is too long.
    TooLarge,
    /// The call can never succeed as it is, such as with a command that nests too deep.
    Invalid(String),
    /// The service's own code has failed, such as by a panic in a query.
    Failed(String),
    /// Another error of the library.
    Other(String),
    /// A [management operation](crate::Node::manage) cannot run yet, as without a leader or while
    /// another change runs. Try it again.
    NotNow(String),
    /// What the arguments of a management operation name does not exist.
    NotFound(String),
    /// The cluster refuses a management operation.
    Refused(String),
    /// A step of a [transaction](crate::Node::transact) has met a conflict. Return this error from
    /// the body, which is then run again.
    Conflict,
    /// The [cursor](crate::Cursor) is too old, or from before a restore. Read the state again, and
    /// follow from the cursor of that read.
    Trimmed,
}

impl Error {
    /// The cause.
    pub fn reason(&self) -> &Reason {
        let (Self::NotApplied(reason) | Self::Unknown(reason) | Self::ReplyLost(reason)) = self;
        reason
    }

    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::NotApplied(Reason::Invalid(text.into()))
    }

    /// The error for a negative `status` of a gateway's call. Only an operation has a `message`.
    pub(crate) fn of(status: c_int, kind: sys::skein_gateway_kind, message: &[u8]) -> Self {
        let code = status.unsigned_abs();
        let is_operation = kind == sys::SKEIN_GATEWAY_MANAGE;
        let is_feed = matches!(kind, sys::SKEIN_GATEWAY_FEED | sys::SKEIN_GATEWAY_FEED_WAIT);
        let is_write = is_operation
            || matches!(
                kind,
                sys::SKEIN_GATEWAY_WRITE
                    | sys::SKEIN_GATEWAY_SESSION_OPEN
                    | sys::SKEIN_GATEWAY_SESSION_CLOSE
                    | sys::SKEIN_GATEWAY_TRANSACTION_END
            );
        let reason = match code {
            _ if is_operation && !message.is_empty() => Reason::of_operation(code, message),
            sys::SKEIN_EMOVED if kind == sys::SKEIN_GATEWAY_READ_LOCAL => {
                Reason::Invalid("a partitioned cluster has no local state to read".into())
            }
            sys::SKEIN_EINVALID if is_feed => Reason::Invalid("the cursor is malformed".into()),
            sys::SKEIN_ETRIMMED => Reason::Trimmed,
            sys::SKEIN_EAGAIN if kind >= sys::SKEIN_GATEWAY_TRANSACTION_BEGIN && !is_feed => {
                Reason::Conflict
            }
            sys::SKEIN_ENOLEADER => Reason::NoLeader,
            sys::SKEIN_EUNKNOWN | sys::SKEIN_ETIMEDOUT => Reason::NoAnswer,
            sys::SKEIN_EBUSY => Reason::Busy,
            sys::SKEIN_ENOMEM => Reason::Full,
            sys::SKEIN_ECLOSED | sys::SKEIN_ECANCELED | sys::SKEIN_ELATCHED => Reason::Stopped,
            sys::SKEIN_ESTALE => Reason::Stale,
            sys::SKEIN_EFORMAT => Reason::Edition,
            sys::SKEIN_ESESSION => Reason::SessionExpired,
            sys::SKEIN_EREPEATED => Reason::Repeated,
            sys::SKEIN_ETOOBIG => Reason::TooLarge,
            sys::SKEIN_EREFUSED => Reason::Invalid("a lease read needs --lease-drift-ppm".into()),
            sys::SKEIN_EINVALID => Reason::Invalid(
                "the command changed an entry of another routing key, a session's lifetime or \
                 sequence number is out of range, or another command has used that number"
                    .into(),
            ),
            // SAFETY: for any code, the result is a static C string.
            _ => Reason::Other(unsafe { ffi::string(sys::skein_error_text(status)) }),
        };
        match code {
            sys::SKEIN_EUNKNOWN | sys::SKEIN_ESESSION | sys::SKEIN_EREPEATED if is_write => {
                Self::Unknown(reason)
            }
            _ => Self::NotApplied(reason),
        }
    }
}

impl Reason {
    fn of_operation(code: u32, message: &[u8]) -> Self {
        let text = String::from_utf8_lossy(message).into();
        match code {
            sys::SKEIN_EUNKNOWN => Self::NoAnswer,
            sys::SKEIN_EAGAIN => Self::NotNow(text),
            sys::SKEIN_ENOTFOUND => Self::NotFound(text),
            sys::SKEIN_EREFUSED => Self::Refused(text),
            _ => Self::Invalid(text),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotApplied(reason) => write!(f, "not applied: {reason}"),
            Self::Unknown(reason) => write!(f, "outcome unknown: {reason}"),
            Self::ReplyLost(reason) => write!(f, "applied, but the reply is lost: {reason}"),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoLeader => "the cluster has no leader",
            Self::NoAnswer => "no answer came in time",
            Self::Busy => "the node is overloaded",
            Self::Full => "a node is short of memory or disk space",
            Self::Stopped => "the node does not serve",
            Self::Stale => "the node cannot prove that its state is fresh enough",
            Self::Edition => "not every node runs a version that knows the command",
            Self::SessionExpired => "the session is closed or has expired",
            Self::Repeated => "the session has passed this sequence number, and kept no reply",
            Self::Conflict => "the transaction has met a conflict",
            Self::Trimmed => "the cursor is too old, or from before a restore",
            Self::TooLarge => "the command is too large",
            Self::Invalid(text)
            | Self::Failed(text)
            | Self::Other(text)
            | Self::NotNow(text)
            | Self::NotFound(text)
            | Self::Refused(text) => text,
        })
    }
}

impl std::error::Error for Error {}
