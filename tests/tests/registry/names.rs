//! Cluster names as programs use them: on several nodes, for actors of any of them.

mod claims;
mod failed_starts;
mod logins;
mod monitors;
mod order;
mod starts;

use std::collections::BTreeSet;

use starlings::actors::CallError;
use starlings::names::{Metadata, NameConflict, Names};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NameError, NamesError, until};
use starlings_fixtures::world::{cluster, sever, start};
use starlings_fixtures::{DEADLINE, connect, memory, on_all, paused, simulate};
use starlings_registry::internal::keyed::names::seniority::LEVEL_MIN;
use tokio::time::Instant;

/// Enough rounds to expose a race between two threads.
const ROUNDS: usize = 200;

/// A world orders the tasks differently in each round, and further seeds add further orders.
const SIMULATED_ROUNDS: usize = 10;

const NAME: &str = "leader";

struct Leader {
    lost: Vec<NameConflict>,
}

#[actor(name = "names.leader")]
impl Leader {
    fn init() -> Self {
        Self { lost: Vec::new() }
    }

    #[call]
    fn serves_on(&self, cx: &mut Cx<Self>) -> String {
        cx.node().name().to_string()
    }

    #[call]
    fn winners(&self) -> Vec<AnyPid> {
        self.lost.iter().map(|conflict| conflict.winner.clone()).collect()
    }

    #[info]
    fn lost(&mut self, conflict: NameConflict) {
        self.lost.push(conflict);
    }
}

async fn leader(node: &Node) -> Pid<Leader> {
    node.spawn::<Leader>(()).await.unwrap()
}

fn has_name(pid: &Pid<Leader>) -> impl Fn(&Node) -> bool {
    move |node| node.names().whereis(NAME).as_ref() == Some(pid.any())
}

fn is_free(node: &Node) -> bool {
    node.names().whereis(NAME).is_none()
}

/// Goal: nodes that join a running cluster never take the name of its leader.
/// Sequence: an actor has had the name for 5 s. Newcomers register it one after another: half of them right after
/// `connect`, the others before.
// promise: name.keeps: An actor that has had a name for 5 s wins a conflict against an actor whose node has just
// started or joined.
// promise: name.taken: A claim fails if this node knows that the name already has an owner.
#[test]
fn a_newcomer_does_not_take_the_name_of_a_leader() {
    simulate(async |world| {
        let home = start(&world, "home").await;
        let owner = leader(&home).await;
        home.names().claim(NAME, &owner).without_waiting().unwrap();
        let since = Instant::now();
        until(DEADLINE, async || since.elapsed() >= LEVEL_MIN).await.unwrap();

        for round in 0..SIMULATED_ROUNDS {
            let newcomer = start(&world, &format!("new{round}")).await;
            let rival = leader(&newcomer).await;
            if round % 2 == 0 {
                connect(&newcomer, &home).await;
                let taken = NameError::Taken { owner: owner.any().clone() };
                assert_eq!(
                    newcomer.names().claim(NAME, &rival).without_waiting(),
                    Err(taken.into()),
                    "{round}"
                );
            } else {
                newcomer.names().claim(NAME, &rival).without_waiting().unwrap();
                let end = newcomer.monitor(&rival);
                connect(&newcomer, &home).await;
                assert_eq!(end.await.reason.kind(), "NameConflict", "{round}");
            }
            for node in [&home, &newcomer] {
                assert!(has_name(&owner)(node), "{round}: {:?}", node.names().whereis(NAME));
            }
            assert!(home.is_alive(owner.any()), "{round}");
            newcomer.shutdown().await;
        }
    });
}

