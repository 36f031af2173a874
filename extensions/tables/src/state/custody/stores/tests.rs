use starlings_runtime::Incarnation;

use super::*;

fn node(age_rank: u64) -> NodeInstance {
    NodeInstance {
        node: format!("n{age_rank}@h").parse().unwrap(),
        incarnation: Incarnation(age_rank),
    }
}

fn status(store: StoreKind, id: Option<&str>, role: Role) -> Status {
    Status {
        store,
        store_id: id.map(str::to_owned),
        is_up: store.is_own() || id.is_some(),
        has_own_states: false,
        role,
    }
}

/// Runs a round of node 5 with these peers, and returns the host whose memory is lost.
fn round(stores: &mut Stores, own: &Status, peers: &[(u64, &Status)]) -> Option<NodeId> {
    let answers: Answers = peers.iter().map(|(at, it)| (node(*at), Some((*it).clone()))).collect();
    stores.on_round(&node(5), own, &answers.keys().cloned().collect(), &answers)
}

/// Goal: whatever two new hosts have, they never both use different stores, and one of them always serves.
#[test]
fn two_hosts_agree_on_one_store() {
    let all = [
        (StoreKind::OwnMemory, None),
        (StoreKind::OwnFile, None),
        (StoreKind::Voters, Some("1")),
        (StoreKind::Voters, Some("2")),
        (StoreKind::Database, Some("1")),
        (StoreKind::Database, Some("2")),
    ];
    for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
        let statuses = [one, other].map(|(store, id)| status(*store, *id, Role::Idle));
        let serves = |me: usize| {
            let answers = Answers::from([(node(1 - me as u64), Some(statuses[1 - me].clone()))]);
            let mut stores = Stores::default();
            let hosts = answers.keys().cloned().collect();
            stores.on_round(&node(me as u64), &statuses[me], &hosts, &answers);
            usize::from(stores.verdict() == StoreVerdict::Shared)
        };
        let is_shared = one == other && !one.0.is_own();
        assert_eq!(serves(0) + serves(1), 1 + usize::from(is_shared), "{one:?} {other:?}");
    }
}

#[test]
fn a_type_fails_over_only_if_its_state_was_in_memory() {
    for store in [StoreKind::OwnMemory, StoreKind::OwnFile] {
        let mut stores = Stores::default();
        let own = status(StoreKind::OwnFile, None, Role::Idle);
        round(&mut stores, &own, &[(9, &status(store, None, Role::Saving))]);
        assert_eq!(stores.verdict(), StoreVerdict::Elsewhere(node(9).node));
        let lost = round(&mut stores, &Status { role: Role::Excluded, ..own }, &[]);
        assert_eq!(lost.is_some(), store == StoreKind::OwnMemory);
        assert_eq!(stores.verdict() == StoreVerdict::Shared, lost.is_some());
    }
}

#[test]
fn a_restart_of_the_server_parts_no_hosts() {
    let with_id = |id| status(StoreKind::Database, Some(id), Role::Saving);
    let mut stores = Stores::default();
    round(&mut stores, &with_id("before"), &[(1, &with_id("before"))]);
    round(&mut stores, &with_id("after"), &[(1, &with_id("before"))]);
    assert_eq!(stores.verdict(), StoreVerdict::Shared);
}

#[test]
fn only_a_node_that_alone_lacks_the_store_gives_up() {
    let [up, down] = [Some("1"), None].map(|id| status(StoreKind::Database, id, Role::Saving));
    let mut stores = Stores::default();
    round(&mut stores, &up, &[(1, &up)]);
    for _ in 0..100 {
        round(&mut stores, &down, &[(1, &down)]);
    }
    for _ in 0..LOST_ROUNDS_MIN {
        assert_eq!(stores.verdict(), StoreVerdict::Shared);
        round(&mut stores, &down, &[(1, &up)]);
    }
    assert_eq!(stores.verdict(), StoreVerdict::LostAlone(node(1).node));
    round(&mut stores, &Status { role: Role::Excluded, ..up.clone() }, &[(1, &up)]);
    assert_eq!(stores.verdict(), StoreVerdict::Shared);
}

#[test]
fn a_new_host_waits_for_a_silent_one_but_not_for_an_idle_one_without_its_store() {
    let [up, down] = [Some("1"), None].map(|id| status(StoreKind::Database, id, Role::Idle));
    let mut stores = Stores::default();
    stores.on_round(&node(5), &up, &OrdSet::from([node(1)]), &Answers::new());
    assert_eq!(stores.verdict(), StoreVerdict::Unknown);
    round(&mut stores, &up, &[(1, &down)]);
    assert_eq!(stores.verdict(), StoreVerdict::Shared);
}

#[test]
fn states_and_numbers_count_before_age() {
    let [right, wrong] = ["1", "2"].map(|id| status(StoreKind::Database, Some(id), Role::Idle));
    let mut stores = Stores::default();
    round(&mut stores, &right, &[(1, &wrong), (9, &right)]);
    assert_eq!(stores.verdict(), StoreVerdict::Shared);

    let empty = status(StoreKind::OwnFile, None, Role::Saving);
    let full = Status { has_own_states: true, role: Role::Idle, ..empty.clone() };
    let mut stores = Stores::default();
    round(&mut stores, &full, &[(1, &empty)]);
    assert_eq!(stores.verdict(), StoreVerdict::Shared);
}
