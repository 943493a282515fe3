// SPDX-License-Identifier: Apache-2.0
//! The clients' view of a simulation, and the executor of their futures.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::Range;
use std::pin::Pin;
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use super::clock;
use crate::node::nanos;
use crate::{Error, Node, Reason, Service, ffi};

/// After this many polls the simulated time moves on, even if tasks keep waking each other.
const POLL_COUNT_MAX: usize = 1000;
const BUSY_NS: u64 = 1_000_000;
const PAUSE: Duration = Duration::from_millis(50);

/// What the clients of a simulation can do. It is cheap to clone, and stays on its thread.
pub struct World<S: Service> {
    pub(super) executor: Rc<Executor>,
    node: Node<S>,
    pub(super) node_count: u32,
}

impl<S: Service> World<S> {
    pub(super) fn new(executor: Rc<Executor>, node: Node<S>, node_count: u32) -> Self {
        Self {
            executor,
            node,
            node_count,
        }
    }

    /// A handle to the node with this number, from 1. Its calls cross the simulated network, and
    /// fail with [`Reason::Stopped`] while the node is down.
    pub fn node(&self, number: u32) -> Node<S> {
        let count = self.node_count;
        assert!((1..=count).contains(&number), "the nodes are 1 to {count}");
        self.node.simulated(number)
    }

    /// A handle to a random node.
    pub fn any_node(&self) -> Node<S> {
        self.node(self.random(0..self.node_count.into()) as u32 + 1)
    }

    /// Repeats a call on random nodes until it succeeds, and panics if it never can. Use it for
    /// reads and for [`Node::write_once`], because it may apply a plain write more than once.
    pub async fn retry<T, F>(&self, mut call: impl FnMut(Node<S>) -> F) -> T
    where
        F: Future<Output = Result<T, Error>>,
    {
        use Reason::{Failed, Invalid, Repeated, SessionExpired, TooLarge};
        loop {
            let error = match call(self.any_node()).await {
                Ok(value) => return value,
                Err(error) => error,
            };
            if let Failed(_) | Invalid(_) | Repeated | SessionExpired | TooLarge = error.reason() {
                panic!("a call cannot succeed: {error}");
            }
            self.sleep(PAUSE).await;
        }
    }

    /// Starts another client, and returns a future of its result. The client goes on if you drop
    /// that, until the first client ends the run. Its panic fails the run.
    pub fn spawn<T: 'static>(&self, client: impl Future<Output = T> + 'static) -> Task<T> {
        let outcome = Rc::new((Cell::new(None), Cell::new(None::<Waker>)));
        let task = Task(outcome.clone());
        self.executor.spawn(async move {
            outcome.0.set(Some(client.await));
            outcome.1.take().into_iter().for_each(Waker::wake);
        });
        task
    }

    /// Waits in simulated time.
    pub async fn sleep(&self, duration: Duration) {
        let executor = &self.executor;
        let deadline_ns = executor.now_ns.get().saturating_add(nanos(duration).max(1));
        let timer = Timer(executor, (deadline_ns, executor.next_id()));
        poll_fn(|context| {
            if executor.now_ns.get() >= deadline_ns {
                return Poll::Ready(());
            }
            let waker = context.waker().clone();
            let _old = executor.timers.borrow_mut().insert(timer.1, waker);
            Poll::Pending
        })
        .await;
    }

    /// The simulated time since the run began.
    pub fn elapsed(&self) -> Duration {
        let start_ns = self.executor.start_ns.get().unwrap_or_default();
        Duration::from_nanos(self.executor.now_ns.get() - start_ns)
    }

    /// Whether the faults and any upgrade have ended. Nodes may need some more seconds to restart
    /// and to elect a leader, so [`retry`](Self::retry) the last reads.
    pub fn is_calm(&self) -> bool {
        self.executor.is_calm.get()
    }

    /// A number that the seed decides. It panics if the range is empty.
    pub fn random(&self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "the range is empty");
        let fraction = u128::from(clock::next_random(&self.executor.random));
        range.start + ((fraction * u128::from(range.end - range.start)) >> 64) as u64
    }
}

