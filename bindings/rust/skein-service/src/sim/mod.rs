// SPDX-License-Identifier: Apache-2.0
//! Your service and its clients in a deterministic simulator, from `cargo test`.
//!
//! The nodes run the real library on simulated machines that crash, lose power, pause, meet disk
//! errors and are cut off. A seed decides everything, so a failure can be replayed. Enable the
//! feature `sim` for your tests alone, by naming the crate again under `[dev-dependencies]`.
//!
//! ```
//! use skein::sim::Simulation;
//! use skein::{Context, Error, Service};
//!
//! struct Counter;
//!
//! impl Service for Counter {
//!     const NAME: &str = "counter";
//!     type State = u64;
//!     type Command = ();
//!     type Reply = ();
//!     type Query = ();
//!     type Answer = u64;
//!
//!     fn apply(count: &mut u64, (): (), _: &Context) {
//!         *count += 1;
//!     }
//!
//!     fn query(count: &u64, (): (), _: &Context) -> u64 {
//!         *count
//!     }
//! }
//!
//! Simulation::<Counter>::new().seeds(2).run(async |world| {
//!     let (mut sure, mut unknown) = (0, 0);
//!     while !world.is_calm() {
//!         match world.any_node().write(&()).await {
//!             Ok(()) => sure += 1,
//!             Err(Error::NotApplied(_)) => {}
//!             Err(_) => unknown += 1,
//!         }
//!     }
//!     let count = world.retry(|node| node.read(&())).await;
//!     assert!(sure <= count && count <= sure + unknown);
//! });
//! ```
//!
//! # What fails a run
//!
//! * A client or a function of the service panics.
//! * The first client has not ended ten simulated minutes after the faults.
//! * Two replicas differ in a command's reply, or in the state or the next timer after it; or a
//!   query has another answer on a saved and loaded copy of the state. This finds results that
//!   depend on the order of a `HashMap`, on random numbers, on a `static`, on a field that serde
//!   skips, or on the clock, which here shows each call of the service another time. A state above
//!   1 KiB is compared only every so many commands.
//!
//! The failure names its seed. `SKEIN_SEED=7 cargo test` replays that seed alone, and
//! `SKEIN_SEEDS=1000` runs more of them. With a `tracing` subscriber, you see the nodes' logs.
//! Tests that run in parallel take turns with their seeds.
//!
//! # Directed faults
//!
//! A client can also cause a fault at a moment of its choice, with [`World::crash`], [`World::cut`]
//! and the methods beside them. It lasts until the client undoes it, whatever the random faults do.
//! With a [`duration`](Simulation::duration) of zero there are no random faults.
//!
//! # Clients
//!
//! Clients are futures that this crate polls, on one thread. **tokio does not run here**, and nor
//! does your `serve` function. Use [`World::spawn`] and [`World::sleep`], and any future that needs
//! no runtime, such as those of `tokio::sync` and `futures`. Keep the logic that you want to test
//! in functions that take a [`Node`]. A client sees the simulated time in `std::time`, and seeded
//! random numbers. A real thread, file or socket would spoil the replay, as would a `static` that
//! an earlier seed has filled. A loop that never waits would stop the time.

#[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
compile_error!("the feature `sim` needs 64-bit Linux");

pub(crate) mod clock;
mod faults;
mod world;

use std::cell::{Cell, RefCell};
use std::ffi::{CString, c_char, c_void};
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{fmt, ptr, thread};

use skein_sys as sys;

use crate::ffi::{self, Unwound};
use crate::machine::Machine;
use crate::node::nanos;
use crate::program::c_string;
use crate::{Node, Service, encoding, log};
pub use faults::CLIENTS;
use world::Executor;
pub use world::{Task, World};

/// The settings of a series of runs. By default, 10 seeds run 3 nodes under 10 seconds of faults.
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation<S: Service> {
    first_seed: u64,
    seed_count: u64,
    node_count: u32,
    shard_count: u32,
    duration: Duration,
    faults: Vec<CString>,
    flags: Vec<CString>,
    old: Option<fn() -> Machine>,
    service: PhantomData<fn() -> S>,
}

/// What a run that passed has done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The run's seed.
    pub seed: u64,
    /// How much simulated time it took.
    pub elapsed: Duration,
    /// How many faults were injected.
    pub faults: u64,
    /// How many of them were crashes or power losses.
    pub crashes: u64,
    /// A hash of all events, which is the same in a replay.
    pub trace_hash: u64,
}

/// A run that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed that replays it.
    pub seed: u64,
    /// What went wrong.
    pub message: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, message } = self;
        write!(
            f,
            "seed {seed} failed: {message}\nreplay it with: SKEIN_SEED={seed} cargo test"
        )
    }
}

