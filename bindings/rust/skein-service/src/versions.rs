// SPDX-License-Identifier: Apache-2.0
//! The callbacks of `skein_binding_extras`, under the contract that the module `machine` states.

use std::cell::RefCell;
use std::ffi::{c_char, c_void};
use std::fs::File;
use std::io::Read;

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use skein_sys as sys;

use crate::encoding::{self, Schema};
use crate::machine::{REPLY_VALUE, guarded, put, report, unpack, with_message};
use crate::service::Storage;
use crate::{Migration, Service, State, ffi};

const DESCRIPTION_BYTES_MAX: usize = 256 << 10;

type Stored<S> = <<S as Service>::State as Storage>::Stored;

/// FNV-1a.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// The first page of an executable has its build id and the sizes of its segments.
fn build_of<S>() -> String {
    let mut bytes = std::any::type_name::<S>().as_bytes().to_vec();
    let _ = File::open("/proc/self/exe").and_then(|file| file.take(4096).read_to_end(&mut bytes));
    format!("{:016x}", hash(&bytes))
}

pub(crate) fn describe<S: Service>() -> Vec<u8> {
    let description = Schema::of::<S::Command>().encode(build_of::<S>);
    if description.len() > DESCRIPTION_BYTES_MAX {
        return Schema::of::<IgnoredAny>().encode(build_of::<S>);
    }
    description
}

/// The result points to `description` and `handlers`, which end with a zeroed row.
pub(crate) fn extras<S: Service>(
    description: &[u8],
    handlers: &[sys::skein_handler],
) -> sys::skein_binding_extras {
    sys::skein_binding_extras {
        migrate: Some(migrate::<S>),
        convert: S::FROM_VALUE.is_some().then_some(convert::<S>),
        encode_again: Some(encode_again::<S>),
        project: Some(project::<S>),
        description: description.as_ptr().cast(),
        description_bytes: description.len(),
        state_tag: hash(&Schema::of::<Stored<S>>().encode(String::new)) as u16,
        transaction_edition: S::TRANSACTION_EDITION.into(),
        merge_value: S::MERGE.is_some().then_some(merge_value::<S>),
        feed_edition: S::FEED_EDITION,
        feed_rows: if S::FEED_ROWS {
            c"".as_ptr()
        } else {
            std::ptr::null()
        },
        feed_bytes: S::FEED_BYTES,
        outbox_edition: S::OUTBOX_EDITION,
        handlers: handlers.as_ptr(),
    }
}

unsafe extern "C" fn migrate<S: Service>(
    state: *mut c_void,
    edition: u16,
    step: *const sys::skein_command,
    next: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: the contract.
    let ((_, context), step) = unsafe { (unpack(step), &*step) };
    let migration = Migration {
        edition,
        step,
        next,
    };
    let result = guarded("migrate", || {
        // SAFETY: by the contract, this callback alone has the state.
        unsafe { S::State::with(state, |state| S::migrate(state, migration, &context)) };
        Ok(())
    });
    // SAFETY: it is this callback's.
    unsafe { report(result, out_why) };
}

unsafe extern "C" fn convert<S: Service>(
    table: *mut c_void,
    value: *const sys::skein_command,
    _: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: the contract.
    let (bytes, _) = unsafe { unpack(value) };
    let result = guarded("FROM_VALUE", || {
        let fill = S::FROM_VALUE.expect("the callback is set only with that function");
        // SAFETY: by the contract, this callback alone has the state.
        unsafe { S::State::with(table, |table| fill(table, bytes)) };
        Ok(())
    });
    // SAFETY: it is this callback's.
    unsafe { report(with_message(result), out_why) };
}

unsafe extern "C" fn merge_value<S: Service>(
    parts: *const sys::skein_bytes,
    out: *mut sys::skein_reply,
    out_why: *mut c_char,
) {
    // SAFETY: by the contract, there are three parts, which last for the call.
    let [key, first, second] = [0, 1, 2].map(|index| unsafe {
        let part = &*parts.add(index);
        ffi::slice(part.data.cast(), part.count)
    });
    let result = guarded("MERGE", || {
        let merge = S::MERGE.expect("the callback is set only with that function");
        Ok(merge(&S::State::read_key(key), first, second))
    });
    // SAFETY: both are this callback's.
    if let Some(bytes) = unsafe { report(with_message(result), out_why) } {
        // SAFETY: as above.
        unsafe { put(out, &bytes) };
    }
}

fn again<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Vec<u8>> {
    encoding::encode(&encoding::decode::<T>(bytes).ok()?).ok()
}

unsafe extern "C" fn encode_again<S: Service>(
    kind: sys::skein_binding_type,
    data: *const c_void,
    count: usize,
    out: *mut sys::skein_reply,
) -> bool {
    // SAFETY: the contract. A `DeserializeOwned` value cannot keep the bytes.
    let bytes = unsafe { ffi::slice(data, count) };
    let result = guarded("encoding", || {
        Ok(match (kind, bytes) {
            (sys::SKEIN_BINDING_COMMAND, _) => again::<S::Command>(bytes),
            (sys::SKEIN_BINDING_QUERY, _) => again::<S::Query>(bytes),
            (sys::SKEIN_BINDING_STORED, _) => again::<Stored<S>>(bytes),
            (_, [REPLY_VALUE, value @ ..]) => {
                again::<S::Reply>(value).map(|value| [vec![REPLY_VALUE], value].concat())
            }
            _ => Some(bytes.to_vec()),
        })
    });
    let Ok(Some(bytes)) = result else {
        return false;
    };
    // SAFETY: it is this callback's.
    unsafe { put(out, &bytes) };
    true
}

/// The two schemas of the last projection, which during an upgrade each write needs.
struct Known {
    service: std::any::TypeId,
    description: Vec<u8>,
    own: Schema,
    other: Schema,
}

thread_local! {
    static KNOWN: RefCell<Option<Known>> = const { RefCell::new(None) };
}

unsafe extern "C" fn project<S: Service>(
    description: *const c_void,
    description_bytes: usize,
    command: *const c_void,
    count: usize,
    out: *mut sys::skein_reply,
) -> sys::skein_binding_fit {
    // SAFETY: the contract.
    let (description, command) = unsafe {
        (
            ffi::slice(description, description_bytes),
            ffi::slice(command, count),
        )
    };
    let service = std::any::TypeId::of::<S>();
    let known = KNOWN
        .take()
        .filter(|known| known.service == service && known.description == description);
    let known = known.unwrap_or_else(|| Known {
        service,
        description: description.to_vec(),
        own: Schema::of::<S::Command>(),
        other: Schema::decode(description),
    });
    let (bytes, fit) = match known.other.project(command) {
        Some((bytes, true)) => (bytes, sys::SKEIN_BINDING_FIT),
        Some((bytes, false)) => (bytes, sys::SKEIN_BINDING_UNSURE),
        None if known.own.project(command).is_some() => (Vec::new(), sys::SKEIN_BINDING_UNFIT),
        // A `Deserialize` that was written by hand may take more than it asks for.
        None => (command.to_vec(), sys::SKEIN_BINDING_UNSURE),
    };
    KNOWN.set(Some(known));
    // SAFETY: it is this callback's.
    unsafe { put(out, &bytes) };
    fit
}
