//! Starts voters that store their tables in files, each in its own process.

use std::path::Path;
use std::process::Command;

use starlings::NodeBuilder;
use starlings::prelude::*;

use super::PATIENCE;
use super::remote::builder;
use super::tables::VOTERS;
use crate::child::{self, Server};
use crate::folder::Folder;

/// Tells a voter's process the folder of its file.
const FOLDER_VARIABLE: &str = "STARLINGS_BENCH_TABLES_FOLDER";

/// Gives a voter its file, if this process was started for a measurement with files.
pub fn configure(name: &str, builder: NodeBuilder) -> NodeBuilder {
    match std::env::var_os(FOLDER_VARIABLE) {
        Some(folder) => builder.tables(config(name, folder.as_ref())),
        None => builder,
    }
}

/// A voter's file has the name of its node.
pub fn config(name: &str, folder: &Path) -> TablesConfig {
    TablesConfig::voters(VOTERS).stored_in(folder.join(name))
}

/// Starts a node in a new process. If the node is a voter, its file is in `folder`.
pub fn start_server(name: &str, folder: &Path) -> child::Result<Server> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["serve", "starlings", name]);
    Server::start(command.env(FOLDER_VARIABLE, folder))
}

/// Starts three voters, and runs `work` on the third, which is in this process.
pub fn with_voters<T, F>(work: impl FnOnce(Node) -> F + Send + 'static) -> child::Result<T>
where
    T: Send + 'static,
    F: Future<Output = child::Result<T>> + Send + 'static,
{
    let [first, second, own] = VOTERS;
    let folder = Folder::create()?;
    let servers = [
        start_server(first, folder.path())?,
        start_server(second, folder.path())?,
    ];
    let builder = builder(own).tables(config(own, folder.path()));
    child::run(async move {
        let node = builder.start().await?;
        for (name, server) in VOTERS.iter().zip(&servers) {
            node.connect_to(name).at(server.address()).await?;
        }
        tokio::time::timeout(PATIENCE, node.tables().all_voters_ready()).await??;
        work(node.clone()).await
    })
}
