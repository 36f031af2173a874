//! Opens the stored `Ref`s of a local name and of a child, as release 0.1.6 writes them.
//!
//! Never change these bytes: users have them in their tables, caches and databases.

use starlings_runtime::internal::services::{Form, NAMED_FORM, NodeForServices, encode_kept};
use starlings_runtime::{CallError, Node, Ref, RefError, Supervisor, spec};

use crate::bridge::Bridge;
use crate::fixture::{Counter, node, node_at};

/// One `Ref` in both encodings of stored values.
struct Golden {
    positional: &'static [u8],
    named: &'static [u8],
}

/// The type tag that is stored beside the positional bytes.
const POSITIONAL_FORM: Form = 0x5f08_1b01_6b45_b564;

/// The local name `till` on `a@h`.
const LOCAL_NAME: Golden = Golden {
    positional: b"\x01\x12starlings.ref.node\x08a@h/till",
    named: b"\x82\xa9namespace\x81\xa5Scope\xb2starlings.ref.node\xa3key\xa8a@h/till",
};

/// The child `till`, which has the number 70 in incarnation 12 of `a@h`.
const CHILD: Golden = Golden {
    positional: b"\x01\x12starlings.ref.node\x0ea@h#12.70/till",
    named: b"\x82\xa9namespace\x81\xa5Scope\xb2starlings.ref.node\xa3key\xaea@h#12.70/till",
};

impl Golden {
    /// Reads both encodings, and checks that they are the same `Ref`.
    fn open(&self, node: &Node) -> Ref<Counter> {
        let positional: Ref<Counter> = node.read_kept(self.positional, POSITIONAL_FORM).unwrap();
        let named: Ref<Counter> = node.read_kept(self.named, NAMED_FORM).unwrap();
        assert_eq!(positional, named);
        named
    }

    /// Checks that this build writes the same bytes, which an earlier release must be able to read after a rollback.
    fn assert_written_for(&self, counter: &Ref<Counter>, node: &Node) {
        let (bytes, form) = node.encode_stored(counter, usize::MAX, &[]).unwrap();
        assert_eq!((bytes.as_slice(), form), (self.named, NAMED_FORM));
        assert_eq!(encode_kept(counter).unwrap().0, self.positional);
    }
}

#[tokio::test(start_paused = true)]
async fn the_stored_ref_of_a_local_name_reaches_its_actor_from_any_node() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    a.spawn::<Counter>(7).name("till").await.unwrap();

    LOCAL_NAME.assert_written_for(&a.get("till"), &a);
    LOCAL_NAME.assert_written_for(&b.on(a.name()).get("till"), &b);
    for reader in [&a, &b] {
        assert_eq!(LOCAL_NAME.open(reader).get().await, Ok(7));
    }
}

#[tokio::test(start_paused = true)]
async fn the_stored_ref_of_a_child_reaches_that_child_from_any_node() {
    let (a, b) = (node_at("a@h", 12), node("b@h"));

    // A node numbers its children in ascending order, so one of these has the stored number.
    let stored = CHILD.open(&b);
    let mut children = (0..=70).map(|_| spec::<Counter>(7).id("till").with_ref::<Counter>(&a));
    let (till, child) = children.find(|(_, child)| *child == stored).unwrap();
    Supervisor::one_for_one().child(till).start(&a).await.unwrap();
    let _bridge = Bridge::between(&a, &b);

    CHILD.assert_written_for(&child, &a);
    CHILD.assert_written_for(&stored, &b);
    for reader in [&a, &b] {
        assert_eq!(CHILD.open(reader).get().await, Ok(7));
    }
}

#[tokio::test(start_paused = true)]
async fn the_stored_ref_of_a_child_fails_after_its_node_has_restarted() {
    let (a, b) = (node_at("a@h", 13), node("b@h"));

    // One of these has the stored id and number, but belongs to another incarnation.
    let children = (0..=70).map(|_| spec::<Counter>(7).id("till").with_ref::<Counter>(&a));
    let _children: Vec<_> = children.collect();
    let _bridge = Bridge::between(&a, &b);

    for reader in [&a, &b] {
        assert_eq!(CHILD.open(reader).get().await, Err(RefError::from(CallError::NoProc)));
    }
}
