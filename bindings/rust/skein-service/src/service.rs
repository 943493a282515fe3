// SPDX-License-Identifier: Apache-2.0

use std::convert::Infallible;
use std::ffi::c_void;
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::key::{self, Key};
use crate::{Handler, Migration, Table, encoding};

/// A replicated state machine.
///
/// Every replica applies the same commands in the same order, so these functions must be
/// **deterministic**: they may depend on their arguments alone, and not on a clock, random numbers,
/// the order of a `HashMap`, the environment or a `static`. The simulator checks that. They also
/// must be brief and do no I/O, because the node waits for them, and they run again for old
/// commands after a restart.
///
/// They run on the node's threads, without a tokio runtime. They have 8 MiB of stack, and an
/// overflow in any of them aborts the process.
pub trait Service: Sized + 'static {
    /// 1 to 32 letters, digits, `-`, `_` and `.`. A data directory belongs to one name.
    const NAME: &'static str;

    /// Raise this in a version that adds a command ([`edition`](Self::edition)), changes what one
    /// does ([`Context::edition`]) or migrates the state ([`migrate`](Self::migrate)). It comes into
    /// force once all nodes run this version, and from then on an older program cannot rejoin.
    const EDITION: u16 = 1;

    /// With this, a service whose state is a [`Table`] can be partitioned.
    const ROUTING: Option<Routing<Self>> = None;

    /// The first [`EDITION`](Self::EDITION) that has [transactions](crate::Node::transact), or 0 for
    /// none. They need a [`ROUTING`](Self::ROUTING). A new program gives 1. A version that adds them
    /// raises its edition and gives that, so that they begin only when all nodes know them.
    const TRANSACTION_EDITION: u16 = 0;

    /// The first [`EDITION`](Self::EDITION) that has a [feed](crate::Node::follow), or 0 for none. A
    /// new program gives 1. A version that adds a feed raises its edition and gives that. Later
    /// versions must keep this and [`FEED_ROWS`](Self::FEED_ROWS) as they are.
    const FEED_EDITION: u16 = 0;

    /// Whether a [`Table`] emits each entry that is inserted or removed, without [`Context::emit`].
    const FEED_ROWS: bool = false;

    /// How many bytes of records each partition retains, up to 64 MiB. 0 selects 4 MiB.
    const FEED_BYTES: u64 = 0;

    /// The first [`EDITION`](Self::EDITION) that [sends messages](crate::Outbox), or 0 for none. The
    /// state must be a [`Table`]. A new program gives 1. A version that adds messages raises its
    /// edition and gives that. Later versions must keep it as it is.
    const OUTBOX_EDITION: u16 = 0;

    /// The [`HANDLER`](crate::Message::HANDLER) of each type of message that goes to the outside.
    const HANDLERS: &[Handler] = &[];

    /// For a state that was a value and is now a [`Table`]: fills the empty table from the value's
    /// bytes, which [`encoding::decode`] reads. It runs when a node loads a backup or a checkpoint
    /// of the earlier version. That cannot read a table, so the two must not run together.
    const FROM_VALUE: Option<FromValue<Self>> = None;

    /// Combines the values that two partitions of a restored backup have for one entry, such as
    /// their timers' totals. It gets and returns the bytes of [`encoding`]. Without it, a node
    /// refuses such a backup.
    const MERGE: Option<Merge<Self>> = None;

    /// A [`Table`], or any value that has `Default`, `Serialize` and `Deserialize`.
    type State: State;
    /// What a write asks for.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned;
    /// What a read asks for.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// Applies a committed command. Reject a bad one in the reply.
    ///
    /// A panic is a *fatal entry*: the process aborts, and after the second time the replica halts
    /// before that command, while `skein status` shows the panic's message. A corrected program
    /// goes on from there. So check what clients send, also for arithmetic that overflows.
    fn apply(state: &mut Self::State, command: Self::Command, context: &Context) -> Self::Reply;

    /// Answers a query. A panic fails only that read.
    fn query(state: &Self::State, query: Self::Query, context: &Context) -> Self::Answer;

    /// When [`on_timer`](Self::on_timer) next has work: the earliest deadline in the state. It is
    /// asked after every command, so it must be quick. A panic is logged, and counts as `None`.
    fn next_timer(state: &Self::State) -> Option<SystemTime> {
        let _ = state;
        None
    }

    /// Does some of the work that is due at [`Context::now`], on every replica, like a command. It
    /// is called again for as long as [`next_timer`](Self::next_timer) lies in the past, so
    /// it must remove the deadlines that it has met. It may also come when nothing is due. Timers
    /// survive restarts and failover, but can be late, so `apply` should compare deadlines too.
    fn on_timer(state: &mut Self::State, context: &Context) {
        let _ = (state, context);
    }

    /// The first [`EDITION`](Self::EDITION) that understands this command. Its write waits until
    /// every node runs that edition, or fails with [`Reason::Edition`](crate::Reason::Edition). A
    /// command that an older node could not decode whole waits in any case, but only an edition
    /// keeps such a node from returning later.
    fn edition(command: &Self::Command) -> u16 {
        let _ = command;
        1
    }

    /// Changes the state for a new edition. It runs like a command, on every replica, at the point
    /// of the log where that edition comes into force. It is called for each edition from 2 on, in
    /// order, also in a new cluster. A table is migrated in steps; see [`Migration::entries`].
    fn migrate(state: &mut Self::State, migration: Migration<'_>, context: &Context) {
        let _ = (state, migration, context);
    }
}

