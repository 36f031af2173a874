//! Tests of the individual rules and of the wire format, and simulations in which nodes connect, lose their sessions,
//! disconnect and crash.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt as _;
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::services::RetryPolicy;
use starlings_runtime::{Incarnation, NodeInstance};

use super::wire::{Known, Message};
use super::{ADDRESS_BYTES_MAX, Input, KNOWN_MAX, MEET_MAX, Output, State, know};

mod world;

use world::{Member, Reach, World};

fn instance(index: usize, incarnation: u64) -> NodeInstance {
    let node = format!("n{index}@test").parse().unwrap();
    NodeInstance { node, incarnation: Incarnation(incarnation) }
}

fn known(index: usize) -> Known {
    Known { node: instance(index, 1), address: format!("n{index}:1") }
}

fn follow(known: Known) -> Output {
    Output::Follow { node: known.node.node, address: Some(known.address) }
}

fn meet(index: usize, is_again: bool) -> Output {
    let message = Message::Meet { address: Some("n0:1".to_owned()), is_again };
    Output::Send { to: instance(index, 1), message }
}

/// Another node sends its address.
fn says(index: usize, address: Option<String>, is_again: bool) -> Input {
    Input::Received { from: instance(index, 1), message: Message::Meet { address, is_again } }
}

fn tells(index: usize, known: Vec<Known>) -> Input {
    Input::Received { from: instance(index, 1), message: Message::Know(known) }
}

fn run_at(now: Duration, state: &mut State, input: Input) -> Vec<Output> {
    let mut outbox = Vec::new();
    state.handle(now, input, &mut outbox);
    outbox
}

fn run(state: &mut State, input: Input) -> Vec<Output> {
    run_at(Duration::ZERO, state, input)
}

/// Returns the state of node 0 after it has met these nodes, each with or without an address.
fn met(others: &[(usize, bool)]) -> State {
    let mut state = State::new(instance(0, 1).node, Some(known(0).address));
    for (index, listens) in others {
        run(&mut state, Input::Up(instance(*index, 1)));
        meets(&mut state, *index, *listens);
    }
    state
}

/// Lets node `index` send its address, and returns the resulting messages to other nodes.
fn meets(state: &mut State, index: usize, listens: bool) -> Vec<Output> {
    let address = listens.then(|| known(index).address);
    let mut said = run(state, says(index, address.clone(), false));
    assert_eq!(said.remove(0), Output::Follow { node: instance(index, 1).node, address });
    let listed = Output::Send { to: instance(index, 1), message: Message::Listed };
    assert_eq!(said.pop(), Some(listed));
    said
}

/// Lets a peer report the host at which it sees node 0. Returns the addresses that node 0 then announces, each with its
/// recipient.
fn seen(state: &mut State, by: usize, host: &str) -> Vec<(usize, String)> {
    let message = Message::Seen(host.parse().unwrap());
    let bytes = message.encode();
    assert_eq!(Message::read(&batch::read(&bytes).unwrap()[0]), Some(message.clone()));
    told(run(state, Input::Received { from: instance(by, 1), message }))
}

fn told(said: Vec<Output>) -> Vec<(usize, String)> {
    let told = said.into_iter().filter_map(|output| {
        let Output::Send { to, message: Message::Meet { address, .. } } = output else {
            return None;
        };
        Some(((1..9).find(|index| instance(*index, 1) == to)?, address?))
    });
    told.collect()
}

