// SPDX-License-Identifier: Apache-2.0
//! Goal: under crashes, views never show two leaders of one term, and events name the same leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use skein::Reason;

use crate::{brief, service};

service!(Idle(u8), |_, (): ()| -> () {}, |_, (): ()| -> () {});

const PAUSE: Duration = Duration::from_millis(50);

#[test]
fn views_and_events_agree_on_the_leaders() {
    brief::<Idle>().run(async |world| {
        let mut leaders = BTreeMap::new();
        while !world.is_calm() {
            let view = world.any_node().views().next().await;
            if let Some(view) = view.ok().filter(|view| view.leader.is_some()) {
                assert_eq!(
                    *leaders.entry(view.term).or_insert(view.leader),
                    view.leader
                );
                assert!(!view.leads || view.leader == Some(view.node));
            }
            world.sleep(PAUSE).await;
        }
        world.sleep(Duration::from_secs(5)).await;
        let node = world.any_node();
        let view = node.views().next().await.unwrap();
        let members = view.members.iter().map(|it| (it.node, it.votes, it.key));
        assert!(members.eq([1, 2, 3].map(|node| (node, true, None))));

        for (kinds, cursor) in [("leader", "yesterday"), ("a\0b", "")] {
            let error = node.events_after(kinds, cursor).next().await.unwrap_err();
            assert!(matches!(error.reason(), Reason::Invalid(text) if text.contains("cursor")));
        }
        // This cursor is another process's, from before all events.
        let mut events = node.events_after("leader.elected", "0-0-0-0");
        let mut event = events.next().await.unwrap();
        assert_eq!(event.kind, "events.lost");
        while !event.data.ends_with(&format!("\"term\":{}}}", view.term)) {
            let resumed = node
                .events_after("leader.elected", &event.cursor)
                .next()
                .await;
            event = events.next().await.unwrap();
            assert_eq!(resumed.unwrap(), event);
        }
        assert_eq!(Some(event.node), view.leader);
    });
}

#[test]
fn both_wait_for_the_first_election() {
    let simulation = brief::<Idle>().duration(Duration::from_millis(1));
    simulation.flag("--tick-ms=500").run(async |world| {
        let node = world.any_node();
        let mut events = loop {
            match node.events("leader").await {
                Ok(events) => break events,
                Err(_) => world.sleep(Duration::from_millis(1)).await,
            }
        };
        let mut views = node.views();
        let mut view = views.next().await.unwrap();
        assert_eq!(view.leader, None);
        while view.leader.is_none() {
            let next = views.next().await.unwrap();
            assert_ne!(next, view);
            view = next;
        }
        let event = events.next().await.unwrap();
        assert_eq!(
            (&*event.kind, Some(event.node)),
            ("leader.elected", view.leader)
        );
    });
}
