//! A bank of durable actors, on the tables and on the simulated database.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::{Runs, World};
use tokio::time::sleep;

pub(crate) const OPENING_BALANCE: i64 = 1000;

pub(crate) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    File,
    Voters,
    Database,
    DatabaseAndTables,
}

/// What the handlers of all nodes share with the test.
#[derive(Debug, Default)]
pub(crate) struct Outside {
    /// While this is set, `note` panics on the number 13.
    pub(crate) has_bug: AtomicBool,
    pub(crate) effects: AtomicU64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) balance: i64,
    pub(crate) notes: Vec<u64>,
}

#[derive(Debug)]
pub(crate) struct Announced;

#[derive(Debug)]
pub(crate) struct Continued;

#[actor(name = "test.account", durable = Strict)]
impl Account {
    fn init(balance: i64) -> Self {
        Self { balance, notes: Vec::new() }
    }

    #[call]
    fn deposit(&mut self, amount: i64) {
        self.balance += amount;
    }

    #[cast]
    fn tip(&mut self) {
        self.balance += 1;
    }

    #[call]
    fn transfer(&mut self, to: Ref<Self>, amount: i64, cx: &mut Cx<Self>) -> i64 {
        self.balance -= amount;
        cx.send(&to).deposit(amount);
        self.balance
    }

    /// Credits through a task, which may be lost.
    #[call]
    fn transfer_in_task(&mut self, to: Ref<Self>, cx: &mut Cx<Self>) {
        self.balance -= 1;
        cx.task(async move { to.deposit(1).await });
    }

    #[call]
    fn tell(&self, to: Ref<Self>, first: u64, count: u64, cx: &mut Cx<Self>) {
        (first..first + count).for_each(|number| cx.send(&to).note(number));
    }

    #[cast]
    fn note(&mut self, number: u64, cx: &mut Cx<Self>) {
        self.notes.push(number);
        assert!(number != 13 || !outside(cx.node()).has_bug.load(SeqCst), "an unlucky number");
    }

    /// Sends a text to itself this many times, and then notes its length.
    #[call]
    fn relay(&mut self, text: String, hops: u8, cx: &mut Cx<Self>) {
        match hops.checked_sub(1) {
            Some(hops) => cx.send(&account(cx.node(), cx.key())).relay(text, hops),
            None => self.notes.push(text.len() as u64),
        }
    }

    /// Sends two notes that each continue with an event.
    #[call]
    fn tell_twice(&self, to: Ref<Self>, cx: &mut Cx<Self>) {
        [1, 2].into_iter().for_each(|number| cx.send(&to).note_and_continue(number));
    }

    #[cast]
    fn note_and_continue(&mut self, number: u64, cx: &mut Cx<Self>) {
        self.notes.push(number);
        cx.continue_with(Continued);
    }

    #[info]
    fn continued(&mut self, _: Continued) {
        self.notes.push(0);
    }

    /// Sends the notes 1 and 2 to the treasury, from a cast and from an event.
    #[cast]
    fn announce(&self, cx: &mut Cx<Self>) {
        cx.send(&treasury(cx.node())).note(1);
        cx.continue_with(Announced);
    }

    #[info]
    fn announced(&self, _: Announced, cx: &mut Cx<Self>) {
        cx.send(&treasury(cx.node())).note(2);
    }

    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }

    #[call]
    fn balance(&self) -> i64 {
        self.balance
    }

    #[call]
    fn notes(&self) -> Vec<u64> {
        self.notes.clone()
    }

    #[call]
    fn host(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }
}

pub(crate) fn outside(node: &Node) -> Arc<Outside> {
    node.provided().unwrap()
}

pub(crate) fn account(node: &Node, key: impl std::fmt::Display) -> Ref<Account> {
    node.keyed("accounts").get(key.to_string())
}

pub(crate) fn treasury(node: &Node) -> Ref<Account> {
    node.names().get("treasury")
}

