mod relays;
mod starting;

use std::time::Duration;

use starlings_replication::internal::proto::{Input, Machine as _, Output, batch};
use starlings_runtime::{AnyPid, Incarnation, NodeInstance};

use super::seniority::LEVEL_MIN;
use super::{
    Claim, Event, Fact, MOVED_MAX, Merit, MovedFrom, NameError, Newest, ORDER_JUMP_MAX, SEEN_BY,
    SEEN_MAX, Seen, State,
};
use crate::key::{Key, Metadata};

const NOW: Duration = Duration::ZERO;

/// The names that a node's actors lost. Each entry has the name, the loser, the winner, and whether it was a conflict.
type Losses = Vec<(Key, AnyPid, AnyPid, bool)>;

fn instance(name: &str) -> NodeInstance {
    let node = format!("{name}@test").parse().unwrap();
    NodeInstance { node, incarnation: Incarnation(1) }
}

fn pid(name: &str, serial: u64) -> AnyPid {
    AnyPid::unbound(instance(name), serial)
}

fn scope(name: &str) -> State {
    State::new(pid(name, 0))
}

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn register(names: &mut State, now: Duration, name: &str, pid: &AnyPid) -> Result<(), NameError> {
    names.register(now, key(name), pid, Metadata::EMPTY, &mut Vec::new())
}

fn connect(now: Duration, nodes: &mut [State; 2]) -> [Losses; 2] {
    meet(now, nodes.each_mut())
}

/// Exchanges messages between two connected nodes until neither has any left to send.
fn settle(now: Duration, nodes: &mut [State; 2]) -> [Losses; 2] {
    talk(now, nodes.each_mut())
}

fn home(names: &State) -> AnyPid {
    names.facts.me().pid(0)
}

/// Connects two nodes.
fn meet(now: Duration, [one, other]: [&mut State; 2]) -> [Losses; 2] {
    let homes = [home(other), home(one)];
    for (node, home) in [&mut *one, &mut *other].into_iter().zip(homes) {
        node.handle(now, Input::Up { home, version: 1 }, &mut Vec::new());
    }
    talk(now, [one, other])
}

/// Like [`settle`]. Messages to other nodes are dropped.
fn talk(now: Duration, nodes: [&mut State; 2]) -> [Losses; 2] {
    let mut losses = [Vec::new(), Vec::new()];
    let homes = nodes.each_ref().map(|node| home(node));
    loop {
        let mut is_quiet = true;
        for from in [0, 1] {
            let mut outbox = Vec::new();
            nodes[from].handle(now, Input::Elapsed, &mut outbox);
            note(&mut losses[from], &outbox);
            for output in outbox {
                let Output::Send { to, bytes } = output else { continue };
                if !to.contains(homes[1 - from].instance()) {
                    continue;
                }
                is_quiet = false;
                for message in batch::read(&bytes).unwrap() {
                    let from_instance = homes[from].instance();
                    let input = Input::Received { from: from_instance, message };
                    let mut outbox = Vec::new();
                    nodes[1 - from].handle(now, input, &mut outbox);
                    note(&mut losses[1 - from], &outbox);
                }
            }
        }
        if is_quiet {
            return losses;
        }
    }
}

fn note(losses: &mut Losses, outbox: &[Output<Event>]) {
    for output in outbox {
        match output {
            Output::Event(Event::Conflict { name, loser, winner }) => {
                losses.push((name.clone(), loser.clone(), winner.clone(), true));
            }
            Output::Event(Event::Moved { name, from, to }) => {
                losses.push((name.clone(), from.clone(), to.clone(), false));
            }
            Output::Event(Event::Changed { .. }) | Output::Send { .. } => {}
            Output::Refuse { why, .. } => panic!("{why}"),
        }
    }
}

fn owner(names: &State, name: &str) -> Option<AnyPid> {
    names.whereis(&key(name)).map(|owner| owner.pid.clone())
}

// promise: name.taken
#[test]
fn a_name_is_taken_until_it_is_given_up() {
    let mut names = scope("a");
    register(&mut names, NOW, "n", &pid("a", 1)).unwrap();
    let taken = NameError::Taken { owner: pid("a", 1) };
    assert_eq!(register(&mut names, NOW, "n", &pid("a", 2)), Err(taken));
    names.unregister(NOW, &key("n"), &mut Vec::new()).unwrap();
    let again = names.unregister(NOW, &key("n"), &mut Vec::new());
    assert_eq!(again, Err(NameError::NotRegistered));
    register(&mut names, NOW, "n", &pid("a", 2)).unwrap();
    assert_eq!(owner(&names, "n"), Some(pid("a", 2)));
    assert_eq!(names.names_of(&pid("a", 1)).count(), 0);
}

