// SPDX-License-Identifier: Apache-2.0
//! Messages that are never lost: sending them from a command, and taking them to the outside.

use std::ffi::{CStr, c_int};
use std::fmt::Display;
use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Serialize;
use serde::de::DeserializeOwned;
use skein_sys as sys;

use crate::gateway::{Call, Request};
use crate::node::{self, nanos, take_part};
use crate::{Context, Error, Node, Refused, Service, encoding};

/// What a command sends to the outside, such as a payment or a record for another database.
pub trait Message: Serialize + DeserializeOwned {
    /// List it in [`Service::HANDLERS`] too.
    const HANDLER: Handler;
}

/// The name and the limits of the code that [takes](Node::attempt) one type of [`Message`].
#[derive(Clone, Copy, Debug)]
pub struct Handler {
    /// 1 to 32 letters, digits, `-`, `_` and `.`. It is stored with each message.
    pub name: &'static CStr,
    /// The most attempts at once in each partition. 0 selects 64, or 4 in an export.
    pub concurrency: u32,
    /// Above 0, the handler is an export. It gets up to so many messages at once, in order for each
    /// routing key, and a failing batch holds up only its own keys.
    pub batch_count: u32,
    /// After so many attempts a message has failed permanently. 0 sets no limit.
    pub attempt_count_max: u32,
    /// How long an attempt may take. Zero selects 30 s.
    pub timeout: Duration,
    /// The pause before a retry doubles from the first to the second. Zero selects 100 ms and 30 s.
    pub backoff: (Duration, Duration),
}

impl Handler {
    /// A handler with the default limits.
    pub const fn new(name: &'static CStr) -> Self {
        Self {
            name,
            concurrency: 0,
            batch_count: 0,
            attempt_count_max: 0,
            timeout: Duration::ZERO,
            backoff: (Duration::ZERO, Duration::ZERO),
        }
    }

    /// An export, which gets up to 256 messages at once.
    pub const fn export(name: &'static CStr) -> Self {
        Self {
            batch_count: 256,
            ..Self::new(name)
        }
    }

    pub(crate) fn raw(&self) -> sys::skein_handler {
        sys::skein_handler {
            name: self.name.as_ptr(),
            concurrency: self.concurrency,
            batch_count: self.batch_count,
            attempt_count_max: self.attempt_count_max,
            timeout_ns: nanos(self.timeout),
            backoff_ns: nanos(self.backoff.0),
            backoff_ns_max: nanos(self.backoff.1),
            ..Default::default()
        }
    }
}

/// Sends messages, which are stored with the command's other changes, and are undone with them.
///
/// ```
/// # use skein::{Context, Message, Refused, Service};
/// # fn apply<S: Service>(context: &Context, grant: S::Command, expire: S::Command,
/// #                      charge: impl Message) -> Result<(), Refused> {
/// let (outbox, end) = (context.outbox::<S>(), context.now() + std::time::Duration::from_secs(60));
/// outbox.send(&grant)?;
/// outbox.at(end).named("order-7").send(&expire)?;
/// outbox.idempotency_key("order-7").post(&charge)
/// # }
/// ```
///
/// A message that is too large, or comes before the service's `OUTBOX_EDITION`, undoes the whole
/// command. In a unit test, nothing is sent.
#[derive(Debug)]
#[must_use = "an outbox does nothing until it sends, posts or cancels"]
pub struct Outbox<'a, S> {
    sender: &'a str,
    name: &'a str,
    idempotency_key: &'a str,
    due_ms: u64,
    service: PhantomData<fn() -> S>,
}

impl<S> Clone for Outbox<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Outbox<'_, S> {}

impl Context {
    /// For `apply`, `on_timer` and `migrate` of the service `S`, from its
    /// [`OUTBOX_EDITION`](Service::OUTBOX_EDITION) on.
    pub fn outbox<S: Service>(&self) -> Outbox<'_, S> {
        Outbox {
            sender: "",
            name: "",
            idempotency_key: "",
            due_ms: 0,
            service: PhantomData,
        }
    }

    /// Has all changes and messages of a [`Table`](crate::Table)'s command undone when `apply`
    /// returns. Its caller still gets the reply. If the command is a message, that has failed, and
    /// is kept for an operator. Returns whether the command will be undone.
    pub fn undo(&self) -> bool {
        // SAFETY: any thread may call this at any time.
        unsafe { sys::skein_command_undo() == 0 }
    }
}

