//! Files of every format stay readable forever. A new format must change neither these files nor these checks.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::memory::stored;
use starlings_fixtures::{DEADLINE, assert_fails};

/// The file of `c@h`, one of three voters, while it held a lock. Its snapshot has the rows with the keys of round 0, and
/// its log those of round 1 and two changes of the voters.
const FORMAT_1: &[u8] = include_bytes!("format-1.redb");

/// The same in format 2, as a kill left it. The rows of round 1 are only in its write-ahead log.
const FORMAT_2: &[u8] = include_bytes!("format-2.tables");

/// The same in format 3, as a kill before a checkpoint left it. Each of its write-ahead logs has half of the entries.
const FORMAT_3: &[u8] = include_bytes!("format-3.tables");

type Key = (u8, i64, String, (bool, Vec<u8>, [u8; 2]));

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    name: String,
    tags: Vec<Option<u64>>,
}

fn row(round: u8) -> (Key, Item) {
    let key = (round, -7, "ü\0".to_owned(), (true, vec![0, 255], [1, 0]));
    (key, Item { name: format!("item {round}"), tags: vec![None, Some(u64::MAX)] })
}

#[derive(Debug)]
struct Keeper(Option<String>);

#[actor(name = "test.keeper", spawnable = false)]
impl Keeper {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let before = cx.saved().await?;
        cx.save("state").await.map(|()| Self(before))
    }
    #[call]
    fn before(&self) -> Option<String> {
        self.0.clone()
    }
}

/// Returns the state that the previous instance of the keeper saved.
async fn kept(node: &Node) -> Option<String> {
    let child = spec::<Keeper>(()).cluster_name("keeper");
    Supervisor::one_for_one().child(child).start(node).await.unwrap();
    node.names().via::<Keeper>("keeper").call(|it| it.before()).await.unwrap()
}

/// Goal: a file of format 1 is converted and read completely, with every kind of content, and remains writable.
// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn format_1_is_read() {
    is_read(FORMAT_1).await;
}

// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn format_2_is_read() {
    is_read(FORMAT_2).await;
}

// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn format_3_is_read() {
    is_read(FORMAT_3).await;
}

async fn is_read(file: &[u8]) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("c"), file).unwrap();
    let node = Node::builder("c@h").tables(stored(folder.path(), "c")).start().await.unwrap();
    let converted = std::fs::read(folder.path().join("c")).unwrap();
    assert!(converted.starts_with(b"starlings tables\x03\0\0\0"));
    let votes: Vec<_> = node.tables().voters().members.iter().map(|it| it.votes).collect();
    assert_eq!(votes, [true; 3]);
    until(DEADLINE, async || node.tables().reform().await.is_ok()).await.unwrap();
    let items = node.open_table::<Key, Item>("items").await.unwrap();
    assert_eq!(items.range(..).unwrap().map(Result::unwrap).collect::<Vec<_>>(), [row(0), row(1)]);
    assert_fails!(node.open_table::<u64, Item>("items").await, TableError::WrongKey { .. });
    assert_fails!(items.remove(&row(0).0).await, TableError::UndeclaredIndex(_));
    let by_name = items.index("name", |item| item.name.clone()).unwrap();
    assert_eq!(by_name.range(..).unwrap().count(), 2);
    assert_eq!(by_name.get("item 1").unwrap(), [row(1)]);
    assert!(items.remove(&row(0).0).await.unwrap());
    assert_eq!(kept(&node).await.as_deref(), Some("state"));
    drop(node.lock(["door"]).timeout(Duration::from_secs(30)).await.unwrap());
}
