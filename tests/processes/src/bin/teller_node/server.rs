//! Starts the node, and passes each request to the workload that it belongs to.

use std::error::Error;
use std::sync::Arc;

use starlings::internal::shell::keep_connected;
use starlings::prelude::*;
use starlings_processes::teller::{Answer, Ask, Outcome, Request, Response, TELLERS};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::OnceCell;

use crate::ledger;
use crate::lists::Lists;
use crate::locking::Locking;

struct Server {
    node: Node,
    /// Opened by the first request that finds a quorum, since a watch needs an up-to-date replica.
    lists: OnceCell<Lists>,
    locking: Locking,
}

#[tokio::main(worker_threads = 2)]
pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let node = start().await?;
    println!("{}", node.address().ok_or("the node does not listen")?);
    let server = Server { node: node.clone(), lists: OnceCell::new(), locking: Locking::default() };
    let shutdown = async {
        terminate.recv().await;
        node.shutdown().await;
    };
    // Requests are served during the shutdown too.
    tokio::select! {
        result = Arc::new(server).serve() => result,
        // Returning would wait for the thread that is blocked on standard input.
        () = shutdown => std::process::exit(0),
    }
}

async fn start() -> Result<Node, Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, file, peer, address] = &args[..] else {
        return Err("usage: teller-node NAME FILE PEER ADDRESS".into());
    };
    let mut builder = Node::builder(name)
        .cookie("the cookie of the tellers")
        .listen("127.0.0.1:0")
        .port_mapper(None)
        .full_mesh(false)
        .keep_connected(peer, address)
        .tables(TablesConfig::voters(TELLERS).stored_in(file));
    if std::env::var_os("TELLER_POSITIONAL").is_some() {
        builder = builder.positional_values();
    }
    let node = builder.start().await?;
    Supervisor::one_for_one().child(ledger::child()).start(&node).await?;
    Ok(node)
}

fn answer_of<T>(outcome: Result<T, impl Error>) -> Answer {
    outcome.map_or_else(|error| Answer::Refused(error.to_string()), |_| Answer::Done)
}

impl Server {
    async fn serve(self: Arc<Self>) -> Result<(), Box<dyn Error>> {
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        while let Some(line) = lines.next_line().await? {
            let Request { number, ask } = serde_json::from_str(&line)?;
            let server = Arc::clone(&self);
            tokio::spawn(async move {
                let refuse = |error: TableError| Answer::Refused(error.kind().to_owned()).into();
                let outcome = server.handle(number, ask).await.unwrap_or_else(refuse);
                println!("{}", serde_json::json!(Response { number, outcome }));
            });
        }
        Ok(())
    }

    /// An error means that the request had no effect.
    async fn handle(&self, number: i64, ask: Ask) -> Result<Outcome, TableError> {
        let Self { node, locking, .. } = self;
        let answer = match ask {
            Ask::Transact(steps) => return self.lists().await?.transact(&steps).await,
            Ask::Read { source, keys } => self.lists().await?.read(source, keys, number).await?,
            Ask::Audit => self.lists().await?.audit().await?,
            Ask::Enter { key, element } => ledger::enter(node, key, element).await,
            Ask::Lock => locking.lock(node).await?,
            Ask::IsHeld(token) => locking.is_held(token)?,
            Ask::Sign(token) => return locking.sign(node, Some(token)).await,
            Ask::SignUnfenced(_) => return locking.sign(node, None).await,
            Ask::Unlock(token) => locking.unlock(token).await?,
            Ask::Rewrite => crate::conversion::rewrite(node).await?,
            Ask::Census => crate::conversion::census(node).await?,
            Ask::SetVoters(list) => node.tables().set_voters(list).await.map(|()| Answer::Done)?,
            Ask::Forget(name) => {
                let gone = name.parse().map_err(|_| TableError::BadName)?;
                answer_of(node.forget_node(&gone).await)
            }
            Ask::KeepConnected { peer, address } => {
                let peer = peer.parse().map_err(|_| TableError::BadName)?;
                answer_of(keep_connected(node, peer, &address))
            }
            Ask::Inspect => {
                let leader = node.tables().voters().leader;
                Answer::Status { leader: leader.map(|leader| leader.to_string()) }
            }
        };
        Ok(answer.into())
    }

    async fn lists(&self) -> Result<&Lists, TableError> {
        self.lists.get_or_try_init(|| Lists::open(&self.node)).await
    }
}
