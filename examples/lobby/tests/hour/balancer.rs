//! Connects clients to the nodes that are up, over pipes in memory.

use std::cell::RefCell;
use std::rc::Rc;

use starlings::prelude::*;
use starlings_testing::World;
use tokio::io::{DuplexStream, duplex};
use tokio::sync::mpsc;

#[derive(Clone, Default)]
pub struct Balancer(Rc<RefCell<Vec<Backend>>>);

struct Backend {
    node: NodeId,
    pipes: mpsc::Sender<DuplexStream>,
}

struct Listener(mpsc::Receiver<DuplexStream>);

impl Balancer {
    pub fn add(&self, world: &World, node: &Node) {
        let (pipes, accepted) = mpsc::channel(64);
        self.0.borrow_mut().push(Backend { node: node.name().clone(), pipes });
        let server = axum::serve(Listener(accepted), crate::web::routes(node.clone()));
        world.spawn(server.into_future());
    }

    pub fn remove(&self, node: &Node) {
        self.0.borrow_mut().retain(|backend| backend.node != *node.name());
    }

    pub fn connect(&self, world: &World) -> DuplexStream {
        let (client, server) = duplex(1 << 16);
        let backends = self.0.borrow();
        backends[world.random(0..backends.len())].pipes.try_send(server).unwrap();
        client
    }
}

impl axum::serve::Listener for Listener {
    type Io = DuplexStream;
    type Addr = ();

    async fn accept(&mut self) -> (DuplexStream, ()) {
        match self.0.recv().await {
            Some(pipe) => (pipe, ()),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<()> {
        Ok(())
    }
}
