// SPDX-License-Identifier: Apache-2.0
//! One program for all tests, because each costs a link. `tests/rust` in Skein's tree has those
//! with real processes.
#![forbid(unsafe_code)]

mod bank;
mod cluster;
mod determinism;
mod encoding;
mod faults;
mod feeds;
mod outbox;
mod services;
mod soundness;
mod tables;
mod transactions;
mod upgrades;

use std::time::Duration;

use skein::Service;
use skein::sim::Simulation;

/// One short run, in which nodes crash often.
fn brief<S: Service>() -> Simulation<S> {
    let simulation = Simulation::new().seeds(1).duration(Duration::from_secs(4));
    simulation.faults("crash=40,fault-gap-ms=600")
}

/// A service of one expression for `apply` and one for `query`.
macro_rules! service {
    ($name:ident($state:ty),
     |$s:pat_param, $command:tt: $command_type:ty| -> $reply:ty $apply:block,
     |$q:pat_param, $query:tt: $query_type:ty| -> $answer:ty $ask:block) => {
        struct $name;

        impl skein::Service for $name {
            const NAME: &str = "test";
            type State = $state;
            type Command = $command_type;
            type Reply = $reply;
            type Query = $query_type;
            type Answer = $answer;

            fn apply($s: &mut $state, $command: $command_type, _: &skein::Context) -> $reply $apply
            fn query($q: &$state, $query: $query_type, _: &skein::Context) -> $answer $ask
        }
    };
}
use service;
