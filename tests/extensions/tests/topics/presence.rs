//! Presence on one node and on several.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings::until;
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, seeds};
use starlings_pubsub::prelude::*;
use starlings_pubsub::{EntryId, PresenceChanges, PresenceList};
use tokio::time::{sleep, timeout};

use super::common::{alone, rows};

/// What a reader knows from snapshots and diffs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct View(BTreeMap<EntryId, u64>);

impl View {
    pub(crate) fn of(list: &PresenceList<u64>) -> Self {
        Self(list.iter().map(|entry| (entry.id().clone(), entry.meta().unwrap())).collect())
    }

    pub(crate) fn apply(&mut self, event: &PresenceEvent<u64>) {
        match event {
            PresenceEvent::Snapshot(list) => *self = Self::of(list),
            PresenceEvent::Diff(diff) => {
                for (id, meta) in Self::of(&diff.joined).0 {
                    assert_eq!(self.0.insert(id, meta), None);
                }
                for (id, meta) in Self::of(&diff.updated).0 {
                    assert!(self.0.insert(id, meta).is_some_and(|before| before != meta));
                }
                for (id, meta) in Self::of(&diff.left).0 {
                    assert_eq!(self.0.remove(&id), Some(meta));
                }
            }
        }
    }

    /// Applies events until none has come for a second, and returns their number.
    async fn follow(&mut self, changes: &mut PresenceChanges<u64>) -> usize {
        let mut count = 0;
        while let Ok(Some(event)) = timeout(Duration::from_secs(1), changes.next()).await {
            self.apply(&event);
            count += 1;
        }
        count
    }
}

// promise: presence.diffs: A snapshot with the later diffs applied equals `list`, once the changes of the last 100 ms
// have been reported.
#[tokio::test(start_paused = true)]
async fn changes_are_merged_and_a_reader_may_start_between_two_diffs() {
    let node = alone().await;
    let room = node.presence::<u64>("room").unwrap();
    let [stays, goes] = ["ada", "bob"].map(|key| room.track(key, &0).unwrap());
    let (mut early, mut view) = (room.changes().unwrap(), View::default());
    assert_eq!(view.follow(&mut early).await, 1);

    let _second_tab = room.track("ada", &1).unwrap();
    drop(room.track("eve", &2).unwrap());
    stays.update(&3).unwrap();
    goes.update(&4).unwrap();
    drop(goes);
    let (mut late, mut late_view) = (room.changes().unwrap(), View::default());
    assert_eq!(late_view.follow(&mut late).await, 2);
    assert_eq!(view.follow(&mut early).await, 1);
    let list = room.list();
    assert_eq!([&view, &late_view], [&View::of(&list); 2]);
    assert_eq!(list.get("ada").map(|it| it.meta().unwrap()).collect::<Vec<_>>(), [3, 1]);
    assert_eq!(list.get("bob").len(), 0);
    assert_eq!(rows(&node, "presence").await, ["room 2 2 2"]);
}

// promise: presence.diffs
#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_a_new_snapshot() {
    let node = alone().await;
    let room = node.presence::<u64>("room").unwrap();
    let (entry, mut changes) = (room.track("ada", &0).unwrap(), room.changes().unwrap());
    let mut view = View::default();
    view.follow(&mut changes).await;
    for number in 1..1100 {
        entry.update(&number).unwrap();
        sleep(Duration::from_millis(150)).await;
    }
    assert_eq!(view.follow(&mut changes).await, 1);
    assert_eq!(view, View::of(&room.list()));
}

/// Source: phoenixframework/phoenix#2238, where reads time out behind one server.
#[test]
fn reading_needs_no_server() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let _entry = b.presence::<u64>("room")?.track("ada", &1)?;
        sleep(Duration::from_secs(1)).await;
        let room = a.presence::<u64>("room")?;
        room.ready().await;
        world.pause(&a);
        assert_eq!(room.list().get("ada").len(), 1);
        world.resume(&a);
        Ok(())
    });
}

/// Source: phoenixframework/phoenix#2306 and #5568, where deployments leave ghosts, and departed nodes accumulate.
// promise: presence.session
#[test]
#[ignore = "slow"]
fn nodes_that_have_left_or_crashed_leave_nothing_behind() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [a, mut b] = world.start(["a", "b"], plain).await?;
        let room = a.presence::<u64>("room")?;
        for round in 0..100 {
            let _entry = b.presence::<u64>("room")?.track("ada", &round)?;
            until(DEADLINE, async || View::of(&room.list()).0.into_values().eq([round])).await?;
            if round % 2 == 0 {
                world.kill(&b);
            } else {
                b.shutdown().await;
            }
            b = world.restart(&b).await?;
        }
        until(DEADLINE, async || rows(&a, "presence").await.is_empty()).await?;
        Ok(())
    });
}

// promise: presence.session
#[test]
fn each_side_of_a_partition_sees_its_own_entries_until_it_heals() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let rooms = [a.presence::<u64>("room")?, b.presence::<u64>("room")?];
        let _entries = [rooms[0].track("ada", &0)?, rooms[1].track("bob", &0)?];
        let all_have = async |len| {
            until(DEADLINE, async || rooms.iter().all(|room| room.list().len() == len)).await
        };
        all_have(2).await?;
        world.partition(&[&a], &[&b]);
        all_have(1).await?;
        assert_eq!(rooms[0].list().get("ada").len(), 1);
        world.heal();
        all_have(2).await?;
        Ok(())
    });
}

#[test]
fn metadata_of_another_type_is_an_entry_with_an_error() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let _entry = b.presence("room")?.track("ada", &"text".to_owned())?;
        let room = a.presence::<u64>("room")?;
        until(DEADLINE, async || !room.list().is_empty()).await?;
        let meta = room.list().get("ada").next().unwrap().meta();
        assert!(matches!(meta, Err(TopicError::BadValue(_))), "{meta:?}");
        Ok(())
    });
}

#[test]
fn ready_says_whether_the_list_is_complete() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (theirs, meta) = (b.presence::<String>("room")?, "x".repeat(4000));
        let entries: Vec<_> = (0..1000).map(|_| theirs.track("ada", &meta).unwrap()).collect();
        world.delay(&a, &b, Duration::from_millis(400)..=Duration::from_millis(400));
        let room = a.presence::<String>("room")?;
        assert!(!room.ready().await && room.list().len() < entries.len());
        until(DEADLINE, async || room.ready().await).await?;
        assert_eq!(room.list().len(), entries.len());
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_list_is_sorted_by_key_and_age_and_does_not_change() {
    let node = alone().await;
    let room = node.presence::<u64>("room").unwrap();
    let keys = ["b", "a\0", "a", "\u{10ffff}", "a\u{1}", "ab", "\0", "a long common prefix"];
    let mut model: Vec<_> = (0..2000).map(|at| (keys[at as usize % keys.len()], at)).collect();
    let entries: Vec<_> = model.iter().map(|(key, at)| room.track(key, at).unwrap()).collect();
    let list = room.list();
    drop(entries);
    model.sort_unstable();
    assert_eq!(list.iter().map(|it| (it.key(), it.meta().unwrap())).collect::<Vec<_>>(), model);
    assert_eq!(keys.map(|key| list.get(key).len()), [250; 8]);
    assert_eq!(["", "aa", "c"].map(|key| list.get(key).len()), [0; 3]);
    assert!(room.list().is_empty());
}
