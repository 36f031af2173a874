//! A TCP relay that plays the faults of a [`Link`].

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use crate::Link;

/// Listens on the loopback interface, and passes its connections on to a server, until it is dropped.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    link: watch::Sender<Link>,
    task: AbortHandle,
}

impl Relay {
    /// Starts a relay whose link is open.
    ///
    /// # Errors
    /// Fails if it cannot listen.
    pub async fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (link, links) = watch::channel(Link::Open);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                if matches!(*links.borrow(), Link::Open | Link::Stalled) {
                    connections.spawn(relay(client, server, links.clone()));
                }
            }
        });
        Ok(Self { address, link, task: task.abort_handle() })
    }

    /// The address to connect to.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the state of the link.
    pub fn set(&self, link: Link) {
        self.link.send_replace(link);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn relay(
    mut client: TcpStream,
    server: SocketAddr,
    mut links: watch::Receiver<Link>,
) -> Option<()> {
    let can_stall = *links.borrow() == Link::Open;
    let mut server = TcpStream::connect(server).await.ok()?;
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true)).ok()?;
    let (mut request, mut reply) = (vec![0; 16 << 10], vec![0; 16 << 10]);
    loop {
        tokio::select! {
            bytes = client.read(&mut request) => {
                let bytes = request.get(..bytes.ok().filter(|count| *count > 0)?)?;
                links.wait_for(|link| !can_stall || *link != Link::Stalled).await.ok().filter(|link| **link != Link::Cut)?;
                server.write_all(bytes).await.ok()?;
            }
            bytes = server.read(&mut reply) => {
                let bytes = reply.get(..bytes.ok().filter(|count| *count > 0)?)?;
                // A later reply must not be taken for the one that was dropped.
                if *links.borrow() == Link::DropsReplies {
                    links.wait_for(|link| *link != Link::DropsReplies).await.ok()?;
                    return None;
                }
                client.write_all(bytes).await.ok()?;
            }
            () = async { drop(links.wait_for(|link| *link == Link::Cut).await) } => return None,
        }
    }
}
