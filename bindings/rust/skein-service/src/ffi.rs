// SPDX-License-Identifier: Apache-2.0
//! What every callback from C needs: borrowed bytes, messages, and panics that stop short of C.

use std::any::Any;
use std::cell::Cell;
use std::ffi::{CStr, c_char, c_void};
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

use skein_sys as sys;

/// # Safety
///
/// Unless `count` is 0, `data` must point to that many bytes, which stay unchanged for `'a`.
#[inline]
pub(crate) unsafe fn slice<'a>(data: *const c_void, count: usize) -> &'a [u8] {
    if count == 0 {
        return &[];
    }
    // SAFETY: the caller promises that.
    unsafe { std::slice::from_raw_parts(data.cast(), count) }
}

/// # Safety
///
/// `text` must point to a C string.
pub(crate) unsafe fn string(text: *const c_char) -> String {
    // SAFETY: the caller promises that, and the result is a copy.
    unsafe { CStr::from_ptr(text) }.to_string_lossy().into()
}

/// `text` as one line of ASCII that fits an `out_why`, with its zero. The library shortens and
/// stores such lines by bytes, so they must not have characters that could be cut.
pub(crate) fn line_of(text: &str) -> Vec<u8> {
    let mut line = Vec::new();
    for character in text.chars().take(sys::SKEIN_WHY_BYTES_MAX as usize) {
        match character {
            ' '..='~' => line.push(character as u8),
            _ => line.extend(character.escape_default().map(|part| part as u8)),
        }
    }
    line.truncate(sys::SKEIN_WHY_BYTES_MAX as usize - 1);
    line.push(0);
    line
}

/// Reports a failure to the library. `text` must not be empty, which would mean success.
///
/// # Safety
///
/// `out_why` must have room for `SKEIN_WHY_BYTES_MAX` bytes.
pub(crate) unsafe fn write_why(out_why: *mut c_char, text: &str) {
    assert!(!text.is_empty());
    let line = line_of(text);
    // SAFETY: the line has at most that many bytes, in an allocation of its own.
    unsafe { out_why.copy_from_nonoverlapping(line.as_ptr().cast(), line.len()) };
}

/// The crate's locks guard nothing that a panic could leave half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Why a user's function did not return.
pub(crate) enum Unwound {
    Panic(String),
    /// The library has noted the error of the table, and deals with it.
    Storage,
}

struct StorageError;

pub(crate) fn unwind_for_storage_error() -> ! {
    panic::resume_unwind(Box::new(StorageError))
}

thread_local! {
    /// Where this thread last panicked. A panic's payload does not say that.
    static PLACE: Cell<Option<String>> = const { Cell::new(None) };
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
}

fn message_of(payload: &(dyn Any + Send), place: Option<String>) -> String {
    let owned = payload.downcast_ref::<String>().map(String::as_str);
    let text = payload.downcast_ref::<&str>().copied().or(owned);
    let text = text.unwrap_or("a value that is no text");
    match place {
        Some(place) => format!("panicked at {place}: {text}"),
        None => format!("panicked: {text}"),
    }
}

/// Adds to the process's panic hook, so that a caught panic has its place.
pub(crate) fn watch_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let earlier = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            earlier(info);
            if !IS_CATCHING.get() {
                return;
            }
            let place = info.location().map(ToString::to_string);
            if cfg!(panic = "abort") && !cfg!(feature = "sim") {
                // Nothing will be caught, so this is the only chance to record the message.
                let line = line_of(&message_of(info.payload(), place));
                // SAFETY: the line ends with a zero. Outside a simulation, the call aborts.
                unsafe { sys::skein_crash(line.as_ptr().cast()) };
            } else {
                let _ = PLACE.try_with(|last| last.set(place));
            }
        }));
    });
}

/// Runs a user's code, whose panic must not unwind into C.
#[inline]
pub(crate) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Unwound> {
    let was_catching = IS_CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    IS_CATCHING.set(was_catching);
    result.map_err(examine)
}

#[cold]
fn examine(payload: Box<dyn Any + Send>) -> Unwound {
    if payload.is::<StorageError>() {
        return Unwound::Storage;
    }
    let message = message_of(&*payload, PLACE.try_with(Cell::take).ok().flatten());
    // The payload is the user's value, and dropping it may panic again. A third panic aborts.
    drop(panic::catch_unwind(AssertUnwindSafe(|| drop(payload))));
    Unwound::Panic(message)
}
