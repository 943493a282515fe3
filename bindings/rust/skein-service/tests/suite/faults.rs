// SPDX-License-Identifier: Apache-2.0
//! Goal: a fault that a test directs takes effect, and lasts until the test undoes it.

use std::time::Duration;

use skein::sim::{CLIENTS, Simulation, World};

use crate::service;

service!(
    Counter(u64),
    |count, (): ()| -> () { *count += 1 },
    |count, (): ()| -> u64 { *count }
);

const SECOND: Duration = Duration::from_secs(1);

async fn answers(world: &World<Counter>, number: u32) -> bool {
    world.sleep(5 * SECOND).await;
    let node = world.node(number).with_timeout(2 * SECOND);
    // The first call may find only that its connection has died.
    node.read(&()).await.is_ok() || node.read(&()).await.is_ok()
}

#[test]
fn directed_faults_last_until_they_are_undone() {
    let simulation = Simulation::<Counter>::new()
        .seeds(1)
        .duration(Duration::ZERO);
    simulation.run(async |world| {
        assert!(answers(&world, 1).await);
        world.node(1).write(&()).await.unwrap();
        world.crash(2);
        world.power_off(3);
        assert!(!world.is_up(2) && !answers(&world, 1).await);
        world.restart(2);
        assert!(answers(&world, 1).await);
        world.stop(1).await;
        assert!(!world.is_up(1) && !answers(&world, 2).await);
        world.restart(1);
        world.restart(3);

        world.cut(CLIENTS, 1);
        assert!(!answers(&world, 1).await && answers(&world, 2).await);
        world.heal(CLIENTS, 1);
        world.slow(2, CLIENTS, 3 * SECOND);
        assert!(answers(&world, 1).await && !answers(&world, 2).await);
        world.heal(2, CLIENTS);
        world.pause(3, 60 * SECOND);
        assert!(!answers(&world, 3).await);
        world.pause(3, Duration::ZERO);
        assert!(answers(&world, 3).await);
        assert_eq!(world.retry(|node| node.read(&())).await, 1);

        (1..=3).for_each(|number| world.fill_disk(number, true));
        let mut written = 0;
        while world.node(1).write(&()).await.is_ok() {
            written += 1;
            assert!(written < 100_000, "a full disk took every write");
        }
    });
}
