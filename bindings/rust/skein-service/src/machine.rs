// SPDX-License-Identifier: Apache-2.0
//! A [`Service`] as a `skein_binding_machine`.
//!
//! `skein/unstable/binding.h` promises what the callbacks' `unsafe` blocks rely on, here called *the
//! contract*: a callback runs to its end on its thread's own stack; `state` came from `load`, or is
//! a table of this thread, and no other callback has it meanwhile; the other pointers are valid
//! during the call. Only `routing_key` runs within another callback, and it gets no state.

use std::cell::Cell;
use std::ffi::{CString, c_char, c_void};
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;
use skein_sys as sys;

use crate::ffi::{self, Unwound};
use crate::scratch::Scratch;
use crate::service::{State, Storage};
use crate::{Context, Service, encoding, versions};

/// The first byte of a reply: an encoded value follows, or a message.
pub(crate) const REPLY_VALUE: u8 = 0;
pub(crate) const REPLY_FAILURE: u8 = 1;

thread_local! {
    static ROUTING_KEY: Cell<String> = const { Cell::new(String::new()) };
}

pub(crate) struct Machine {
    pub(crate) raw: sys::skein_binding_machine,
    pub(crate) extras: sys::skein_binding_extras,
    _name: CString,
    _handlers: Vec<sys::skein_handler>,
    #[cfg_attr(
        not(feature = "sim"),
        expect(dead_code, reason = "`extras` points to it")
    )]
    pub(crate) description: Vec<u8>,
}

impl Machine {
    pub(crate) fn of<S: Service>() -> Self {
        const {
            let is_table = S::State::CODEC.is_none();
            assert!(
                is_table || S::ROUTING.is_none(),
                "ROUTING needs a state that is a Table"
            );
            assert!(
                is_table || S::FROM_VALUE.is_none(),
                "FROM_VALUE needs a state that is a Table"
            );
        }
        // The library says what is wrong with a name, which an empty one also is.
        let name = CString::new(S::NAME).unwrap_or_default();
        let mut raw = sys::skein_binding_machine {
            name: name.as_ptr(),
            edition: S::EDITION,
            apply: Some(apply::<S>),
            query: Some(query::<S>),
            on_timer: Some(on_timer::<S>),
            next_timer_ms: Some(next_timer_ms::<S>),
            ..Default::default()
        };
        if S::State::CODEC.is_some() {
            raw.load = Some(load::<S::State>);
            raw.save = Some(save::<S::State>);
            raw.close = Some(close::<S::State>);
        }
        if S::ROUTING.is_some() {
            raw.routing_key = Some(routing_key::<S>);
        }
        let description = versions::describe::<S>();
        let mut handlers: Vec<_> = S::HANDLERS.iter().map(crate::Handler::raw).collect();
        handlers.push(sys::skein_handler::default());
        Self {
            raw,
            extras: versions::extras::<S>(&description, &handlers),
            _handlers: handlers,
            _name: name,
            description,
        }
    }
}

/// Runs a service's code. The error is a message, or `None` for an error of the table.
#[inline]
pub(crate) fn guarded<T>(
    name: &str,
    run: impl FnOnce() -> Result<T, String>,
) -> Result<T, Option<String>> {
    #[cfg(feature = "sim")]
    let _clock = crate::sim::clock::enter_machine();
    match ffi::catch(run) {
        Ok(result) => result.map_err(Some),
        Err(Unwound::Panic(message)) => Err(Some(format!("{name} {message}"))),
        Err(Unwound::Storage) => Err(None),
    }
}

/// # Safety
///
/// `out_why` must be that of a callback.
#[inline]
pub(crate) unsafe fn report<T>(
    result: Result<T, Option<String>>,
    out_why: *mut c_char,
) -> Option<T> {
    if let Err(Some(message)) = &result {
        // SAFETY: a callback's `out_why` has that room.
        unsafe { ffi::write_why(out_why, message) };
    }
    result.ok()
}

