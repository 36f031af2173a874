//! The processes of `large-tables`, and the node that directs them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use starlings::prelude::*;
use starlings::spawning::RemoteFunction;

use super::functions;
use crate::child::{self, Server};
use crate::subjects::starlings::files::start_server;
use crate::subjects::starlings::remote::builder;
use crate::subjects::starlings::tables::VOTERS;

/// A step that takes longer fails. This leaves room for a slow disk, and for many times the default size.
const STEP_MAX: Duration = Duration::from_mins(30);

/// The processes are killed when this value is dropped.
pub struct Cluster {
    node: Node,
    folder: PathBuf,
    /// By the names of their nodes.
    servers: BTreeMap<&'static str, Server>,
}

impl Cluster {
    pub async fn new(folder: PathBuf) -> child::Result<Self> {
        // A full mesh would keep dialling the old address of a voter that was killed.
        let node = builder("operator@localhost")
            .full_mesh(false)
            .start()
            .await?;
        Ok(Self {
            node,
            folder,
            servers: BTreeMap::new(),
        })
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The folder of the files, as an argument for a remote function.
    pub fn folder(&self) -> child::Result<String> {
        let folder = self
            .folder
            .to_str()
            .ok_or("the program's path must be valid UTF-8")?;
        Ok(folder.to_owned())
    }

    pub fn process_of(&self, name: &str) -> child::Result<u32> {
        let server = self.servers.get(name);
        Ok(server.ok_or_else(|| format!("{name} is not running"))?.id())
    }

    /// Starts a node in a new process, and connects it to the nodes that are running.
    pub async fn start(&mut self, name: &'static str) -> child::Result<()> {
        // This blocks until the node has read its file.
        let server = tokio::task::block_in_place(|| start_server(name, &self.folder))?;
        self.node.connect_to(name).at(server.address()).await?;
        for (peer, running) in &self.servers {
            let args = ((*peer).to_owned(), running.address());
            self.run(name, functions::connect_peer, args).await??;
        }
        self.servers.insert(name, server);
        Ok(())
    }

    /// Kills a node's process with SIGKILL.
    pub fn kill(&mut self, name: &str) -> child::Result<()> {
        let place: NodeId = name.parse()?;
        drop(self.servers.remove(name));
        // Otherwise the next start could find the old session. That session may have ended already.
        let _ = self.node.disconnect(&place);
        Ok(())
    }

    pub fn remove_file(&self, name: &str) -> child::Result<()> {
        Ok(std::fs::remove_file(self.folder.join(name))?)
    }

    pub async fn run<F: RemoteFunction>(
        &self,
        name: &str,
        function: F,
        args: F::Args,
    ) -> child::Result<F::Output> {
        let place: NodeId = name.parse()?;
        let run = self.node.on(&place).run(function, args);
        Ok(run.timeout(STEP_MAX).await?)
    }

    /// Each step asks again, because a leader whose disk is slow steps down.
    pub async fn leader_and_follower(&self) -> child::Result<(&'static str, &'static str)> {
        let leader = self.run(VOTERS[0], functions::find_leader, ()).await??;
        let index = VOTERS.iter().position(|name| *name == leader.as_str());
        let index = index.ok_or("the leader is not on the list of voters")?;
        Ok((VOTERS[index], VOTERS[(index + 1) % VOTERS.len()]))
    }
}
