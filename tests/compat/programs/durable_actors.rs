//! Durable actors: `init`, sends to another type, an idempotency key, a reminder, deletion, and the list of undelivered messages.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::tables::durable::Undelivered;
use starlings_jobs::prelude::*;

#[derive(Serialize, Deserialize)]
struct Account {
    balance: u64,
}

#[actor(name = "compat.account", durable = true, sends_to(Audit), idempotency_secs = 3600)]
impl Account {
    fn init(balance: u64) -> Self {
        Self { balance }
    }
    #[call]
    fn withdraw(&mut self, amount: u64, cx: &mut Cx<Self>) -> Result<u64, String> {
        self.balance = self.balance.checked_sub(amount).ok_or("insufficient funds")?;
        cx.send(&cx.node().keyed::<Audit>("audits").get("all")).note(cx.key());
        cx.enqueue(cx.remind("close", Duration::from_secs(3600), &()));
        Ok(self.balance)
    }
    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) {
        cx.dequeue(cx.cancel_reminder("close"));
        cx.clear_state();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Audit(Vec<String>);

#[actor(name = "compat.audit", durable = true)]
impl Audit {
    #[cast]
    fn note(&mut self, account: String) {
        self.0.push(account);
    }
    #[call]
    fn notes(&self) -> Vec<String> {
        self.0.clone()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    Supervisor::one_for_one()
        .child(Reminders::new().deliver(|account: Ref<Account>, _| account.close()).into_child())
        .child(Keyed::<Account>::by(|_| 100).into_child("accounts"))
        .child(Keyed::<Audit>::default().into_child("audits"))
        .start(&node)
        .await?;
    let alice = node.keyed::<Account>("accounts").get("alice");
    for _ in 0..2 {
        assert_eq!(alice.withdraw(30).idempotency_key("order-1").await?, Ok(70));
    }
    let error = alice.withdraw(1).idempotency_key("order-1").await.unwrap_err();
    assert!(matches!(error, DurableError::RequestIdReused) && !error.is_retry_safe());

    let audit = node.keyed::<Audit>("audits").get("all");
    let is_noted = async || audit.notes().await.is_ok_and(|notes| notes == ["alice"]);
    starlings::until(Duration::from_secs(60), is_noted).await?;
    let failing: Vec<Undelivered> = node.undelivered::<Account>("accounts", 10).await?;
    for it in failing {
        println!("{} {} {} {} {}", it.from, it.to, it.method, it.error, it.waiting);
        let _: bool = it.retry().await? || it.discard().await?;
    }

    alice.close().await?;
    assert!(node.keyed::<Account>("accounts").saved::<Account>().get("alice").await?.is_none());
    node.shutdown().await;
    Ok(())
}
