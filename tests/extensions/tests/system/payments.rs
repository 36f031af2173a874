//! A bank of durable accounts, whose clients retry their transfers with an idempotency key.
//!
//! Each account lists the requests that it has paid and received. So the stored states show whether a transfer was lost or doubled.
//! Some transfers are paid by a reminder. Others close the account, which hands its books to the payee; the next message reopens it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;

use crate::Fallible;
use crate::company::Company;
use crate::history::{Action, Answer, History, RequestId};

pub(crate) const ACCOUNTS: u32 = 1000;
const KIND: &str = "payments";

/// With the timeout of each attempt, a client gives up before the cluster's time to recover is over.
const ATTEMPTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Default, Serialize, Deserialize)]
struct Account {
    balance: i64,
    paid: Vec<RequestId>,
    received: Vec<RequestId>,
    /// How many reminders it has. Closing the account would cancel them.
    orders_count: u32,
}

/// The value of a reminder.
#[derive(Serialize, Deserialize)]
struct Order {
    id: RequestId,
    to: Ref<Account>,
    amount: i64,
}

#[actor(name = "company.account", durable = Strict)]
impl Account {
    #[call]
    fn pay(&mut self, id: RequestId, to: Ref<Self>, amount: i64, cx: &mut Cx<Self>) {
        self.balance -= amount;
        self.paid.push(id);
        cx.send(&to).receive(id, amount);
    }

    #[call]
    fn pay_later(&mut self, id: RequestId, to: Ref<Self>, amount: i64, cx: &mut Cx<Self>) {
        self.orders_count += 1;
        let delay = Duration::from_secs(id as u64 % 5);
        cx.enqueue(cx.remind(&id.to_string(), delay, &Order { id, to, amount }));
    }

    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) {
        let Order { id, to, amount } = reminder.read().unwrap();
        self.orders_count -= 1;
        self.pay(id, to.bind(cx.node()), amount, cx);
    }

    #[call]
    fn pay_and_close(&mut self, id: RequestId, to: Ref<Self>, amount: i64, cx: &mut Cx<Self>) {
        self.pay(id, to.clone(), amount, cx);
        if self.orders_count > 0 {
            return;
        }

        cx.send(&to).inherit(std::mem::take(self));
        cx.clear_state();
        if id.is_multiple_of(2) {
            cx.passivate();
        }
    }

    #[cast]
    fn inherit(&mut self, closed: Self) {
        self.balance += closed.balance;
        self.paid.extend(closed.paid);
        self.received.extend(closed.received);
    }

    #[cast]
    fn receive(&mut self, id: RequestId, amount: i64) {
        self.balance += amount;
        self.received.push(id);
    }
}

pub(crate) fn kind(company: &Company) -> ChildSpec {
    Keyed::<Account>::default().shards(32).idle(company.plan.idle).into_child(KIND)
}

/// The simulated database holds no jobs, so accounts have reminders only on the tables.
pub(crate) fn reminders(company: &Company) -> Reminders {
    if company.plan.has_database {
        return Reminders::new();
    }
    Reminders::new().deliver(|account: Ref<Account>, reminder| account.due(reminder))
}

pub(crate) async fn pay(
    node: &Node,
    company: &Company,
    id: RequestId,
    from: u32,
    to: u32,
) -> Answer {
    let [from, to] = [from, to].map(|key| node.keyed::<Account>(KIND).get(key.to_string()));
    for _ in 0..ATTEMPTS {
        let call = match id % 7 {
            0 => from.pay_and_close(id, to.clone(), id as i64),
            1..=3 if !company.plan.has_database => from.pay_later(id, to.clone(), id as i64),
            _ => from.pay(id, to.clone(), id as i64),
        };
        match call.timeout(TIMEOUT).idempotency_key(&id.to_string()).await {
            Ok(()) => return Answer::Done,
            Err(error) => assert!(error.is_retry_safe(), "request {id}: {error}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Answer::Unknown
}

/// Reads only the store, so that it starts no sender.
pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    let node = nodes.iter().find(|it| it.tables().has_replica()).ok_or("no replica is left")?;
    let read = async || -> Fallible<_> {
        let (mut sum, mut paid, mut received) = (0, Vec::new(), Vec::new());
        for (_, account) in
            node.keyed::<Account>(KIND).saved::<Account>().first(.., usize::MAX).await?
        {
            sum += account.balance;
            paid.extend(account.paid);
            received.extend(account.received);
        }
        paid.sort_unstable();
        received.sort_unstable();
        Ok((sum, paid, received))
    };
    // A sender may still be in its longest backoff.
    let has_arrived = async || read().await.is_ok_and(|(_, paid, received)| paid == received);
    let _ = starlings::until(Duration::from_secs(30), has_arrived).await;
    let (sum, paid, received) = read().await?;
    assert_eq!((sum, &paid), (0, &received), "the transfers that were paid and received differ");
    let effective: BTreeSet<_> = paid.iter().copied().collect();
    assert_eq!(effective.len(), paid.len(), "a transfer took effect twice");
    history.check_effects(|action| matches!(action, Action::Pay { .. }), &effective)
}
