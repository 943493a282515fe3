// SPDX-License-Identifier: Apache-2.0
//! A command that an older node would misread waits, a repeat finds its reply across versions, and
//! the simulator finds the mistakes of a second version. Idle watches cost few queries.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skein::sim::Simulation;
use skein::{Error, Reason, Service};

use crate::{brief, service};

const PAUSE: Duration = Duration::from_millis(50);

macro_rules! commands {
    ($module:ident, $is_hidden:expr, $simulation:expr, $(#[$form:meta])*) => {
        mod $module {
            use super::*;

            #[derive(Serialize, Deserialize)]
            $(#[$form])*
            #[serde(deny_unknown_fields)]
            enum Old {
                Add { amount: u8, owner: Option<u8>, parts: Vec<(String, Old)> },
            }

            #[derive(Serialize, Deserialize)]
            $(#[$form])*
            enum New {
                Double,
                Add {
                    #[serde(default, skip_serializing_if = "Option::is_none")]
                    bonus: Option<u8>,
                    parts: Vec<(String, New)>,
                    amount: u32,
                    owner: Option<u8>,
                },
            }

            service!(First(u64),
                |sum, command: Old| -> u64 {
                    let Old::Add { amount, .. } = command;
                    *sum += u64::from(amount);
                    *sum
                },
                |sum, _: ()| -> u64 { *sum });

            service!(Second(u64),
                |sum, command: New| -> u64 {
                    *sum += match command {
                        New::Double => 2,
                        New::Add { amount, bonus, .. } => u64::from(amount) + u64::from(bonus.unwrap_or(0)),
                    };
                    *sum
                },
                |sum, _: ()| -> u64 { *sum });

            #[test]
            fn only_what_an_old_node_would_misread_waits() {
                let add = |amount, bonus, parts| New::Add { bonus, parts, amount, owner: None };
                $simulation.run(async move |world| {
                    let nested = |inner| add(1, None, vec![("part".into(), inner)]);
                    let (plain, mut waits, mut plain_waits) = (nested(add(255, None, vec![])), 0, 0);
                    let others = [New::Double, nested(New::Double), add(256, None, vec![]), add(1, Some(1), vec![])];
                    while !world.is_calm() {
                        let refused = Err(Error::NotApplied(Reason::Edition));
                        plain_waits += u32::from(world.any_node().write(&plain).await == refused);
                        let other = &others[world.random(0..4) as usize];
                        waits += u32::from(world.any_node().write(other).await == refused);
                        world.sleep(PAUSE).await;
                    }
                    assert!(waits > 10);
                    // With hidden fields, all commands wait while the last old node restarts.
                    assert!(plain_waits <= if $is_hidden { waits / 4 } else { 0 }, "{plain_waits}, {waits}");
                    for command in &others {
                        world.retry(|node| node.write(command)).await;
                    }
                });
            }
        }
    };
}

commands!(
    plain,
    false,
    Simulation::<Second>::new().seeds(2).upgrade_from::<First>(),
);
// A node of the old version must be asked about these, so there are no faults.
commands!(tagged, true, Simulation::<Second>::new().seeds(1).upgrade_from::<First>().duration(Duration::ZERO), #[serde(tag = "type")]);

#[derive(Default, Serialize, Deserialize)]
struct Plain {
    sum: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Wider {
    #[serde(default)]
    count: u64,
    sum: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Strict {
    count: u64,
    sum: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Renamed {
    #[serde(rename = "total", alias = "sum")]
    sum: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Forgotten {
    #[serde(rename = "total")]
    sum: u64,
}

macro_rules! counter {
    ($name:ident($state:ty, $command:ty), |$it:ident| $more:expr) => {
        service!(
            $name($state),
            |$it, command: $command| -> u64 {
                $it.sum += command.sum + 1;
                $more;
                $it.sum
            },
            |it, _: ()| -> u64 { it.sum }
        );
    };
}

counter!(First(Plain, Plain), |it| {});
counter!(AddedFields(Wider, Wider), |it| {});
counter!(EarlyRule(Plain, Plain), |it| it.sum += 1);
counter!(EarlyField(Wider, Plain), |it| it.count += 1);
counter!(NoDefault(Strict, Plain), |it| {});
counter!(RenamedState(Renamed, Plain), |it| {});
counter!(NoAlias(Plain, Forgotten), |it| {});

#[test]
fn a_repeat_gets_its_reply_whichever_version_encodes_it() {
    Simulation::<AddedFields>::new()
        .seeds(2)
        .upgrade_from::<First>()
        .run(async |world| {
            let session = world
                .retry(|node| node.open_session(Duration::from_secs(3600)))
                .await;
            let command = Wider::default();
            while !world.is_calm() {
                assert_eq!(
                    world
                        .retry(|node| node.write_once(session, 1, &command))
                        .await,
                    1
                );
                world.sleep(4 * PAUSE).await;
            }
        });
}

fn failure_of<S: Service<Command: Default>>() -> String {
    let result = Simulation::<S>::new()
        .upgrade_from::<First>()
        .try_run(async |world| {
            while !world.is_calm() {
                let _ = world.any_node().write(&Default::default()).await;
                world.sleep(PAUSE).await;
            }
        });
    result.unwrap_err().message
}

#[test]
fn five_mistakes_are_found() {
    for (message, expected) in [
        (failure_of::<EarlyRule>(), "differ in the reply"),
        (failure_of::<EarlyField>(), "differ in the state"),
        (failure_of::<NoDefault>(), "cannot decode the stored state"),
        (failure_of::<RenamedState>(), "missing field `sum`"),
        (failure_of::<NoAlias>(), "lack `sum`"),
    ] {
        assert!(message.contains(expected), "{message}");
    }
}

static QUERY_COUNT: AtomicU64 = AtomicU64::new(0);

service!(
    Watched(u64),
    |count, _: ()| -> () { *count += 1 },
    |count, goal: u64| -> bool {
        QUERY_COUNT.fetch_add(1, Relaxed);
        *count >= goal
    }
);

#[test]
fn idle_watches_are_not_asked_for_each_write() {
    let simulation = brief::<Watched>().nodes(1).duration(Duration::ZERO);
    simulation.faults("latency-max-us=50").run(async |world| {
        world.retry(|node| node.write(&())).await;
        let mut watchers = Vec::new();
        for _ in 0..300 {
            let mut watch = world.node(1).watch(&201);
            assert_eq!(watch.next().await, Ok(false));
            watchers.push(world.spawn(async move { watch.next().await }));
        }
        QUERY_COUNT.store(0, Relaxed);
        for _ in 0..200 {
            world.node(1).write(&()).await.unwrap();
        }
        let written = world.elapsed();
        for watcher in watchers {
            assert_eq!(watcher.await, Ok(true));
        }
        // The simulator asks each query twice.
        let (delay, count) = (world.elapsed() - written, QUERY_COUNT.load(Relaxed) / 2);
        assert!(delay < 10 * PAUSE, "{delay:?}");
        assert!(count < 300 * 200 / 5, "{count}");
    });
}
