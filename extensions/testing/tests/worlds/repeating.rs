//! A seed repeats, in this process and in another, and a test that does not repeat is told where.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::process::Command;
use std::rc::Rc;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{Fallible, ms, secs};
use starlings_testing::World;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::shop::{sell, shop};

/// Every kind of fault, in an order that the seed draws, beside a client on each node.
async fn all_faults(world: World) -> Fallible<()> {
    let busy_shop = async |builder| -> Fallible<Node> {
        let node = shop(builder).await?;
        let (client, cache) = (node.clone(), node.open_cache("sales").stored_in("sales").await?);
        node.task(async move {
            loop {
                let sales = sell(&client).await.ok();
                let _ = cache.put("last", &sales);
                sleep(secs(1)).await;
            }
        });
        Ok(node)
    };
    world.start(["a", "b", "c"], busy_shop).await?;
    for _ in 0..5 {
        let mut nodes = world.nodes();
        let (one, other) = (nodes.remove(world.random(0..3)), nodes.remove(world.random(0..2)));
        let fault = world.random(0..9);
        match fault {
            0 => world.partition(&[&one], &[&other, &nodes[0]]),
            1 => world.one_way(&one, &other),
            2 => world.delay(&one, &other, ms(0)..=ms(500)),
            3 => world.reset(&one, &other),
            4 => world.slow_disk(&one, ms(0)..=ms(500)),
            5 => world.pause(&one),
            6 => one.shutdown().await,
            7 => world.crash(&one),
            _ => {
                let _ = timeout(secs(5), world.crash_during_write(&one)).await;
                world.power_off(&one);
            }
        }
        sleep(world.random(secs(0)..secs(8))).await;
        world.heal();
        match fault {
            5 => world.resume(&one),
            6.. => drop(world.restart(&one).await?),
            _ => {}
        }
    }
    Ok(())
}

fn digests() -> Vec<u64> {
    let seeds = if cfg!(starlings_long) { 4 } else { 2 };
    World::seeds(seeds).try_run(all_faults).unwrap().iter().map(|run| run.digest).collect()
}

/// Makes the test print its digests instead of comparing them.
const CHILD: &str = "STARLINGS_TESTING_CHILD";

#[test]
#[ignore = "real time"]
fn seeds_repeat_on_parallel_threads_and_in_another_process() {
    if std::env::var_os(CHILD).is_some() {
        return println!("{:?}", digests());
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child
        .args(["seeds_repeat_on_parallel_threads", "--include-ignored", "--nocapture"])
        .env(CHILD, "1");
    let child = std::thread::spawn(move || child.output().unwrap());
    let parallel = std::thread::spawn(digests);
    let own = digests();
    assert_eq!(parallel.join().unwrap(), own);
    let printed = String::from_utf8(child.join().unwrap().stdout).unwrap();
    assert!(printed.contains(&format!("{own:?}")), "{own:?} is not in {printed}");
    assert_eq!(BTreeSet::from_iter(&own).len(), own.len(), "each seed has a run of its own");
}

/// tokio wakes the receivers of a `watch` channel in a random order.
#[test]
fn the_seed_decides_the_order_of_tasks_that_wake_together() {
    let order_of = |seed| {
        let order = Rc::new(RefCell::new(Vec::new()));
        World::only_seed(seed).run(async |world| {
            order.take();
            let (sender, receiver) = watch::channel(());
            for number in 0..20 {
                let (mut receiver, order) = (receiver.clone(), Rc::clone(&order));
                world.spawn(async move {
                    receiver.changed().await.unwrap();
                    order.borrow_mut().push(number);
                });
            }
            sleep(secs(1)).await;
            sender.send(())?;
            sleep(secs(1)).await;
            Ok(())
        });
        order.take()
    };
    assert_eq!(BTreeSet::from_iter((0..12).map(|_| order_of(1))).len(), 1);
    assert_eq!(BTreeSet::from_iter((0..12).map(order_of)).len(), 12);
}

struct Relay;

#[actor(name = "test.relay")]
impl Relay {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn pass_on(&mut self, to: Option<Pid<Self>>, cx: &mut Cx<Self>) {
        cx.task_blocking(move || to.into_iter().for_each(|to| to.pass_on(None).unwrap()));
    }
}

#[test]
fn a_seed_repeats_if_blocking_tasks_send_over_several_lanes() {
    World::seeds(1).run(async |world| {
        let start =
            async |builder: NodeBuilder| builder.user_lanes(4).spawnable::<Relay>().start().await;
        let [a, b] = world.start(["a", "b"], start).await?;
        let (near, far) = (a.spawn::<Relay>(()).await?, a.on(b.name()).spawn::<Relay>(()).await?);
        for _ in 0..20 {
            near.pass_on(Some(far.clone()))?;
        }
        sleep(secs(1)).await;
        Ok(())
    });
}

#[test]
fn the_check_that_a_seed_repeats_can_be_turned_off() {
    let runs = Cell::new(0);
    World::only_seed(3).allow_nondeterminism().run(async |_| {
        runs.set(runs.get() + 1);
        Ok(())
    });
    assert_eq!(runs.get(), 1);
}

#[test]
fn a_test_that_does_not_repeat_is_told_where_the_runs_first_differ() {
    let runs = Cell::new(0);
    let failure = World::only_seed(3).try_run(async |world| {
        let [node] = world.start(["a"], plain).await?;
        runs.set(runs.get() + 1);
        let delay = ms(10 * runs.get());
        Ok(node.task(async move { sleep(delay).await }).await?)
    });
    let failure = failure.unwrap_err();
    let text = failure.to_string();
    assert!(!failure.repeats() && text.starts_with("seed 3 is not deterministic"), "{text}");
    let first = text.lines().find(|line| line.contains("in the first run")).unwrap();
    assert!(first.contains("a@test") && first.contains(file!()), "{text}");
}
