// SPDX-License-Identifier: Apache-2.0

use std::ffi::{CString, c_char, c_int, c_void};
use std::fmt::Display;
use std::net::TcpListener;
use std::os::unix::ffi::OsStringExt;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, mpsc};
use std::{io, ptr, thread};

use skein_sys as sys;

use crate::machine::Machine;
use crate::{Node, Service, ffi, log};

/// Runs this process as a node of the service `S`, and returns its exit status. Call it once, from
/// `main`.
///
/// The node reads the command line, and answers `--help` and `recover`. Once it is open, `serve` is
/// called on a thread of its own, with a handle and a non-blocking listener at the address of
/// `--listen`. There may be no leader yet. `serve` should return after [`Node::stopping`]. If it
/// returns earlier, the node stops, and after an error or a panic the exit status is 1. With plain
/// threads, make the listener blocking, and wait for calls with a `block_on` such as `pollster`'s.
///
/// ```no_run
/// # struct Counter;
/// # impl skein::Service for Counter {
/// #     const NAME: &str = "counter";
/// #     type State = u64;
/// #     type Command = ();
/// #     type Reply = ();
/// #     type Query = ();
/// #     type Answer = ();
/// #     fn apply(_: &mut u64, (): (), _: &skein::Context) {}
/// #     fn query(_: &u64, (): (), _: &skein::Context) {}
/// # }
/// // With #[tokio::main], this may be an async fn.
/// fn serve(node: skein::Node<Counter>, listener: std::net::TcpListener) -> std::io::Result<()> {
///     todo!()
/// }
///
/// fn main() -> std::process::ExitCode {
///     skein::run(serve)
/// }
/// ```
///
/// The node's log goes to `tracing` with the target `skein`, or to standard error while there is no
/// global subscriber. `--log-level` applies first.
pub fn run<S: Service, E: Display>(
    serve: impl FnOnce(Node<S>, TcpListener) -> Result<(), E> + Send + 'static,
) -> ExitCode {
    Program::new().run(serve)
}

/// [`run`], with further choices. Its methods panic if a text has a zero byte.
#[derive(Debug, Default)]
#[must_use = "a program does nothing until it is run"]
pub struct Program {
    rows: Vec<Row>,
    env_prefix: Option<CString>,
    authenticates: bool,
}

#[derive(Debug)]
struct Row {
    name: CString,
    default: Option<CString>,
    /// Without it, the row changes the default of one of the node's options.
    help: Option<CString>,
}

pub(crate) fn c_string(text: &str) -> CString {
    CString::new(text).expect("the text has no zero byte")
}

fn pointer_to(text: &Option<CString>) -> *const c_char {
    text.as_ref().map_or(ptr::null(), |text| text.as_ptr())
}

/// The build has checked its own machine's library, but the program may have been copied since.
fn check_library() -> Result<(), String> {
    // SAFETY: it returns a constant, on any thread.
    let number = unsafe { sys::skein_version_number() } as u32;
    let (major, minor, patch) = (number / 10000, number / 100 % 100, number % 100);
    if major == sys::SKEIN_VERSION_MAJOR && minor >= sys::SKEIN_VERSION_MINOR {
        return Ok(());
    }
    Err(format!(
        "this program cannot run with the Skein library {major}.{minor}.{patch}; install {}",
        env!("CARGO_PKG_VERSION")
    ))
}

impl Program {
    /// A program that has only the node's own options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the flag `--NAME VALUE`, which also appears in `--help` and may come from the
    /// configuration file. [`Node::option`] returns its value. Nodes may differ in it, so `apply`
    /// must not depend on it.
    pub fn option(mut self, name: &str, default: Option<&str>, help: &str) -> Self {
        let is_name = name.starts_with(|first: char| first.is_ascii_lowercase())
            && !name.contains([' ', '=']);
        assert!(
            is_name,
            "{name:?} is no name of an option; write it like \"max-workers\""
        );
        self.rows.push(Row {
            name: c_string(name),
            default: default.map(c_string),
            help: Some(c_string(help)),
        });
        self
    }

    /// Changes the default of one of the node's options, such as `"listen"`.
    pub fn default_value(mut self, name: &str, value: &str) -> Self {
        self.rows.push(Row {
            name: c_string(name),
            default: Some(c_string(value)),
            help: None,
        });
        self
    }

    /// Also reads options from the environment. With `"JOBS_"`, `JOBS_DATA` sets `--data`.
    pub fn env_prefix(mut self, prefix: &str) -> Self {
        self.env_prefix = Some(c_string(prefix));
        self
    }

    /// Says that `serve` authenticates its clients. Otherwise the node refuses a `--listen` beyond
    /// loopback, unless it gets `--allow-unauthenticated`.
    pub fn authenticates_clients(mut self) -> Self {
        self.authenticates = true;
        self
    }