/// Sequence: two nodes that cannot reach each other register the same name, and then both connect to a third node.
// promise: name.over: Two nodes that are connected only through a third node also agree on one owner.
// promise: name.conflict
#[test]
fn nodes_that_are_apart_agree_on_an_owner_over_a_third_one() {
    simulate(async |world| {
        let nodes = [start(&world, "a").await, start(&world, "b").await, start(&world, "c").await];
        let [a, b, c] = &nodes;
        world.partition(&[a], &[b]);
        let leaders = [leader(a).await, leader(b).await];
        for (node, leader) in nodes.iter().zip(&leaders) {
            node.names().claim(NAME, leader).notify().await.unwrap();
            connect(c, node).await;
        }
        let agree = async || {
            let owners: Vec<_> = nodes.iter().map(|node| node.names().whereis(NAME)).collect();
            owners.iter().all(|owner| owner.is_some() && *owner == owners[0])
        };
        until(DEADLINE, agree).await.unwrap();
        let winner = c.names().whereis(NAME).unwrap();
        for leader in &leaders {
            let told = if *leader.any() == winner { vec![] } else { vec![winner.clone()] };
            until(DEADLINE, async || leader.winners().await.unwrap() == told).await.unwrap();
        }
        // Nothing changes when they connect directly.
        world.heal();
        connect(a, b).await;
        assert!(agree().await);
        assert_eq!(c.names().whereis(NAME), Some(winner));
    });
}

/// Goal: a name can be claimed, updated and unregistered from any node.
// promise: name.anywhere: Any node can register, change and unregister a name, for an actor on any node.
#[test]
fn a_name_is_given_changed_and_taken_from_any_node() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let [a, b, c] = &nodes;
        let (owner, other) = (leader(b).await, leader(c).await);
        let metadata = |text: &str| Metadata::new(text.as_bytes()).unwrap();

        a.names().claim(NAME, &owner).metadata(metadata("one")).await.unwrap();
        let seen = |text| {
            let wanted = Some((owner.any().clone(), metadata(text)));
            move |node: &Node| node.names().lookup(NAME) == wanted
        };
        assert!(seen("one")(b), "the owner's node must have applied the claim");
        on_all(&nodes, seen("one")).await;
        c.names().set_metadata(NAME, metadata("two")).await.unwrap();
        on_all(&nodes, seen("two")).await;

        let taken = NamesError::from(NameError::Taken { owner: owner.any().clone() });
        assert_eq!(a.names().claim(NAME, &other).await, Err(taken));
        a.names().claim(NAME, &other).take_over().await.unwrap();
        on_all(&nodes, has_name(&other)).await;
        assert_eq!(owner.winners().await.unwrap(), [], "a name that is moved is no conflict");

        a.names().unregister(NAME).await.unwrap();
        on_all(&nodes, is_free).await;
        let free = Err(NamesError::from(NameError::NotRegistered));
        assert_eq!(a.names().unregister(NAME).await, free);
        assert_eq!(a.names().set_metadata(NAME, metadata("three")).await, free);

        c.kill(&other);
        until(DEADLINE, async || !c.is_alive(other.any())).await.unwrap();
        for node in &nodes {
            assert_eq!(node.names().claim(NAME, &other).await, Err(NamesError::NoProc));
        }
        let by_function = a.names().claim(NAME, &owner).resolve(async |_, _| true);
        assert_eq!(by_function.await, Err(NamesError::LocalOnly));
        assert!(nodes.iter().all(is_free));
    });
}

/// Goal: using a scope that the node does not run is an error, instead of creating a name that no other node sees.
// promise: name.scope: Scopes of names and of groups are isolated from each other.
#[test]
fn a_name_needs_a_node_that_runs_its_scope() {
    simulate(async |world| {
        const SCOPE: &str = "jobs";
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (here, there) = (leader(&a).await, leader(&b).await);
        let names = a.names_in(SCOPE);
        let missing = Err(NamesError::NoScope(SCOPE.to_owned()));
        assert_eq!(names.claim(NAME, &here).without_waiting(), missing);

        Supervisor::one_for_one().child(Names::child(SCOPE)).start(&a).await.unwrap();
        assert_eq!(names.claim(NAME, &there).await, Err(NamesError::Call(CallError::NoProc)));
        names.claim(NAME, &here).without_waiting().unwrap();
        assert_eq!(b.names_in(SCOPE).whereis(NAME), None);
    });
}