impl<S: Service> Clone for World<S> {
    fn clone(&self) -> Self {
        Self::new(self.executor.clone(), self.node.clone(), self.node_count)
    }
}

/// The future of a client's result, from [`World::spawn`].
pub struct Task<T>(Rc<Outcome<T>>);

/// The result, and who waits for it.
type Outcome<T> = (Cell<Option<T>>, Cell<Option<Waker>>);

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let (result, waker) = &*self.0;
        waker.set(Some(context.waker().clone()));
        result.take().map_or(Poll::Pending, Poll::Ready)
    }
}

/// Removes the timer of a sleep that is dropped.
struct Timer<'a>(&'a Executor, (u64, u64));

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        let _waker = self.0.timers.borrow_mut().remove(&self.1);
    }
}

type Client = Pin<Box<dyn Future<Output = ()>>>;

/// A waker may go to any thread, so it has only the number of its task.
struct TaskWaker {
    id: u64,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        ffi::lock(&self.ready).push_back(self.id);
    }
}

/// Owns the clients' futures. They live on the heap, and are on a stack only while they are polled.
#[derive(Default)]
pub(super) struct Executor {
    tasks: RefCell<BTreeMap<u64, (Client, Waker)>>,
    ready: Arc<Mutex<VecDeque<u64>>>,
    /// By deadline and id.
    timers: RefCell<BTreeMap<(u64, u64), Waker>>,
    last_id: Cell<u64>,
    start_ns: Cell<Option<u64>>,
    now_ns: Cell<u64>,
    is_calm: Cell<bool>,
    random: Cell<u64>,
    /// The run, but only while the clients are being polled.
    pub(super) sim: Cell<Option<NonNull<skein_sys::skein_sim>>>,
}

impl Executor {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Cell::new(seed),
            ..Self::default()
        }
    }

    fn next_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + 1);
        self.last_id.get()
    }

    pub(super) fn spawn(&self, client: impl Future<Output = ()> + 'static) {
        let (id, ready) = (self.next_id(), self.ready.clone());
        let waker = Waker::from(Arc::new(TaskWaker { id, ready }));
        waker.wake_by_ref();
        self.tasks
            .borrow_mut()
            .insert(id, (Box::pin(client), waker));
    }

    pub(super) fn has_begun(&self) -> bool {
        self.start_ns.get().is_some()
    }

    fn next_timer_ns(&self) -> u64 {
        let timers = self.timers.borrow();
        timers.keys().next().map_or(u64::MAX, |key| key.0)
    }

    /// Polls the tasks that can go on, and returns when to come again.
    pub(super) fn turn(&self, now_ns: u64, is_calm: bool) -> u64 {
        self.start_ns.set(self.start_ns.get().or(Some(now_ns)));
        self.now_ns.set(now_ns);
        self.is_calm.set(is_calm);
        while self.next_timer_ns() <= now_ns {
            let due = self.timers.borrow_mut().pop_first();
            due.into_iter().for_each(|(_, waker)| waker.wake());
        }
        for _ in 0..POLL_COUNT_MAX {
            let Some(id) = ffi::lock(&self.ready).pop_front() else {
                return self.next_timer_ns();
            };
            // No borrow may be held while a task runs or is dropped, because it may spawn.
            let Some((mut client, waker)) = self.tasks.borrow_mut().remove(&id) else {
                continue;
            };
            if client
                .as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_pending()
            {
                self.tasks.borrow_mut().insert(id, (client, waker));
            }
        }
        now_ns + BUSY_NS
    }

    /// Drops the tasks that are left, which refer to the executor.
    pub(super) fn clear(&self) {
        loop {
            let Some(task) = self.tasks.borrow_mut().pop_first() else {
                return;
            };
            let _ = ffi::catch(|| drop(task));
        }
    }
}