    /// The same as [`run`].
    pub fn run<S: Service, E: Display>(
        self,
        serve: impl FnOnce(Node<S>, TcpListener) -> Result<(), E> + Send + 'static,
    ) -> ExitCode {
        if let Err(why) = check_library() {
            eprintln!("{}: {why}", S::NAME);
            return ExitCode::FAILURE;
        }
        ffi::watch_panics();
        let node = Node::<S>::new();
        let failure = Arc::new(Mutex::new(None));
        let mut arguments: Vec<_> = std::env::args_os().map(OsStringExt::into_vec).collect();
        if arguments.is_empty() {
            arguments.push(S::NAME.into());
        }
        let status = match spawn_server(node.clone(), serve, failure.clone()) {
            Ok(listeners) => self.run_node(
                &node,
                listeners,
                arguments,
                |program, extras, argc, argv| {
                    // SAFETY: all that the arguments point to outlives the call, and the library keeps
                    // none of it. It aborts if it was called before, or if this thread is one of its own.
                    unsafe { sys::skein_binding_main_with(program, extras, argc, argv) }
                },
            ),
            Err(error) => {
                *ffi::lock(&failure) = Some(format!("cannot start a thread: {error}"));
                1
            }
        };
        let Some(why) = ffi::lock(&failure).take() else {
            return ExitCode::from(status as u8);
        };
        eprintln!("{}: {why}", S::NAME);
        ExitCode::FAILURE
    }

    fn run_node<S: Service>(
        &self,
        node: &Node<S>,
        listeners: mpsc::Sender<TcpListener>,
        mut arguments: Vec<Vec<u8>>,
        enter: impl FnOnce(
            &sys::skein_binding_program,
            &sys::skein_binding_extras,
            c_int,
            *mut *mut c_char,
        ) -> c_int,
    ) -> c_int {
        let machine = Machine::of::<S>();
        let rows: Vec<_> = self.rows.iter().enumerate().map(raw_row).collect();
        let mut values = vec![ptr::null::<c_char>(); rows.len()];
        let port = Port {
            node,
            listeners,
            rows: &self.rows,
            values: values.as_mut_ptr(),
        };
        let program = sys::skein_binding_program {
            machine: &machine.raw,
            gateway: node.gateway().as_ptr(),
            arg: ptr::from_ref(&port).cast_mut().cast(),
            start: Some(start::<S>),
            stop: Some(stop::<S>),
            log: Some(log::take_line),
            authenticates: self.authenticates,
            options: rows.as_ptr(),
            option_count: rows.len(),
            settings: port.values.cast(),
            settings_bytes: rows.len() * size_of::<*const c_char>(),
            env_prefix: pointer_to(&self.env_prefix),
        };
        arguments.iter_mut().for_each(|argument| argument.push(0));
        let mut argv: Vec<_> = arguments
            .iter_mut()
            .map(|text| text.as_mut_ptr().cast())
            .collect();
        let argc = argv.len() as c_int;
        argv.push(ptr::null_mut());
        enter(&program, &machine.extras, argc, argv.as_mut_ptr())
    }

    /// Starts a real node on a thread of this process, as a test needs it. It has `flags` in place
    /// of the process's arguments, and one shard. A process may start any number, also of different
    /// versions. Their log goes to `tracing`. There may be no leader yet.
    ///
    /// ```no_run
    /// # async fn test<Bank: skein::Service<Command = u32>>() -> std::io::Result<()> {
    /// let flags = ["--node=1", "--peers=1=127.0.0.1:7101", "--data=/tmp/bank", "--listen=127.0.0.1:0"];
    /// let node = skein::Program::new().start::<Bank>(flags)?;
    /// assert!(node.write(&500).await.is_ok());
    /// node.stop()
    /// # }
    /// ```
    pub fn start<S: Service>(
        self,
        flags: impl IntoIterator<Item: AsRef<str>>,
    ) -> io::Result<LocalNode<S>> {
        ffi::watch_panics();
        let flags = flags
            .into_iter()
            .map(|flag| c_string(flag.as_ref()).into_bytes())
            .collect();
        let (node, (sender, listeners)) = (Node::<S>::new(), mpsc::channel());
        let own = node.clone();
        let thread = thread::Builder::new().name("node".into()).spawn(move || {
            let mut why = [0; sys::SKEIN_WHY_BYTES_MAX as usize];
            let rc = self.run_node(&own, sender, flags, |program, extras, argc, argv| {
                // SAFETY: as in `run`, and `why` has the room that the function needs.
                unsafe { sys::skein_binding_run(program, extras, argc, argv, why.as_mut_ptr()) }
            });
            // SAFETY: it began as zeros, and the library writes only a C string there.
            (rc < 0).then(|| unsafe { ffi::string(why.as_ptr()) })
        })?;
        let Ok(listener) = listeners.recv() else {
            return Err(io::Error::other(
                thread.join().ok().flatten().unwrap_or_default(),
            ));
        };
        Ok(LocalNode {
            node,
            listener,
            thread: Some(thread),
        })
    }
}

