//! Which datagrams are encrypted.

use starlings_runtime::internal::ordered::OrdMap;

use super::*;
use crate::proto::membership::Form;

const SEED: &str = "seed.example:1";

/// The forms of the datagrams that a member sends to each address within a minute.
fn forms(member: &mut Member) -> OrdMap<String, Vec<Form>> {
    let mut forms = OrdMap::<String, Vec<Form>>::new();
    for _ in 0..600 {
        member.now += Duration::from_millis(100);
        let known: Vec<_> = member.state.members().map(|(member, _)| member).collect();
        let mut outputs = member.handle(Input::Elapsed);
        for other in known {
            outputs.extend(member.handle(Input::Heard(other)));
        }
        for output in outputs {
            if let Output::Send { to, form, .. } = output {
                let sent = forms.entry(to.to_string()).or_default();
                sent.push(form);
                sent.dedup();
            }
        }
    }
    forms
}

/// A member with one seed, which knows one other member unless `refutation` is `None`.
fn member_beside(refutation: Option<u32>) -> Member {
    let mut member = Member::new();
    member.state.announce_encryption();
    member.handle(Input::Join(vec![address(SEED)]));
    if let Some(refutation) = refutation {
        member.hear(&fact("other", 1, refutation), &Message::Gossip, &[]);
    }
    member
}

#[test]
fn only_old_members_and_absent_seeds_get_plain_text() {
    assert_eq!(forms(&mut member_beside(None))[SEED], [Form::Both]);

    let beside_old = forms(&mut member_beside(Some(3)));
    assert_eq!(beside_old["other:1"], [Form::Plain]);
    assert_eq!(beside_old[SEED], [Form::Both]);

    let beside_new = forms(&mut member_beside(Some(1 << 20)));
    assert_eq!(beside_new["other:1"], [Form::Encrypted]);
    assert_eq!(beside_new[SEED], [Form::Both], "a seed that is rolled back knows nobody");
}
