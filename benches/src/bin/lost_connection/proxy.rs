//! A TCP proxy that resets its connections on request.

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub struct Proxy {
    resets: watch::Sender<()>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    pub fn start(listener: TcpListener, target: String) -> Self {
        let resets = watch::Sender::new(());
        let signal = resets.clone();
        let accepting = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(forward(near, target.clone(), signal.subscribe()));
            }
        });
        Self { resets, accepting }
    }

    /// Resets both ends of each connection, and discards the bytes that have not been forwarded yet.
    pub fn reset(&self) {
        self.resets.send_replace(());
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn forward(
    mut near: TcpStream,
    target: String,
    mut resets: watch::Receiver<()>,
) -> std::io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    for stream in [&near, &far] {
        stream.set_nodelay(true)?;
        stream.set_zero_linger()?;
    }

    tokio::select! {
        biased;
        _ = resets.changed() => Ok(()),
        copied = copy_bidirectional(&mut near, &mut far) => copied.map(drop),
    }
}
