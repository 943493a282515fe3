// SPDX-License-Identifier: Apache-2.0
//! Goal: under crashes, views never show two leaders of one term, and events name the same leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use skein::Freshness::{Linearizable, Local};
use skein::sim::Simulation;
use skein::{Error, Level, Link, Reason, Role};

use crate::{brief, service};

service!(Idle(u8), |_, (): ()| -> () {}, |_, (): ()| -> () {});
service!(
    Total(u8),
    |total, more: u8| -> () { *total += more },
    |total, (): ()| -> u8 { *total }
);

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

#[test]
fn operations_roles_and_a_node_that_is_offline() {
    let simulation = Simulation::<Total>::new().seeds(1);
    let simulation = simulation.duration(Duration::from_millis(1));
    simulation.run(async |world| {
        world.sleep(Duration::from_secs(5)).await;
        let node = world.node(1);
        for (operation, arguments, text) in [
            ("fly", "", "no operation"),
            ("invite", "2", "JSON object"),
            ("invite", "{}\0", "NUL"),
        ] {
            let error = node.manage(operation, arguments).await.unwrap_err();
            assert!(matches!(error, Error::NotApplied(Reason::Invalid(why)) if why.contains(text)));
        }
        let error = node.manage("remove-member", r#"{"node": 9}"#).await;
        assert!(matches!(error, Err(Error::NotApplied(Reason::NotFound(_)))));
        let error = node.invite(Duration::from_secs(60)).await.unwrap_err();
        assert!(error.to_string().contains("key"), "{error}");

        let arguments = r#"{"name": "probe", "role": "monitor"}"#;
        let created = world
            .retry(|node| node.manage("create-token", arguments))
            .await;
        let mut fields = created.split('"').skip_while(|text| *text != "token");
        let token = fields.nth(2).unwrap();
        assert_eq!(
            node.token_role(token, Linearizable).await,
            Ok(Role::Monitor)
        );
        assert_eq!(
            node.token_role(&format!("{token}\0"), Local).await,
            Ok(Role::None)
        );
        assert_eq!(node.key_role(&[7; 32], Local).await, Ok(Role::None));
        assert_eq!(node.write(&5).await, Ok(()));
        assert_eq!(node.read_at(Level::Follower, &()).await, Ok(5));
        assert_eq!(node.link(2).await, Ok(Link::Direct));

        for other in [2, 3] {
            world.cut(1, other);
            world.cut(other, 1);
        }
        while node.link(2).await != Ok(Link::Down) {
            world.sleep(PAUSE).await;
        }
        assert_eq!(world.node(2).write(&1).await, Ok(()));
        assert!(node.read(&()).await.is_err());
        assert_eq!(node.read_local(&()).await, Ok(5));
        assert!(node.token_role(token, Linearizable).await.is_err());
        assert_eq!(node.token_role(token, Local).await, Ok(Role::Monitor));
        for other in [2, 3] {
            world.heal(1, other);
            world.heal(other, 1);
        }
    });
}