fn view(bytes: &[u8]) -> sys::skein_bytes {
    sys::skein_bytes {
        data: bytes.as_ptr(),
        count: bytes.len(),
        ..Default::default()
    }
}

fn outcome(rc: c_int) -> Result<(), Refused> {
    match rc.unsigned_abs() {
        0 => Ok(()),
        sys::SKEIN_ETOOBIG => Err(Refused::TooLarge),
        // SAFETY: any thread may call this at any time.
        _ if unsafe { sys::skein_command_edition() } == u16::MAX => Ok(()),
        _ => Err(Refused::NotSent),
    }
}

impl<'a, S: Service> Outbox<'a, S> {
    /// Lets the message belong to this routing key. With a [`Routing`](crate::Routing), `on_timer`
    /// and `migrate` must give one, because they have none of their own.
    pub fn sender(self, sender: &'a str) -> Self {
        Self { sender, ..self }
    }

    /// Sends the message when log time has reached `due`.
    pub fn at(self, due: SystemTime) -> Self {
        let since = due.duration_since(UNIX_EPOCH).unwrap_or_default();
        let due_ms = u64::try_from(since.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Self {
            due_ms: due_ms.max(1),
            ..self
        }
    }

    /// With [`at`](Self::at): replaces the waiting message that has this name and routing key.
    pub fn named(self, name: &'a str) -> Self {
        Self { name, ..self }
    }

    /// Gives the handler this key in place of the message's [id](Delivery::id). A command that a
    /// client repeats after a restore sends a new message, so use the id of an order or the like.
    pub fn idempotency_key(self, idempotency_key: &'a str) -> Self {
        Self {
            idempotency_key,
            ..self
        }
    }

    /// Has the partition of the command's routing key apply it, exactly once. Without a due time,
    /// the commands from one routing key to another arrive in order.
    pub fn send(self, command: &S::Command) -> Result<(), Refused> {
        let (Request { bytes, key_bytes }, command) =
            node::encode(command, S::ROUTING.map(|routing| routing.command))
                .map_err(|_| Refused::NotEncodable)?;
        let (data, key) = bytes.split_at(bytes.len() - key_bytes.unwrap_or(0));
        let request = sys::skein_partition_request {
            command: data.as_ptr().cast(),
            command_bytes: data.len(),
            key: key_bytes.map_or(std::ptr::null(), |_| key.as_ptr().cast()),
            key_bytes: key.len(),
            ..Default::default()
        };
        // SAFETY: any thread may call this at any time, and it copies all that it is given.
        outcome(unsafe { sys::skein_binding_send(&request, S::edition(&command), &self.raw()) })
    }

    /// Sends the message to its [handler](Node::attempt).
    pub fn post<M: Message>(self, message: &M) -> Result<(), Refused> {
        let data = encoding::encode(message).map_err(|_| Refused::NotEncodable)?;
        let raw = sys::skein_outbox_message {
            data: view(&data),
            handler: M::HANDLER.name.as_ptr(),
            ..self.raw()
        };
        // SAFETY: any thread may call this at any time, and it copies all that it is given.
        outcome(unsafe { sys::skein_outbox_send(&raw) })
    }

    /// Drops the waiting message with this name, if there is one.
    pub fn cancel(self, name: &str) -> Result<(), Refused> {
        let (sender, name) = (view(self.sender.as_bytes()), view(name.as_bytes()));
        // SAFETY: any thread may call this at any time, and it keeps neither slice.
        outcome(unsafe { sys::skein_outbox_cancel(sender, name) })
    }

    fn raw(&self) -> sys::skein_outbox_message {
        sys::skein_outbox_message {
            from: view(self.sender.as_bytes()),
            due_ms: self.due_ms,
            name: view(self.name.as_bytes()),
            idempotency_key: view(self.idempotency_key.as_bytes()),
            ..Default::default()
        }
    }
}

/// One message of an [`Attempt`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Delivery<M> {
    /// What the command has posted.
    pub message: M,
    /// It is the same in every attempt, so the destination can recognize a repetition by it.
    pub id: String,
    /// The log time of the command that sent it.
    pub sent: SystemTime,
    /// It counts from 1, and may begin again after a failover.
    pub attempt: u64,
}

/// The duty to take messages to the outside. End it with one of its methods. Otherwise it is
/// repeated after the handler's timeout, or after a failover, when two attempts can overlap.
///
/// Those methods fail with [`Reason::Stale`](crate::Reason::Stale) if the attempt has been given up
/// meanwhile. No failure needs handling, because the message then comes again.
#[derive(Debug)]
#[must_use = "an attempt that is not ended waits for its timeout"]
pub struct Attempt<S: Service, M> {
    /// There is exactly one, except in an export.
    pub deliveries: Vec<Delivery<M>>,
    node: Node<S>,
    token: u64,
}

