// SPDX-License-Identifier: Apache-2.0
//! A `skein_gateway`, and its calls as futures.

use std::cell::UnsafeCell;
use std::ffi::{c_int, c_void};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use skein_sys as sys;

use crate::{Error, ffi};

pub(crate) struct Gateway(sys::skein_gateway);

// SAFETY: the library locks a gateway, and lets any thread use and free it.
unsafe impl Send for Gateway {}
// SAFETY: as above.
unsafe impl Sync for Gateway {}

impl Gateway {
    pub(crate) fn new() -> Self {
        let mut raw = sys::skein_gateway::default();
        // SAFETY: the struct is valid, and holds only a pointer, so it may move.
        unsafe { sys::skein_gateway_init(&mut raw) };
        Self(raw)
    }

    /// Whoever gives this to a node must keep `self` alive until the node has ended.
    pub(crate) fn as_ptr(&self) -> *const sys::skein_gateway {
        &self.0
    }

    pub(crate) fn finish(&self) {
        // SAFETY: the gateway is initialized, and any thread may call this.
        unsafe { sys::skein_gateway_finish(&self.0) };
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        // SAFETY: nobody else has it, and by `as_ptr`'s rule no node does.
        unsafe { sys::skein_gateway_deinit(&mut self.0) };
    }
}

/// A call as C sees it, and the place for its result. The library holds a count of the `Arc` from
/// the submission until `done`, so a future may be dropped or forgotten at any time.
#[repr(C)]
struct Shared {
    /// First, so that a pointer to it is one to the whole.
    raw: UnsafeCell<sys::skein_gateway_call>,
    slot: Mutex<Slot>,
}

// SAFETY: `raw` is written before it is shared, and then only the library uses it. Its pointers
// lead into `Slot::bytes`, which any thread may own.
unsafe impl Send for Shared {}
// SAFETY: as above.
unsafe impl Sync for Shared {}

struct Slot {
    /// The request, which the library reads and nobody touches until `done`. Then the reply.
    bytes: Vec<u8>,
    status: Option<c_int>,
    waker: Option<Waker>,
}

unsafe extern "C" fn done(
    call: *mut sys::skein_gateway_call,
    status: c_int,
    reply: *const c_void,
    count: usize,
) {
    // SAFETY: `call` is from `Arc::into_raw` in `submit`, and the library calls this once.
    let shared = unsafe { Arc::from_raw(call.cast::<Shared>().cast_const()) };
    // SAFETY: the reply is valid during the call, in the library's own memory.
    let reply = unsafe { ffi::slice(reply, count) };
    let mut slot = ffi::lock(&shared.slot);
    slot.bytes.clear();
    slot.bytes.extend_from_slice(reply);
    slot.status = Some(status);
    let waker = slot.waker.take();
    drop(slot);
    // Before the wake-up, so that the caller's thread frees what it has allocated.
    drop(shared);
    if let Some(waker) = waker {
        // A waker is the user's code. Its panic concerns that task, and not the node.
        let _ = ffi::catch(|| waker.wake());
    }
}

/// An encoded command or query, followed by its routing key.
#[derive(Clone, Default)]
pub(crate) struct Request {
    pub(crate) bytes: Vec<u8>,
    pub(crate) key_bytes: Option<usize>,
}

enum Stage {
    Unsent(Arc<Gateway>, Arc<Shared>),
    Sent(Arc<Shared>),
    Refused(Error),
    Ended,
}

/// The future of a call on a [`Node`](crate::Node). It borrows nothing, and any executor can poll
/// it.
///
/// The call starts when the future is first polled. **Dropping it after that does not cancel a
/// write**: the outcome is then unknown, as with [`Error::Unknown`]. So it is after
/// `tokio::time::timeout`, or when axum drops the handler of a client that has gone. Dropping a
/// read has no effect.
///
/// A write that has *returned* [`Error::Unknown`] is never applied after a later write to its key
/// through this node. A dropped one is still running, and has no such order.
#[must_use = "a call does nothing until it is awaited"]
pub struct Call<T> {
    stage: Stage,
    kind: sys::skein_gateway_kind,
    decode: fn(&[u8]) -> Result<T, Error>,
}

impl<T> Call<T> {
    /// `raw` has all but the request's bytes and `done`.
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        mut raw: sys::skein_gateway_call,
        request: Result<Request, Error>,
        decode: fn(&[u8]) -> Result<T, Error>,
    ) -> Self {
        let kind = raw.kind;
        let stage = request.map_or_else(Stage::Refused, |Request { bytes, key_bytes }| {
            let (command, key) = bytes.split_at(bytes.len() - key_bytes.unwrap_or(0));
            raw.request.command = command.as_ptr().cast();
            raw.request.command_bytes = command.len();
            raw.request.key = key_bytes.map_or(std::ptr::null(), |_| key.as_ptr().cast());
            raw.request.key_bytes = key.len();
            raw.done = Some(done);
            let slot = Slot {
                bytes,
                status: None,
                waker: None,
            };
            let shared = Shared {
                raw: UnsafeCell::new(raw),
                slot: Mutex::new(slot),
            };
            Stage::Unsent(gateway.clone(), Arc::new(shared))
        });
        Self {
            stage,
            kind,
            decode,
        }
    }

    fn submit(gateway: &Gateway, shared: &Arc<Shared>) -> c_int {
        let lent = Arc::into_raw(shared.clone());
        // SAFETY: the count that `lent` holds keeps the call and its bytes in place until `done`.
        // A call is submitted once, and the library writes only within the `UnsafeCell`.
        let rc = unsafe { sys::skein_gateway_submit(gateway.as_ptr(), lent.cast_mut().cast()) };
        if rc < 0 {
            // SAFETY: the library has refused the call, so `done` will not take this count.
            drop(unsafe { Arc::from_raw(lent) });
        }
        rc
    }
}

impl<T> Future for Call<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let shared = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Unsent(gateway, shared) => {
                ffi::lock(&shared.slot).waker = Some(context.waker().clone());
                let rc = Self::submit(&gateway, &shared);
                if rc < 0 {
                    return Poll::Ready(Err(Error::of(rc, self.kind, &[])));
                }
                self.stage = Stage::Sent(shared);
                return Poll::Pending;
            }
            Stage::Sent(shared) => shared,
            Stage::Refused(error) => return Poll::Ready(Err(error)),
            Stage::Ended => panic!("a Call was polled after its end"),
        };
        let mut slot = ffi::lock(&shared.slot);
        match slot.status {
            Some(0) => Poll::Ready((self.decode)(&slot.bytes)),
            Some(status) => Poll::Ready(Err(Error::of(status, self.kind, &slot.bytes))),
            None => {
                let old = slot.waker.replace(context.waker().clone());
                drop(slot);
                drop(old);
                self.stage = Stage::Sent(shared);
                Poll::Pending
            }
        }
    }
}

impl<T> std::fmt::Debug for Call<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Call").finish_non_exhaustive()
    }
}
