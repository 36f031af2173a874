//! Which nodes can connect, what others can read, and how soon a silent one is detected.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::nodes::{ConnectError, DownReason, Encryption};
use starlings::pipe::{MemoryNetwork, Pipe as _};
use starlings::prelude::*;
use starlings_fixtures::world::cluster;
use starlings_fixtures::{paused, secs, simulate};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::time::Instant;

// promise: node.peers
#[tokio::test(start_paused = true)]
async fn only_an_admitted_node_with_the_cookie_connects() {
    let network = MemoryNetwork::default();
    let builder = paused::builder(&network, "a").allow_peers(|peer| peer.as_str() != "banned@h");
    let a = builder.start().await.unwrap();
    let stranger = paused::builder(&network, "stranger").cookie("another cookie");
    let stranger = stranger.start().await.unwrap();
    let banned = paused::start(&network, "banned").await;
    let friend = paused::start(&network, "friend").await;

    for node in [&stranger, &banned] {
        let refused = node.connect(a.name(), a.address().as_deref()).await;
        assert!(matches!(refused, Err(ConnectError::HandshakeFailed { .. })), "{refused:?}");
    }
    let refused = a.connect(banned.name(), banned.address().as_deref()).await;
    assert!(matches!(refused, Err(ConnectError::NotAllowed(_))), "{refused:?}");

    a.connect(friend.name(), friend.address().as_deref()).await.unwrap();
    assert_eq!(a.nodes(), [friend.name().clone()]);
}

// promise: node.replaced
#[tokio::test(start_paused = true)]
async fn a_process_that_a_peer_has_replaced_shuts_down() {
    let network = MemoryNetwork::default();
    let peer = paused::start(&network, "peer").await;
    let mut twins = Vec::new();
    for place in ["first", "second"] {
        let builder = paused::builder(&network, "twin").listen(format!("memory:{place}"));
        let twin = builder.start().await.unwrap();
        twin.connect(peer.name(), peer.address().as_deref()).await.unwrap();
        twins.push((twin.spawn::<Safe>(String::new()).await.unwrap(), twin));
    }

    let [(first_safe, first), (second_safe, _)] = &twins[..] else { unreachable!() };
    starlings::until(secs(5), async || !first.is_alive(first_safe.any())).await.unwrap();
    assert!(first.check_working().is_err());
    assert!(second_safe.open().await.is_ok());
}

struct Safe(String);

#[actor(name = "peers.safe")]
impl Safe {
    fn init(secret: String) -> Self {
        Self(secret)
    }

    #[call]
    fn open(&self) -> String {
        self.0.clone()
    }
}

/// Whether a proxy between two nodes with these settings can read what the first sends to the second.
async fn is_readable(settings: [Encryption; 2]) -> bool {
    const SECRET: &str = "the combination of the safe";
    let network = MemoryNetwork::default();
    let a = paused::builder(&network, "a").encryption(settings[0]).start().await.unwrap();
    let b = paused::builder(&network, "b").encryption(settings[1]).spawnable::<Safe>();
    let b = b.start().await.unwrap();

    let (pipe, recording) = (network.pipe("proxy"), Arc::new(Mutex::new(Vec::new())));
    let listener = pipe.listen("memory:proxy").await.unwrap();
    let (target, shared) = (b.address().unwrap(), recording.clone());
    tokio::spawn(async move {
        while let Ok(mut near) = listener.accept().await {
            let (mut far, recording) = (pipe.dial(&target).await.unwrap(), shared.clone());
            tokio::spawn(async move { copy(&mut far.read, &mut near.write).await });
            tokio::spawn(async move {
                let mut bytes = Vec::with_capacity(4096);
                while near.read.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
                    let _ = far.write.write_all(&bytes).await;
                    recording.lock().append(&mut bytes);
                }
            });
        }
    });

    a.connect_to(b.name()).at("memory:proxy").await.unwrap();
    let safe = a.on(b.name()).spawn::<Safe>(SECRET.to_owned()).await.unwrap();
    assert_eq!(safe.open().await.unwrap(), SECRET);
    recording.lock().windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes())
}

// promise: node.encrypted
#[tokio::test(start_paused = true)]
async fn a_proxy_reads_messages_only_if_both_nodes_have_turned_encryption_off() {
    assert!(!is_readable([Encryption::default(); 2]).await);
    assert!(!is_readable([Encryption::On, Encryption::Off]).await);
    assert!(!is_readable([Encryption::Off, Encryption::On]).await);
    assert!(is_readable([Encryption::Off; 2]).await);
}

// promise: node.silent
#[test]
fn with_the_default_settings_a_silent_peer_is_down_after_four_to_six_seconds() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let mut events = a.node_events();

        world.partition(&[&a], &[&b]);
        let silent_since = Instant::now();
        let event = events.recv().await;

        let Ok(NodeEvent::Down { reason, .. }) = event else { panic!("{event:?}") };
        assert_eq!(reason, DownReason::HeartbeatTimeout);
        let waited = silent_since.elapsed();
        assert!((secs(4)..=secs(6)).contains(&waited), "{waited:?}");
    });
}
