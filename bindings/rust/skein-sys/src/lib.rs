// SPDX-License-Identifier: Apache-2.0
//! Raw bindings to the parts of the Skein library that the crate `skein-service` uses. The C
//! headers `skein/unstable/binding.h`, `skein/table.h` and `skein/sim.h` document them.
//!
//! The build finds the library with pkg-config. It links the shared library from `/usr`,
//! `/usr/local` and the release's archive, and the static one from any other prefix.
//! `SKEIN_STATIC=1` or `0` overrides that.
#![no_std]
#![allow(non_camel_case_types, non_upper_case_globals)]

// `tools/check-rust --fix` writes this file with bindgen.
include!("bindings.rs");