/// # Safety
///
/// `command` must be that of a callback, and the result must not outlive the callback.
#[inline]
pub(crate) unsafe fn unpack<'a>(command: *const sys::skein_command) -> (&'a [u8], Context) {
    // SAFETY: by the contract, the struct and its bytes are valid during the call.
    let (bytes, time_ms) = unsafe {
        (
            ffi::slice((*command).data, (*command).count),
            (*command).time_ms,
        )
    };
    (
        bytes,
        Context::at(UNIX_EPOCH + Duration::from_millis(time_ms)),
    )
}

/// # Safety
///
/// `reply` must be that of a callback.
#[inline]
pub(crate) unsafe fn put(reply: *mut sys::skein_reply, bytes: &[u8]) {
    // SAFETY: the reply is valid or null, and the bytes are copied.
    unsafe { sys::skein_reply_put(reply, bytes.as_ptr().cast(), bytes.len()) };
}

fn failure_reply(message: &str) -> Vec<u8> {
    [&[REPLY_FAILURE], message.as_bytes()].concat()
}

/// Only the replica that replies runs this, so a failure here must not be a fatal entry.
///
/// # Safety
///
/// `reply` must be that of a callback.
unsafe fn put_value(reply: *mut sys::skein_reply, value: &impl Serialize) {
    if reply.is_null() {
        return;
    }
    let mut bytes = Scratch::take();
    bytes.push(REPLY_VALUE);
    let encode = || encoding::append(&mut bytes, value);
    match ffi::catch(encode) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => *bytes = failure_reply(&format!("the reply cannot be encoded: {error}")),
        Err(Unwound::Panic(message)) => *bytes = failure_reply(&format!("serialize {message}")),
        Err(Unwound::Storage) => return,
    }
    // SAFETY: the caller promises that.
    unsafe { put(reply, &bytes) };
}

unsafe extern "C" fn apply<S: Service>(
    state: *mut c_void,
    command: *const sys::skein_command,
    reply: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: the contract. A `DeserializeOwned` command cannot keep the bytes.
    let (bytes, context) = unsafe { unpack(command) };
    let result = guarded("apply", || {
        let command = encoding::decode(bytes).map_err(|error| {
            format!("a command of the log cannot be decoded ({error}); run a version that knows it")
        })?;
        // SAFETY: by the contract, this callback alone has the state.
        let value = unsafe { S::State::with(state, |state| S::apply(state, command, &context)) };
        // SAFETY: it is this callback's.
        unsafe { put_value(reply, &value) };
        Ok(())
    });
    // SAFETY: it is this callback's.
    unsafe { report(result, out_why) };
}

unsafe extern "C" fn query<S: Service>(
    state: *mut c_void,
    query: *const sys::skein_command,
    reply: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: the contract. A `DeserializeOwned` query cannot keep the bytes.
    let (bytes, context) = unsafe { unpack(query) };
    let mut has_replied = false;
    let result = guarded("query", || {
        let query = encoding::decode(bytes)
            .map_err(|error| format!("the node that got the query cannot decode it: {error}"))?;
        // SAFETY: by the contract, this callback alone has the state.
        let value = unsafe { S::State::with(state, |state| S::query(state, query, &context)) };
        // SAFETY: it is this callback's.
        unsafe { put_value(reply, &value) };
        has_replied = true;
        Ok(())
    });
    if let (Err(Some(message)), false) = (&result, has_replied) {
        // SAFETY: it is this callback's.
        unsafe { put(reply, &failure_reply(message)) };
    }
    // SAFETY: it is this callback's.
    unsafe { report(result, out_why) };
}