#[test]
fn only_pids_of_this_incarnation_are_registered_here() {
    let mut names = scope("a");
    assert_eq!(register(&mut names, NOW, "n", &pid("b", 1)), Err(NameError::NotLocal));
}

// promise: name.death
#[test]
fn a_death_frees_all_names() {
    let mut names = scope("a");
    register(&mut names, NOW, "n", &pid("a", 1)).unwrap();
    register(&mut names, NOW, "m", &pid("a", 1)).unwrap();
    register(&mut names, NOW, "o", &pid("a", 2)).unwrap();
    names.handle(NOW, Input::Ended(&pid("a", 1)), &mut Vec::new());
    assert_eq!(names.names().map(|(name, _)| name).collect::<Vec<_>>(), [&key("o")]);
}

// promise: name.conflict
#[test]
fn of_two_owners_the_loser_alone_is_told_once() {
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[0], NOW, "n", &pid("a", 1)).unwrap();
    register(&mut nodes[1], NOW, "n", &pid("b", 1)).unwrap();
    let losses = connect(NOW, &mut nodes);
    assert_eq!(losses, [vec![(key("n"), pid("a", 1), pid("b", 1), true)], vec![]]);
    assert!(nodes.iter().all(|node| owner(node, "n") == Some(pid("b", 1))));
}

/// Goal: an owner that has held a name for a few seconds keeps it against a node that joins later, regardless of the pids
/// and of how many names each node has registered.
// promise: name.keeps
#[test]
fn the_claim_that_was_held_longer_wins() {
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[0], NOW, "n", &pid("a", 1)).unwrap();
    settle(LEVEL_MIN, &mut nodes);
    for name in ["other", "another", "n"] {
        register(&mut nodes[1], LEVEL_MIN, name, &pid("b", 1)).unwrap();
    }
    let losses = connect(LEVEL_MIN, &mut nodes);
    assert_eq!(losses, [vec![], vec![(key("n"), pid("b", 1), pid("a", 1), true)]]);
    assert!(nodes.iter().all(|node| owner(node, "n") == Some(pid("a", 1))));
}

// promise: name.owner
#[test]
fn of_equally_old_claims_the_one_that_knew_more_wins() {
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[0], NOW, "other", &pid("a", 1)).unwrap();
    register(&mut nodes[0], NOW, "n", &pid("a", 1)).unwrap();
    register(&mut nodes[1], NOW, "n", &pid("b", 1)).unwrap();
    let losses = connect(NOW, &mut nodes);
    assert_eq!(losses[1].len(), 1);
    assert_eq!(owner(&nodes[1], "n"), Some(pid("a", 1)));
}

// promise: name.moved: Moving a name with `re_register` causes no conflict.
#[test]
fn a_name_that_is_moved_is_no_conflict_however_long_it_was_held() {
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[1], NOW, "n", &pid("b", 1)).unwrap();
    let later = LEVEL_MIN * 100;
    connect(later, &mut nodes);
    let moved =
        nodes[0].re_register(later, key("n"), &pid("a", 1), Metadata::EMPTY, &mut Vec::new());
    moved.unwrap();
    let losses = settle(later, &mut nodes);
    assert_eq!(losses, [vec![], vec![(key("n"), pid("b", 1), pid("a", 1), false)]]);
    assert!(nodes.iter().all(|node| owner(node, "n") == Some(pid("a", 1))));
    let elsewhere = NameError::OwnedElsewhere { owner: pid("a", 1) };
    assert_eq!(nodes[1].unregister(later, &key("n"), &mut Vec::new()), Err(elsewhere));
}

/// A time by which lost messages have been retransmitted.
const LATER: Duration = Duration::from_secs(2);

/// Moves the name `n` to this actor, regardless of its current owner.
fn take(names: &mut State, pid: &AnyPid) {
    names.re_register(NOW, key("n"), pid, Metadata::EMPTY, &mut Vec::new()).unwrap();
}

/// Sequence: a name is moved to a second node, and from there to a third one. The first owner hears of the second move
/// first.
// promise: name.moved
#[test]
fn a_name_that_is_moved_twice_is_no_conflict_for_its_first_owner() {
    for also_within in [false, true] {
        let [mut a, mut b, mut c] = ["a", "b", "c"].map(scope);
        register(&mut a, NOW, "n", &pid("a", 1)).unwrap();
        meet(NOW, [&mut a, &mut b]);
        take(&mut b, &pid("b", 1));
        if also_within {
            take(&mut b, &pid("b", 2));
            take(&mut b, &pid("b", 2));
        }
        meet(NOW, [&mut b, &mut c]);
        take(&mut c, &pid("c", 1));
        let losses = meet(NOW, [&mut a, &mut c]);
        assert_eq!(losses, [vec![(key("n"), pid("a", 1), pid("c", 1), false)], vec![]]);
        let losses = talk(LATER, [&mut b, &mut a]);
        assert_eq!(losses, [vec![], vec![]]);
    }
}

