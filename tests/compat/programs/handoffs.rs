//! A service that hosts an instance asks its `Handoff` what the instance has done, as in 0.1.7.

use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings::runtime::service::{Address, Encoded, Handoff};

struct Cart;

#[actor(name = "compat.handoffs.cart")]
impl Cart {
    fn init() -> Self {
        Self
    }

    #[call]
    fn leave(&self, items: u32, cx: &mut Cx<Self>) {
        cx.hand_on(&items).unwrap();
    }
}

const CHECK_TYPE: fn(&Address, &AnyPid) -> Result<(), String> = Address::check_type;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let handoff = Arc::new(Handoff::default());
    let cart = node.spawn::<Cart>(()).hosted(Arc::clone(&handoff), Duration::from_secs(60)).await?;
    assert!(!handoff.has_taken_messages());

    cart.leave(3).await?;
    assert!(handoff.has_taken_messages());
    assert_eq!(handoff.taken_messages(), 1_u64);
    assert!(!handoff.was_passivated(&ExitReason::Normal));

    let down = node.monitor(&cart);
    node.kill(&cart);
    down.await;
    let value: Encoded = handoff.take_left().into_iter().next().ok_or("nothing was left")?;

    let next = Handoff::default();
    assert!(next.first_inherited().is_none());
    next.give(value.clone());
    assert!(next.first_inherited() == Some(value.clone()));

    let recording = Arc::new(Handoff::default());
    let cart =
        node.spawn::<Cart>(()).hosted(Arc::clone(&recording), Duration::from_secs(60)).await?;
    recording.leave_checkpoint(value.clone());
    let down = node.monitor(&cart);
    node.kill(&cart);
    down.await;
    assert!(recording.take_left() == [value]);

    node.shutdown().await;
    Ok(())
}