/// Goal: when several nodes call `find_or_start` at once, only one actor remains.
// promise: name.start: When several nodes call `find_or_start` at once, only one of the actors that they start
// survives.
#[test]
fn of_two_actors_that_are_started_at_once_one_stays() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        for _ in 0..SIMULATED_ROUNDS {
            let starting = nodes.each_ref().map(|node| {
                let node = node.clone();
                let start = async move {
                    node.names()
                        .find_or_start(NAME, node.spawn::<Leader>(()).group("started"))
                        .await
                };
                world.spawn(start)
            });
            for started in starting {
                started.await.unwrap().unwrap();
            }
            let owner = || nodes[0].names().whereis(NAME);
            let is_one = |node: &Node| {
                let started = node.groups().members("started");
                started.len() == 1
                    && started.first() == owner().as_ref()
                    && owner() == node.names().whereis(NAME)
            };
            on_all(&nodes, is_one).await;
            let owner = nodes[0].names().find::<Leader>(NAME).unwrap();
            assert_eq!(
                nodes[1].names().find_or_start(NAME, nodes[1].spawn(())).await.unwrap(),
                owner
            );
            nodes[0].kill(&owner);
            on_all(&nodes, is_free).await;
        }
    });
}

/// Goal: a caller that uses a name need not know that another actor has taken over, or on which node.
// promise: name.via: If a name's owner has exited, a call by name reaches the next owner, provided that the name gets a
// new owner in time.
#[test]
fn a_call_by_name_reaches_the_successor_of_an_actor_that_was_killed() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let [a, b, c] = &nodes;
        let (first, second) = (leader(a).await, leader(c).await);
        a.names().claim(NAME, &first).without_waiting().unwrap();
        on_all(&nodes, has_name(&first)).await;
        let by_name = b.names().via::<Leader>(NAME);
        assert_eq!(by_name.call(Pid::serves_on).await.unwrap(), "a@h");

        let end = b.monitor(&first);
        a.kill(&first);
        end.await;
        let succeed = async {
            on_all(&nodes, is_free).await;
            c.names().claim(NAME, &second).without_waiting().unwrap();
        };
        let (answer, ()) = tokio::join!(by_name.call(Pid::serves_on), succeed);
        assert_eq!(answer.unwrap(), "c@h");
    });
}

/// Sequence: six nodes, each with an owner of the same name, are connected in a line. The mesh adds the other
/// connections.
// promise: name.owner
#[tokio::test(start_paused = true)]
async fn nodes_that_are_connected_in_a_line_agree_on_one_owner() {
    let (network, mut nodes, mut leaders) = (MemoryNetwork::default(), Vec::new(), Vec::new());
    for name in ["a", "b", "c", "d", "e", "f"] {
        let node = paused::builder(&network, name).start().await.unwrap();
        let leader = leader(&node).await;
        node.names().claim(NAME, &leader).without_waiting().unwrap();
        nodes.push(node);
        leaders.push(leader);
    }
    for pair in nodes.windows(2) {
        connect(&pair[0], &pair[1]).await;
    }
    on_all(&nodes, |node| node.nodes().len() == 5).await;
    let alive = || {
        let all = nodes.iter().zip(&leaders);
        all.filter(|(node, leader)| node.is_alive(leader.any())).map(|(_, leader)| leader)
    };
    until(DEADLINE, async || alive().count() == 1).await.unwrap();
    on_all(&nodes, has_name(alive().next().unwrap())).await;
}

/// Goal: a peer does not resurrect a name that the owner's node has unregistered. Sequence: a name is known on both sides
/// of a partition, during which one side unregisters it.
// promise: name.owner
#[test]
fn a_name_that_is_given_up_during_a_partition_stays_free() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let [a, b] = &nodes;
        let owner = leader(a).await;
        for name in [NAME, "kept"] {
            a.names().claim(name, &owner).without_waiting().unwrap();
        }
        on_all(&nodes, |node| node.names().list().len() == 2).await;
        sever(&world, a, b);
        on_all(&nodes, |node| node.nodes().is_empty()).await;
        until(DEADLINE, async || is_free(b))
            .await
            .expect("the name of an unreachable owner should disappear");
        a.names().unregister(NAME).await.unwrap();
        world.heal();
        connect(b, a).await;
        for node in &nodes {
            assert_eq!(node.names().list(), [("kept".to_owned(), owner.any().clone())]);
        }
    });
}