impl std::error::Error for Failure {}

impl<S: Service> Default for Simulation<S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<S: Service> Simulation<S> {
    /// The default settings.
    pub fn new() -> Self {
        Self {
            first_seed: 1,
            seed_count: 10,
            node_count: 3,
            shard_count: 0,
            duration: Duration::from_secs(10),
            faults: Vec::new(),
            flags: Vec::new(),
            old: None,
            service: PhantomData,
        }
    }

    /// Runs the seeds from 1 to `count`.
    pub fn seeds(mut self, count: u64) -> Self {
        assert!(count > 0, "a simulation needs a seed");
        (self.first_seed, self.seed_count) = (1, count);
        self
    }

    /// Runs only this seed.
    pub fn seed(mut self, seed: u64) -> Self {
        (self.first_seed, self.seed_count) = (seed, 1);
        self
    }

    /// The number of nodes, from 1 to 15.
    pub fn nodes(mut self, count: u32) -> Self {
        assert!((1..=15).contains(&count), "a simulation has 1 to 15 nodes");
        self.node_count = count;
        self
    }

    /// The number of shards of each node, from 1 to 4, over which partitions spread. By default
    /// the seed chooses it.
    pub fn shards(mut self, count: u32) -> Self {
        assert!(
            (1..=4).contains(&count),
            "a simulated node has 1 to 4 shards"
        );
        self.shard_count = count;
        self
    }

    /// For how much simulated time faults are injected.
    pub fn duration(mut self, duration: Duration) -> Self {
        self.duration = duration;
        self
    }

    /// Changes the faults, as in `"crash=40,pause=off,reformat=on,loss=5%,fault-gap-ms=200"`.
    ///
    /// Each kind takes `on`, `off` or a weight, where `on` is 10. By default, `crash`,
    /// `power-loss`, `torn`, `pause`, `partition`, `one-way`, `isolate`, `delay`, `loss`,
    /// `disk-error`, `read-error`, `disk-full`, `disk-slow`, `memory` and `clock` are on. `reformat`
    /// and `rot`, which wipe and corrupt the disks of a minority, are off.
    pub fn faults(mut self, list: &str) -> Self {
        self.faults.push(c_string(list));
        self
    }

    /// Gives every node a flag, such as `"--store=lmdb"` for a table, or `"--partitions=4"` for a
    /// service with a [`Routing`](crate::Routing).
    pub fn flag(mut self, flag: &str) -> Self {
        // The library takes a flag and its value as one argument.
        let flag = if flag.contains('=') {
            flag.into()
        } else {
            flag.replacen(' ', "=", 1)
        };
        self.flags.push(c_string(&flag));
        self
    }

    /// Begins with the version `Old` on every node, and upgrades under the faults. All nodes but one
    /// are upgraded, rolled back and upgraded again. Then the last one is upgraded, the state is
    /// migrated, and a node restarts. [`World::is_calm`] waits for all that.
    ///
    /// The run also fails if the versions differ in a command's reply or in the state after it, or
    /// if one cannot read what the other has stored. Clients use the new types, and get
    /// [`Reason::Edition`](crate::Reason::Edition) for what has to wait. A migration is the same on
    /// every replica even if it is wrong, so let them check what they know of the state.
    ///
    /// It sets the [`duration`](Self::duration) to at least 30 seconds.
    pub fn upgrade_from<Old: Service>(mut self) -> Self {
        self.old = Some(Machine::of::<Old>);
        self.duration = self.duration.max(Duration::from_secs(30));
        self
    }

    /// Runs each seed until `client` returns, and panics at the first [`Failure`].
    #[track_caller]
    pub fn run(&self, client: impl AsyncFn(World<S>) + Send + Sync + 'static) -> Vec<Report> {
        match self.try_run(client) {
            Ok(reports) => reports,
            Err(failure) => panic!("{failure}"),
        }
    }

    /// Like [`run`](Self::run), but returns the failure.
    pub fn try_run(
        &self,
        client: impl AsyncFn(World<S>) + Send + Sync + 'static,
    ) -> Result<Vec<Report>, Failure> {
        assert!(
            !clock::is_simulating(),
            "a simulation cannot run within another"
        );
        ffi::watch_panics();
        let (first, count) = match (number_in("SKEIN_SEED"), number_in("SKEIN_SEEDS")) {
            (Some(seed), _) => (seed, 1),
            (None, count) => (self.first_seed, count.unwrap_or(self.seed_count)),
        };
        assert!(count > 0, "SKEIN_SEEDS must be at least 1");
        let client = Arc::new(client);
        let seeds = (0..count).map(|at| first.wrapping_add(at));
        seeds
            .map(|seed| self.run_on_thread(seed, &client))
            .collect()
    }