/// Goal: a node that listens on all interfaces tells each peer the address at which that peer sees the node.
#[test]
fn a_node_learns_where_it_is_seen() {
    let mut state = State::new(instance(0, 1).node, None).at_any(Some(7));
    for peer in 1..4 {
        _ = run(&mut state, Input::Up(instance(peer, 1)));
    }
    let all = |address: &str| (1..4).map(|peer| (peer, address.to_owned())).collect::<Vec<_>>();
    assert_eq!(seen(&mut state, 1, "127.0.0.1"), [(1, "127.0.0.1:7".to_owned())]);
    assert_eq!(seen(&mut state, 1, "fe80::1"), []);
    assert_eq!(
        seen(&mut state, 2, "10.0.0.1"),
        all("10.0.0.1:7"),
        "peers on this host are told the new address"
    );
    assert_eq!(seen(&mut state, 3, "10.1.0.1"), [(3, "10.1.0.1:7".to_owned())]);
    let mut elsewhere = State::new(instance(0, 1).node, Some("h:1".to_owned()));
    run(&mut elsewhere, Input::Up(instance(1, 1)));
    assert_eq!(seen(&mut elsewhere, 1, "10.0.0.1"), []);
}

/// Sequence: the node's machine gets a new address. One session is resumed from there, and another moves to a detour.
#[test]
fn a_peer_behind_a_detour_is_told_the_address_that_others_see() {
    let mut state = State::new(instance(0, 1).node, None).at_any(Some(7));
    for peer in 1..3 {
        run(&mut state, Input::Up(instance(peer, 1)));
        seen(&mut state, peer, "10.0.0.1");
    }
    assert_eq!(seen(&mut state, 1, "10.0.0.2"), [(1, "10.0.0.2:7".to_owned())]);
    let said = run(&mut state, Input::Detoured(instance(2, 1)));
    assert_eq!(told(said), [(2, "10.0.0.2:7".to_owned())]);
}

/// Sequence: a peer in a container on this machine connects, sees the node at an address that other machines cannot reach,
/// and exits. Then the node connects to another machine.
#[test]
fn an_address_of_the_past_is_told_to_nobody() {
    let mut state = State::new(instance(0, 1).node, None).at_any(Some(7));
    run(&mut state, Input::Up(instance(1, 1)));
    assert_eq!(seen(&mut state, 1, "172.17.0.1"), [(1, "172.17.0.1:7".to_owned())]);
    run(&mut state, Input::Down(instance(1, 1)));
    assert_eq!(told(run(&mut state, Input::Up(instance(2, 1)))), []);
    assert_eq!(seen(&mut state, 2, "10.0.0.1"), [(2, "10.0.0.1:7".to_owned())]);
    // The address is not announced to others even while that peer is connected.
    run(&mut state, Input::Up(instance(1, 1)));
    assert_eq!(seen(&mut state, 1, "172.17.0.1"), [(1, "172.17.0.1:7".to_owned())]);
}

#[test]
fn who_is_met_later_is_told_of_the_earlier_who_are_not_told() {
    let mut state = met(&[(1, true), (2, true)]);
    run(&mut state, Input::Up(instance(3, 1)));
    let told = know(instance(3, 1), vec![known(1), known(2)]);
    assert_eq!(meets(&mut state, 3, true), [told]);
}

#[test]
fn who_cannot_be_dialled_is_told_of_who_comes_later() {
    let mut state = met(&[(1, false), (2, false)]);
    run(&mut state, Input::Up(instance(3, 1)));
    let told = |to| know(instance(to, 1), vec![known(3)]);
    assert_eq!(meets(&mut state, 3, true), [told(1), told(2)]);
    run(&mut state, Input::Up(instance(4, 1)));
    let told = know(instance(4, 1), vec![known(3)]);
    assert_eq!(meets(&mut state, 4, false), [told]);
}

#[test]
fn peers_are_asked_in_turn_and_ever_more_rarely_until_one_comes_or_goes() {
    let mut state = met(&[(1, true), (2, true)]);
    let mut now = RetryPolicy::ANTI_ENTROPY.first;
    let mut pause = RetryPolicy::ANTI_ENTROPY.first;
    for index in [1, 2, 1, 2, 1, 2, 1, 2] {
        assert_eq!(state.deadline(), Some(now));
        assert_eq!(run_at(now - Duration::from_millis(1), &mut state, Input::Elapsed), []);
        assert_eq!(run_at(now, &mut state, Input::Elapsed), [meet(index, true)]);
        pause = RetryPolicy::ANTI_ENTROPY.max.min(2 * pause);
        now += pause;
    }
    assert_eq!(pause, RetryPolicy::ANTI_ENTROPY.max);
    run_at(now - RetryPolicy::ANTI_ENTROPY.max, &mut state, Input::Down(instance(2, 1)));
    assert_eq!(
        state.deadline(),
        Some(now - RetryPolicy::ANTI_ENTROPY.max + RetryPolicy::ANTI_ENTROPY.first)
    );
    run(&mut state, Input::Down(instance(1, 1)));
    assert_eq!(state.deadline(), None, "there is nobody to ask");
}

