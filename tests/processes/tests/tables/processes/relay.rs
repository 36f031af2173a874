//! TCP relays between the three nodes, which can delay or cut each direction of each link.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;

use super::tellers::ALL;

/// What happens to the bytes from one node to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Link {
    #[default]
    Open,
    /// They are held back until the link is open again.
    Silent,
    /// Their connection is closed.
    Cut,
}

/// The state of all links, by sender and receiver.
#[derive(Clone, Default)]
pub(super) struct Links(watch::Sender<[[Link; 3]; 3]>);

impl Links {
    /// Applies `link` to the senders and receivers that `is_affected` selects, and opens all other links.
    pub(super) fn set(&self, link: Link, is_affected: impl Fn(usize, usize) -> bool) {
        let state = |from, to| if is_affected(from, to) { link } else { Link::Open };
        self.0.send_replace(ALL.map(|from| ALL.map(|to| state(from, to))));
    }

    pub(super) fn isolate(&self, node: usize, link: Link) {
        self.set(link, |from, to| from == node || to == node);
    }

    pub(super) fn heal(&self) {
        self.0.send_replace(Default::default());
    }

    /// Relays a connection of the node `from` to the node `to`, which listens at `address`, until either side closes it.
    pub(super) async fn relay(
        self,
        mut dialler: TcpStream,
        from: usize,
        to: usize,
        address: String,
    ) -> Option<()> {
        let mut dialled = TcpStream::connect(address).await.ok()?;
        dialler.set_nodelay(true).and_then(|()| dialled.set_nodelay(true)).ok()?;
        let (dialler_reader, dialler_writer) = dialler.split();
        let (dialled_reader, dialled_writer) = dialled.split();
        tokio::select! {
            end = self.carry(dialler_reader, dialled_writer, from, to) => end,
            end = self.carry(dialled_reader, dialler_writer, to, from) => end,
        }
    }

    async fn carry(
        &self,
        mut reader: ReadHalf<'_>,
        mut writer: WriteHalf<'_>,
        from: usize,
        to: usize,
    ) -> Option<()> {
        let mut links = self.0.subscribe();
        let mut buffer = vec![0; 16 << 10];
        loop {
            let bytes = reader.read(&mut buffer).await.ok()?;
            let link =
                links.wait_for(|links| links[from][to] != Link::Silent).await.ok()?[from][to];
            if bytes == 0 || link == Link::Cut {
                return None;
            }
            writer.write_all(&buffer[..bytes]).await.ok()?;
        }
    }
}
