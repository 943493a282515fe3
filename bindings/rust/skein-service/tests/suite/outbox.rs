// SPDX-License-Identifier: Apache-2.0
//! Goal: each kind of message takes effect once under faults and splits, and none that was undone,
//! replaced or cancelled does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skein::sim::World;
use skein::{Context, Handler, Message, Refused, Routing, Service, Table};

use crate::brief;

struct Shop;

#[derive(Serialize, Deserialize)]
enum Command {
    Buy { buyer: String, cents: u64 },
    Add { account: String, cents: u64 },
}

#[derive(Serialize, Deserialize)]
struct Charge(String, u64);

impl Message for Charge {
    const HANDLER: Handler = Handler {
        timeout: Duration::from_secs(2),
        ..Handler::new(c"charge")
    };
}

#[derive(Serialize, Deserialize)]
struct Sale(String, u64);

impl Message for Sale {
    const HANDLER: Handler = Handler {
        timeout: Duration::from_secs(2),
        ..Handler::export(c"sales")
    };
}

fn add(account: &str, cents: u64) -> Command {
    let account = account.into();
    Command::Add { account, cents }
}

impl Service for Shop {
    const NAME: &str = "shop";
    const OUTBOX_EDITION: u16 = 1;
    const HANDLERS: &[Handler] = &[Charge::HANDLER, Sale::HANDLER];
    const ROUTING: Option<Routing<Self>> = Some(Routing {
        command: |(Command::Buy { buyer: key, .. } | Command::Add { account: key, .. })| {
            key.clone()
        },
        query: String::clone,
        entry: String::clone,
    });
    type State = Table<String, u64>;
    type Command = Command;
    type Reply = Result<(), Refused>;
    type Query = String;
    type Answer = u64;

    fn apply(table: &mut Self::State, command: Command, context: &Context) -> Self::Reply {
        let (buyer, cents) = match command {
            Command::Buy { buyer, cents } => (buyer, cents),
            Command::Add { account, cents } => {
                return table.insert(&account, &(table.get(&account).unwrap_or(0) + cents));
            }
        };
        let (outbox, name) = (context.outbox::<Self>(), cents.to_string());
        let later = outbox.at(context.now() + Duration::from_millis(300));
        outbox.send(&add("shop", cents))?;
        later.named(&name).send(&add(&buyer, 1_000_000))?;
        later.named(&name).send(&add(&buyer, 1000))?;
        later.named("mistake").send(&add(&buyer, 1_000_000))?;
        outbox.sender(&buyer).cancel("mistake")?;
        outbox
            .idempotency_key(&name)
            .post(&Charge(buyer.clone(), cents))?;
        outbox.post(&Sale(buyer, cents))?;
        assert!(cents < 100 || context.undo());
        Ok(())
    }

    fn query(table: &Self::State, account: String, _: &Context) -> u64 {
        table.get(&account).unwrap_or(0)
    }
}

async fn charge(world: World<Shop>, number: u32) {
    loop {
        let Ok(attempt) = world.node(number).attempt::<Charge>().await else {
            world.sleep(Duration::from_millis(100)).await;
            continue;
        };
        let delivery = &attempt.deliveries[0];
        let result = add(&delivery.message.0, delivery.message.1);
        assert_eq!(delivery.id, delivery.message.1.to_string());
        let _ = match world.random(0..3) {
            0 => attempt.retry("not now").await,
            _ => attempt.succeed_with(&result).await,
        };
    }
}

/// For each buyer, the ids and amounts in the order of their first arrival.
type Sales = Rc<RefCell<BTreeMap<String, Vec<(String, u64)>>>>;

async fn export(world: World<Shop>, number: u32, sales: Sales) {
    loop {
        let Ok(attempt) = world.node(number).attempt::<Sale>().await else {
            world.sleep(Duration::from_millis(100)).await;
            continue;
        };
        for delivery in &attempt.deliveries {
            let mut sales = sales.borrow_mut();
            let own = sales.entry(delivery.message.0.clone()).or_default();
            if !own.iter().any(|(id, _)| *id == delivery.id) {
                own.push((delivery.id.clone(), delivery.message.1));
            }
        }
        let _ = attempt.succeed().await;
    }
}

#[test]
fn every_message_takes_effect_once() {
    brief::<Shop>().flag("--partitions=3").run(async |world| {
        let sales = Sales::default();
        for number in 1..=3 {
            world.spawn(charge(world.clone(), number));
            world.spawn(export(world.clone(), number, sales.clone()));
        }
        let session = world
            .retry(|node| node.open_session(Duration::from_secs(600)))
            .await;
        let mut sequence = 0;
        for cents in [1, 2, 100, 3, 4] {
            for buyer in ["ann", "bob"].map(String::from) {
                let buy = Command::Buy { buyer, cents };
                sequence += 1;
                world
                    .retry(|node| node.write_once(session, sequence, &buy))
                    .await
                    .unwrap();
                world.sleep(Duration::from_millis(300)).await;
            }
        }
        for (account, due) in [("shop", 20), ("ann", 4010), ("bob", 4010)] {
            let total = async || world.retry(|node| node.read(&account.into())).await;
            while !world.is_calm() || total().await < due {
                world.sleep(Duration::from_millis(200)).await;
            }
            assert_eq!(total().await, due);
        }
        while sales.borrow().values().map(Vec::len).sum::<usize>() < 8 {
            world.sleep(Duration::from_millis(200)).await;
        }
        for own in sales.borrow().values() {
            assert!(own.iter().map(|(_, cents)| *cents).eq(1..=4));
        }
    });
}