#[test]
fn who_asks_is_told_all_and_asked_where_it_is() {
    let mut state = met(&[(1, true), (2, true)]);
    let follow = Output::Follow { node: instance(2, 1).node, address: None };
    let told = know(instance(2, 1), vec![known(1)]);
    let listed = Output::Send { to: instance(2, 1), message: Message::Listed };
    assert_eq!(run(&mut state, says(2, None, true)), [meet(2, false), follow, told, listed]);
}

/// Sequence: a session is up, and breaks before the peer has sent its address.
#[test]
fn a_peer_is_followed_from_the_start_of_its_session_and_no_longer_if_it_never_says_anything() {
    let mut state = met(&[]);
    let up = run(&mut state, Input::Up(instance(1, 1)));
    assert!(up.contains(&Output::Follow { node: instance(1, 1).node, address: None }), "{up:?}");
    let unfollowed = |outbox: &[Output]| outbox.contains(&Output::Unfollow(instance(1, 1).node));
    let mut now = Duration::ZERO;
    while now < MEET_MAX {
        assert!(!unfollowed(&run_at(now, &mut state, Input::Elapsed)), "{now:?}");
        now = state.deadline().unwrap();
    }
    assert!(unfollowed(&run_at(now, &mut state, Input::Elapsed)));
    now = state.deadline().unwrap();
    assert!(!unfollowed(&run_at(now, &mut state, Input::Elapsed)), "once");
    meets(&mut state, 1, true);
}

#[test]
fn a_node_follows_whom_it_is_told_of_but_not_itself_nor_its_peers() {
    let mut state = met(&[(1, true)]);
    let heard = tells(1, (0..4).map(known).collect());
    assert_eq!(run(&mut state, heard), [follow(known(2)), follow(known(3))]);
}

#[test]
fn a_node_follows_no_more_at_once_than_one_message_may_have() {
    let mut state = met(&[(1, true)]);
    let heard = tells(1, (2..KNOWN_MAX + 3).map(known).collect());
    assert_eq!(run(&mut state, heard).len(), KNOWN_MAX);
}

/// Sequence: a peer crashes and restarts at another address. Other nodes report the new address before this node notices
/// the crash.
#[test]
fn a_later_incarnation_of_a_peer_is_news_and_an_earlier_one_is_not() {
    let mut state = met(&[(1, true)]);
    run(&mut state, Input::Up(instance(2, 5)));
    let told = |incarnation| {
        let known = Known { node: instance(2, incarnation), address: "elsewhere:1".to_owned() };
        tells(1, vec![known])
    };
    assert_eq!(run(&mut state, told(4)), []);
    assert_eq!(run(&mut state, told(5)), []);
    let elsewhere = Known { node: instance(2, 6), address: "elsewhere:1".to_owned() };
    assert_eq!(run(&mut state, told(6)), [follow(elsewhere)]);
}

#[test]
fn unknown_senders_and_earlier_incarnations_are_ignored() {
    let mut state = met(&[(1, true), (2, true)]);
    for stranger in [instance(3, 1), instance(1, 2)] {
        let meet = Message::Meet { address: None, is_again: true };
        for message in [meet, Message::Know(vec![known(4)])] {
            let from = stranger.clone();
            assert_eq!(run(&mut state, Input::Received { from, message }), []);
        }
        // The end of their sessions has no effect either.
        run(&mut state, Input::Down(stranger));
        assert_eq!(state.peers().count(), 2);
    }
}

