//! `durable = Strict`, the format of a store, and the messages that wait in it.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::store::DurableFormat;
use starlings::tables::durable::Durable;

const _: [DurableError; 2] = [DurableError::RequestIdsFull, DurableError::BacklogFull];

#[derive(Default, Serialize, Deserialize)]
struct Wallet(u64);

#[actor(name = "compat.wallet", durable = Strict)]
impl Wallet {
    #[call]
    fn pay(&mut self, amount: u64, cx: &mut Cx<Self>) -> Result<u64, String> {
        self.0 += amount;
        cx.send(&cx.node().keyed::<Self>("absent").get("bob")).receive();
        if self.0 > 10 { Err("over the limit".to_owned()) } else { Ok(self.0) }
    }
    #[cast]
    fn receive(&mut self) {}
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    Supervisor::one_for_one()
        .child(Keyed::<Wallet>::default().into_child("wallets"))
        .start(&node)
        .await?;
    let alice = node.keyed::<Wallet>("wallets").get("alice");
    assert_eq!(alice.pay(11).await?.is_err(), Wallet::IS_STRICT);
    assert_eq!(alice.pay(3).await?, Ok(3));

    let tables = node.tables();
    if tables.durable_format().await? == DurableFormat::Embedded {
        let _: u64 = tables.switch_durable_format().await?;
    }
    let waiting = tables.waiting_messages(10, |message| message.to == "absent/bob").await?;
    println!("{} {:?} {}", waiting[0].id, waiting[0].age, waiting[0].attempts);
    assert!(waiting[0].discard().await?);
    assert!(!waiting[0].force_discard().await?);
    node.shutdown().await;
    Ok(())
}