    /// A new thread gives each seed the same thread-local values, whatever ran before.
    fn run_on_thread(
        &self,
        seed: u64,
        client: &Arc<impl AsyncFn(World<S>) + Send + Sync + 'static>,
    ) -> Result<Report, Failure> {
        // The simulator has tables for the whole process.
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _turn = ffi::lock(&ONE_AT_A_TIME);
        // The subscriber stays on this thread. On the run's, its hash tables would change the order
        // of the service's, and turning on the log could make a failure vanish.
        let (sender, lines) = mpsc::channel();
        let sender = log::has_subscriber().then_some(sender);
        let run = || {
            LINES.set(sender);
            self.run_seed(seed, client.clone())
        };
        let result = thread::scope(|scope| {
            let thread = thread::Builder::new().name(format!("seed {seed}"));
            let thread = thread
                .spawn_scoped(scope, run)
                .expect("a thread can be started");
            lines.iter().for_each(|line: log::Line| line.emit());
            thread.join()
        });
        let result = result.unwrap_or_else(|payload| std::panic::resume_unwind(payload));
        result.map_err(|message| Failure { seed, message })
    }

    fn options(&self, seed: u64) -> Result<sys::skein_sim_options, String> {
        let mut options = sys::skein_sim_options {
            seed,
            node_count: self.node_count,
            shard_count: self.shard_count,
            faults: sys::SKEIN_SYS_FAULTS_USUAL,
            faults_ns: nanos(self.duration).max(1),
            // Rust's hash tables draw real entropy, and the comparison of replicas finds any effect.
            allowed: sys::SKEIN_SYS_ALLOW_CLOCKS,
            ..Default::default()
        };
        for list in &self.faults {
            let mut why = [0; sys::SKEIN_WHY_BYTES_MAX as usize];
            // SAFETY: `list` is a C string, and `why` has the room that the function needs.
            if unsafe { sys::skein_sim_set(&mut options, list.as_ptr(), why.as_mut_ptr()) } < 0 {
                // SAFETY: after a failure, it holds a C string.
                return Err(unsafe { ffi::string(why.as_ptr()) });
            }
        }
        Ok(options)
    }

    fn run_seed(
        &self,
        seed: u64,
        client: Arc<impl AsyncFn(World<S>) + 'static>,
    ) -> Result<Report, String> {
        let options = self.options(seed)?;
        let _clock = clock::enter_run(seed);
        let (machine, node) = (Machine::of::<S>(), Node::<S>::new());
        let old = self.old.map(|machine| machine());
        let upgrade = old
            .as_ref()
            .map(|old| upgrade_of(old, &machine))
            .transpose()?;
        let run = Run {
            is_upgrading: Cell::new(old.is_some()),
            executor: Rc::new(Executor::new(seed)),
            has_ended: Rc::default(),
            failure: RefCell::default(),
            node_count: self.node_count,
        };
        let world = World::new(run.executor.clone(), node.clone(), self.node_count);
        let has_ended = run.has_ended.clone();
        run.executor.spawn(async move {
            client(world).await;
            has_ended.set(true);
        });
        let flags: Vec<_> = self.flags.iter().map(|flag| flag.as_ptr()).collect();
        let simulation = sys::skein_binding_simulation {
            machine: &machine.raw,
            gateway: node.gateway().as_ptr(),
            run: Some(sys::skein_sim_run),
            arg: ptr::from_ref(&run).cast_mut().cast(),
            poll: Some(poll),
            fail: Some(fail),
            log: LINES.with_borrow(Option::is_some).then_some(pass_line),
            flags: flags.as_ptr(),
            flag_count: flags.len(),
        };
        let mut result = sys::skein_sim_result::default();
        // SAFETY: all that `simulation` points to outlives the call, whose callbacks run on this
        // thread. The library keeps nothing, and no other simulation runs meanwhile.
        let rc = unsafe {
            sys::skein_binding_simulate_with(
                &simulation,
                &machine.extras,
                upgrade.as_ref().map_or(ptr::null(), ptr::from_ref),
                &options,
                &mut result,
            )
        };
        run.executor.clear();
        if let Some(message) = run.failure.take() {
            return Err(message);
        }
        if rc < 0 || result.verdict != sys::SKEIN_SIM_PASSED {
            // SAFETY: it began as zeros, and the library writes only a C string there.
            return Err(unsafe { ffi::string(result.why.as_ptr()) });
        }
        Ok(Report {
            seed,
            elapsed: Duration::from_nanos(result.simulated_ns),
            faults: result.faults,
            crashes: result.crashes,
            trace_hash: result.trace_hash,
        })
    }
}

