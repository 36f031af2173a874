//! The job that mails a winner, and the mail logs that take the place of a mail provider.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::prelude::*;

use crate::accounts::Accounts;
use crate::error::Error;
use crate::lot::Bid;

pub const QUEUE: &str = "mail";
pub const MAIL_LOGS: &str = "mail_logs";
/// A mail log drops its oldest mail beyond this number.
const MAILS_KEPT: usize = 500;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Win {
    pub auction: String,
    pub title: String,
    pub bid: Bid,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Mail {
    pub idempotency_key: String,
    pub to: String,
    pub text: String,
}

/// A job runs at least once. All its attempts have the same id, by which the mail log recognizes a repeated mail.
#[remote(name = "auction.mail_winner")]
pub async fn mail_winner(job: Job, win: Win, node: &Node) -> Result<(), String> {
    send(node, job.id(), win).await.map_err(|error| error.to_string())
}

async fn send(node: &Node, job: JobId, win: Win) -> Result<(), Error> {
    let Win { auction, title, bid } = win;
    let mail = Mail {
        idempotency_key: job.to_string(),
        to: Accounts::open(node).await?.email(&bid.bidder).await?,
        text: format!("You have won {title} ({auction}) for €{}.", bid.amount),
    };
    Ok(node.keyed::<MailLog>(MAIL_LOGS).get(&bid.bidder).deliver(mail).await?)
}

/// The mail that was sent to one account, newest first.
#[derive(Default, Serialize, Deserialize)]
pub struct MailLog(Vec<Mail>);

#[actor(name = "auction.mail_log", durable = Strict)]
impl MailLog {
    /// Looks for the key in the state, because a job may be retried long after `idempotency_secs` have passed.
    #[call]
    fn deliver(&mut self, mail: Mail) {
        if self.0.iter().all(|known| known.idempotency_key != mail.idempotency_key) {
            self.0.insert(0, mail);
            self.0.truncate(MAILS_KEPT);
        }
    }

    #[call]
    fn mails(&self) -> Vec<Mail> {
        self.0.clone()
    }
}