/// Goal: a move replaces only an owner that the node has seen. If two nodes take a name without knowing of each other, one
/// of their actors loses the conflict.
#[test]
fn two_moves_at_once_are_a_conflict() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(scope);
    register(&mut a, NOW, "n", &pid("a", 1)).unwrap();
    meet(NOW, [&mut a, &mut b]);
    meet(NOW, [&mut a, &mut c]);
    take(&mut b, &pid("b", 1));
    take(&mut c, &pid("c", 1));
    let losses = meet(NOW, [&mut b, &mut c]);
    assert_eq!(losses, [vec![(key("n"), pid("b", 1), pid("c", 1), true)], vec![]]);
    // The original owner is in conflict with neither of them.
    let losses = talk(LATER, [&mut a, &mut c]);
    assert_eq!(losses, [vec![(key("n"), pid("a", 1), pid("c", 1), false)], vec![]]);
}

/// Goal: a claim stays bounded in size, even if its name keeps moving to new nodes.
#[test]
fn what_a_name_was_moved_from_is_bounded() {
    let mut before = scope("first");
    take(&mut before, &pid("first", 1));
    for number in 0..=MOVED_MAX {
        let name = format!("n{number}");
        let mut next = scope(&name);
        meet(NOW, [&mut before, &mut next]);
        take(&mut next, &pid(&name, 1));
        before = next;
    }
    let moved_from = &before.whereis(&key("n")).unwrap().claim.moved_from;
    assert_eq!(moved_from.len(), MOVED_MAX);
    assert!(
        moved_from.iter().all(|(node, _)| *node != instance("first")),
        "the most recent entries are kept"
    );
}

/// The facts of earlier builds, which do not record the claims from which a name was moved.
#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
enum EarlierFact {
    Claim(EarlierClaim),
    Marks(Vec<u64>),
    Seen(Vec<(NodeInstance, u64, EarlierClaim)>),
}

/// The order, the minimum level, the replaced claim, and the metadata.
type EarlierClaim = (u64, u8, Option<(NodeInstance, u64)>, Metadata);

/// Goal: a cluster can be upgraded node by node.
#[test]
fn earlier_builds_read_claims_and_are_read() {
    let replaced = (instance("b"), 2);
    let claim = |moved_from: &[_]| Claim {
        order: 3,
        level_min: 1,
        replaces: Some(Box::new(replaced.clone())),
        metadata: Metadata::EMPTY,
        moved_from: moved_from.into(),
        merit: if moved_from.is_empty() { None } else { Some(Merit::default()) },
    };
    let seen = |moved_from| Seen { node: instance("c"), serial: 4, claim: claim(moved_from) };
    let earlier = (3, 1, Some(replaced.clone()), Metadata::EMPTY);
    let earlier_seen = (instance("c"), 4, earlier.clone());
    let moved = &[(instance("a"), 1)][..];
    for (fact, without, earlier) in [
        (Fact::Claim(claim(moved)), Fact::Claim(claim(&[])), EarlierFact::Claim(earlier)),
        (
            Fact::Seen(vec![seen(&[]), seen(moved)]),
            Fact::Seen(vec![seen(&[]), seen(&[])]),
            EarlierFact::Seen(vec![earlier_seen.clone(), earlier_seen]),
        ),
    ] {
        let bytes = batch::encode(&fact);
        let earlier_bytes = batch::encode(&earlier);
        let read = |bytes: &[u8]| postcard::take_from_bytes::<Fact>(bytes).unwrap().0;
        assert_eq!((read(&bytes), read(&earlier_bytes)), (fact, without));
        assert_eq!(postcard::take_from_bytes::<EarlierFact>(&bytes).unwrap().0, earlier);
    }
}

