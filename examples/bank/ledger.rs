//! The tables of the bank, and its transactions.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;

pub(crate) const VOTERS: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];
pub(crate) const ACCOUNTS: u64 = 20;
pub(crate) const DEPOSIT: u64 = 100;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) amount: u64,
}

pub(crate) struct Ledger {
    node: Node,
    pub(crate) balances: Table<u64, u64>,
    /// Each transfer that was made, by its id.
    pub(crate) receipts: Table<u64, Transfer>,
}

impl Ledger {
    pub(crate) async fn open(node: &Node) -> Result<Self, TableError> {
        let balances = node.open_table("balances").await?;
        Ok(Self { node: node.clone(), balances, receipts: node.open_table("receipts").await? })
    }

    pub(crate) async fn open_accounts(&self) -> Result<(), TableError> {
        let accounts = || 0..ACCOUNTS;
        let balances = &self.balances;
        self.node
            .transaction(|tx| accounts().try_for_each(|it| tx.put(balances, &it, &DEPOSIT)))
            .await
    }

    /// Attempts a transfer. Returns whether it was committed, or `None` if this node cannot learn the outcome.
    pub(crate) async fn transfer(&self, id: u64, transfer: &Transfer) -> Option<bool> {
        let Transfer { from, to, amount } = transfer;
        let made = self.node.transaction(|tx| {
            let payer = tx.get(&self.balances, from)?.ok_or(Abort("no payer"))?;
            tx.put(&self.balances, from, &payer.checked_sub(*amount).ok_or(Abort("no funds"))?)?;
            let payee = tx.get(&self.balances, to)?.ok_or(Abort("no payee"))?;
            tx.put(&self.balances, to, &(payee + amount))?;
            tx.put(&self.receipts, &id, transfer)
        });
        match made.await {
            Ok(()) => Some(true),
            Err(TableError::Unknown(write)) => write.settle().await.ok(),
            Err(TableError::Forgotten) => None,
            Err(_) => Some(false),
        }
    }
}