/// The function of [`Service::FROM_VALUE`].
pub type FromValue<S> = fn(&mut <S as Service>::State, &[u8]);

/// The function of [`Service::MERGE`].
pub type Merge<S> = fn(&<<S as Service>::State as State>::Key, &[u8], &[u8]) -> Vec<u8>;

/// What a [`Service`]'s function may know beside its state.
#[derive(Clone, Debug)]
pub struct Context {
    now: SystemTime,
    edition: Option<u16>,
}

impl Context {
    /// A context for calling a service's functions in a unit test.
    #[inline]
    pub fn at(now: SystemTime) -> Self {
        Self { now, edition: None }
    }

    /// The same under an edition. Otherwise a unit test sees `u16::MAX`.
    pub fn with_edition(self, edition: u16) -> Self {
        Self {
            edition: Some(edition),
            ..self
        }
    }

    /// The [edition](Service::EDITION) that was in force when the command was committed. It is the
    /// same on every replica and in every replay. A version that changes what a command does must
    /// keep the old rule for lower editions. Ask at the start of `apply`, because a program that
    /// applies such a command without ever having asked is reported.
    pub fn edition(&self) -> u16 {
        // SAFETY: any thread may call this at any time.
        let ask = || unsafe { skein_sys::skein_command_edition() };
        self.edition.unwrap_or_else(ask)
    }

    /// Log time: the leader's clock when it took the command, in whole milliseconds. It is the same
    /// on every replica and never goes back. In a query it is that of the last write, which can be
    /// of any age.
    pub fn now(&self) -> SystemTime {
        self.now
    }
}