// promise: name.metadata: The metadata of a name can be replaced without losing the name.
#[test]
fn metadata_travels_with_the_name_and_changes_in_place() {
    let mut nodes = [scope("a"), scope("b")];
    let metadata = |text: &[u8]| Metadata::new(text).unwrap();
    let registered =
        nodes[0].register(NOW, key("n"), &pid("a", 1), metadata(b"one"), &mut Vec::new());
    registered.unwrap();
    connect(NOW, &mut nodes);
    let seen = |node: &State| node.whereis(&key("n")).map(|owner| owner.claim.clone()).unwrap();
    let before = seen(&nodes[1]);
    assert_eq!(before.metadata, metadata(b"one"));
    nodes[0].set_metadata(NOW, &key("n"), metadata(b"two"), &mut Vec::new()).unwrap();
    settle(NOW, &mut nodes);
    assert_eq!(seen(&nodes[1]), Claim { metadata: metadata(b"two"), ..before });
}

/// Goal: a faulty peer cannot exhaust the order numbers, which would prevent every other node from winning a conflict.
#[test]
fn a_claim_far_beyond_all_others_is_ignored() {
    let mut nodes = [scope("a"), scope("b")];
    let claim = |order| {
        Fact::Claim(Claim {
            order,
            level_min: 0,
            replaces: None,
            metadata: Metadata::EMPTY,
            moved_from: MovedFrom::default(),
            merit: None,
        })
    };
    nodes[0].facts.put((1, key("bad")), Some(claim(u64::MAX))).unwrap();
    nodes[0].facts.put((1, key("good")), Some(claim(ORDER_JUMP_MAX))).unwrap();
    connect(NOW, &mut nodes);
    assert_eq!((owner(&nodes[1], "bad"), owner(&nodes[1], "good")), (None, Some(pid("a", 1))));
    register(&mut nodes[1], NOW, "bad", &pid("b", 1)).unwrap();
}

/// Goal: the number of other nodes' claims that a peer can report is limited.
#[test]
fn claims_that_a_node_sees_are_bounded() {
    let mut nodes = [scope("a"), scope("b")];
    let seen = |order| {
        let claim = Claim {
            order,
            level_min: 0,
            replaces: None,
            metadata: Metadata::EMPTY,
            moved_from: MovedFrom::default(),
            merit: None,
        };
        Seen { node: instance("c"), serial: order, claim }
    };
    let all: Vec<_> = (1..).take(SEEN_MAX + 1).map(seen).collect();
    nodes[0].facts.put((SEEN_BY, key("n")), Some(Fact::Seen(all))).unwrap();
    connect(NOW, &mut nodes);
    let last = u64::try_from(SEEN_MAX).unwrap();
    assert_eq!(
        owner(&nodes[1], "n"),
        Some(pid("c", last)),
        "the claim beyond the limit is ignored"
    );
}

#[test]
fn a_finish_arrives_with_the_release_and_outlasts_its_node_until_it_expires() {
    let name = key("n");
    let owner = pid("a", 1);
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[0], NOW, "n", &owner).unwrap();
    connect(NOW, &mut nodes);

    nodes[0].finish(NOW, &name, owner.serial(), &mut Vec::new());
    for node in &mut nodes {
        node.handle(NOW, Input::Ended(&owner), &mut Vec::new());
    }
    assert!(nodes[1].expects_release(&name));
    assert!(!nodes[0].has_left());

    settle(NOW, &mut nodes);
    nodes[1].handle(NOW, Input::Ended(&owner), &mut Vec::new());
    assert!(!nodes[1].expects_release(&name));

    nodes[1].handle(NOW, Input::Down(owner.instance()), &mut Vec::new());
    for node in &mut nodes {
        node.handle(NOW, Input::Elapsed, &mut Vec::new());
        assert_eq!(node.finished_owner(&name), Some(&owner));

        node.handle(Duration::from_secs(30), Input::Elapsed, &mut Vec::new());
        assert_eq!(node.finished_owner(&name), None);
    }
    assert_eq!(nodes[0].names_of(&owner).count(), 0);
}

#[test]
fn a_new_owner_ends_a_finish() {
    let name = key("n");
    let owner = pid("a", 1);
    let mut nodes = [scope("a"), scope("b")];
    register(&mut nodes[0], NOW, "n", &owner).unwrap();
    nodes[0].finish(NOW, &name, owner.serial(), &mut Vec::new());
    connect(NOW, &mut nodes);
    assert_eq!(nodes[1].finished_owner(&name), Some(&owner));

    register(&mut nodes[1], NOW, "n", &pid("b", 1)).unwrap();
    settle(NOW, &mut nodes);
    assert!(nodes.iter().all(|node| node.finished_owner(&name).is_none()));
    assert_eq!(nodes[0].names_of(&owner).count(), 0);
}

/// Claims the name `n` so that the newest wins, while the node's wall clock shows this many seconds.
fn log_in(names: &mut State, pid: &AnyPid, clock: u64) -> Result<Option<AnyPid>, NameError> {
    log_in_at(names, NOW, pid, clock)
}

