// SPDX-License-Identifier: Apache-2.0
//! The faults that a client directs. Each method panics if it is given a node that does not exist.

use std::time::Duration;

use skein_sys as sys;

use super::World;
use crate::Service;
use crate::node::nanos;

/// At either end of a link, this stands for the machine on which all clients run.
pub const CLIENTS: u32 = 0;

/// `SKEIN_SIM_TIME_NS_MAX`, which is longer than any run.
const DELAY_MAX: Duration = Duration::from_secs(1_000_000);
const POLL: Duration = Duration::from_millis(1);

impl<S: Service> World<S> {
    /// The run, which stays valid until the client next waits.
    fn run(&self) -> *mut sys::skein_sim {
        let sim = self.executor.sim.get();
        sim.expect("only a running client can direct faults")
            .as_ptr()
    }

    fn run_with_node(&self, number: u32) -> *mut sys::skein_sim {
        let count = self.node_count;
        assert!((1..=count).contains(&number), "the nodes are 1 to {count}");
        self.run()
    }

    fn run_with_link(&self, from: u32, to: u32) -> *mut sys::skein_sim {
        let count = self.node_count;
        assert!(
            from != to && from.max(to) <= count,
            "a link joins two of CLIENTS and the nodes 1 to {count}"
        );
        self.run()
    }

    /// Kills the node's process. It stays down until [`restart`](Self::restart).
    pub fn crash(&self, node: u32) {
        // SAFETY: the run is in progress and has this node, and the call does not suspend.
        unsafe { sys::skein_sim_crash(self.run_with_node(node), node) }
    }

    /// Like [`crash`](Self::crash), but unsynced data may be lost, and no peer is told.
    pub fn power_off(&self, node: u32) {
        // SAFETY: as in `crash`.
        unsafe { sys::skein_sim_power_off(self.run_with_node(node), node) }
    }

    /// Stops the node gracefully, and waits for that. It stays down until
    /// [`restart`](Self::restart).
    pub async fn stop(&self, node: u32) {
        // SAFETY: as in `crash`, because a deadline of 0 keeps it from suspending.
        unsafe { sys::skein_sim_stop(self.run_with_node(node), node, 0) };
        while self.is_up(node) {
            self.sleep(POLL).await;
        }
    }

    /// Starts the node as soon as it is down. If it is up, it is stopped first.
    pub fn restart(&self, node: u32) {
        // SAFETY: as in `crash`.
        unsafe { sys::skein_sim_restart(self.run_with_node(node), node) }
    }

    /// Whether the node's process exists. It need not be serving yet.
    pub fn is_up(&self, node: u32) -> bool {
        // SAFETY: as in `crash`.
        unsafe { sys::skein_sim_is_up(self.run_with_node(node), node) }
    }

    /// Freezes the node's process for this long. A duration of zero ends a pause.
    pub fn pause(&self, node: u32, duration: Duration) {
        // SAFETY: as in `crash`.
        unsafe { sys::skein_sim_pause(self.run_with_node(node), node, nanos(duration)) }
    }

    /// While the disk is full, a write that needs more space fails.
    pub fn fill_disk(&self, node: u32, is_full: bool) {
        // SAFETY: as in `crash`.
        unsafe { sys::skein_sim_fill_disk(self.run_with_node(node), node, is_full) }
    }

    /// Lets nothing pass in this direction until [`heal`](Self::heal). Each end is a node or
    /// [`CLIENTS`].
    pub fn cut(&self, from: u32, to: u32) {
        // SAFETY: the run is in progress and has this link, and the call does not suspend.
        unsafe { sys::skein_sim_cut(self.run_with_link(from, to), from, to) }
    }

    /// Adds a delay in this direction until [`heal`](Self::heal).
    pub fn slow(&self, from: u32, to: u32, delay: Duration) {
        let delay_ns = nanos(delay.min(DELAY_MAX));
        // SAFETY: as in `cut`.
        unsafe { sys::skein_sim_slow(self.run_with_link(from, to), from, to, delay_ns) }
    }

    /// Undoes [`cut`](Self::cut) and [`slow`](Self::slow) in this direction.
    pub fn heal(&self, from: u32, to: u32) {
        // SAFETY: as in `cut`.
        unsafe { sys::skein_sim_heal(self.run_with_link(from, to), from, to) }
    }
}