/// The clients cannot write a command that the new version has lost, but a real log may have one.
fn upgrade_of(old: &Machine, new: &Machine) -> Result<sys::skein_binding_upgrade, String> {
    let [before, after] = [old, new].map(|machine| encoding::Schema::decode(&machine.description));
    if let Some(name) = before.lost_in(&after) {
        return Err(format!(
            "the new version's commands lack `{name}`, which the log may hold; keep it, or add an alias"
        ));
    }
    Ok(sys::skein_binding_upgrade {
        machine: &old.raw,
        extras: &old.extras,
        on_done: Some(on_upgraded),
    })
}

unsafe extern "C" fn on_upgraded(arg: *mut c_void) {
    // SAFETY: `arg` is the `Run` of `run_seed`, on this thread.
    unsafe { &*arg.cast::<Run>() }.is_upgrading.set(false);
}

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable} must be a number, and not {text:?}")))
}

thread_local! {
    /// Where a run's thread sends the nodes' log. The receiver sees the end when the thread ends.
    static LINES: RefCell<Option<mpsc::Sender<log::Line>>> = const { RefCell::new(None) };
}

unsafe extern "C" fn pass_line(
    level: sys::skein_log_level,
    module: *const c_char,
    text: *const c_char,
) -> bool {
    // SAFETY: they are this callback's.
    let line = unsafe { log::Line::new(level, module, text) };
    LINES.with_borrow(|lines| lines.as_ref().is_some_and(|lines| lines.send(line).is_ok()))
}

/// The `arg` of the callbacks.
struct Run {
    is_upgrading: Cell<bool>,
    executor: Rc<Executor>,
    has_ended: Rc<Cell<bool>>,
    /// The first one.
    failure: RefCell<Option<String>>,
    node_count: u32,
}

impl Run {
    /// # Safety
    ///
    /// `sim` must be that of a callback.
    unsafe fn fail(&self, sim: *mut sys::skein_sim, message: String) {
        self.failure.borrow_mut().get_or_insert(message);
        // SAFETY: the run is in progress, and the format needs no arguments. It does not suspend.
        unsafe { sys::skein_sim_fail(sim, c"the test has failed".as_ptr()) };
    }
}

unsafe extern "C" fn poll(arg: *mut c_void, sim: *mut sys::skein_sim, now_ns: u64) -> u64 {
    // SAFETY: `arg` is the `Run` of `run_seed`, on this thread. This callback runs on the clients'
    // machine while the run is in progress, and neither function suspends.
    let (run, is_calm, wall_ns) = unsafe {
        (
            &*arg.cast::<Run>(),
            sys::skein_sim_calm(sim),
            sys::skein_wall_ns(),
        )
    };
    if !run.executor.has_begun() {
        // No service survives the loss of a majority's disks.
        for number in 1..=run.node_count / 2 + 1 {
            // SAFETY: as above, and there is such a node.
            unsafe { sys::skein_sim_protect_disk(sim, number) };
        }
    }
    let _clock = clock::enter_clients(wall_ns);
    run.executor.sim.set(ptr::NonNull::new(sim));
    let outcome = ffi::catch(|| {
        run.executor
            .turn(now_ns, is_calm && !run.is_upgrading.get())
    });
    run.executor.sim.set(None);
    let message = match outcome {
        Ok(_) if run.has_ended.get() => return 0,
        Ok(next_ns) => return next_ns,
        Err(Unwound::Panic(message)) => format!("a client {message}"),
        Err(Unwound::Storage) => "a client was unwound".into(),
    };
    // SAFETY: it is this callback's.
    unsafe { run.fail(sim, message) };
    0
}

unsafe extern "C" fn fail(
    arg: *mut c_void,
    sim: *mut sys::skein_sim,
    why: *const c_char,
    command: *const sys::skein_command,
) {
    // SAFETY: `arg` is the `Run` of `run_seed`, on this thread, and `why` is a C string.
    let (run, mut message) = unsafe { (&*arg.cast::<Run>(), ffi::string(why)) };
    // SAFETY: the command is null, or it and its bytes are valid during the call.
    match unsafe { command.as_ref().map(|it| ffi::slice(it.data, it.count)) } {
        None => {}
        Some([]) => message += "\nin: on_timer",
        Some(bytes) => message += &format!("\nin: {}", encoding::describe(bytes)),
    }
    // SAFETY: it is this callback's.
    unsafe { run.fail(sim, message) };
}