#[test]
fn what_is_said_is_bounded() {
    let all: Vec<_> = (1..=2 * KNOWN_MAX).map(|index| (index, true)).collect();
    let mut state = met(&all);
    let last = instance(2 * KNOWN_MAX + 1, 1);
    run(&mut state, Input::Up(last));
    let told = meets(&mut state, 2 * KNOWN_MAX + 1, true);
    let size = |output: &Output| match output {
        Output::Send { message: Message::Know(known), .. } => known.len(),
        Output::Send { .. } | Output::Follow { .. } | Output::Unfollow(_) | Output::SeenAt(_) => 0,
    };
    assert_eq!(told.iter().map(size).collect::<Vec<_>>(), [KNOWN_MAX, KNOWN_MAX]);

    let mut state = met(&[(1, true)]);
    let address = "x".repeat(ADDRESS_BYTES_MAX + 1);
    let long = Known { address: address.clone(), ..known(2) };
    assert_eq!(run(&mut state, tells(1, vec![long])), []);
    run(&mut state, says(1, Some(address), false));
    run(&mut state, Input::Up(instance(3, 1)));
    assert_eq!(meets(&mut state, 3, true), [know(instance(1, 1), vec![known(3)])]);
}

#[test]
fn a_peer_is_asked_early_until_its_list_has_arrived() {
    let mut state = met(&[(1, true), (2, true)]);
    let peer = instance(2, 1);
    assert!(!state.awaits_list_of(&peer), "the peer is not known to run the service yet");
    run(&mut state, Input::Lists { peer: peer.clone(), is_running: true });
    assert!(state.awaits_list_of(&peer));
    assert_eq!(
        run_at(RetryPolicy::ANTI_ENTROPY.max, &mut state, Input::Elapsed),
        [meet(1, true), meet(2, true)]
    );
    run(&mut state, Input::Received { from: peer.clone(), message: Message::Listed });
    run(&mut state, Input::Lists { peer: peer.clone(), is_running: true });
    assert!(!state.awaits_list_of(&peer));
}

#[test]
fn golden_bytes_of_messages() {
    let golden = |message: Message, bytes: &[u8]| {
        assert_eq!(&message.encode()[..], bytes, "{message:?}");
        assert_eq!(Message::read(&batch::read(bytes).unwrap()[0]), Some(message));
    };
    golden(Message::Meet { address: None, is_again: true }, &[1, 3, 2, 0, 1]);
    let address = Some("h:1".to_owned());
    golden(Message::Meet { address, is_again: false }, &[1, 3, 6, 1, 3, b'h', b':', b'1', 0]);
    let node = NodeInstance { node: "b@h".parse().unwrap(), incarnation: Incarnation(300) };
    let known = Known { node, address: "h:2".to_owned() };
    let bytes = [1, 5, 11, 1, 3, b'b', b'@', b'h', 0xac, 2, 3, b'h', b':', b'2'];
    golden(Message::Know(vec![known]), &bytes);
    golden(Message::Listed, &[1, 8, 0]);
}

/// Goal: the nodes form a single mesh, regardless of which node connects to which, of message loss and reordering, and of
/// which servers crash.
/// Method: make the minimum number of connections, in the form of a random tree.
// promise: node.mesh
#[test]
fn nodes_that_are_connected_at_all_end_up_connected_each_with_each() {
    simulate_joins(40);
}

#[test]
#[ignore = "slow"]
fn nodes_that_are_connected_at_all_end_up_connected_each_with_each_with_many_seeds() {
    simulate_joins(if cfg!(starlings_long) { 400 } else { 100 });
}

