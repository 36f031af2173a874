//! A build that adds `evolve = true`, beside the build before it.

use starlings_runtime::internal::names::{Broadcast, NodeForNames};
use starlings_runtime::{CastError, Items, Node, Pid, Spawnable, actor};

use crate::bridge::Bridge;
use crate::fixture::{eventually, node, node_with};
use crate::idle::Pair;

macro_rules! build {
    ($module:ident, $evolves:tt, $cents:ty) => {
        mod $module {
            use super::*;

            #[derive(Default)]
            pub(super) struct Till {
                sold: Vec<Result<u8, u8>>,
                is_open: bool,
            }

            #[actor(name = "test.till", evolve = $evolves, capacity = 4, crate = starlings_runtime)]
            impl Till {
                fn init() -> Self {
                    Self::default()
                }

                #[cast]
                fn sell(&mut self, item: Result<u8, u8>) {
                    self.sold.push(item);
                }

                #[call]
                fn count(&self, skipped: usize) -> usize {
                    self.sold.len() - skipped
                }

                #[call(stream)]
                async fn sold(&self, out: &Items<Result<u8, u8>>) {
                    for item in &self.sold {
                        out.send(*item).await.unwrap();
                    }
                }

                #[call]
                fn changed(&self, _cents: $cents) {}

                fn is_open(&self) -> bool {
                    self.is_open
                }

                #[cast(when = is_open)]
                fn queue(&mut self) {}

                #[call]
                fn open(&mut self) {
                    self.is_open = true;
                }
            }

            /// Uses a till of the other build.
            pub(super) async fn exercise(here: &Node, there: &Node, till: Pid<Till>) {
                till.sell(Ok(1)).unwrap();
                assert_eq!(till.count(1).await, Ok(0));
                let sell = TillMessage::Sell { item: Err(2) };
                let mut readers = std::iter::once(there.instance());
                let cast = Broadcast::for_nodes::<Till>(here, &mut readers, &sell).unwrap();
                let pids = std::iter::once(there.bind(till.any()));
                there.deliver_to_all(pids, cast.key, cast.check, &cast.payload);

                let mut sold = till.sold().await.unwrap();
                assert_eq!(sold.next().await, Some(Ok(Ok(1))));
                assert_eq!(sold.next().await, Some(Ok(Err(2))));
                assert_eq!(till.changed(1).await, Ok(()), "both types can hold this number");

                eventually("a pause", async || till.queue() == Err(CastError::Overloaded)).await;
                till.open().await.unwrap();
                till.cast_wait(TillMessage::Queue {}).await.unwrap();
                assert_eq!(there.counters().read().refused, 0);
            }
        }
    };
}
build!(old, false, u32);
build!(new, true, i32);

fn node_for<A: Spawnable>(name: &str, is_spawnable: bool) -> Node {
    if is_spawnable { node_with::<A>(name) } else { node(name) }
}

// promise: message.adopt: Adding `evolve = true` is a compatible change for methods that have not changed.
#[tokio::test(start_paused = true)]
async fn unchanged_methods_work_in_both_directions() {
    for is_spawnable in [true, false] {
        let a = node_for::<old::Till>("a@h", is_spawnable);
        let b = node_for::<new::Till>("b@h", is_spawnable);
        let _bridge = Bridge::between(&a, &b);

        old::exercise(&a, &b, a.pid(b.spawn::<new::Till>(()).await.unwrap().any())).await;
        new::exercise(&b, &a, b.pid(a.spawn::<old::Till>(()).await.unwrap().any())).await;
    }
}

/// Goal: a node without `evolve` receives the bytes that its own build would send, and no copy.
#[tokio::test(start_paused = true)]
async fn a_node_that_defines_the_method_alike_receives_the_old_bytes() {
    let (a, b) = (node("a@h"), node_with::<old::Till>("b@h"));
    let bridge = Bridge::between(&a, &b);
    let till = a.on(b.name()).spawn::<new::Till>(()).await.unwrap();
    assert_eq!(new::TillMethods::count(&till, 0).await, Ok(0));

    bridge.hold(&a);
    new::TillMethods::sell(&till, Ok(1)).unwrap();
    old::TillMethods::sell(&a.pid::<old::Till>(till.any()), Ok(1)).unwrap();
    let sent = bridge.envelopes(&a);
    assert_eq!(sent[0], sent[1]);
}

#[tokio::test(start_paused = true)]
async fn messages_have_no_copy_once_the_receiver_has_announced_its_type() {
    use new::TillMethods as _;
    let (a, b) = (node("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    bridge.hold(&b);
    let till: Pid<new::Till> = a.pid(b.spawn::<new::Till>(()).await.unwrap().any());

    let mut sizes = Vec::new();
    for count in 1..=2 {
        bridge.hold(&a);
        till.sell(Ok(1)).unwrap();
        sizes.push(bridge.envelopes(&a)[0].len());
        bridge.release(&a);
        bridge.release(&b);
        assert_eq!(till.count(0).await, Ok(count));
    }
    assert!(sizes[1] < sizes[0], "{sizes:?}");
}

#[tokio::test(start_paused = true)]
async fn messages_that_wait_for_a_session_reach_the_old_build() {
    use new::TillMethods as _;
    for is_spawnable in [true, false] {
        let pair = Pair::of(node("a@h"), node_for::<old::Till>("b@h", is_spawnable)).await;
        let till: Pid<new::Till> = pair.a.pid(pair.b.spawn::<old::Till>(()).await.unwrap().any());
        pair.bridge().end_idle();

        till.sell(Ok(1)).unwrap();
        assert_eq!(till.count(0).await, Ok(1));
    }
}
