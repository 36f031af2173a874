//! When a handshake encrypts its connection.

use super::*;

const TLS: [u8; 32] = [7; 32];

/// A dialler and a listener on a connection that is not encrypted yet.
fn ends([dials_plain, listens_plain]: [bool; 2]) -> (Dialler, Listener) {
    let with = |name, allows_plain| Party { allows_plain, ..party(name, 100) };
    let (cookie, wanted) = (Cookie::new(*b"c"), "b@h".parse().unwrap());
    let me = with("a@h", dials_plain);
    let dialler = Dialler::new(me, cookie.clone(), wanted, &claim(0), vec![], [1; 32]);
    (dialler, Listener::new(with("b@h", listens_plain), cookie, [2; 32]))
}

/// Runs a whole handshake. Returns whether the two ends take their connection for encrypted.
fn is_encrypted(allows_plain: [bool; 2]) -> [bool; 2] {
    let (mut a, mut b) = ends(allows_plain);
    let mut at_b = listen(&mut b, opened(&a));
    let at_a = dial(&mut a, sent(&at_b));
    if at_a.contains(&Output::Send(Handshake::Encrypt)) {
        at_b = listen(&mut b, received(&at_a));
    }
    assert_eq!(at_a.contains(&Output::Encrypt), at_b.contains(&Output::Encrypt));

    let proof = if at_a.contains(&Output::Encrypt) {
        assert_eq!(listen(&mut b, ListenerInput::Encrypted(TLS)), []);
        a.prove_on(TLS).unwrap()
    } else {
        sent(&at_a)
    };
    listen(&mut b, ListenerInput::Received(Some(proof)));
    let welcomed = listen(&mut b, ListenerInput::Admitted { greeting: vec![] });
    let at_a = dial(&mut a, sent(&welcomed));
    let at_b = listen(&mut b, received(&at_a));
    [at_a, at_b].map(|outputs| {
        let Some(Output::Done(agreement)) = outputs.last() else { panic!("{outputs:?}") };
        agreement.is_encrypted
    })
}

#[test]
fn connection_is_plain_only_if_both_ends_allow_that() {
    assert_eq!(is_encrypted([true, true]), [false; 2]);
    for allows_plain in [[false, false], [true, false], [false, true]] {
        assert_eq!(is_encrypted(allows_plain), [true; 2], "{allows_plain:?}");
    }
}

#[test]
fn forged_offer_of_plain_text_is_refused() {
    let (mut a, mut b) = ends([true, false]);
    let challenge = sent(&listen(&mut b, opened(&a))).challenge().unwrap().clone();
    let proof = sent(&dial(&mut a, Handshake::PlainChallenge(challenge)));

    // The relay runs TLS with the listener, and passes the proof on.
    listen(&mut b, ListenerInput::Encrypted(TLS));
    assert_eq!(
        listen(&mut b, ListenerInput::Received(Some(proof))),
        refusing(Refusal::WrongCookie)
    );
}

#[test]
fn removed_offer_of_plain_text_is_refused() {
    let (mut a, mut b) = ends([true, true]);
    let challenge = sent(&listen(&mut b, opened(&a))).challenge().unwrap().clone();
    dial(&mut a, Handshake::Challenge(challenge));

    listen(&mut b, ListenerInput::Received(Some(Handshake::Encrypt)));
    listen(&mut b, ListenerInput::Encrypted(TLS));
    let proof = ListenerInput::Received(a.prove_on(TLS));
    assert_eq!(listen(&mut b, proof), refusing(Refusal::WrongCookie));
}
