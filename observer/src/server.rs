//! Accepts connections, and answers one request on each.
//!
//! When there are too many, the oldest is closed. So slow readers cost a bounded amount, and keep out no probe.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::routes::Site;

/// Connections that are open at once. Count. A browser opens six, and a process often has 1,024 files in all.
const CONNECTIONS_MAX: usize = 128;

/// How long a connection may take for its request and the answer. 10 s: the default timeout of a scrape.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(10);

/// Longest head of a request. Bytes. Browsers send the cookies of all programs on `localhost`.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// The pause after the system has refused to accept, as it does without free files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn drive(listener: TcpListener, site: &Arc<Site>) {
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let (stream, caller) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "the observer cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        open.retain(|task| !task.is_finished());
        if open.len() >= CONNECTIONS_MAX {
            open.pop_front().inspect(|oldest| oldest.abort());
        }
        open.push_back(tokio::spawn(serve(stream, caller.ip(), Arc::clone(site))));
        // The new connection is read, and the oldest one closed, before the next is taken.
        tokio::task::yield_now().await;
    }
}

async fn serve(stream: TcpStream, caller: IpAddr, site: Arc<Site>) {
    let site = &site;
    let answer = service_fn(move |request: hyper::Request<_>| async move {
        Ok::<_, Infallible>(site.answer(caller, &request.into_parts().0).await)
    });
    let mut http = http1::Builder::new();
    // `nc` and scripts close their half when they have written.
    http.keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES_MAX);
    let served = http.serve_connection(TokioIo::new(stream), answer);
    if let Ok(Err(error)) = tokio::time::timeout(CONNECTION_TIME_MAX, served).await {
        tracing::debug!(%caller, %error, "a request to the observer failed");
    }
}
