// SPDX-License-Identifier: Apache-2.0
//! Goal: the simulator fails a machine that is not deterministic, passes one that merely stores
//! hash tables or looks at the clock, and replays a seed exactly.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use skein::sim::{Failure, Report};
use skein::{Context, Service, Table};

use crate::{brief, service};

fn exercise<S: Service<Command = u64, Query = ()>>(seed: u64) -> Result<Vec<Report>, Failure> {
    brief::<S>().seed(seed).try_run(async |world| {
        let mut count = 0;
        while count < 40 || !world.is_calm() {
            count += u32::from(world.any_node().write(&world.random(0..20)).await.is_ok());
            let _ = world.any_node().read(&()).await;
            world.sleep(Duration::from_millis(30)).await;
        }
    })
}

#[track_caller]
fn expect_failure<S: Service<Command = u64, Query = ()>>(text: &str) {
    let failure = exercise::<S>(1).unwrap_err();
    assert!(failure.message.contains("not deterministic"), "{failure}");
    assert!(failure.message.contains(text), "{failure}");
    assert!(failure.to_string().contains("SKEIN_SEED=1 "));
    assert_eq!(exercise::<S>(1), Err(failure));
}

#[test]
fn a_command_that_follows_a_hash_maps_order_fails() {
    service!(
        Evicts(HashMap<u64, ()>),
        |map, key: u64| -> () {
            map.insert(key, ());
            if map.len() > 4 {
                let victim = *map.keys().next().unwrap();
                map.remove(&victim);
            }
        },
        |_, (): ()| -> () {}
    );
    expect_failure::<Evicts>("the state");
}

#[test]
fn a_query_that_follows_a_hash_sets_order_fails() {
    service!(
        Lists(HashSet<u64>),
        |set, key: u64| -> bool { set.insert(key) },
        |set, (): ()| -> Vec<u64> { set.iter().copied().collect() }
    );
    expect_failure::<Lists>("a query");
}

/// Its next timer is the earliest deadline, or else whichever the map shows first.
struct Deadlines<const IS_EARLIEST: bool>;

impl<const IS_EARLIEST: bool> Service for Deadlines<IS_EARLIEST> {
    const NAME: &str = "test";
    type State = HashMap<u64, SystemTime>;
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(ends: &mut Self::State, key: u64, context: &Context) {
        ends.insert(key, context.now() + Duration::from_millis(300));
    }

    fn query(_: &Self::State, (): (), _: &Context) {}

    fn next_timer(ends: &Self::State) -> Option<SystemTime> {
        let mut ends = ends.values().copied();
        if IS_EARLIEST { ends.min() } else { ends.next() }
    }

    fn on_timer(ends: &mut Self::State, context: &Context) {
        ends.retain(|_, end| *end > context.now());
    }
}

#[test]
fn a_timer_that_follows_a_hash_maps_order_fails() {
    expect_failure::<Deadlines<false>>("the next timer");
    exercise::<Deadlines<true>>(1).unwrap();
}

#[test]
fn a_table_with_the_hour_of_the_wall_clock_fails() {
    service!(
        Stamps(Table<u64, u64>),
        |table, key: u64| -> () {
            let hour = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap()
                .as_secs()
                / 3600;
            table.insert(&key, &hour).unwrap();
        },
        |_, (): ()| -> () {}
    );
    expect_failure::<Stamps>("the state");
}

#[test]
fn a_reply_that_depends_on_an_instant_fails() {
    #[derive(Default, Serialize, Deserialize)]
    struct Lease(#[serde(skip)] Option<Instant>, ());
    service!(
        Expires(Lease),
        |lease, _: u64| -> bool {
            lease.0.get_or_insert_with(Instant::now).elapsed() > Duration::from_secs(60)
        },
        |_, (): ()| -> () {}
    );
    expect_failure::<Expires>("the reply");
}

#[test]
fn a_field_that_a_snapshot_loses_fails() {
    #[derive(Default, Serialize, Deserialize)]
    struct Cached(#[serde(skip)] u64, ());
    service!(
        Skips(Cached),
        |state, _: u64| -> () { state.0 += 1 },
        |state, (): ()| -> u64 { state.0 }
    );
    expect_failure::<Skips>("a query");
}

type Groups = HashMap<u64, HashSet<usize>>;

fn add(groups: &mut Groups, key: u64) {
    let total = groups.values().map(HashSet::len).sum();
    groups.entry(key % 5).or_default().insert(total);
    std::hint::black_box((Instant::now(), SystemTime::now()));
}

#[test]
fn storing_hash_tables_passes_and_replays() {
    service!(
        InValue(Groups),
        |groups, key: u64| -> Groups {
            add(groups, key);
            groups.clone()
        },
        |groups, (): ()| -> Groups { groups.clone() }
    );
    service!(
        InTable(Table<(), Groups>),
        |table, key: u64| -> () {
            let mut groups = table.get(&()).unwrap_or_default();
            add(&mut groups, key);
            table.insert(&(), &groups).unwrap();
        },
        |table, (): ()| -> Option<Groups> { table.get(&()) }
    );
    let reports = exercise::<InValue>(1).unwrap();
    assert!(reports[0].faults > 0);
    assert_eq!(exercise::<InValue>(1).unwrap(), reports);
    assert_ne!(
        exercise::<InTable>(2).unwrap()[0].trace_hash,
        reports[0].trace_hash
    );
}
