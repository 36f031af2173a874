//! A man in the middle who has a certificate from the cluster's CA, but not the cookie.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starlings::nodes::NodeExt as _;
use starlings::pipe::{Binding, Connection, Pipe, QuicPipe, TlsPipe};
use starlings_transport::internal::tests::wire::Refusal;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::task::JoinSet;

use super::{Authority, assert_told, builder, connect_and_work_at};

const ANY: &str = "127.0.0.1:0";

/// Terminates each incoming secure channel and opens a new one to the target, so it sees the plaintext that it forwards.
struct Relay {
    address: String,
    passes: Arc<AtomicU64>,
    _tasks: JoinSet<()>,
}

impl Relay {
    async fn to(address: String, pipe: Arc<dyn Pipe>) -> Self {
        let (listener, passes) = (pipe.listen(ANY).await.unwrap(), Arc::new(AtomicU64::new(0)));
        let (local, count, mut tasks) = (listener.local_address(), passes.clone(), JoinSet::new());
        tasks.spawn(async move {
            let mut passing = JoinSet::new();
            loop {
                let near = listener.accept().await.unwrap();
                let far = pipe.dial(&address).await.unwrap();
                count.fetch_add(1, Ordering::Relaxed);
                passing.spawn(pass(near, far));
            }
        });
        Self { address: local, passes, _tasks: tasks }
    }
}

async fn pass(near: Connection, far: Connection) {
    tokio::join!(pass_on(near.read, far.write), pass_on(far.read, near.write));
}

async fn pass_on(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let _ = tokio::io::copy(&mut from, &mut to).await;
    let _ = to.shutdown().await;
}

/// Makes the transport for the node with this name.
type PipeOf<'a> = dyn Fn(&str) -> Arc<dyn Pipe> + 'a;

/// Goal: a relay that terminates TLS or QUIC with a certificate that both nodes accept cannot forward their handshake,
/// unless one node speaks an earlier protocol version without channel binding.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn somebody_in_between_cannot_pass_the_handshake_on() {
    let authority = Authority::new();
    let pipes: [&PipeOf<'_>; 2] = [
        &|name| Arc::new(TlsPipe::new(authority.credentials(name).bind(Binding::Address))),
        &|name| Arc::new(QuicPipe::new(authority.credentials(name).bind(Binding::Authority))),
    ];
    for pipe in pipes {
        let b = builder("b@localhost", pipe("b@localhost")).listen(ANY);
        let b = b.start().await.unwrap();
        let a = builder("a@localhost", pipe("a@localhost"));
        let a = a.start().await.unwrap();
        let relay = Relay::to(b.address().unwrap(), pipe("relay@localhost")).await;
        let connected = a.connect(b.name(), Some(&relay.address)).await;
        // The relay forwards the reason for the refusal like any other data.
        assert_told(&connected, &Refusal::WrongCookie);
        assert!(a.nodes().is_empty() && b.nodes().is_empty());
        assert_eq!(relay.passes.load(Ordering::Relaxed), 1);
        // Without the relay, the nodes connect.
        connect_and_work_at(&a, &b, &b.address().unwrap()).await;
        a.shutdown().await;
        b.shutdown().await;
    }
}