/// Goal: thousands of actors that exit at once on several nodes leave no names or group members behind.
// promise: name.death
#[test]
fn the_name_of_an_actor_that_exits_becomes_free_on_all_nodes() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let owner = leader(&nodes[0]).await;
        nodes[0].names().claim(NAME, &owner).without_waiting().unwrap();
        on_all(&nodes, has_name(&owner)).await;

        nodes[0].kill(&owner);
        on_all(&nodes, is_free).await;
    });
}

// promise: name.death
// promise: group.death: An actor that exits leaves all its groups permanently.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn the_names_of_thousands_that_exit_at_once_become_free() {
    const COUNT: usize = 1000;
    let network = MemoryNetwork::default();
    let nodes = memory::cluster(&network, ["a", "b", "c"]).await;
    let mut leaders = Vec::new();
    for node in &nodes {
        for n in 0..COUNT {
            let leader = node.spawn::<Leader>(()).group("all").await.unwrap();
            node.names()
                .claim(&format!("{n} of {}", node.name()), &leader)
                .without_waiting()
                .unwrap();
            leaders.push(leader);
        }
    }
    let counts = |node: &Node| (node.names().list().len(), node.groups().snapshot("all").len());
    on_all(&nodes, |node| counts(node) == (3 * COUNT, 3 * COUNT)).await;
    leaders.iter().for_each(|leader| nodes[0].kill(leader));
    on_all(&nodes, |node| counts(node) == (0, 0)).await;
    assert!(nodes.iter().all(|node| node.groups().list().is_empty()));
}

/// Sequence: a node joins while another one registers names, and some of their owners exit.
// promise: name.owner
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn a_node_that_joins_in_the_middle_of_registrations_knows_all_of_them() {
    const COUNT: usize = 2000;
    let network = MemoryNetwork::default();
    let nodes = [memory::start(&network, "a").await, memory::start(&network, "b").await];
    let a = nodes[0].clone();
    let registering = tokio::spawn(async move {
        for n in 0..COUNT {
            let leader = leader(&a).await;
            a.names().claim(&format!("{n}"), &leader).without_waiting().unwrap();
            if n % 2 == 0 {
                a.kill(&leader);
            }
        }
    });
    on_all(&nodes[..1], |node| node.names().list().len() > COUNT / 20).await;
    connect(&nodes[1], &nodes[0]).await;
    registering.await.unwrap();
    let living: BTreeSet<_> = (0..COUNT).filter(|n| n % 2 == 1).map(|n| n.to_string()).collect();
    let known = |node: &Node| -> BTreeSet<String> {
        node.names().list().into_iter().map(|(name, _)| name).collect()
    };
    on_all(&nodes, |node| known(node) == living).await;
}

/// Goal: an actor that exits just as it is registered and joins a group leaves nothing behind.
// promise: name.death
// promise: group.death
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn an_actor_that_exits_while_it_is_registered_leaves_nothing() {
    let network = MemoryNetwork::default();
    let nodes = memory::cluster(&network, ["a", "b"]).await;
    let [a, _] = &nodes;
    for _ in 0..ROUNDS {
        let leader = leader(a).await;
        let (node, pid) = (a.clone(), leader.clone());
        let killing = tokio::spawn(async move { node.kill(&pid) });
        let _ = a.groups().join("all", &leader);
        let _ = a.names().claim(NAME, &leader).without_waiting();
        killing.await.unwrap();
        on_all(&nodes, |node| is_free(node) && node.groups().snapshot("all").is_empty()).await;
    }
}
