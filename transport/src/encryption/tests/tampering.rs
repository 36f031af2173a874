//! A relay that changes the records of an established session.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::testing::Event;
use crate::transport::Recovery;

/// Only the records of the test's messages are this long.
const MESSAGE_BYTES: usize = 3000;

type Change = fn(&mut Vec<u8>);

/// Copies what the dialler sends, and changes the third message that passes any connection.
async fn tamper(
    mut from: Box<dyn ReadHalf>,
    mut to: Box<dyn WriteHalf>,
    change: Change,
    messages: Arc<AtomicUsize>,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(4 * MESSAGE_BYTES);
    while from.read_buf(&mut bytes).await? > 0 {
        if bytes.len() >= MESSAGE_BYTES && messages.fetch_add(1, Ordering::Relaxed) == 2 {
            change(&mut bytes);
        }
        to.write_all(&bytes).await?;
        to.flush().await?;
        bytes.clear();
    }
    to.shutdown().await
}

async fn loses_nothing(change: Change) {
    let net = Net::memory();
    let resumes =
        |config: &mut TransportConfig, _: &mut _| config.recovery = Some(Recovery::Resume);
    let a = Node::start_as(&net, "a", 1, resumes).await;
    let b = Node::start_as(&net, "b", 1, resumes).await;

    let (pipe, messages) = (net.pipe("relay"), Arc::<AtomicUsize>::default());
    let (listener, address) = (pipe.listen("memory:relay").await.unwrap(), b.address.clone());
    tokio::spawn(async move {
        while let Ok(near) = listener.accept().await {
            let far = pipe.dial(&address).await.unwrap();
            let forth = tamper(near.read, far.write, change, messages.clone());
            let back = async move { copy(far.read, near.write, &Seen::default()).await };
            tokio::spawn(async { tokio::try_join!(forth, back) });
        }
    });
    a.connect_at(b.id(), "memory:relay").await.unwrap();

    let mut expected = vec![Event::Up(a.instance())];
    for number in 0..5 {
        a.send(&b, &[number; MESSAGE_BYTES]).unwrap();
        expected.push(Event::Delivered(a.id(), vec![number; MESSAGE_BYTES]));
        b.sees("the message", |events| events.len() >= expected.len()).await;
    }
    assert_eq!(b.events(), expected);
    assert_eq!(a.hub.recovery_stats().resumptions, 1);
}

// promise: node.encrypted
#[tokio::test(start_paused = true)]
async fn altered_truncated_or_replayed_record_only_breaks_the_connection() {
    loses_nothing(|record| record[100] ^= 1).await;
    loses_nothing(|record| record.truncate(record.len() - 1)).await;
    loses_nothing(|record| record.extend_from_within(..)).await;
    loses_nothing(Vec::clear).await;
}