fn take_number(bytes: &mut &[u8]) -> u64 {
    let (number, rest) = bytes.split_first_chunk().expect("the reply has a number");
    *bytes = rest;
    u64::from_le_bytes(*number)
}

fn take_delivery<M: Message>(bytes: &mut &[u8]) -> Result<Delivery<M>, encoding::Error> {
    Ok(Delivery {
        sent: UNIX_EPOCH + Duration::from_millis(take_number(bytes)),
        attempt: take_number(bytes),
        id: String::from_utf8_lossy(take_part(bytes)).into(),
        message: encoding::decode(take_part(bytes))?,
    })
}

impl<S: Service> Node<S> {
    /// Waits for an attempt at messages of the type `M`, from the partitions that this node leads.
    /// So every node must keep calling it, and should carry out each attempt in a task of its own.
    ///
    /// ```
    /// # use skein::{Error, Message, Node, Service};
    /// # async fn charge<M>(_: &str, _: &M) -> Result<(), String> { Ok(()) }
    /// async fn pay<S: Service, Charge: Message>(node: Node<S>, paid: S::Command) -> Result<(), Error> {
    ///     let attempt = node.attempt::<Charge>().await?;
    ///     let delivery = &attempt.deliveries[0];
    ///     match charge(&delivery.id, &delivery.message).await {
    ///         Ok(()) => attempt.succeed_with(&paid).await,
    ///         Err(why) => attempt.retry(why).await,
    ///     }
    /// }
    /// ```
    pub async fn attempt<M: Message>(&self) -> Result<Attempt<S, M>, Error> {
        if !S::HANDLERS.iter().any(|it| it.name == M::HANDLER.name) {
            return Err(Error::invalid(
                "add the message's handler to Service::HANDLERS",
            ));
        }
        loop {
            let request = Request {
                bytes: M::HANDLER.name.to_bytes().into(),
                key_bytes: None,
            };
            let reply = self
                .exchange(sys::SKEIN_GATEWAY_ATTEMPT_TAKE, 0, request)
                .await?;
            if reply.is_empty() {
                continue;
            }
            let mut rest = &reply[..];
            let mut attempt = Attempt {
                token: take_number(&mut rest),
                deliveries: Vec::new(),
                node: self.clone(),
            };
            let all = std::iter::from_fn(|| (!rest.is_empty()).then(|| take_delivery(&mut rest)));
            let why = match all.collect() {
                Ok(deliveries) => {
                    attempt.deliveries = deliveries;
                    return Ok(attempt);
                }
                Err(error) => format!("cannot read the message: {error}"),
            };
            let _ = attempt.end(sys::SKEIN_EFORMAT, why).await;
        }
    }
}

impl<S: Service, M> Attempt<S, M> {
    /// All its messages are done.
    pub fn succeed(self) -> Call<()> {
        self.node
            .ask(self.call(sys::SKEIN_GATEWAY_ATTEMPT_SUCCEED), |_| Ok(()))
    }

    /// The same, with a command as the first message's result. Only the first result that is
    /// committed for a message is applied, exactly once.
    pub fn succeed_with(self, result: &S::Command) -> Call<()> {
        self.node.send(
            self.call(sys::SKEIN_GATEWAY_ATTEMPT_SUCCEED),
            result,
            |_| Ok(()),
        )
    }

    /// Has the messages tried again after a pause. The operator sees `why`.
    pub fn retry(self, why: impl Display) -> Call<()> {
        self.end(sys::SKEIN_EAGAIN, why.to_string())
    }

    /// The messages have failed permanently, and are kept for an operator to retry or drop.
    pub fn fail(self, why: impl Display) -> Call<()> {
        self.end(sys::SKEIN_EREFUSED, why.to_string())
    }

    fn call(&self, kind: sys::skein_gateway_kind) -> sys::skein_gateway_call {
        sys::skein_gateway_call {
            number: self.token,
            ..self.node.call(kind)
        }
    }

    fn end(self, code: u32, why: String) -> Call<()> {
        let mut raw = self.call(sys::SKEIN_GATEWAY_ATTEMPT_FAIL);
        raw.request.sequence = code.into();
        let request = Request {
            bytes: crate::ffi::line_of(&why),
            key_bytes: None,
        };
        self.node.submit(raw, request, |_| Ok(()))
    }
}