/// How a service is partitioned: the *routing key* of each command, query and entry.
///
/// A command may change only the entries that have its routing key, and [`Table`] refuses others,
/// also before there are partitions. A query likewise sees only those for sure. If a key has a part
/// in braces, such as `{ann}/cart`, only that part counts. [`Service::on_timer`] runs in each
/// partition, and may change all of its entries. Give an empty routing key to an entry that it
/// keeps for the whole partition.
///
/// The program then has the flag `--partitions N`, and `skein cluster rebalance` splits a running
/// cluster.
///
/// ```
/// use skein::{Context, Refused, Routing, Service, Table};
///
/// struct Carts;
///
/// impl Service for Carts {
///     const NAME: &str = "carts";
///     const ROUTING: Option<Routing<Self>> = Some(Routing {
///         command: |(user, _item)| user.clone(),
///         query: |user| user.clone(),
///         entry: |(user, _item)| user.clone(),
///     });
///     type State = Table<(String, u64), ()>;
///     type Command = (String, u64);
///     type Reply = Result<(), Refused>;
///     type Query = String;
///     type Answer = Vec<u64>;
///
///     fn apply(carts: &mut Self::State, entry: (String, u64), _: &Context) -> Self::Reply {
///         carts.insert(&entry, &())
///     }
///
///     fn query(carts: &Self::State, user: String, _: &Context) -> Vec<u64> {
///         carts.prefix(&user).map(|((_, item), ())| item).collect()
///     }
/// }
/// ```
pub struct Routing<S: Service> {
    /// The routing key of a command.
    pub command: fn(&S::Command) -> String,
    /// The routing key of a query.
    pub query: fn(&S::Query) -> String,
    /// The routing key of the table's entry with this key. It must never change.
    pub entry: fn(&<S::State as State>::Key) -> String,
}

/// The state of a [`Service`]: a [`Table`], or a value.
///
/// A value starts as its `Default`, and lives in memory. The node pauses while it encodes the whole
/// value for a checkpoint, so use a table for more than some ten megabytes, and for partitions.
/// Whatever `Serialize` skips is lost at a restart, and must not affect any result. While a value
/// nests deeper than [`DEPTH_MAX`](crate::encoding::DEPTH_MAX), as a long linked list does, or
/// cannot be decoded again, no checkpoint succeeds and the log grows.
#[diagnostic::on_unimplemented(
    note = "a state is a `skein::Table`, or has `Default`, `Serialize`, `Deserialize` and `Send`"
)]
pub trait State: Storage {
    /// The key of a table.
    type Key;

    #[doc(hidden)]
    fn read_key(bytes: &[u8]) -> Self::Key;
}

/// How the library holds a state. It cannot be named outside the crate, which seals [`State`].
pub trait Storage: Sized + 'static {
    /// The value itself, or one of a table.
    type Stored: Serialize + DeserializeOwned;

    /// `None` for a table.
    const CODEC: Option<Codec<Self>>;

    /// # Safety
    ///
    /// `raw` must be a `Box<Self>`, or a table of this thread, that nothing else uses meanwhile.
    unsafe fn with<R>(raw: *mut c_void, visit: impl FnOnce(&mut Self) -> R) -> R;
}

/// The functions that a value has, and a table lacks.
pub struct Codec<T> {
    pub(crate) initial: fn() -> T,
    pub(crate) encode: fn(&T) -> Result<Vec<u8>, encoding::Error>,
    pub(crate) decode: fn(&[u8]) -> Result<T, encoding::Error>,
}

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> State for T {
    type Key = Infallible;

    fn read_key(_: &[u8]) -> Infallible {
        unreachable!("only a table has a routing")
    }
}

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> Storage for T {
    type Stored = T;

    const CODEC: Option<Codec<T>> = Some(Codec {
        initial: T::default,
        encode: encoding::encode,
        decode: encoding::decode,
    });

    unsafe fn with<R>(raw: *mut c_void, visit: impl FnOnce(&mut T) -> R) -> R {
        // SAFETY: the caller promises a box of this type without other users.
        visit(unsafe { &mut *raw.cast() })
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + 'static> State for Table<K, V> {
    type Key = K;

    fn read_key(bytes: &[u8]) -> K {
        key::read_stored(bytes)
    }
}

impl<K: Key, V: Serialize + DeserializeOwned + 'static> Storage for Table<K, V> {
    type Stored = V;

    const CODEC: Option<Codec<Self>> = None;

    unsafe fn with<R>(raw: *mut c_void, visit: impl FnOnce(&mut Self) -> R) -> R {
        // SAFETY: the caller promises such a table. `visit` cannot move it out of the borrow,
        // because this thread has no second table to leave in its place.
        visit(&mut unsafe { Table::borrow(raw.cast()) })
    }
}