pub(crate) fn with_store(builder: NodeBuilder, store: Store, world: &World) -> NodeBuilder {
    let voters = TablesConfig::voters(["a@test", "b@test", "c@test"]);
    match store {
        Store::File => builder.tables(TablesConfig::voters(["a@test"]).stored_in("tables")),
        Store::Voters => builder.tables(voters.stored_in("tables")),
        Store::Database => builder.store(world.database()),
        Store::DatabaseAndTables => with_store(builder, Store::File, world).store(world.database()),
    }
}

/// Starts nodes that run these children.
pub(crate) async fn start_with<const N: usize>(
    world: &World,
    names: [&str; N],
    store: Store,
    children: impl Fn() -> Vec<ChildSpec> + 'static,
) -> Fallible<[Node; N]> {
    let (own, shared) = (world.clone(), Arc::<Outside>::default());
    let startup = async move |builder: NodeBuilder| {
        let builder = with_store(builder, store, &own).provide(Arc::clone(&shared));
        let node = builder.start().await?;
        node.ready().await;
        let tree =
            children().into_iter().fold(Supervisor::one_for_one(), |tree, it| tree.child(it));
        tree.start(&node).await?;
        Fallible::Ok(node)
    };
    let nodes = world.start(names, startup).await?;
    sleep(secs(if N == 1 { 1 } else { 15 })).await;
    Ok(nodes)
}

pub(crate) fn bank() -> Vec<ChildSpec> {
    let accounts = Keyed::<Account>::by(|_| OPENING_BALANCE).shards(12).idle(secs(20));
    vec![accounts.into_child("accounts"), spec::<Account>(0).cluster_name("treasury")]
}

/// Runs a test on a bank of three nodes, once for each store.
pub(crate) fn on_three(runs: Runs, test: impl AsyncFn(&World, [Node; 3]) -> Fallible) {
    for store in [Store::Voters, Store::Database] {
        runs.clone().run(async |world| {
            test(&world, start_with(&world, ["a", "b", "c"], store, bank).await?).await
        });
    }
}

/// Runs a test on one node, once for each store.
pub(crate) fn on_one(
    children: fn() -> Vec<ChildSpec>,
    test: impl AsyncFn(&World, Node) -> Fallible,
) {
    on_each(&[Store::File, Store::Database], children, test);
}

pub(crate) fn on_each(
    stores: &[Store],
    children: fn() -> Vec<ChildSpec>,
    test: impl AsyncFn(&World, Node) -> Fallible,
) {
    for &store in stores {
        seeds(1).allow_actor_panics().max_time(secs(200_000)).run(async |world| {
            let [node] = start_with(&world, ["a"], store, children).await?;
            test(&world, node).await
        });
    }
}

/// The whole-system test checks that runs with durable actors repeat.
pub(crate) fn seeds(count: u64) -> Runs {
    starlings_fixtures::seeds(count).allow_nondeterminism()
}

/// Returns the key of an account that runs on this node.
pub(crate) async fn key_on(node: &Node) -> Fallible<String> {
    for key in 0..64 {
        if account(node, key).host().await? == *node.name() {
            return Ok(key.to_string());
        }
    }
    Err("the node has no shard".into())
}

/// Reads a balance from the store, so that it starts no actor.
pub(crate) async fn stored_balance(node: &Node, key: &str) -> Fallible<i64> {
    let state = node.keyed::<Account>("accounts").saved::<Account>().get(key).await?;
    Ok(state.map_or(OPENING_BALANCE, |it| it.balance))
}

pub(crate) async fn markers(node: &Node) -> Fallible<usize> {
    let markers = node.tables().keyed_states::<(String, AnyPid)>("starlings.senders");
    Ok(markers.range(..).await?.count())
}

pub(crate) fn problems(node: &Node, kind: &str) -> u64 {
    node.problems().iter().filter(|it| it.kind == kind).map(|it| it.count).sum()
}

/// An account whose kind no node hosts until [`start_late`].
pub(crate) fn late(node: &Node) -> Ref<Account> {
    node.keyed("late").get("k")
}

pub(crate) async fn start_late(node: &Node) -> Fallible {
    Supervisor::one_for_one()
        .child(Keyed::<Account>::by(|_| 0).into_child("late"))
        .start(node)
        .await?;
    sleep(secs(12)).await;
    Ok(())
}
