//! A voter with a file, which the tests of tables kill, stop and cut off: `teller-node NAME FILE [PEER=ADDRESS]…`.
//!
//! It prints its address, and then answers requests side by side until its input ends.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::{Lock, Token};
use starlings_tests::teller::{ACCOUNTS, Account, Answer, Ask, Receipt, TELLERS};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::{OnceCell, watch};

struct Teller {
    node: Node,
    accounts: Table<u64, Account>,
    receipts: Table<u64, Receipt>,
    log: Table<u64, (Token, u32)>,
    lock: watch::Sender<Option<Lock>>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, file, peers @ ..] = &args[..] else { return Err("arguments are missing".into()) };
    let builder = Node::builder(name).cookie("tellers").listen("127.0.0.1:0").port_mapper(None);
    let mut builder =
        builder.full_mesh(false).tables(TablesConfig::voters(TELLERS).stored_in(file));
    for (peer, address) in peers.iter().filter_map(|peer| peer.split_once('=')) {
        builder = builder.keep_connected(peer, address);
    }
    let (node, teller) = (builder.start().await?, Arc::new(OnceCell::new()));
    println!("{}", node.address().ok_or("it does not listen")?);
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let ((number, ask), node, teller) =
            (serde_json::from_str(&line)?, node.clone(), Arc::clone(&teller));
        tokio::spawn(async move {
            let opened = teller.get_or_try_init(|| Teller::open(node));
            let answer = match async { opened.await?.answer(number, ask).await }.await {
                Ok(answer) => answer,
                Err(TableError::Unknown(write)) => match write.settle().await {
                    Ok(false) => Answer::Refused("Settled".to_owned()),
                    Ok(true) | Err(_) => Answer::Unknown,
                },
                Err(TableError::Forgotten) => Answer::Unknown,
                Err(error) => Answer::Refused(error.kind().to_owned()),
            };
            println!("{}", serde_json::json!([number, answer]));
        });
    }
    Ok(())
}

impl Teller {
    async fn open(node: Node) -> Result<Self, TableError> {
        let (accounts, receipts) =
            (node.open_table("accounts").await?, node.open_table("receipts").await?);
        let (log, lock) = (node.open_table("log").await?, watch::Sender::default());
        Ok(Self { node, accounts, receipts, log, lock })
    }

    async fn answer(&self, number: u64, ask: Ask) -> Result<Answer, TableError> {
        match ask {
            Ask::Transfer(from, to, amount) => self.transfer(number, from, to, amount).await,
            Ask::Read => {
                let accounts = self.accounts.fresh().await?;
                let all = (0..ACCOUNTS as u64).map(|it| Ok(accounts.get(&it)?.unwrap_or_default()));
                all.collect::<Result<_, _>>().map(Answer::Accounts)
            }
            Ask::Lock => {
                self.lock.send_replace(None);
                let lock = self.node.lock(["log"]).timeout(Duration::from_secs(1)).await?;
                self.lock.send_replace(Some(lock.clone()));
                Ok(Answer::Locked(lock.token()))
            }
            Ask::Sign => self.sign().await,
            Ask::Audit => {
                let receipts = self.receipts.fresh().await?.range(..).collect::<Result<_, _>>()?;
                let log = self.log.range(..)?.map(|row| row.map(|(_, entry)| entry));
                Ok(Answer::Books(receipts, log.collect::<Result<_, _>>()?))
            }
        }
    }

    async fn transfer(
        &self,
        id: u64,
        from: usize,
        to: usize,
        amount: i64,
    ) -> Result<Answer, TableError> {
        let made = self.node.transaction(|tx| {
            let mut add = |account: usize, change| {
                let before = tx.get(&self.accounts, &(account as u64))?.unwrap_or_default();
                let after =
                    Account { version: before.version + 1, balance: before.balance + change };
                tx.put(&self.accounts, &(account as u64), &after)
                    .map(|()| (account, before, change))
            };
            let receipt = [add(from, -amount)?, add(to, amount)?];
            tx.put(&self.receipts, &id, &receipt).map(|()| Answer::Made(receipt))
        });
        made.await
    }

    /// Does not look at `is_held`: it is a holder that was suspended after that look.
    async fn sign(&self) -> Result<Answer, TableError> {
        let lock = self.lock.borrow().clone().ok_or(TableError::LockLost)?;
        let signed = self.node.transaction(|tx| {
            tx.holds(&lock)?;
            let place = tx.get(&self.accounts, &u64::MAX)?.unwrap_or_default().version;
            tx.put(&self.accounts, &u64::MAX, &Account { version: place + 1, balance: 0 })?;
            tx.put(&self.log, &(place as u64), &(lock.token(), std::process::id()))?;
            Ok(Answer::Signed(place, lock.token()))
        });
        signed.await
    }
}
