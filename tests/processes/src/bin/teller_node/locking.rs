//! One lock, and a counter of signatures that only its holder may increment.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::{Lock, Token};
use starlings_processes::teller::{Answer, Outcome};
use tokio::sync::watch;

use crate::commit::commit;

#[derive(Default)]
pub(crate) struct Locking {
    /// The last grant. It stays here after it is released or lost, so that a client can still try to use it.
    granted: watch::Sender<Option<Lock>>,
}

impl Locking {
    pub(crate) async fn lock(&self, node: &Node) -> Result<Answer, TableError> {
        self.granted.send_replace(None);
        let lock = node.lock(["signatures"]).timeout(Duration::from_secs(1)).await?;
        let token = lock.token();
        self.granted.send_replace(Some(lock));
        Ok(Answer::Locked(token))
    }

    pub(crate) fn is_held(&self, token: Token) -> Result<Answer, TableError> {
        self.grant(token)?.is_held().then_some(Answer::Held).ok_or(TableError::LockLost)
    }

    /// Does not check `is_held`, like a holder that was paused just after that check.
    pub(crate) async fn sign(
        &self,
        node: &Node,
        fence: Option<Token>,
    ) -> Result<Outcome, TableError> {
        let lock = fence.map(|token| self.grant(token)).transpose()?;
        let counter: Table<u64, u64> = node.open_table("signatures").await?;
        let committed = commit(node, |tx| {
            if let Some(lock) = &lock {
                tx.holds(lock)?;
            }
            let previous = tx.get(&counter, &0)?.unwrap_or(0);
            tx.put(&counter, &0, &(previous + 1))?;
            Ok(Answer::Signed { previous })
        });
        committed.await
    }

    pub(crate) async fn unlock(&self, token: Token) -> Result<Answer, TableError> {
        self.grant(token)?.unlock().await.map(|()| Answer::Unlocked)
    }

    fn grant(&self, token: Token) -> Result<Lock, TableError> {
        let granted = self.granted.borrow().clone();
        granted.filter(|lock| lock.token() == token).ok_or(TableError::LockLost)
    }
}
