// SPDX-License-Identifier: Apache-2.0
//! The manual's steps for an upgrade work in Rust, in the simulator and on three real nodes.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::task::{self, Poll, Wake};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde::{Deserialize, Serialize};
use skein::sim::Simulation;
use skein::{
    Context, Error, FromValue, LocalNode, Migration, Node, Program, Reason, Service, Table,
};

mod first {
    use serde::{Deserialize, Serialize};
    use skein::{Context, Service, Table};

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        euros: u64,
    }

    #[derive(Serialize, Deserialize)]
    pub enum Command {
        Deposit { id: u32, euros: u32 },
    }

    pub struct Bank;

    impl Service for Bank {
        const NAME: &str = "bank";
        type State = Table<u32, Account>;
        type Command = Command;
        type Reply = bool;
        type Query = ();
        type Answer = u64; // all money, in cents

        fn apply(accounts: &mut Self::State, command: Command, _: &Context) -> bool {
            let Command::Deposit { id, euros } = command;
            let mut account = accounts.get(&id).unwrap_or_default();
            account.euros += u64::from(euros);
            accounts.insert(&id, &account).is_ok()
        }

        fn query(accounts: &Self::State, (): (), _: &Context) -> u64 {
            accounts.iter().map(|(_, it)| it.euros * 100).sum()
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Command {
    Deposit { id: u32, euros: u32 },
    Interest { id: u32, cents: u32 },
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    euros: u64, // 0 once the account is migrated
    #[serde(default)]
    cents: u64,
}

struct Bank;

impl Service for Bank {
    const NAME: &str = "bank";
    type State = Table<u32, Account>;
    type Command = Command;
    type Reply = bool;
    type Query = ();
    type Answer = u64;

    const EDITION: u16 = 2;

    fn edition(command: &Command) -> u16 {
        match command {
            Command::Deposit { .. } => 1,
            Command::Interest { .. } => 2,
        }
    }

    fn apply(accounts: &mut Self::State, command: Command, context: &Context) -> bool {
        let edition = context.edition();
        let (Command::Deposit { id, .. } | Command::Interest { id, .. }) = command;
        let mut account = accounts.get(&id).unwrap_or_default();
        match command {
            Command::Deposit { euros, .. } if edition < 2 => account.euros += u64::from(euros),
            Command::Deposit { euros: 101.., .. } => return false,
            Command::Deposit { euros, .. } => account.cents += u64::from(euros) * 100,
            Command::Interest { cents, .. } => account.cents += u64::from(cents),
        }
        accounts.insert(&id, &account).is_ok()
    }

    fn migrate(accounts: &mut Self::State, migration: Migration, _: &Context) {
        if migration.edition() == 2 {
            for (id, old) in migration.entries(accounts) {
                let cents = old.euros * 100 + old.cents;
                accounts.insert(&id, &Account { euros: 0, cents }).unwrap();
            }
        }
    }

    fn query(accounts: &Self::State, (): (), _: &Context) -> u64 {
        let cents = |(_, it): (u32, Account)| it.euros * 100 + it.cents;
        accounts.iter().map(cents).sum()
    }
}

#[test]
fn the_upgrade_keeps_the_money() {
    let simulation = Simulation::<Bank>::new().upgrade_from::<first::Bank>();
    simulation.seeds(2).run(async |world| {
        let day = Duration::from_secs(86400);
        let session = world.retry(|node| node.open_session(day)).await;
        let (mut total, mut sequence) = (0, 0);
        while !world.is_calm() {
            let (id, euros) = (world.random(0..20) as u32, world.random(1..200) as u32);
            let command = Command::Deposit { id, euros };
            sequence += 1;
            let deposit = world.retry(|node| node.write_once(session, sequence, &command));
            if deposit.await {
                total += u64::from(euros) * 100;
            }
            world.sleep(Duration::from_millis(50)).await;
            assert_eq!(world.retry(|node| node.read(&())).await, total);
        }
    });
}

struct Unpark(thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    let (mut future, waker) = (Box::pin(future), Arc::new(Unpark(thread::current())).into());
    loop {
        match future.as_mut().poll(&mut task::Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

fn retry<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> T {
    let start = Instant::now();
    loop {
        match wait(call()) {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed().as_secs() < 120, "{error}"),
        }
    }
}

fn write<S: Service>(node: &Node<S>, command: &S::Command) -> S::Reply {
    let session = retry(|| node.open_session(Duration::from_secs(600)));
    retry(|| node.write_once(session, 1, command))
}

struct Cluster {
    dir: PathBuf,
    peers: String,
}

impl Cluster {
    /// The ports are on an address from which nothing connects, so that they stay free.
    fn new(count: usize) -> Self {
        let id = std::process::id();
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let serial = NEXT.fetch_add(1, Relaxed);
        let host = format!("127.{serial}.{}.{}:0", id / 250 % 250, id % 250 + 1);
        let ports: Vec<_> = (0..count)
            .map(|_| TcpListener::bind(&host).unwrap())
            .collect();
        let peers = ports
            .iter()
            .zip(1..)
            .map(|(port, node)| format!("{node}={}", port.local_addr().unwrap()));
        let dir = std::env::temp_dir().join(format!("skein-bank-{id}-{serial}"));
        fs::create_dir(&dir).unwrap();
        Self {
            dir,
            peers: peers.collect::<Vec<_>>().join(","),
        }
    }

    fn start<S: Service>(&self, node: u32) -> LocalNode<S> {
        self.start_with(node, None)
    }

    fn start_with<S: Service>(&self, node: u32, flag: Option<String>) -> LocalNode<S> {
        let flags = [
            format!("--node={node}"),
            format!("--peers={}", self.peers),
            format!("--data={}/{node}", self.dir.display()),
            "--listen=127.0.0.1:0".into(),
            "--segment-bytes=1M".into(),
            "--shutdown-timeout-ms=60000".into(),
        ];
        let node = Program::new().start(flags.into_iter().chain(flag)).unwrap();
        assert_ne!(node.listener().local_addr().unwrap().port(), 0);
        node
    }

    fn replace<Old: Service, New: Service>(&self, old: LocalNode<Old>) -> LocalNode<New> {
        let number = retry(|| old.status()).node;
        old.stop().unwrap();
        self.start(number)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

#[test]
fn a_bad_flag_is_named() {
    let error = Program::new().start::<Bank>(["--nodes=1"]).err().unwrap();
    assert!(error.to_string().contains("--nodes"), "{error}");
}

#[test]
fn three_real_nodes_are_upgraded() {
    let cluster = Cluster::new(3);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.start::<first::Bank>(node));
    for id in 0..260 {
        assert!(write(&one, &first::Command::Deposit { id, euros: 500 }));
    }
    let large = Command::Deposit { id: 7, euros: 500 };
    let interest = Command::Interest { id: 7, cents: 3 };

    let one: LocalNode<Bank> = cluster.replace(one);
    assert!(write(&one, &large), "the old rule still holds");
    let early = wait(
        one.with_timeout(Duration::from_millis(200))
            .write(&interest),
    );
    assert!(matches!(
        early,
        Err(Error::NotApplied(Reason::Edition | Reason::NoLeader))
    ));
    let one: LocalNode<first::Bank> = cluster.replace(one);
    assert_eq!(
        retry(|| one.read_at(skein::Level::Follower, &())),
        261 * 50_000
    );

    let nodes: [LocalNode<Bank>; 3] = [one, two, three].map(|node| cluster.replace(node));
    assert!(write(&nodes[2], &interest));
    assert!(!write(&nodes[0], &large));
    for node in &nodes {
        assert_eq!(
            retry(|| node.read_at(skein::Level::Follower, &())),
            261 * 50_000 + 3
        );
    }
}

crate::service!(
    Small(BTreeMap<u32, u64>),
    |map, key: u32| -> bool { map.insert(key, 1).is_none() },
    |map, _: ()| -> u64 { map.values().sum() }
);

struct Large;

impl Service for Large {
    const NAME: &str = "test";
    const FROM_VALUE: Option<FromValue<Self>> = Some(|table, bytes| {
        let old: BTreeMap<u32, u64> = skein::encoding::decode(bytes).unwrap();
        for (key, value) in old {
            table.insert(&key, &value).unwrap();
        }
    });
    type State = Table<u32, u64>;
    type Command = u32;
    type Reply = bool;
    type Query = ();
    type Answer = u64;

    // A replay of the old log would show in the sum.
    fn apply(table: &mut Self::State, key: u32, _: &Context) -> bool {
        table.insert(&key, &10).is_ok()
    }

    fn query(table: &Self::State, (): (), _: &Context) -> u64 {
        table.iter().map(|(_, value)| value).sum()
    }
}

#[test]
fn the_checkpoint_of_a_clean_stop_becomes_a_table() {
    let cluster = Cluster::new(1);
    let node = cluster.start::<Small>(1);
    assert!(write(&node, &1) && write(&node, &2));
    let node: LocalNode<Large> = cluster.replace(node);
    assert!(write(&node, &3));
    let node: LocalNode<Large> = cluster.replace(node);
    assert_eq!(retry(|| node.read(&())), 12);

    // The format in which release 0.6.0 remembers that node 1, of edition 1, takes a `u32`.
    let sample = b"\x01\0\0\0\x01\0\x0a\0\0\0\x82\xf6\x81\x83\x63u32\x80\x80";
    let stored = fs::read(cluster.dir.join("1/versions")).unwrap();
    assert!(stored.windows(sample.len()).any(|bytes| bytes == sample));
}

#[derive(Serialize, Deserialize)]
struct Job {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<u8>,
}

crate::service!(
    Jobs(Table<u8, Job>),
    |jobs, tags: Vec<u8>| -> bool { jobs.insert(&0, &Job { tags }).is_ok() },
    |jobs, _: ()| -> usize { jobs.len() }
);

#[test]
fn a_row_that_does_not_decode_is_a_problem_at_once() {
    let mut cluster = Cluster::new(2);
    let peers = cluster.peers.clone();
    let (own, http) = peers.split_once(",2=").unwrap();
    cluster.peers = own.into();
    let node = cluster.start_with::<Jobs>(1, Some(format!("--http={http}")));
    let is_listed = || {
        let (mut stream, mut answer) = (TcpStream::connect(http).unwrap(), String::new());
        write!(
            stream,
            "GET /api/v1/cluster HTTP/1.0\r\nHost: {http}\r\n\r\n"
        )
        .unwrap();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains("\"leader\""), "{answer}");
        answer.contains("unreadable_value")
    };
    assert!(write(&node, &vec![1]) && !is_listed());
    assert!(write(&node, &vec![]));
    let start = Instant::now();
    while !is_listed() {
        assert!(start.elapsed().as_secs() < 60);
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_row_that_does_not_decode_fails_a_simulation() {
    let result = crate::brief::<Jobs>().try_run(async |world| {
        world.retry(|node| node.write(&vec![])).await;
    });
    let message = result.unwrap_err().message;
    assert!(message.contains("missing field `tags`"), "{message}");
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum OldTagged {
    Add {},
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum NewTagged {
    Add { bonus: Option<u8> },
    Double,
}

crate::service!(Older(u8), |_, _: OldTagged| -> () {}, |_, _: ()| -> () {});
crate::service!(Newer(u8), |_, _: NewTagged| -> () {}, |_, _: ()| -> () {});

#[test]
fn tagged_commands_wait_for_an_old_node_that_is_down() {
    let cluster = Cluster::new(3);
    let old = cluster.start::<Older>(3);
    let [one, _two] = [1, 2].map(|node| cluster.start::<Newer>(node));
    let [plain, wider] = [None, Some(1)].map(|bonus| NewTagged::Add { bonus });
    let hasty = one.with_timeout(Duration::from_secs(1));
    let waits = |command| {
        retry(|| async {
            match hasty.write(command).await {
                Err(Error::NotApplied(Reason::Edition)) => Ok(true),
                result => result.map(|()| false),
            }
        })
    };
    write(&old, &OldTagged::Add {});
    write(&one, &plain);
    old.stop().unwrap();
    assert!(waits(&NewTagged::Double));
    write(&one, &plain);

    // A hidden field is held back only once the old node has been seen to lose it.
    let old = cluster.start::<Older>(3);
    write(&old, &OldTagged::Add {});
    assert!((0..10_000).any(|_| waits(&wider)));
    old.stop().unwrap();
    assert!(waits(&wider));

    let _three = cluster.start::<Newer>(3);
    write(&one, &wider);
    write(&one, &NewTagged::Double);
}
