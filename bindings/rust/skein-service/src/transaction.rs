// SPDX-License-Identifier: Apache-2.0
//! The node runs `skein_partitions_transact`, and each step of its body is a call from here.

use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use skein_sys as sys;

use crate::gateway::{Call, Request};
use crate::node::{decode_answer, decode_number};
use crate::{Error, Node, Reason, Service, Session, ffi};

/// One attempt of [`Node::transact`].
pub struct Transaction<S: Service> {
    node: Node<S>,
    id: u64,
    /// Once this is an error, the attempt takes no step and cannot commit, whatever the body does.
    state: Arc<Mutex<Result<(), Error>>>,
}

impl<S: Service> Transaction<S> {
    /// Answers a query on the partition of its key. It does not see the transaction's own writes.
    pub fn read(&mut self, query: &S::Query) -> impl Future<Output = Result<S::Answer, Error>> {
        let raw = self.call(sys::SKEIN_GATEWAY_TRANSACTION_READ);
        let request = Node::<S>::encode_query(query);
        self.step(Call::new(&self.node.gateway, raw, request, decode_answer))
    }

    /// Adds a command that the commit applies. Its reply is dropped, and it cannot stop the other
    /// commands, so read and check its preconditions first.
    pub fn write(&mut self, command: &S::Command) -> impl Future<Output = Result<(), Error>> {
        let raw = self.call(sys::SKEIN_GATEWAY_TRANSACTION_WRITE);
        self.step(self.node.send(raw, command, |_| Ok(())))
    }

    fn call(&self, kind: sys::skein_gateway_kind) -> sys::skein_gateway_call {
        sys::skein_gateway_call {
            number: self.id,
            ..self.node.call(kind)
        }
    }

    async fn step<T>(&self, call: Call<T>) -> Result<T, Error> {
        close(&self.state)?;
        let result = call.await;
        *ffi::lock(&self.state) = result.as_ref().map(|_| ()).map_err(Error::clone);
        result
    }
}

/// Allows no further step, and returns the error of an earlier one.
fn close(state: &Mutex<Result<(), Error>>) -> Result<(), Error> {
    let mut state = ffi::lock(state);
    state.clone()?;
    *state = Err(Error::invalid(
        "await each step of a transaction to its end, within the body",
    ));
    Ok(())
}

impl<S: Service> fmt::Debug for Transaction<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

/// Abandons a transaction when it is dropped, so that its locks are released at once.
struct Abandon(Option<Call<u64>>);

impl Drop for Abandon {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            let _ = pin!(call).poll(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl<S: Service> Node<S> {
    /// Runs `body` so that its reads and writes take effect at one instant, on any partitions. It
    /// needs [`Service::TRANSACTION_EDITION`], and has the time of one call for all its steps.
    ///
    /// The body is run again after a conflict, so it must have no other effects. An attempt that is
    /// then dropped may read values of different instants. An error of the body drops the writes.
    /// After [`Error::Unknown`], either all writes are applied or none.
    ///
    /// ```
    /// # use skein::{Error, Node, Service};
    /// async fn pay<S>(node: &Node<S>, from: u32, to: u32, cents: i64) -> Result<bool, Error>
    /// where
    ///     S: Service<Command = (u32, i64), Query = u32, Answer = i64>,
    /// {
    ///     node.transact(|mut transaction| async move {
    ///         if transaction.read(&from).await? < cents {
    ///             return Ok(false);
    ///         }
    ///         transaction.write(&(from, -cents)).await?;
    ///         transaction.write(&(to, cents)).await?;
    ///         Ok(true)
    ///     })
    ///     .await
    /// }
    /// ```
    pub async fn transact<T, F>(&self, body: impl FnMut(Transaction<S>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Ok(self.attempts(Session(0), 0, body, |_| 0).await?.0)
    }

    /// Like [`transact`](Self::transact), but safe to repeat, as [`write_once`](Self::write_once)
    /// is. A repeat applies nothing, and returns the number that the body returned the first time.
    /// The body must always begin with the same key.
    pub async fn transact_once<F>(
        &self,
        session: Session,
        sequence: u64,
        body: impl FnMut(Transaction<S>) -> F,
    ) -> Result<u16, Error>
    where
        F: Future<Output = Result<u16, Error>>,
    {
        if session.0 == 0 {
            return Err(Error::invalid("0 is no session; get one from open_session"));
        }
        Ok(self
            .attempts(session, sequence, body, |number| *number)
            .await?
            .1)
    }

    /// Returns the last attempt's value, and the transaction's result.
    async fn attempts<T, F>(
        &self,
        session: Session,
        sequence: u64,
        mut body: impl FnMut(Transaction<S>) -> F,
        result_of: fn(&T) -> u16,
    ) -> Result<(T, u16), Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        if S::TRANSACTION_EDITION == 0 {
            return Err(Error::invalid(
                "transactions need Service::TRANSACTION_EDITION",
            ));
        }
        let id = self.begin(session, sequence).await?;
        let end = |bytes| {
            let request = Request {
                bytes,
                key_bytes: None,
            };
            self.request(
                sys::SKEIN_GATEWAY_TRANSACTION_END,
                id,
                request,
                decode_number,
            )
        };
        let mut abandon = Abandon(Some(end(Vec::new())));
        loop {
            let state = Arc::new(Mutex::new(Ok(())));
            let value = body(Transaction {
                node: self.clone(),
                id,
                state: state.clone(),
            })
            .await;
            let value = match close(&state) {
                Err(Error::NotApplied(Reason::Conflict)) => continue,
                steps => steps.and(value)?,
            };
            let commit = end(result_of(&value).to_le_bytes().into());
            let result = match commit.await {
                Err(Error::NotApplied(Reason::Conflict)) => continue,
                result => result?,
            };
            abandon.0.take();
            return Ok((value, result as u16));
        }
    }

    fn begin(&self, session: Session, sequence: u64) -> Call<u64> {
        let mut raw = self.call(sys::SKEIN_GATEWAY_TRANSACTION_BEGIN);
        raw.request.session = session.0;
        raw.request.sequence = sequence;
        self.ask(raw, decode_number)
    }
}
