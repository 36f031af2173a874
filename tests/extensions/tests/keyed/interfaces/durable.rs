//! The handlers of a durable actor's interface are transactions.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_fixtures::supervise;

#[actor(name = "test.payable")]
trait Payable {
    #[call]
    fn pay(&mut self, amount: u64) -> Result<u64, String>;
    #[cast]
    fn tip(&mut self, amount: u64);
}

#[derive(Default, Serialize, Deserialize)]
struct Purse(u64);

#[actor(name = "test.purse", durable = Strict, implements(Payable))]
impl Purse {}

#[actor]
impl Payable for Purse {
    fn pay(&mut self, amount: u64) -> Result<u64, String> {
        self.0 += amount;
        if self.0 > 10 { Err("over the limit".into()) } else { Ok(self.0) }
    }

    fn tip(&mut self, amount: u64) -> Result<(), String> {
        self.pay(amount).map(drop)
    }
}

#[tokio::test(start_paused = true)]
async fn changes_are_stored_and_errors_roll_them_back() {
    let node =
        Node::builder("a@h").tables(TablesConfig::alone().in_memory()).start().await.unwrap();
    supervise(&node, Keyed::<Purse>::default().into_child("purses")).await;
    let purse = node.keyed::<dyn Payable>("purses").get("a");
    let first = purse.pid().await.unwrap();

    purse.tip(1).unwrap();
    purse.tip(20).unwrap();
    purse.pay(20).await.unwrap().unwrap_err();
    assert_eq!(purse.pay(4).await.unwrap(), Ok(5));
    assert_eq!(purse.pid().await.unwrap(), first);

    node.kill(&first);
    node.monitor(&first).await;
    assert_eq!(purse.pay(0).await.unwrap(), Ok(5));
}