unsafe extern "C" fn on_timer<S: Service>(
    state: *mut c_void,
    command: *const sys::skein_command,
    _: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: the contract.
    let (_, context) = unsafe { unpack(command) };
    let result = guarded("on_timer", || {
        // SAFETY: by the contract, this callback alone has the state.
        unsafe { S::State::with(state, |state| S::on_timer(state, &context)) };
        Ok(())
    });
    // SAFETY: it is this callback's.
    unsafe { report(result, out_why) };
}

unsafe extern "C" fn next_timer_ms<S: Service>(state: *mut c_void, out_why: *mut c_char) -> u64 {
    let result = guarded("next_timer", || {
        // SAFETY: by the contract, this callback alone has the state.
        Ok(unsafe { S::State::with(state, |state| S::next_timer(state)) })
    });
    // SAFETY: it is this callback's.
    let Some(Some(time)) = (unsafe { report(result, out_why) }) else {
        return u64::MAX;
    };
    // Rounded up, so that the deadline has passed by the timer's log time.
    let nanos = time
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_nanos();
    u64::try_from(nanos.div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

unsafe extern "C" fn routing_key<S: Service>(
    row_key: *const c_void,
    count: usize,
    out_key: *mut *const c_void,
    out_why: *mut c_char,
) -> usize {
    // SAFETY: the contract. A `Key` is `'static`, so it cannot keep the bytes.
    let bytes = unsafe { ffi::slice(row_key, count) };
    let result = guarded("the routing of an entry", || {
        let routing = S::ROUTING.expect("the callback is set only with a routing");
        Ok((routing.entry)(&S::State::read_key(bytes)))
    });
    // SAFETY: it is this callback's.
    let key = unsafe { report(result, out_why) }.unwrap_or_default();
    let count = key.len();
    // SAFETY: `out_key` is valid. The text stays in place until this thread's next call.
    unsafe { *out_key = key.as_ptr().cast() };
    ROUTING_KEY.set(key);
    count
}

/// A value has no table, but safe code could throw an error that it caught from one. The library
/// must not take that for success.
pub(crate) fn with_message<T>(result: Result<T, Option<String>>) -> Result<T, Option<String>> {
    result.map_err(|why| why.or_else(|| Some("the state's code was unwound".into())))
}

unsafe extern "C" fn load<T: State>(
    data: *const c_void,
    count: usize,
    out_why: *mut c_char,
) -> *mut c_void {
    // SAFETY: the contract. A `DeserializeOwned` state cannot keep the bytes.
    let bytes = unsafe { ffi::slice(data, count) };
    let result = guarded("loading the state", || {
        let codec = T::CODEC.expect("the callback is set only for a value");
        if data.is_null() {
            return Ok(Box::new((codec.initial)()));
        }
        (codec.decode)(bytes).map(Box::new).map_err(|error| {
            format!("the saved state cannot be decoded ({error}); run a version that can read it")
        })
    });
    // SAFETY: it is this callback's. After a failure, the library ignores the result.
    let state = unsafe { report(with_message(result), out_why) };
    state.map_or(std::ptr::null_mut(), |state| Box::into_raw(state).cast())
}

unsafe extern "C" fn save<T: State>(
    state: *mut c_void,
    out: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    let result = guarded("saving the state", || {
        let codec = T::CODEC.expect("the callback is set only for a value");
        // SAFETY: by the contract, this callback alone has the state.
        let bytes = unsafe { T::with(state, |state| (codec.encode)(state)) };
        bytes.map_err(|error| format!("the state cannot be encoded: {error}"))
    });
    // SAFETY: both are this callback's.
    unsafe {
        put(
            out,
            &report(with_message(result), out_why).unwrap_or_default(),
        )
    };
}

unsafe extern "C" fn close<T: State>(state: *mut c_void) {
    // SAFETY: by the contract, the box is from `load`, and the library never passes it again.
    let state = unsafe { Box::from_raw(state.cast::<T>()) };
    // The panic hook has shown a panic, and nothing depends on a state that is gone.
    let _ = ffi::catch(|| drop(state));
}
