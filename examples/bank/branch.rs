//! A branch of the bank: a process that is a Raft voter, stores its tables in a file, and makes transfers until it is
//! killed.

use std::path::Path;
use std::process::Stdio;

use starlings::NodeBuilder;
use starlings::prelude::*;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use crate::Outcome;
use crate::ledger::{ACCOUNTS, Ledger, Transfer, VOTERS};

/// The id of a transfer, and whether it was made.
pub(crate) type Answer = (u64, bool);

pub(crate) fn builder(name: &str) -> NodeBuilder {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    builder.port_mapper(None).full_mesh(false)
}

/// Prints the node's name and address, and then the outcome of each transfer. Exits when stdin closes.
pub(crate) async fn serve(name: &str, file: &str, first_id: u64, peers: &[String]) -> Outcome {
    let node = builder(name).tables(TablesConfig::voters(VOTERS).stored_in(file)).start().await?;
    for (peer, address) in peers.iter().filter_map(|peer| peer.split_once('=')) {
        node.connect_to(peer).at(address).await?;
    }
    println!("{name}={}", node.address().ok_or("the node is not listening")?);
    let transfers = async {
        let ledger = Ledger::open(&node).await?;
        for id in first_id..u64::MAX {
            let chance = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            let (from, to) = (chance % ACCOUNTS, chance / ACCOUNTS % ACCOUNTS);
            let made = ledger.transfer(id, &Transfer { from, to, amount: 1 + id % 30 }).await;
            made.inspect(|is_made| println!("{id} {is_made}"));
        }
        Ok(())
    };
    let mut input = tokio::io::stdin();
    tokio::select! {
        failed = transfers => failed,
        _ = input.read_u8() => Ok(()),
    }
}

pub(crate) struct Branch {
    /// `NAME=ADDRESS`.
    pub(crate) seed: String,
    process: Child,
    answers: JoinHandle<Vec<Answer>>,
}

impl Branch {
    /// Starts this program again as a branch. `number` counts the starts, and selects the voter round-robin.
    pub(crate) async fn start(number: usize, folder: &Path, peers: Vec<&str>) -> Outcome<Self> {
        let name = VOTERS.get(number % VOTERS.len()).ok_or("no voters")?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg(name)
            .arg(folder.join(name))
            .arg(((number as u64) << 32).to_string())
            .args(peers);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let seed = lines.next_line().await?.ok_or("the branch did not start")?;
        let answers = tokio::spawn(async move {
            let mut answers = Vec::new();
            while let Ok(Some(line)) = lines.next_line().await {
                let parse = |(id, made): (&str, &str)| id.parse().ok().zip(made.parse().ok());
                answers.extend(line.split_once(' ').and_then(parse));
            }
            answers
        });
        Ok(Self { seed, process, answers })
    }

    /// Kills the process, and returns all the outcomes that it has printed.
    pub(crate) async fn kill(mut self) -> Outcome<Vec<Answer>> {
        if let Some(status) = self.process.try_wait()? {
            return Err(format!("{} exited unexpectedly: {status}", self.seed).into());
        }
        self.process.kill().await?;
        Ok(self.answers.await?)
    }
}
