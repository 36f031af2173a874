//! Transactions that move money between rows, and an actor on each node that watches those rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::{TableChanged, TableLagged};

use crate::Fallible;
use crate::history::{Action, Answer, History, RequestId};

pub(crate) const ACCOUNTS: u32 = 20;
const OPENING_BALANCE: i64 = 1000;
const WATCHER: &str = "watcher";

type Balances = BTreeMap<u32, i64>;

async fn balances(node: &Node) -> Result<Table<u32, i64>, TableError> {
    node.open_table("balances").await
}

/// The requests that were committed.
async fn receipts(node: &Node) -> Result<Table<u64, bool>, TableError> {
    node.open_table("receipts").await
}

pub(crate) async fn open_accounts(node: &Node) -> Fallible<()> {
    node.tables().ready().await?;
    let balances = balances(node).await?;
    let opening = node.transaction(|tx| {
        (0..ACCOUNTS).try_for_each(|account| tx.put(&balances, &account, &OPENING_BALANCE))
    });
    Ok(opening.await?)
}

pub(crate) async fn transfer(node: &Node, id: RequestId, from: u32, to: u32) -> Answer {
    let (Ok(balances), Ok(receipts)) = (balances(node).await, receipts(node).await) else {
        return Answer::NotDone;
    };
    let transfer = node.transaction(|tx| {
        for (account, change) in [(from, -1), (to, 1)] {
            let balance = tx.get(&balances, &account)?.ok_or(Abort("no such account"))?;
            tx.put(&balances, &account, &(balance + change))?;
        }
        tx.put(&receipts, &(id as u64), &true)
    });
    let outcome = match transfer.await {
        Err(TableError::Unknown(write)) => write.settle().await,
        outcome => outcome.map(|()| true),
    };
    match outcome {
        Ok(true) => Answer::Done,
        Err(TableError::Unknown(_) | TableError::Forgotten) => Answer::Unknown,
        Ok(false) | Err(_) => Answer::NotDone,
    }
}

/// A linearizable read has every transfer that was acknowledged before it began, and no money is ever missing.
pub(crate) async fn audit(node: &Node, history: &History) -> Answer {
    let is_done = |it: &crate::history::Request| {
        matches!(it.action, Action::Transfer { .. }) && it.answer == Answer::Done
    };
    let last = history.records().requests.iter().rposition(is_done);
    let (Ok(balances), Ok(receipts)) = (balances(node).await, receipts(node).await) else {
        return Answer::NotDone;
    };
    let id = last.unwrap_or_default() as u64;
    let read = if node.tables().has_replica() {
        receipts.fresh().await.and_then(|receipts| {
            let total: i64 = balances.range(..)?.map(|row| row.unwrap().1).sum();
            Ok((receipts.get(&id)?, total))
        })
    } else {
        let reading = node.transaction(|tx| {
            Ok((tx.get(&receipts, &id)?, tx.range(&balances, ..)?.iter().map(|row| row.1).sum()))
        });
        reading.await
    };
    let Ok((receipt, total)) = read else { return Answer::NotDone };
    assert!(
        last.is_none() || receipt.is_some(),
        "a fresh read on {} lacks request {id}",
        node.name()
    );
    assert_eq!(total, i64::from(ACCOUNTS) * OPENING_BALANCE, "the total on {}", node.name());
    Answer::Done
}

pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    for node in nodes {
        let unreadable = |error| format!("{} cannot read the tables: {error}", node.name());
        let receipts = receipts(node).await?;
        let receipts = node.transaction(|tx| tx.range(&receipts, ..)).await.map_err(unreadable)?;
        let committed: BTreeSet<_> = receipts.iter().map(|row| row.0 as RequestId).collect();
        history.check_effects(|action| matches!(action, Action::Transfer { .. }), &committed)?;

        let mut expected: Balances =
            (0..ACCOUNTS).map(|account| (account, OPENING_BALANCE)).collect();
        for id in committed {
            let Action::Transfer { from, to } = history.records().requests[id].action else {
                unreachable!()
            };
            *expected.entry(from).or_default() -= 1;
            *expected.entry(to).or_default() += 1;
        }
        assert_eq!(
            rows(node).await?,
            expected,
            "the balances on {} do not follow from the receipts",
            node.name()
        );
    }
    Ok(())
}

async fn rows(node: &Node) -> Fallible<Balances> {
    let balances = balances(node).await?;
    Ok(node.transaction(|tx| tx.range(&balances, ..)).await?.into_iter().collect())
}

/// Keeps a copy of the balances up to date.
struct Watcher(Balances);

#[derive(Debug)]
struct Subscribe;

#[actor]
impl Watcher {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_after(Duration::ZERO, Subscribe);
        Self(Balances::new())
    }

    #[info]
    async fn subscribe(&mut self, _: Subscribe, cx: &mut Cx<Self>) {
        match balances(cx.node()).await.and_then(|table| table.watch(.., &cx.pid())) {
            Ok((_, rows)) => self.0 = rows.range(..).map(Result::unwrap).collect(),
            Err(_) => drop(cx.send_after(Duration::from_secs(1), Subscribe)),
        }
    }

    #[info]
    fn changed(&mut self, change: TableChanged<u32, i64>) -> Result<(), TableError> {
        match change.value()? {
            Some(balance) => self.0.insert(change.key()?, balance),
            None => self.0.remove(&change.key()?),
        };
        Ok(())
    }

    #[info]
    fn lagged(&mut self, _: TableLagged, cx: &mut Cx<Self>) {
        cx.send_after(Duration::ZERO, Subscribe);
    }

    #[call]
    fn copy(&self) -> Balances {
        self.0.clone()
    }
}

pub(crate) fn watcher() -> ChildSpec {
    spec::<Watcher>(()).name(WATCHER)
}

pub(crate) async fn check_watchers(nodes: &[Node]) -> Fallible<()> {
    for node in nodes.iter().filter(|node| node.tables().has_replica()) {
        let copy = node.named::<Watcher>(WATCHER).ok_or("a watcher is gone")?.copy().await?;
        assert_eq!(
            copy,
            rows(node).await?,
            "the watcher on {} differs from its table",
            node.name()
        );
    }
    Ok(())
}
