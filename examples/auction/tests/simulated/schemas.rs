//! Whether this build can run beside the previous one, and read what that one has stored.

use auction::accounts::{ACCOUNTS, Account, TOKENS};
use auction::auction::{Auction, KIND};
use auction::house::House;
use auction::lot::View;
use auction::mail::{MAIL_LOGS, MailLog, QUEUE, Win};
use auction::pairing::{PAIRING, Pairing};
use starlings_testing::Schemas;

/// To accept a change, run this test with `STARLINGS_SCHEMAS=accept`, and commit the file.
#[test]
fn upgrades_are_safe() {
    Schemas::of(&House::runner().into_builder())
        .actor::<Auction>()
        .actor::<MailLog>()
        .actor::<Pairing>()
        .table::<String, u64>(PAIRING)
        .saved::<Pairing>(PAIRING)
        .table::<String, Account>(ACCOUNTS)
        .table::<Vec<u8>, String>(TOKENS)
        .saved::<Auction>(KIND)
        .saved::<MailLog>(MAIL_LOGS)
        .stored::<Win>(QUEUE)
        .stored::<View>("topic of an auction")
        .check("schemas.lock");
}
