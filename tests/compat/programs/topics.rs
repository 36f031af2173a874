//! The API of `starlings-pubsub` in 0.1.3, with `cx.stream`, `Recipient` and `wait`.

use std::time::Duration;

use starlings::actors::Recipient;
use starlings::prelude::*;
use starlings::until;
use starlings_pubsub::prelude::*;
use starlings_pubsub::{
    EVENT_BYTES_MAX, EntryId, META_BYTES_MAX, NAME_BYTES_MAX, PresenceChanges, PresenceDiff,
    PresenceEntry, PresenceList, Subscription, Tracked,
};

struct Total(u64);

#[actor]
impl Total {
    fn init(events: Subscription<u64>, cx: &mut Cx<Self>) -> Self {
        cx.stream(events);
        Self(0)
    }
    #[info]
    fn heard(&mut self, event: TopicEvent<u64>) {
        match event {
            TopicEvent::Published(amount) => self.0 += *amount,
            TopicEvent::Missed(gap @ (Gap::Slow(_) | Gap::Overloaded(_) | Gap::BadEvent)) => {
                panic!("{:?} events were missed", gap.count())
            }
            TopicEvent::Missed(gap) => panic!("{gap}"),
        }
    }
    #[cast]
    fn add(&mut self, amount: u64) {
        self.0 += amount;
    }
    /// The name is free for actors, although `Recipient` exists.
    #[call]
    fn recipient(&self) -> u64 {
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("topics@localhost").start().await?;
    let topic: Topic<u64> = node.topic("sales")?;
    let mut events = topic.subscribe()?;
    events.ready().await;
    let total = node.spawn::<Total>(topic.subscribe()?).await?;
    topic.publish(40)?;
    assert_eq!(events.next().await, Some(TopicEvent::Published(40.into())));
    assert!(matches!(node.topic::<u8>(topic.name()), Err(TopicError::WrongType { .. })));
    const { assert!(NAME_BYTES_MAX < META_BYTES_MAX && META_BYTES_MAX < EVENT_BYTES_MAX) };

    let recipient = Recipient::new(&total, |amount| TotalMessage::Add { amount });
    recipient.cast(2)?;
    assert_eq!(recipient.pid(), total.any());
    until(Duration::from_secs(10), async || total.recipient().await == Ok(42)).await?;
    assert_eq!(tokio::task::spawn_blocking(move || total.recipient().wait()).await??, 42);

    let room: Presence<bool> = node.presence("room")?;
    assert!(room.ready().await);
    let ada: Tracked<bool> = room.track("ada", &false)?;
    let mut changes: PresenceChanges<bool> = room.changes()?;
    assert!(matches!(changes.next().await, Some(PresenceEvent::Snapshot(all)) if all.len() == 1));
    ada.update(&true)?;
    let Some(PresenceEvent::Diff(PresenceDiff { joined, updated, left })) = changes.next().await
    else {
        return Err("no diff".into());
    };
    assert!(joined.is_empty() && left.is_empty() && updated.iter().len() == 1);
    let list: PresenceList<bool> = room.list();
    let entry: PresenceEntry<'_, bool> = list.get("ada").next().ok_or("no entry")?;
    let _: &EntryId = entry.id();
    assert_eq!((entry.key(), entry.node(), entry.meta()?), ("ada", node.name(), true));
    node.shutdown().await;
    Ok(())
}
