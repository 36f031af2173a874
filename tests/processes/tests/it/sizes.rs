//! Messages between nodes at and above the size limit. The sender gets a typed error, and nothing else is affected. The
//! messages are compressed in transit.

use std::pin::pin;
use std::task::{Context, Waker};

use serde_bytes::ByteBuf;
use starlings::RunError;
use starlings::actors::{CallError, CastError};
use starlings::nodes::Compress;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings_fixtures::{DEADLINE, tcp};

/// The size of the largest envelope that a node accepts from a peer.
const ENVELOPE_BYTES_MAX: usize = 128 << 20;

struct Store(usize);

#[actor(name = "it.sizes.store")]
impl Store {
    fn init(first: ByteBuf) -> Self {
        Self(first.len())
    }

    #[cast]
    fn put(&mut self, bytes: ByteBuf) {
        self.0 += bytes.len();
    }

    #[call]
    fn swap(&mut self, bytes: ByteBuf, wanted: usize) -> ByteBuf {
        self.0 += bytes.len();
        zeros(wanted)
    }

    #[call]
    fn held(&self) -> usize {
        self.0
    }
}

#[remote(name = "it.sizes.zeros")]
fn remote_zeros(wanted: usize) -> ByteBuf {
    zeros(wanted)
}

fn zeros(bytes: usize) -> ByteBuf {
    ByteBuf::from(vec![0; bytes])
}

async fn node(name: &str, compress: Compress) -> Node {
    tcp::builder(name)
        .spawnable::<Store>()
        .compress(compress)
        .function(remote_zeros)
        .start()
        .await
        .unwrap()
}

// promise: message.size: A message of up to 128 MiB arrives whole. A larger one is rejected at the sender.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_too_large_for_another_node_is_a_typed_error_of_its_sender() {
    let (a, b) = (
        node("a@localhost", Compress::above(1000)).await,
        node("b@localhost", Compress::above(1000)).await,
    );
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    let store = a.on(b.name()).spawn::<Store>(zeros(70_000)).await.unwrap();
    store.put(zeros(500)).unwrap();
    assert_eq!(store.swap(zeros(100 << 20), 1).timeout(DEADLINE).await, Ok(zeros(1)));
    let is_too_large = |bytes: usize, bytes_max: usize| {
        bytes_max == ENVELOPE_BYTES_MAX && (1..64).contains(&(bytes - ENVELOPE_BYTES_MAX))
    };
    match store.put(zeros(ENVELOPE_BYTES_MAX)) {
        Err(CastError::TooLarge { bytes, bytes_max }) if is_too_large(bytes, bytes_max) => {}
        other => panic!("a cast: {other:?}"),
    }
    match store.swap(zeros(ENVELOPE_BYTES_MAX), 0).await {
        Err(CallError::TooLarge { bytes, bytes_max }) if is_too_large(bytes, bytes_max) => {}
        other => panic!("a call: {other:?}"),
    }
    match store.swap(zeros(1), ENVELOPE_BYTES_MAX).timeout(DEADLINE).await {
        Err(CallError::BadMessage(why)) if why.starts_with("cannot send the reply") => {}
        other => panic!("a reply: {other:?}"),
    }
    match a.on(b.name()).spawn::<Store>(zeros(ENVELOPE_BYTES_MAX)).await {
        Err(SpawnError::BadArguments(_)) => {}
        other => panic!("a spawn: {other:?}"),
    }
    match a.on(b.name()).run(remote_zeros, ENVELOPE_BYTES_MAX).timeout(DEADLINE).await {
        Err(RunError::BadOutput(_)) => {}
        other => panic!("a remote function call: {:?}", other.map(|bytes| bytes.len())),
    }
    // Only the call with the large reply was executed, and the session is still the same.
    assert_eq!(store.held().await, Ok(70_000 + 500 + (100 << 20) + 1));
    let long = store.swap(zeros(300_000), 300_000).await.map(|bytes| bytes.len());
    assert_eq!(long, Ok(300_000));
}

/// A large reply arrives intact, and is discarded if its caller gives up while it is in transit.
/// Source: `dist_frag_alias` and `dist_frag_unaliased` in OTP's `process_SUITE`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_answer_is_whole_or_unseen() {
    const LONG: usize = 20 << 20;
    let (a, b) = (
        node("a@localhost", Compress::default()).await,
        node("b@localhost", Compress::default()).await,
    );
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    let store = a.on(b.name()).spawn::<Store>(zeros(0)).await.unwrap();
    let mut caught = 0;
    for round in 1..=20 {
        let mut late = pin!(store.swap(zeros(0), LONG).timeout(DEADLINE).send());
        // The large reply gets further in each round, while the replies to other calls overtake it.
        for _ in 1..round {
            let small = a.on(b.name()).run(remote_zeros, 1).timeout(DEADLINE).await;
            assert_eq!(small, Ok(zeros(1)));
        }
        let poll = late.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        caught += u32::from(poll.is_pending());
        late.set(store.swap(zeros(0), round).timeout(DEADLINE).send());
        assert_eq!(late.await, Ok(zeros(round)));
    }
    assert!(caught > 1, "too few large replies were in transit when their caller gave up");
    assert_eq!(store.swap(zeros(0), LONG).timeout(DEADLINE).await, Ok(zeros(LONG)));
}