fn log_in_at(
    names: &mut State,
    now: Duration,
    pid: &AnyPid,
    clock: u64,
) -> Result<Option<AnyPid>, NameError> {
    let wall_clock = Duration::from_secs(clock);
    let options = Newest { metadata: Metadata::EMPTY, wall_clock, takes_over: false };
    names.register_newest(now, key("n"), pid, options, &mut Vec::new())
}

fn conflict(loser: &AnyPid, winner: &AnyPid) -> Losses {
    vec![(key("n"), loser.clone(), winner.clone(), true)]
}

#[test]
fn of_logins_that_have_not_met_the_later_clock_wins_and_then_the_greater_node() {
    for (clock, loser, winner) in [(11, "b", "a"), (10, "a", "b"), (9, "a", "b")] {
        let mut nodes = [scope("a"), scope("b")];
        log_in(&mut nodes[1], &pid("b", 1), 10).unwrap();
        let later = LEVEL_MIN * 100;
        settle(later, &mut nodes);
        log_in_at(&mut nodes[0], later, &pid("a", 1), clock).unwrap();

        assert_eq!(connect(later, &mut nodes).concat(), conflict(&pid(loser, 1), &pid(winner, 1)));
        assert!(nodes.iter().all(|node| owner(node, "n") == Some(pid(winner, 1))));
    }
}

#[test]
fn a_login_beats_one_that_its_node_has_seen_whatever_the_clocks() {
    for is_lost in [false, true] {
        let mut nodes = [scope("a"), scope("b")];
        log_in(&mut nodes[1], &pid("b", 1), 3600).unwrap();
        connect(NOW, &mut nodes);
        if is_lost {
            nodes[0].handle(NOW, Input::Down(&instance("b")), &mut Vec::new());
            nodes[1].handle(NOW, Input::Down(&instance("a")), &mut Vec::new());
            settle(LATER, &mut nodes);
            assert!(nodes[0].names.is_empty());
        }

        assert_eq!(log_in_at(&mut nodes[0], LATER, &pid("a", 1), 1), Ok(None));
        let losses = if is_lost { connect(LATER, &mut nodes) } else { settle(LATER, &mut nodes) };
        assert_eq!(losses, [vec![], conflict(&pid("b", 1), &pid("a", 1))]);
    }
}

#[test]
fn a_login_replaces_a_local_one_but_not_an_ordinary_owner() {
    let mut names = scope("a");
    register(&mut names, NOW, "n", &pid("a", 1)).unwrap();
    assert_eq!(log_in(&mut names, &pid("a", 2), 1), Err(NameError::Taken { owner: pid("a", 1) }));

    assert_eq!(log_in(&mut names, &pid("a", 1), 2), Ok(None));
    assert_eq!(log_in(&mut names, &pid("a", 2), 1), Ok(Some(pid("a", 1))));
    assert_eq!(owner(&names, "n"), Some(pid("a", 2)));
}

#[test]
fn between_a_login_and_an_ordinary_claim_the_older_wins() {
    for is_login_older in [false, true] {
        let mut nodes = [scope("a"), scope("b")];
        let claim = |names: &mut State, now, pid: &AnyPid, is_login| match is_login {
            true => log_in_at(names, now, pid, 1).map(drop),
            false => register(names, now, "n", pid),
        };
        claim(&mut nodes[0], NOW, &pid("a", 1), is_login_older).unwrap();
        settle(LEVEL_MIN, &mut nodes);
        claim(&mut nodes[1], LEVEL_MIN, &pid("b", 1), !is_login_older).unwrap();
        assert_eq!(connect(LEVEL_MIN, &mut nodes), [vec![], conflict(&pid("b", 1), &pid("a", 1))]);
    }
}

/// Goal: a stamp needs no field that the released encoding of a claim lacks.
#[test]
fn a_stamp_is_relayed_in_the_frozen_fields_of_its_claim() {
    let mut names = scope("a");
    log_in(&mut names, &pid("a", 1), 7).unwrap();
    let claim = names.whereis(&key("n")).unwrap().claim.clone();

    let bytes = batch::encode(&Fact::Claim(claim));
    let EarlierFact::Claim(read) = postcard::from_bytes(&bytes).unwrap() else { panic!("a claim") };
    let relayed = batch::encode(&EarlierFact::Seen(vec![(instance("a"), 1, read)]));
    let Fact::Seen(seen) = postcard::from_bytes(&relayed).unwrap() else { panic!("a relay") };
    assert_eq!(seen[0].claim.stamp(), Some(7_000_000));
}
