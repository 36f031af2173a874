//! One of three nodes that `tests/databases/bank.rs` kills.
//!
//! The command `order N` pays N coins into an account, which then moves money in a way that depends on N. The node retries the order
//! until it can print `paid N` or `declined N`. The command `audit 0` prints `sum N` if no money is on its way.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_processes::trio::{self, Failure};
use tokio::io::{AsyncBufReadExt as _, BufReader};

const ACCOUNTS: u64 = 11;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    balance: u64,
    /// The amounts that reminders will pay.
    promised: BTreeSet<u64>,
}

#[actor(name = "test.bank", durable = Strict)]
impl Account {
    #[call]
    fn order(&mut self, amount: u64, cx: &mut Cx<Self>) -> Result<(), String> {
        let payee = payee(cx.node(), amount);
        match amount % 7 {
            0 | 1 => cx.send(&payee).deposit(amount),
            2 | 3 => {
                self.promised.insert(amount);
                let delay = Duration::from_millis(amount * 37 % 1500);
                cx.enqueue(cx.remind(&amount.to_string(), delay, &amount));
            }
            4 => {
                self.balance += amount;
                if let Some(promised) = self.promised.pop_first() {
                    cx.dequeue(cx.cancel_reminder(&promised.to_string()));
                    self.balance += promised;
                }
            }
            // The next order or deposit opens the account again.
            5 => {
                cx.send(&payee).deposit(amount + self.balance + self.promised.iter().sum::<u64>());
                cx.clear_state();
            }
            _ => {
                self.balance += amount;
                cx.send(&payee).deposit(amount);
                return Err("declined".to_owned());
            }
        }
        Ok(())
    }

    /// It does not check the state, so a reminder that runs twice or after its cancellation creates money.
    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let amount = reminder.read()?;
        self.promised.remove(&amount);
        let payee = payee(cx.node(), amount);
        cx.send(&payee).deposit(amount);
        Ok(())
    }

    #[cast]
    fn deposit(&mut self, amount: u64) {
        self.balance += amount;
    }

    #[call]
    fn settled_balance(&self) -> Option<u64> {
        self.promised.is_empty().then_some(self.balance)
    }
}

fn account(node: &Node, number: u64) -> Ref<Account> {
    node.keyed("accounts").get((number % ACCOUNTS).to_string())
}

fn payee(node: &Node, amount: u64) -> Ref<Account> {
    account(node, amount / ACCOUNTS)
}

async fn order(node: Node, amount: u64) {
    let request_id = amount.to_string();
    loop {
        match account(&node, amount).order(amount).idempotency_key(request_id.as_str()).await {
            Ok(Ok(())) => return println!("paid {amount}"),
            Ok(Err(_)) => return println!("declined {amount}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

async fn settled_sum(node: &Node) -> Option<u64> {
    let mut sum = 0;
    for number in 0..ACCOUNTS {
        sum += account(node, number).settled_balance().await.ok()??;
    }
    Some(sum)
}

/// Reminders send messages, and messages change balances, so this checks them in that order.
async fn audit(node: &Node) -> Option<u64> {
    settled_sum(node).await?;
    let waiting = node.tables().waiting_messages(1, |_| true).await.ok()?;
    if waiting.is_empty() { settled_sum(node).await } else { None }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    let node = trio::start().await?;
    let reminders = Reminders::new().deliver(|account: Ref<Account>, due| account.due(due));
    Supervisor::one_for_one()
        .child(reminders.into_child())
        .child(Keyed::<Account>::default().into_child("accounts"))
        .start(&node)
        .await?;

    let mut commands = BufReader::new(tokio::io::stdin()).lines();
    while let Some(command) = commands.next_line().await? {
        if let Some(amount) = command.strip_prefix("order ") {
            tokio::spawn(order(node.clone(), amount.parse()?));
        } else if let Some(sum) = audit(&node).await {
            println!("sum {sum}");
        }
    }
    Ok(())
}
