//! A TCP proxy that resets its connections on request.

use std::io;
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, JoinSet};

pub struct Proxy {
    connections: Arc<Mutex<JoinSet<io::Result<()>>>>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    pub fn start(listener: TcpListener, target: String) -> Self {
        let connections = Arc::new(Mutex::new(JoinSet::new()));
        let accepted = Arc::clone(&connections);
        let accepting = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                accepted.lock().await.spawn(forward(near, target.clone()));
            }
        });
        Self {
            connections,
            accepting,
        }
    }

    /// Resets both ends of each connection, and discards the bytes that have not been forwarded yet.
    pub async fn reset(&self) {
        self.connections.lock().await.shutdown().await;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn forward(mut near: TcpStream, target: String) -> io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    for stream in [&near, &far] {
        stream.set_nodelay(true)?;
        stream.set_zero_linger()?;
    }

    tokio::io::copy_bidirectional(&mut near, &mut far).await?;
    Ok(())
}
