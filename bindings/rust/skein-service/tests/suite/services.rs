// SPDX-License-Identifier: Apache-2.0
//! Goal: under faults, errors tell the truth about writes, and sessions, partitions, timers and
//! watches keep their promises.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use skein::sim::World;
use skein::{Context, Error, Level, Reason, Refused, Routing, Service, Session, Table};

use crate::{brief, service};

const LIFETIME: Duration = Duration::from_secs(600);

service!(
    Journal(Vec<u64>),
    |ids, id: u64| -> () { ids.push(id) },
    |ids, (): ()| -> Vec<u64> { ids.clone() }
);

#[test]
fn bad_settings_are_named() {
    let fails = |simulation: skein::sim::Simulation<Journal>| {
        let wait = async |world: World<Journal>| world.sleep(LIFETIME).await;
        simulation.try_run(wait).unwrap_err().message
    };
    assert!(fails(brief().faults("flood=on")).contains("flood"));
    assert!(fails(brief().flag("--colour=red")).contains("--colour"));
    let stuck = brief::<Journal>()
        .faults("time-ms=5000")
        .try_run(async |_| std::future::pending().await);
    assert!(stuck.unwrap_err().message.contains("has not ended"));
}

#[test]
fn an_error_tells_whether_a_write_was_applied() {
    static REFUSED: AtomicBool = AtomicBool::new(false);
    brief::<Journal>()
        .seeds(3)
        .faults("reformat=on")
        .run(async |world| {
            let clients = [0, 1, 2].map(|client| {
                let world = world.clone();
                world.clone().spawn(async move {
                    let mut outcomes = Vec::new();
                    while !world.is_calm() {
                        let id = outcomes.len() as u64 * 3 + client;
                        let node = world.any_node().with_timeout(Duration::from_millis(300));
                        outcomes.push((id, node.write(&id).await));
                        world.sleep(Duration::from_millis(40)).await;
                    }
                    outcomes
                })
            });
            let mut outcomes = Vec::new();
            for client in clients {
                outcomes.extend(client.await);
            }
            let ids = world.retry(|node| node.read_at(Level::Follower, &())).await;
            for (id, outcome) in outcomes {
                let count = ids.iter().filter(|other| **other == id).count();
                match outcome {
                    Ok(()) => assert_eq!(count, 1),
                    Err(Error::NotApplied(_)) => {
                        REFUSED.store(true, Relaxed);
                        assert_eq!(count, 0);
                    }
                    Err(error) => assert!(count <= 1 && matches!(error, Error::Unknown(_))),
                }
            }
        });
    assert!(REFUSED.load(Relaxed));
}

/// Counts each name, and replies with the name and its count.
struct Echo;

impl Service for Echo {
    const NAME: &str = "echo";
    const ROUTING: Option<Routing<Self>> = Some(Routing {
        command: |(name, _)| name.clone(),
        query: |name| name.clone(),
        entry: |name| name.clone(),
    });
    type State = Table<String, u64>;
    /// A name, and how often the reply repeats it.
    type Command = (String, usize);
    type Reply = (String, u64);
    type Query = String;
    type Answer = u64;

    fn apply(counts: &mut Self::State, (name, times): Self::Command, _: &Context) -> Self::Reply {
        let count = counts.get(&name).unwrap_or(0) + 1;
        counts.insert(&name, &count).unwrap();
        (name.repeat(times), count)
    }

    fn query(counts: &Self::State, name: String, _: &Context) -> u64 {
        counts.get(&name).unwrap_or(0)
    }
}

/// All clients write to one node at once, so that a commit ends many writes, with replies of
/// different sizes. On the leader they have no fiber, until the cluster is partitioned.
async fn write_in_bursts(world: World<Echo>) {
    let names: Vec<_> = (0..24).map(|n| format!("counter {n}")).collect();
    let mut bounds = vec![(0, 0); names.len()];
    let mut sure_count = 0;
    while sure_count < 200 || !world.is_calm() {
        let node = world.any_node();
        let start = |name: &String| {
            let times = [1, 30, 400][world.random(0..3) as usize];
            (times, world.spawn(node.write(&(name.clone(), times))))
        };
        let writes: Vec<_> = names.iter().map(start).collect();
        for ((name, (low, high)), (times, write)) in names.iter().zip(&mut bounds).zip(writes) {
            match write.await {
                Ok((echo, count)) => {
                    assert_eq!(echo, name.repeat(times));
                    *high += 1;
                    assert!(*low < count && count <= *high);
                    *low = count;
                    sure_count += 1;
                }
                Err(Error::NotApplied(_)) => {}
                Err(_) => *high += 1,
            }
        }
        world.sleep(Duration::from_millis(60)).await;
    }
    for (name, (low, high)) in names.iter().zip(bounds) {
        let count = world.retry(|node| node.read(name)).await;
        assert!((low..=high).contains(&count));
    }
}

#[test]
fn each_write_of_a_burst_gets_its_own_reply() {
    brief().seeds(2).run(write_in_bursts);
    brief().flag("--partitions=2").run(write_in_bursts);
}

