// SPDX-License-Identifier: Apache-2.0
//! Goal: a table behaves like a `BTreeMap`, in memory and on disk, and refuses what it cannot hold.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use skein::{Error, Reason, Refused, Table};

use crate::{brief, service};

type Pair = (Vec<u8>, u8);
type Entries = Vec<(Pair, u64)>;

service!(
    Pairs(Table<Pair, u64>),
    |table, (key, value): (Pair, Option<u64>)| -> Result<bool, Refused> {
        // Forgotten iterators must not harm the change, nor the closing of the table.
        std::mem::forget(table.iter());
        let had = table.contains_key(&key);
        match value {
            Some(value) => table.insert(&key, &value).map(|()| had),
            None => table.remove(&key),
        }
    },
    |table, (low, high): (Pair, Pair)| -> (usize, [Entries; 4]) {
        let ranges = [
            table.range(low.clone()..high.clone()),
            table.range((Excluded(low.clone()), Included(high))),
            table.prefix(&low.0),
            table.iter(),
        ];
        (table.len(), ranges.map(Iterator::collect))
    }
);

fn check_against_a_map(store: &str) {
    brief::<Pairs>().flag(store).run(async |world| {
        let lifetime = std::time::Duration::from_secs(600);
        let session = world.retry(|node| node.open_session(lifetime)).await;
        let byte = || [0, 1, 255][world.random(0..3) as usize];
        let pair = || ((0..world.random(0..3)).map(|_| byte()).collect(), byte());
        let mut model = BTreeMap::<Pair, u64>::new();
        let mut sequence = 0;
        while sequence < 40 || !world.is_calm() {
            sequence += 1;
            let command = (pair(), (world.random(0..3) > 0).then_some(sequence));
            let had = match command.1 {
                Some(value) => model.insert(command.0.clone(), value),
                None => model.remove(&command.0),
            };
            let reply = world.retry(|node| node.write_once(session, sequence, &command));
            assert_eq!(reply.await, Ok(had.is_some()));

            let (low, high) = (pair(), pair());
            let select = |keep: &dyn Fn(&Pair) -> bool| -> Entries {
                let kept = model.iter().filter(|(key, _)| keep(key));
                kept.map(|(key, value)| (key.clone(), *value)).collect()
            };
            let expected = [
                select(&|key| low <= *key && *key < high),
                select(&|key| low < *key && *key <= high),
                select(&|key| key.0 == low.0),
                select(&|_| true),
            ];
            let query = (low, high);
            assert_eq!(
                world.retry(|node| node.read(&query)).await,
                (model.len(), expected)
            );
            world.sleep(std::time::Duration::from_millis(20)).await;
        }

        let long = (vec![1; 70_000], 0);
        let command = (long.clone(), Some(1));
        world.sleep(std::time::Duration::from_secs(6)).await;
        assert_eq!(
            world.node(1).write(&command).await,
            Err(Error::NotApplied(Reason::TooLarge))
        );
        let query = (long.clone(), long);
        let (_, [between, _, with_prefix, _]) = world.retry(|node| node.read(&query)).await;
        assert!(between.is_empty() && with_prefix.is_empty());
    });
}

#[test]
fn in_memory() {
    check_against_a_map("--store=memory");
}

#[test]
fn on_disk() {
    check_against_a_map("--store lmdb");
}