fn simulate_joins(seeds: u64) {
    let mut by_hand = 0;
    let mut sessions = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for index in 1..world.nodes.len() {
            let other = world.random.random_range(0..index);
            // A node that cannot be dialled connects to one that can.
            world.connect(index, if world.can_meet(index, other) { other } else { 0 });
            by_hand += 1;
            for _ in 0..world.random.random_range(0..30) {
                world.step();
            }
            if world.random.random_ratio(1, 4) {
                let killed = world.any();
                world.kill_server(killed);
            }
        }
        world.settle();
        let connected = world.connected();
        for a in 0..world.nodes.len() {
            for b in a + 1..world.nodes.len() {
                let are = connected.contains(&(a, b));
                assert!(are || !world.can_meet(a, b), "seed {seed}: {a} and {b} are not connected");
            }
        }
        sessions += connected.len();
    }
    assert!(
        sessions > 2 * by_hand,
        "only {sessions} sessions resulted from {by_hand} explicit connects"
    );
}

/// Goal: nodes that the program connected are reconnected, even if the session broke before either side could send
/// anything, and even if one of them crashed and restarted at the same address.
#[test]
fn a_session_that_breaks_at_once_is_made_again() {
    simulate_early_breaks(30);
}

#[test]
#[ignore = "slow"]
fn a_session_that_breaks_at_once_is_made_again_with_many_seeds() {
    simulate_early_breaks(if cfg!(starlings_long) { 300 } else { 90 });
}

fn simulate_early_breaks(seeds: u64) {
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for index in 1..world.nodes.len() {
            world.connect(0, index);
            let Member { reach, moves, .. } = world.nodes[index];
            match seed % 3 {
                0 if reach == Reach::Dialled && !moves => world.restart(index, false),
                0 | 1 => world.cut(0, index),
                _ => world.cut(index, 0),
            }
        }
        world.settle();
        let all: BTreeSet<_> = (1..world.nodes.len()).map(|index| (0, index)).collect();
        let apart: Vec<_> = all.difference(&world.connected()).copied().collect();
        assert_eq!(apart, [], "seed {seed}");
    }
}

/// Goal: the mesh recovers by itself after a partition, even if neither side still knows any node of the other.
#[test]
fn nodes_that_were_connected_before_a_partition_reconnect_after_it() {
    simulate_partitions(30);
}

#[test]
#[ignore = "slow"]
fn nodes_that_were_connected_before_a_partition_reconnect_after_it_with_many_seeds() {
    simulate_partitions(if cfg!(starlings_long) { 300 } else { 90 });
}

fn simulate_partitions(seeds: u64) {
    let mut lost = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for index in 1..world.nodes.len() {
            world.connect(0, index);
        }
        world.settle();
        let before = world.connected();
        world.split();
        for _ in 0..world.random.random_range(0..100) {
            world.step();
        }
        if world.random.random() {
            world.settle();
        }
        lost += before.difference(&world.connected()).count();
        world.heal();
        world.settle();
        let apart: BTreeSet<_> = before.difference(&world.connected()).copied().collect();
        assert_eq!(apart, BTreeSet::new(), "seed {seed}");
    }
    assert!(lost as u64 > seeds, "{lost}");
}

/// Goal: whatever faults hit sessions, servers and nodes, the mesh is complete again once the faults stop. Nodes that the
/// program disconnected stay disconnected.
#[test]
#[ignore = "slow"]
fn a_mesh_heals_except_for_nodes_that_were_disconnected_explicitly() {
    let mut parted = 0;
    for seed in 0..400 {
        let mut world = World::new(seed);
        for _ in 0..40 {
            let a = world.any();
            let b = world.any();
            match world.random.random_range(0..16) {
                0..=5 => world.connect(a, b),
                6..=8 => world.cut(a, b),
                9..=10 => world.part(a, b),
                11 => world.restart(a, true),
                12 => world.restart(a, false),
                13 => world.kill_server(a),
                14 => world.split(),
                _ => world.heal(),
            }
            for _ in 0..world.random.random_range(0..20) {
                world.step();
            }
        }
        world.heal();
        world.settle();
        parted += world.check(seed);
    }
    assert!(parted > 100, "{parted}");
}
