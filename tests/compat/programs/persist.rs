//! Persisted state: held replies, a transaction that saves, access from outside, and `TableError` as a reply.

use starlings::prelude::*;
use starlings::tables::{ActorTx, SavedRows, SavedStates};

struct Cart {
    items: Vec<String>,
    orders: Table<u64, Vec<String>>,
}

#[actor(name = "compat.cart")]
impl Cart {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let orders = cx.node().open_table("orders").await?;
        Ok(Self { items: cx.saved().await?.unwrap_or_default(), orders })
    }
    #[call]
    fn add(&mut self, item: String, cx: &mut Cx<Self>) -> Result<usize, TableError> {
        self.items.push(item);
        cx.persist(&self.items)?;
        Ok(self.items.len())
    }
    #[call]
    async fn order(&mut self, id: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let ordering = cx.transaction(|tx: &mut ActorTx<'_, '_>| {
            if self.items.is_empty() {
                return Err(Abort("the cart is empty").into());
            }
            tx.put(&self.orders, &id, &self.items)?;
            tx.save(&Vec::<String>::new())
        });
        ordering.await?;
        self.items.clear();
        Ok(())
    }
}

fn travels<T: serde::Serialize + serde::de::DeserializeOwned>(_: &T) {}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    let child = Keyed::<Cart>::by(|_| ()).into_child("carts");
    Supervisor::one_for_one().child(child).start(&node).await?;
    let carts = node.keyed::<Cart>("carts");
    let saved: SavedStates<Vec<String>> = carts.saved();

    for key in ["alice", "bob"] {
        assert_eq!(carts.via(key).call(|cart| cart.add("tea".to_owned())).await??, 1);
        assert_eq!(saved.get(key).await?, Some(vec!["tea".to_owned()]));
    }

    carts.via("alice").call(|cart| cart.order(1)).await??;
    let error = carts.via("alice").call(|cart| cart.order(2)).await?.unwrap_err();
    assert!(matches!(error, TableError::Aborted(_)) && error.is_retry_safe());
    assert!(!TableError::Forgotten.is_retry_safe());
    assert!(!TableError::Unrecognized(String::new()).is_retry_safe());
    assert_eq!(TableError::PersistFailed.kind(), "PersistFailed");
    travels(&error);

    let mut rows: SavedRows<Vec<String>> = saved.range(..).await?;
    assert_eq!(rows.next().transpose()?, Some(("alice".to_owned(), vec![])));
    assert_eq!(rows.next_back().transpose()?, Some(("bob".to_owned(), vec!["tea".to_owned()])));
    assert_eq!(node.tables().keyed_states::<Vec<String>>("carts").range("b"..).await?.count(), 1);
    assert_eq!(node.tables().singleton_states::<u64>().get("nobody").await?, None);

    assert!(saved.remove("bob").await?);
    assert_eq!(carts.via("bob").call(|cart| cart.add("jam".to_owned())).await??, 1);
    node.shutdown().await;
    Ok(())
}
