//! What is remembered of members that are gone, and for how long.

use super::*;

#[test]
fn left_applies_to_one_incarnation_only() {
    let mut member = Member::knowing(&["a", "b"]);
    let b = fact("b", 1, 0);
    let outputs = member.hear(&b, &Message::Gossip, &[Update::Left(fact("a", 1, 0))]);
    assert_eq!(outputs[0], Output::Down { member: instance("a@h", 1), reason: Reason::Left });
    assert_eq!(member.hear(&fact("a", 1, 7), &Message::Gossip, &[]), []);
    assert_eq!(member.hear(&b, &Message::Gossip, &[Update::Up(fact("a", 1, 8))]), []);
    assert!(is_up(&member.hear(&fact("a", 2, 0), &Message::Gossip, &[]), "a"));
}

#[test]
#[ignore = "slow"]
fn down_is_remembered_for_a_while_and_beaten_by_a_refutation() {
    let mut member = Member::knowing(&["a", "b"]);
    member.hear(&fact("a", 1, 0), &Message::Transfer, &[down("x", 1, 3, &["a", "b"])]);
    let says = |member: &mut Member, refutation| {
        let up = Update::Up(fact("x", 1, refutation));
        is_up(&member.hear(&fact("b", 1, 0), &Message::Gossip, &[up]), "x")
    };
    assert!(!says(&mut member, 3), "a stale update is ignored");
    assert!(says(&mut member, 4), "a newer update shows that the member is alive");
    let mut member = Member::knowing(&["a", "b"]);
    member.hear(&fact("a", 1, 0), &Message::Transfer, &[down("x", 1, 3, &["a", "b"])]);
    member.pass(Config::default().down_memory + Duration::from_secs(60));
    assert!(says(&mut member, 3), "the member has been forgotten");
}

/// Goal: newcomers do not keep passing dead members on to each other forever.
/// Method: two members were dead when this member started, and a third leaves later. Only the third is in the table that
/// this member sends.
#[test]
fn who_was_down_before_is_told_to_no_newcomer() {
    let mut member = Member::knowing(&["a", "b"]);
    let a = fact("a", 1, 0);
    let left = Update::Left(fact("y", 1, 0));
    member.hear(&a, &Message::Transfer, &[down("x", 1, 3, &["a", "b"]), left]);
    member.hear(&a, &Message::Gossip, &[Update::Left(fact("b", 1, 0))]);
    let newcomer = fact("new", 1, 0);
    let mut outputs = member.hear(&newcomer, &Message::Sync { digest: 0, is_answer: true }, &[]);
    member.state.handle(member.now, Input::Elapsed, &mut outputs);
    let tables = said(&outputs, "new:1").into_iter().filter(|said| said.1 == Message::Transfer);
    let told: Vec<_> = tables.flat_map(|(.., updates)| updates).collect();
    assert!(told.contains(&Update::Up(a)) && told.contains(&Update::Left(fact("b", 1, 0))));
    let mut ended = told.iter().filter_map(Update::ended);
    assert!(ended.all(|node| node.as_str() == "b@h"), "{told:?}");
}