/// A node of [`Program::start`], which has the methods of [`Node`]. Dropping it stops the node.
#[derive(Debug)]
pub struct LocalNode<S: Service> {
    node: Node<S>,
    listener: TcpListener,
    /// Its result is why the node has failed.
    thread: Option<thread::JoinHandle<Option<String>>>,
}

impl<S: Service> LocalNode<S> {
    /// The non-blocking listener at `--listen`. Pass a clone to your `serve` function to test that.
    pub fn listener(&self) -> &TcpListener {
        &self.listener
    }

    /// Stops the node as SIGTERM would, and waits for that. The error says why it had failed.
    pub fn stop(mut self) -> io::Result<()> {
        self.end().map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    fn end(&mut self) -> Option<String> {
        self.node.gateway().finish();
        self.thread.take()?.join().ok()?
    }
}

impl<S: Service> std::ops::Deref for LocalNode<S> {
    type Target = Node<S>;

    fn deref(&self) -> &Node<S> {
        &self.node
    }
}

impl<S: Service> Drop for LocalNode<S> {
    fn drop(&mut self) {
        self.end();
    }
}

fn raw_row((at, row): (usize, &Row)) -> sys::skein_option {
    let mut raw = sys::skein_option {
        name: row.name.as_ptr(),
        fallback: pointer_to(&row.default),
        ..Default::default()
    };
    if row.help.is_some() {
        raw.value = c"VALUE".as_ptr();
        raw.help = pointer_to(&row.help);
        raw.parse = Some(sys::skein_option_text);
        raw.field_bytes = size_of::<*const c_char>();
        raw.field_offset = at * raw.field_bytes;
    }
    raw
}

/// The thread starts before the node, so that it and its child processes inherit neither the
/// node's blocked signals nor its processor. It ends without serving if no listener comes.
fn spawn_server<S: Service, E: Display>(
    node: Node<S>,
    serve: impl FnOnce(Node<S>, TcpListener) -> Result<(), E> + Send + 'static,
    failure: Arc<Mutex<Option<String>>>,
) -> io::Result<mpsc::Sender<TcpListener>> {
    let (sender, listeners) = mpsc::channel();
    let thread = thread::Builder::new()
        .name("serve".into())
        .stack_size(8 << 20);
    thread.spawn(move || {
        let Ok(listener) = listeners.recv() else {
            return;
        };
        let serve = || serve(node.clone(), listener).map_err(|error| error.to_string());
        let result = panic::catch_unwind(AssertUnwindSafe(serve));
        *ffi::lock(&failure) = match &result {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(format!("serving clients failed: {error}")),
            Err(_) => Some("serving clients panicked".into()),
        };
        node.gateway().finish();
    })?;
    Ok(sender)
}

/// The `arg` of `start` and `stop`, which run on the thread of `run_node`, while that waits.
struct Port<'a, S: Service> {
    node: &'a Node<S>,
    listeners: mpsc::Sender<TcpListener>,
    rows: &'a [Row],
    /// One for each row, which the library sets to null or a C string before `start`.
    values: *mut *const c_char,
}

impl<S: Service> Port<'_, S> {
    fn open(&self, address: &str) -> io::Result<u16> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let options = self.rows.iter().enumerate().filter_map(|(at, row)| {
            // SAFETY: `values` has an element for each row, as described there.
            let value = Some(unsafe { *self.values.add(at) }).filter(|value| !value.is_null())?;
            // SAFETY: it is not null, so it is a C string that lives as long as the node.
            Some((row.name.to_string_lossy().into(), unsafe {
                ffi::string(value)
            }))
        });
        let _ = self.node.process().options.set(options.collect());
        self.listeners.send(listener).map_err(io::Error::other)?;
        Ok(port)
    }
}

unsafe extern "C" fn start<S: Service>(
    arg: *mut c_void,
    listen: *const c_char,
    out_why: *mut c_char,
) -> u16 {
    // SAFETY: `arg` is the `Port` of `run_node`, and `listen` is a C string.
    let (port, address) = unsafe { (&*arg.cast::<Port<'_, S>>(), ffi::string(listen)) };
    port.open(&address).unwrap_or_else(|error| {
        let why = format!("cannot listen on {address}: {error}; give another --listen");
        // SAFETY: a callback's `out_why` has that room.
        unsafe { ffi::write_why(out_why, &why) };
        0
    })
}

unsafe extern "C" fn stop<S: Service>(arg: *mut c_void) {
    // SAFETY: `arg` is the `Port` of `run_node`.
    let port = unsafe { &*arg.cast::<Port<'_, S>>() };
    port.node.process().begin_stopping();
}
