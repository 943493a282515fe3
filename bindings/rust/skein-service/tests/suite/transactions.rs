// SPDX-License-Identifier: Apache-2.0
//! Goal: transactions are atomic and apply once, under conflicts, splits and faults.

use std::time::Duration;

use skein::sim::World;
use skein::{Context, Error, Reason, Routing, Service, Table, Transaction};

use crate::brief;

struct Accounts;

impl Service for Accounts {
    const NAME: &str = "accounts";
    const TRANSACTION_EDITION: u16 = 1;
    const ROUTING: Option<Routing<Self>> = Some(Routing {
        command: |(account, _)| account.to_string(),
        query: u64::to_string,
        entry: u64::to_string,
    });
    type State = Table<u64, i64>;
    type Command = (u64, i64);
    type Reply = ();
    type Query = u64;
    type Answer = i64;

    fn apply(table: &mut Self::State, (account, cents): (u64, i64), context: &Context) {
        let balance = Self::query(table, account, context) + cents;
        assert!(balance >= 0);
        table.insert(&account, &balance).unwrap();
    }

    fn query(table: &Self::State, account: u64, _: &Context) -> i64 {
        table.get(&account).unwrap_or(1)
    }
}

async fn pay(mut transaction: Transaction<Accounts>, from: u64, to: u64) -> Result<u16, Error> {
    if transaction.read(&from).await? == 0 {
        return Ok(0);
    }
    transaction.write(&(from, -1)).await?;
    transaction.write(&(to, 1)).await?;
    Ok(1)
}

async fn balances(mut transaction: Transaction<Accounts>) -> Result<[i64; 4], Error> {
    let mut all = [0; 4];
    for (account, balance) in (0..).zip(&mut all) {
        // An attempt must not succeed although its body has swallowed an error.
        *balance = transaction.read(&account).await.unwrap_or(-100);
    }
    Ok(all)
}

fn sendable<T: Send>(future: T) -> T {
    future
}

/// Returns what it has added to each account.
async fn teller(world: World<Accounts>) -> [i64; 4] {
    let session = world
        .retry(|node| node.open_session(Duration::from_secs(600)))
        .await;
    let mut changes = [0; 4];
    for sequence in 1..=25 {
        let (from, to) = (world.random(0..4), world.random(0..4));
        let once = async |node: skein::Node<Accounts>| {
            sendable(node.transact_once(session, sequence, |it| pay(it, from, to))).await
        };
        let paid = world.retry(once).await;
        assert_eq!(world.retry(once).await, paid);
        changes[from as usize] -= i64::from(paid);
        changes[to as usize] += i64::from(paid);
        let all = world
            .retry(async |node| node.transact(balances).await)
            .await;
        assert_eq!(all.iter().sum::<i64>(), 4);
    }
    changes
}

#[test]
fn payments_equal_their_model() {
    brief::<Accounts>()
        .flag("--partitions=3")
        .run(async |world| {
            let mut model = [1; 4];
            for task in [(); 3].map(|()| world.spawn(teller(world.clone()))) {
                for (balance, change) in model.iter_mut().zip(task.await) {
                    *balance += change;
                }
            }
            let refusal = || Error::NotApplied(Reason::Refused("no".into()));
            let give_up = async |mut transaction: Transaction<Accounts>| {
                transaction.write(&(0, 5)).await?;
                Err::<(), _>(refusal())
            };
            while world.any_node().transact(give_up).await != Err(refusal()) {}
            let all = world
                .retry(async |node| node.transact(balances).await)
                .await;
            assert_eq!(all, model);
        });
}
