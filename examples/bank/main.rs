//! A bank on three processes with durable tables. All of them make transfers, and one is killed every second. The total
//! balance never changes, and every reported outcome stays true.
//!
//! `bank 10` runs for 10 seconds instead of 60. `ledger.rs` is the application code; the other files test it.

mod branch;
mod ledger;

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use starlings::{NodeExt as _, tables::TablesConfig, until};

use branch::{Answer, Branch};
use ledger::{ACCOUNTS, DEPOSIT, Ledger, VOTERS};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let seconds = match &args[..] {
        [name, file, id, peers @ ..] => return branch::serve(name, file, id.parse()?, peers).await,
        [] => 60,
        [seconds] => seconds.parse()?,
        _ => return Err("usage: bank [SECONDS]".into()),
    };
    let folder = std::env::temp_dir().join(format!("bank-{}", std::process::id()));
    std::fs::create_dir(&folder)?;
    let outcome = run(seconds, &folder).await;
    std::fs::remove_dir_all(folder)?;
    outcome
}

async fn run(seconds: usize, folder: &Path) -> Outcome {
    // The auditor is not in the list of voters, so it holds a replica but does not vote.
    let tables = TablesConfig::voters(VOTERS).in_memory();
    let auditor = branch::builder("auditor@localhost").tables(tables).start().await?;
    let seed = format!("{}={}", auditor.name(), auditor.address().ok_or("node not listening")?);
    let start = async |number, others: &VecDeque<Branch>| {
        let peers = others.iter().map(|other| &*other.seed).chain([&*seed]);
        Branch::start(number, folder, peers.collect()).await
    };
    let (mut branches, mut answers) = (VecDeque::new(), Vec::new());
    for number in 0..3 {
        branches.push_back(start(number, &branches).await?);
    }
    let ledger = Ledger::open(&auditor).await?;
    ledger.open_accounts().await?;

    for number in 3..3 + seconds {
        tokio::time::sleep(Duration::from_secs(1)).await;
        answers.extend(branches.pop_front().ok_or("no branch")?.kill().await?);
        branches.push_back(start(number, &branches).await?);
        let balances = ledger.balances.range(..)?.map(|row| row.map(|(_, balance)| balance));
        let sum = balances.sum::<Result<u64, _>>()?;
        if sum != ACCOUNTS * DEPOSIT {
            return Err(format!("the sum is {sum}").into());
        }
    }

    // Kill all branches at once and restart them, to check that their files contain every transfer they reported.
    for branch in std::mem::take(&mut branches) {
        answers.extend(branch.kill().await?);
    }
    for number in 3 + seconds..6 + seconds {
        branches.push_back(start(number, &branches).await?);
    }
    until(Duration::from_secs(60), async || ledger.receipts.fresh().await.is_ok()).await?;
    audit(&ledger, &answers)?;
    for branch in branches {
        branch.kill().await?;
    }
    Ok(())
}

fn audit(ledger: &Ledger, answers: &[Answer]) -> Outcome {
    let receipts = ledger.receipts.snapshot()?;
    for (id, is_made) in answers {
        if receipts.get(id)?.is_some() != *is_made {
            return Err(format!("transfer {id} was wrongly reported as {is_made}").into());
        }
    }
    let made = answers.iter().filter(|(_, is_made)| *is_made).count();
    println!("{made} transfers were made and {} refused, all as reported", answers.len() - made);
    if made > 0 { Ok(()) } else { Err("no transfer was made".into()) }
}
