// SPDX-License-Identifier: Apache-2.0
//! The node of `tests/rust/process_test.py`. Each connection sends one word and gets one line. It
//! uses threads and the simplest executor, so it also shows that nothing needs tokio.
#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use skein::{Context, Error, Level, Node, Program, Reason, Service};
use tracing::span::{Attributes, Id, Record};

/// Counts words. The two editions stand for two versions of a program.
struct Words<const EDITION: u16>;

/// Two words make the state slow to encode, and impossible to decode.
#[derive(Default, serde::Deserialize)]
struct Counts(HashMap<String, u64>);

impl serde::Serialize for Counts {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if self.0.contains_key("slow") {
            thread::sleep(Duration::from_secs(2));
        }
        let counts = Some(&self.0).filter(|counts| !counts.contains_key("unreadable"));
        counts.serialize(out)
    }
}

fn recurse(depth: u64) -> u64 {
    match std::hint::black_box(depth) {
        0 => 0,
        _ => std::hint::black_box(recurse(depth - 1)) + 1,
    }
}

impl<const EDITION: u16> Service for Words<EDITION> {
    const NAME: &str = "words";
    const EDITION: u16 = EDITION;
    type State = Counts;
    type Command = String;
    type Reply = u64;
    type Query = String;
    type Answer = u64;

    fn apply(Counts(counts): &mut Self::State, word: String, _: &Context) -> u64 {
        assert!(word != "panic" || EDITION > 1, "no such w\u{f6}rd");
        assert!(
            word != "new" || EDITION > 1,
            "this version does not know the command"
        );
        recurse(if word == "overflow" { u64::MAX } else { 0 });
        *counts
            .entry(word)
            .and_modify(|count| *count += 1)
            .or_insert(1)
    }

    fn query(Counts(counts): &Self::State, word: String, _: &Context) -> u64 {
        assert!(word != "rude", "a rude question");
        counts.get(&word).copied().unwrap_or(0)
    }

    fn edition(word: &String) -> u16 {
        if word == "new" { 2 } else { 1 }
    }
}

fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future
            .as_mut()
            .poll(&mut std::task::Context::from_waker(&waker))
        {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn start<F: Future + Unpin>(mut future: F) -> F {
    let _ = pin!(&mut future).poll(&mut std::task::Context::from_waker(Waker::noop()));
    future
}

fn check_calls<const E: u16>(node: &Node<Words<E>>) {
    let word = String::from("many");
    let mut watch = node.watch(&word);
    assert_eq!(block_on(watch.next()), Ok(0));
    let mut replies: Vec<u64> = thread::scope(|scope| {
        let burst = || {
            let calls: Vec<_> = (0..500).map(|_| start(node.write(&word))).collect();
            calls
                .into_iter()
                .map(|call| block_on(call).unwrap())
                .collect::<Vec<_>>()
        };
        let threads = [(); 4].map(|()| scope.spawn(burst));
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });
    replies.sort();
    assert!(replies.into_iter().eq(1..=2000));
    for level in [
        Level::Linearizable,
        Level::Follower,
        Level::Stale(Duration::MAX),
    ] {
        assert_eq!(block_on(node.read_at(level, &word)), Ok(2000));
    }
    assert_eq!(block_on(watch.next()), Ok(2000));

    drop(node.write(&word));
    drop(start(node.write(&word)));
    assert_eq!(block_on(watch.next()), Ok(2001));

    let lease = block_on(node.read_at(Level::Lease, &word));
    assert!(lease.unwrap_err().to_string().contains("--lease-drift-ppm"));
    let rude = block_on(node.read(&"rude".into()));
    assert!(
        matches!(rude, Err(Error::NotApplied(Reason::Failed(why))) if why.contains("rude question"))
    );
    let large = block_on(node.write(&"x".repeat(17 << 20)));
    assert_eq!(large, Err(Error::NotApplied(Reason::TooLarge)));
    assert_eq!(block_on(node.read(&word)), Ok(2001));
    assert!(block_on(node.status()).unwrap().leader.is_some());
}

fn answer<const E: u16>(node: &Node<Words<E>>, stream: &TcpStream) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let text = match line.trim().split_once(' ').unwrap_or((line.trim(), "")) {
        ("add", word) => format!("{:?}", block_on(node.write(&word.into()))),
        ("hurry", word) => {
            let node = node.with_timeout(Duration::from_millis(300));
            format!("{:?}", block_on(node.write(&word.into())))
        }
        ("get", word) => format!("{:?}", block_on(node.read(&word.into()))),
        ("local", word) => format!("{:?}", block_on(node.read_local(&word.into()))),
        ("invite", _) => block_on(node.invite(Duration::from_secs(600))).unwrap_or_default(),
        ("link", number) => format!("{:?}", block_on(node.link(number.parse().unwrap()))),
        ("option", name) => format!("{:?}", node.option(name)),
        ("abort", _) => std::process::abort(),
        ("calls", _) => format!("{:?}", check_calls(node)),
        _ => return Err(io::Error::other("told to fail")),
    };
    writeln!(&mut &*stream, "{text}")
}

fn serve<const E: u16>(node: Node<Words<E>>, listener: TcpListener) -> io::Result<()> {
    let mut stopping = node.stopping();
    let mut context = std::task::Context::from_waker(Waker::noop());
    while pin!(&mut stopping).poll(&mut context).is_pending() {
        match listener.accept() {
            Ok((stream, _)) => answer(&node, &stream)?,
            Err(_) => thread::sleep(Duration::from_millis(5)),
        }
    }
    if node.option("farewell").is_some() {
        block_on(node.write(&"farewell".into())).map_err(io::Error::other)?;
    }
    Ok(())
}

struct Printer;

impl tracing::Subscriber for Printer {
    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = format!(
            "traced {} {}",
            event.metadata().level(),
            event.metadata().target()
        );
        event.record(
            &mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
                line += &format!(" {field}={value:?}");
            },
        );
        eprintln!("{line}");
    }
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

fn main() -> std::process::ExitCode {
    if std::env::var_os("WORDS_SIMULATED").is_some() {
        skein::sim::Simulation::<Words<1>>::new()
            .seed(7)
            .run(async |world| {
                world.retry(|node| node.write(&"overflow".into())).await;
            });
    }
    if std::env::var_os("WORDS_TRACED").is_some() {
        tracing::subscriber::set_global_default(Printer).unwrap();
    }
    let program = Program::new()
        .option("colour", Some("red"), "The colour of the words.")
        .default_value("shards", "1")
        .option("farewell", None, "Write a last word while stopping.")
        .env_prefix("WORDS_");
    // A copy of the program under another name is another build, and the later version.
    match std::env::args().next() {
        Some(path) if path.ends_with("newer") => program.run(serve::<2>),
        _ => program.run(serve::<1>),
    }
}
