//! Three nodes agree: tables, transactions, an index, a watch, locks, strong names, and state that is saved.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::{
    Index, Lock, Member, ReformError, TableChanged, TableKey, TableLagged, TableStats, ToKey,
    Token, VALUE_BYTES_MAX, Voters,
};
use starlings::until;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq)]
struct Shelf(u16);

impl ToKey for Shelf {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
    }
}

impl TableKey for Shelf {
    fn kind() -> String {
        u16::kind()
    }
    fn take(bytes: &mut &[u8]) -> Option<Self> {
        u16::take(bytes).map(Self)
    }
}

type Stock = Table<(Shelf, String), u32>;

/// Counts the changes of the stock, and saves that count.
struct Clerk(u64);

#[actor(name = "compat.clerk", spawnable = false)]
impl Clerk {
    async fn init(stock: Stock, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let (_watch, _rows) = stock.watch(.., &cx.pid())?;
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }
    #[info]
    async fn changed(
        &mut self,
        changed: TableChanged<(Shelf, String), u32>,
        cx: &mut Cx<Self>,
    ) -> Result<(), TableError> {
        let (_key, _value, _version) = (changed.key()?, changed.value()?, changed.version());
        self.0 += 1;
        cx.save(&self.0).await
    }
    #[info]
    fn lagged(&mut self, lagged: TableLagged) {
        panic!("{} has changed too fast", lagged.table);
    }
    #[call]
    fn count(&self) -> u64 {
        self.0
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let (network, mut nodes) = (MemoryNetwork::default(), Vec::<Node>::new());
    for name in ["a", "b", "c"] {
        let builder = Node::builder(&format!("{name}@h")).cookie("the cookie of today");
        let builder = builder.listen(format!("memory:{name}")).pipe(network.pipe(name));
        let node = builder.tables(["a@h", "b@h", "c@h"]).start().await?;
        for other in &nodes {
            node.connect(other.name(), other.address().as_deref()).await?;
        }
        nodes.push(node);
    }
    let (a, b, c) = (&nodes[0], &nodes[1], &nodes[2]);
    c.tables().ready().await?;
    let (here, there): (Stock, Stock) =
        (a.open_table("stock").await?, b.open_table("stock").await?);
    let tea = (Shelf(1), "tea".to_owned());
    here.put(&tea, &10).await?;
    let snapshot = there.fresh().await?;
    let TableStats { rows, .. } = snapshot.stats();
    assert_eq!((snapshot.get(&tea)?, snapshot.prefix(&Shelf(1)).count(), rows), (Some(10), 1, 1));

    let clerk = |stock: &Stock| spec::<Clerk>(stock.clone()).strong_name("clerk");
    Supervisor::one_for_one().child(clerk(&here)).start(a).await?;
    Supervisor::one_for_one().child(clerk(&there)).start(b).await?;
    until(PATIENCE, async || matches!(c.tables().whereis_strong("clerk").await, Ok(Some(_))))
        .await?;
    let clerk = c.names().via::<Clerk>("clerk");
    assert_eq!(clerk.call(|it| it.count()).await?, 0);

    let lock: Lock = b.lock(["tea"]).await?;
    let busy = c.lock(["tea"]).timeout(Duration::ZERO).await;
    assert!(matches!(busy, Err(TableError::Busy { node, .. }) if node == *b.name()));
    let sold = b.transaction(|tx| {
        tx.holds(&lock)?;
        let count = tx.get(&there, &tea)?.ok_or(Abort("no tea"))?;
        tx.put(&there, &tea, &(count - 3))
    });
    match sold.await {
        Err(TableError::Unknown(write)) => assert!(write.settle().await?),
        sold => sold?,
    }
    let token: Token = lock.token();
    lock.unlock().await?;
    let lease = c.tables().lease(["tea"], PATIENCE).await?;
    lease.extend(PATIENCE)?;
    assert!(lease.is_held() && lease.token() > token);
    until(PATIENCE, async || clerk.call(|it| it.count()).await.is_ok_and(|it| it == 1)).await?;

    let by_count: Index<u32, _, _> = there.index("count", |count| *count)?;
    by_count.build().await?;
    assert_eq!(by_count.get(&7)?, [(tea.clone(), 7)]);
    assert_eq!(b.transaction(|tx| tx.find(&by_count, &7)).await?.len(), 1);
    by_count.remove().await?;

    let notes = c.open_table::<u64, String>("notes").await?;
    let refused = notes.put(&1, &"x".repeat(VALUE_BYTES_MAX)).await;
    assert_eq!(refused.unwrap_err().kind(), "TooLarge");
    assert!(!notes.remove(&1).await? && notes.range(..)?.next_back().is_none());
    c.tables().reset("notes").await?;
    let Voters { members, .. } = c.tables().voters();
    assert!(members.iter().all(|Member { votes, .. }| *votes));
    assert!(matches!(c.tables().reform().await, Err(TableError::Reform(ReformError::NotLost))));

    a.shutdown().await;
    until(PATIENCE, async || clerk.call(|it| it.count()).await.is_ok_and(|it| it == 1)).await?;
    let name = c.register_strong("keeper", c.system().ok_or("no supervisor")?).await?;
    Ok(name.unlock().await?)
}
