use super::*;

fn node(index: usize) -> NodeId {
    format!("n{index}@test").parse().unwrap()
}

#[test]
fn what_others_say_comes_after_what_the_program_says() {
    let mut book = Book::default();
    let a = node(1);
    assert!(book.hear(&a, "told:1".to_owned()));
    assert_eq!(book.addresses(&a), ["told:1"]);
    book.give(&a, "given:1".to_owned());
    assert!(book.hear(&a, "told:2".to_owned()));
    assert_eq!(book.addresses(&a), ["given:1", "told:2", "told:1"]);
    book.follow(&a, Some("given:1".to_owned()));
    assert_eq!(
        book.addresses(&a),
        ["given:1", "told:2"],
        "addresses are deduplicated, and old ones are dropped"
    );
    book.forget_heard(&a);
    book.release(&a);
    assert_eq!(book.addresses(&a), ["given:1"]);
}

/// Goal: of all callers that try to reach a hung node, only one waits for the full timeout.
#[test]
fn a_node_that_was_found_silent_has_to_answer_soon_until_it_does() {
    let mut book = Book::default();
    let a = node(1);
    let now = Duration::from_secs(7);
    book.give(&a, "given:1".to_owned());
    let silences: [fn(&mut Book, &NodeId); 2] = [
        |book, a| {
            book.on_up(a);
            book.on_down(a, &DownReason::HeartbeatTimeout, false);
        },
        Book::on_silence,
    ];
    let signs: [fn(&mut Book, &NodeId); 5] = [
        Book::on_answer,
        Book::on_up,
        |book, a| book.give(a, "given:2".to_owned()),
        |book, a| assert!(book.hear(a, "told:1".to_owned())),
        |book, a| _ = book.follow(a, Some("told:2".to_owned())),
    ];
    for silence in silences {
        for sign in signs {
            book.on_dial(now, &a);
            assert_eq!(book.patience(now, &a), None);
            silence(&mut book, &a);
            book.on_dial(now, &a);
            assert_eq!(book.patience(now, &a), Some(ANSWER_MAX));
            book.give(&a, book.addresses(&a)[0].clone());
            let later = now + ANSWER_MAX / 2;
            assert_eq!(
                book.patience(later, &a),
                Some(ANSWER_MAX / 2),
                "all callers wait for the same dial"
            );
            assert_eq!(book.patience(now + 2 * ANSWER_MAX, &a), Some(Duration::ZERO));
            sign(&mut book, &a);
            assert_eq!(book.patience(later, &a), None);
            // Start with a new book, so that the next sign of life counts as new information.
            book = Book::default();
            book.give(&a, "given:1".to_owned());
        }
    }
}

/// Goal: a mesh recovers even from a partition that lasted long enough for gossip to reach a verdict.
// promise: node.heal
#[test]
fn where_a_node_is_that_is_kept_is_not_forgotten() {
    let mut book = Book::default();
    let a = node(1);
    assert!(book.follow(&a, Some("told:1".to_owned())));
    book.forget_heard(&a);
    assert_eq!(book.addresses(&a), ["told:1"]);
    book.release(&a);
    assert!(book.addresses(&a).is_empty(), "the address is forgotten once the node is released");
}

#[test]
fn of_a_full_book_goes_first_who_was_only_heard_of_and_longest_ago() {
    let mut book = Book::default();
    book.give(&node(0), "given".to_owned());
    book.on_up(&node(1));
    assert!(book.keep(&node(2)));
    assert!(book.follow(&node(3), Some("told".to_owned())));
    for index in (4..ADDRESSES_MAX).rev() {
        assert!(book.hear(&node(index), "told".to_owned()));
    }
    let last = ADDRESSES_MAX - 1;
    book.give(&node(ADDRESSES_MAX), "given".to_owned());
    assert!(!book.knows(&node(last)) && book.knows(&node(last - 1)));
    assert!(book.knows(&node(0)) && book.is_kept(&node(2)) && book.is_kept(&node(3)));
}

#[test]
fn a_book_that_is_full_of_peers_takes_what_the_program_says() {
    let mut book = Book::default();
    (0..ADDRESSES_MAX).for_each(|index| book.on_up(&node(index)));
    let new = node(ADDRESSES_MAX);
    assert!(!book.hear(&new, "told".to_owned()) && !book.follow(&new, None));
    book.give(&new, "given".to_owned());
    assert_eq!(book.addresses(&new), ["given"]);
    book.on_down(&node(0), &DownReason::Closed, false);
    assert!(book.hear(&node(0), "told".to_owned()), "there is room again");
}

#[test]
fn a_peer_of_the_mesh_is_kept_until_its_session_closes_gracefully() {
    for (reason, is_by_hand, is_kept) in [
        (DownReason::Closed, false, true),
        (DownReason::HeartbeatTimeout, false, true),
        (DownReason::Overflow, false, true),
        (DownReason::ProtocolError(String::new()), false, true),
        (DownReason::Shutdown, false, false),
        (DownReason::Idle, false, false),
        (DownReason::Disconnected, true, false),
        (DownReason::Closed, true, false),
    ] {
        let mut book = Book::default();
        let a = node(1);
        let b = node(2);
        assert!(book.follow(&a, Some("told".to_owned())) && book.keep(&b));
        for node in [&a, &b] {
            book.on_up(node);
            book.on_down(node, &reason, is_by_hand);
        }
        assert_eq!(book.next_keep(&a), is_kept.then_some(Keep::Meshed), "{reason:?}");
        assert_eq!(
            book.next_keep(&b),
            Some(Keep::Asked),
            "only the program can release a node that it asked to keep"
        );
        assert!(
            is_kept || !book.follow(&a, None),
            "a departed node's last session must not make it followed again"
        );
        let is_followed = book.follow(&a, Some("told".to_owned()));
        assert_eq!(is_followed, !is_kept && !is_by_hand, "{reason:?}");
        // This lasts only until there is a new session.
        book.on_up(&a);
        assert_eq!(book.follow(&a, None), is_by_hand, "{reason:?}");
    }
}

#[test]
fn who_is_kept_is_seen_to_by_one() {
    let mut book = Book::default();
    let a = node(1);
    assert!(book.follow(&a, None));
    assert!(!book.keep(&a) && !book.follow(&a, None));
    assert_eq!(book.next_keep(&a), Some(Keep::Asked), "the program's request takes precedence");
    book.part(&a);
    assert!(!book.is_kept(&a));
    assert!(!book.keep(&a), "the earlier keep task has not yet noticed the disconnect");
    book.release(&a);
    assert_eq!(book.next_keep(&a), None);
    assert!(book.keep(&a));
}

#[test]
fn nothing_is_left_of_who_is_not_known_nor_kept() {
    let mut book = Book::default();
    let a = node(1);
    book.part(&a);
    book.release(&a);
    assert!(book.is_empty());
    book.on_up(&a);
    book.on_down(&a, &DownReason::Closed, false);
    assert!(book.is_empty());
    book.hear(&a, "told".to_owned());
    book.on_up(&a);
    book.on_down(&a, &DownReason::Closed, false);
    assert!(book.was_lost(&a));
}