#[test]
fn a_session_that_does_not_exist_applies_nothing() {
    brief::<Journal>()
        .nodes(1)
        .duration(Duration::ZERO)
        .run(async |world| {
            let session = world.retry(|node| node.open_session(LIFETIME)).await;
            let node = world.node(1);
            let is_invalid = |result| matches!(result, Err(Error::NotApplied(Reason::Invalid(_))));
            assert!(is_invalid(node.write_once(Session(0), 1, &1).await));
            assert!(is_invalid(node.write_once(session, 0, &1).await));
            assert!(is_invalid(
                node.open_session(Duration::ZERO).await.map(drop)
            ));
            node.write_once(session, 1, &1).await.unwrap();
            assert!(is_invalid(node.write_once(session, 1, &2).await));
            node.close_session(session).await.unwrap();
            assert_eq!(
                node.write_once(session, 2, &3).await,
                Err(Error::Unknown(Reason::SessionExpired))
            );
            assert_eq!(node.read(&()).await, Ok(vec![1]));
        });
}

/// Counters that vanish a while after they are told to.
struct Fading;

#[derive(Serialize, Deserialize)]
enum Command {
    Add(String),
    Fade(String),
    AddToOther(String),
}

impl Service for Fading {
    const NAME: &str = "fading";
    const EDITION: u16 = 2;
    const ROUTING: Option<Routing<Self>> = Some(Routing {
        command: |(Command::Add(name) | Command::Fade(name) | Command::AddToOther(name))| {
            name.clone()
        },
        query: |name| name.clone().unwrap_or_default(),
        entry: |name| name.clone(),
    });
    type State = Table<String, (u64, Option<SystemTime>)>;
    type Command = Command;
    type Reply = Result<(), Refused>;
    /// Without a name, the sum of all.
    type Query = Option<String>;
    type Answer = u64;

    fn apply(table: &mut Self::State, command: Command, context: &Context) -> Self::Reply {
        let count = |name: &str| table.get(name).map_or(0, |(count, _)| count);
        let later = context.now() + Duration::from_micros(1_500_500);
        match command {
            Command::Add(name) => table.insert(&name, &(count(&name) + 1, None)),
            Command::Fade(name) => table.insert(&name, &(count(&name), Some(later))),
            Command::AddToOther(_) => table.insert("other", &(1, None)),
        }
    }

    fn query(table: &Self::State, name: Option<String>, _: &Context) -> u64 {
        let wanted = table
            .iter()
            .filter(|(key, _)| name.as_ref().is_none_or(|name| name == key));
        wanted.map(|(_, (count, _))| count).sum()
    }

    fn next_timer(table: &Self::State) -> Option<SystemTime> {
        table.iter().filter_map(|(_, (_, end))| end).min()
    }

    fn on_timer(table: &mut Self::State, context: &Context) {
        let due = table
            .iter()
            .filter(|(_, (_, end))| end.is_some_and(|end| end <= context.now()));
        for (name, _) in due.collect::<Vec<_>>() {
            table.remove(&name).unwrap();
        }
    }

    fn edition(command: &Command) -> u16 {
        if let Command::Fade(_) = command { 2 } else { 1 }
    }
}

/// Returns the number of partitions.
async fn count_and_fade(world: &World<Fading>) -> usize {
    let names: Vec<_> = (0..6).map(|n| format!("counter {n}")).collect();
    let session = world.retry(|node| node.open_session(LIFETIME)).await;
    let mut total = 0;
    while total < 30 || !world.is_calm() {
        let command = Command::Add(names[total as usize % names.len()].clone());
        total += 1;
        world
            .retry(|node| node.write_once(session, total, &command))
            .await
            .unwrap();
        world.sleep(Duration::from_millis(40)).await;
    }
    let stray = Command::AddToOther(names[0].clone());
    world.sleep(Duration::from_secs(6)).await;
    let refusal = world.node(1).write(&stray).await;
    assert!(matches!(
        refusal,
        Err(Error::NotApplied(Reason::Invalid(_)))
    ));
    let sums = world.retry(|node| node.read_all(&None)).await;
    assert_eq!(sums.iter().sum::<u64>(), total);

    let mut watch = world.node(2).watch(&Some(names[1].clone()));
    assert!(watch.next().await.unwrap() >= 5);
    let start = world.elapsed();
    for name in names {
        world
            .node(1)
            .write(&Command::Fade(name))
            .await
            .unwrap()
            .unwrap();
    }
    assert_eq!(watch.next().await, Ok(0));
    assert!((1500..4000).contains(&(world.elapsed() - start).as_millis()));
    world.sleep(Duration::from_secs(1)).await;
    assert!(
        world
            .node(3)
            .read_all(&None)
            .await
            .unwrap()
            .iter()
            .all(|sum| *sum == 0)
    );
    assert_eq!(world.node(3).status().await.unwrap().edition, 2);
    sums.len()
}

#[test]
fn timers_and_watches_in_one_group() {
    brief().run(async |world| assert_eq!(count_and_fade(&world).await, 1));
}

#[test]
fn timers_and_watches_in_partitions() {
    let simulation = brief().shards(2).flag("--partitions=3");
    simulation.run(async |world| assert!(count_and_fade(&world).await >= 3));
}
