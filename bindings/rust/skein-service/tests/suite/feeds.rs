// SPDX-License-Identifier: Apache-2.0
//! Goal: a follower gets each change once and in order for its key, on any node and under faults.

use std::collections::BTreeMap;
use std::time::Duration;

use skein::sim::World;
use skein::{Change, Context, Cursor, Error, Reason, Refused, Routing, Service, Table};

use crate::brief;

const SESSION_LIFETIME: Duration = Duration::from_secs(600);

struct Rows;

impl Service for Rows {
    const NAME: &str = "rows";
    const FEED_EDITION: u16 = 1;
    const FEED_ROWS: bool = true;
    const ROUTING: Option<Routing<Self>> = Some(Routing {
        command: |(key, _)| key.to_string(),
        query: |()| String::new(),
        entry: u64::to_string,
    });
    type State = Table<u64, u64>;
    type Command = (u64, Option<u64>);
    type Reply = bool;
    type Query = ();
    type Answer = Vec<(u64, u64)>;

    /// Returns whether it has changed the table.
    fn apply(table: &mut Self::State, (key, value): Self::Command, _: &Context) -> bool {
        match value {
            Some(value) => table.insert(&key, &value).is_ok(),
            None => table.remove(&key).unwrap(),
        }
    }

    fn query(table: &Self::State, (): (), _: &Context) -> Self::Answer {
        table.iter().collect()
    }
}

/// Takes `count` changes, and goes to another node after each error.
async fn take(world: &World<Rows>, mut cursor: Cursor, count: usize) -> Vec<Change<u64, u64>> {
    let mut changes = Vec::new();
    while changes.len() < count {
        let mut follower = world.any_node().follow(&(), cursor);
        for _ in 0..world.random(1..8).min((count - changes.len()) as u64) {
            match follower.next().await {
                Ok(change) => changes.push(change),
                Err(error) => {
                    assert!(
                        !matches!(error.reason(), Reason::Trimmed | Reason::Failed(_)),
                        "{error}"
                    );
                    world.sleep(Duration::from_millis(50)).await;
                    break;
                }
            }
        }
        cursor = follower.cursor().clone();
    }
    changes
}

#[test]
fn rows_follow_a_listing() {
    brief::<Rows>().flag("--partitions=2").run(async |world| {
        let session = world
            .retry(|node| node.open_session(SESSION_LIFETIME))
            .await;
        world
            .retry(|node| node.write_once(session, 1, &(0, Some(1))))
            .await;
        let (listed, mut cursor) = world.retry(|node| node.read_all_with_cursor(&())).await;
        assert_eq!(listed.concat(), [(0, 1)]);
        let (mut made, mut sequence) = (Vec::new(), 1);
        while sequence < 30 || !world.is_calm() {
            sequence += 1;
            let (key, value) = (
                world.random(0..5),
                (world.random(0..3) > 0).then_some(sequence),
            );
            if world
                .retry(|node| node.write_once(session, sequence, &(key, value)))
                .await
            {
                made.push(Change { key, value });
            }
            world.sleep(Duration::from_millis(50)).await;
        }
        let mut seen = take(&world, cursor, made.len()).await;
        // The sort is stable, so it keeps the order of each key.
        made.sort_by_key(|change| change.key);
        seen.sort_by_key(|change| change.key);
        assert_eq!(seen, made);

        cursor = world.retry(|node| node.cursor()).await;
        world
            .retry(|node| node.write_once(session, sequence + 1, &(9, Some(9))))
            .await;
        assert_eq!(
            take(&world, cursor, 1).await,
            [Change {
                key: 9,
                value: Some(9)
            }]
        );
    });
}

struct Chat;

impl Service for Chat {
    const NAME: &str = "chat";
    const FEED_EDITION: u16 = 1;
    const FEED_BYTES: u64 = 64 << 10;
    type State = BTreeMap<String, u64>;
    type Command = (String, String);
    type Reply = u64;
    type Query = ();
    type Answer = Result<(), Refused>;

    fn apply(counts: &mut Self::State, (room, text): Self::Command, context: &Context) -> u64 {
        let count = counts.entry(room.clone()).or_default();
        *count += 1;
        context.emit(&(room, *count), &text).unwrap();
        *count
    }

    fn query(_: &Self::State, (): (), context: &Context) -> Self::Answer {
        context.emit("query", "text")
    }
}

#[test]
fn records_follow_a_cursor() {
    let say = |room: &str, text: &str| (room.to_string(), text.to_string());
    assert_eq!(
        Chat::apply(
            &mut BTreeMap::new(),
            say("a", "b"),
            &Context::at(std::time::UNIX_EPOCH)
        ),
        1
    );
    brief::<Chat>().run(async move |world| {
        let session = world
            .retry(|node| node.open_session(SESSION_LIFETIME))
            .await;
        let (answer, start) = world.retry(|node| node.read_with_cursor(&())).await;
        assert_eq!(answer, Err(Refused::NoFeed));
        let first = say("ann", "one");
        let (_, after) = world
            .retry(|node| node.write_once_with_cursor(session, 1, &first))
            .await;
        world.retry(|node| node.wait_for(&after)).await;
        while !world.is_calm() {
            world.sleep(Duration::from_millis(100)).await;
        }
        world.sleep(Duration::from_secs(6)).await;

        let node = world.node(1);
        node.write(&say("anna", "two")).await.unwrap();
        let (_, last) = node.write_with_cursor(&say("ann", "three")).await.unwrap();
        let mut room = world.node(2).follow::<(String, u64), String>("ann", after);
        let change = room.next().await.unwrap();
        assert_eq!((change.key.1, change.value.as_deref()), (2, Some("three")));
        assert_eq!(room.cursor(), &last);

        let reason = async |cursor| {
            let result = node.follow::<(String, u64), u64>(&(), cursor).next().await;
            result.map_err(|error: Error| error.reason().clone())
        };
        assert!(matches!(
            reason(start.clone()).await,
            Err(Reason::Failed(_))
        ));
        assert!(matches!(
            reason(Cursor("?".into())).await,
            Err(Reason::Invalid(_))
        ));
        for _ in 0..40 {
            node.write(&say("bob", &"x".repeat(30_000))).await.unwrap();
        }
        // A node may keep some more records for its own followers, until they have been idle.
        world.sleep(Duration::from_secs(15)).await;
        assert_eq!(reason(start).await, Err(Reason::Trimmed));
    });
}
