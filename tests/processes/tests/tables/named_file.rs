//! A file with named values stays readable forever. A new format must change neither the file nor this test.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use starlings::prelude::*;

/// The file of `a@h`, a node on its own. It has two named rows in `parcels`, one in `documents`, a positional row with a
/// strict form in `stages`, and the named state of the singleton `clerk`.
const FILE: &[u8] = include_bytes!("named-values.redb");

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Stage {
    Packed,
    Sent { carrier: String },
}

/// The rows were written as `{ grams: u32, label: String, stage }`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Parcel {
    stage: Stage,
    insured: Option<bool>,
    grams: u64,
}

struct Clerk(Option<Parcel>);

#[actor(name = "test.clerk", spawnable = false)]
impl Clerk {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved().await.map(Self)
    }
    #[call]
    fn grams(&self) -> Option<u64> {
        self.0.as_ref().map(|parcel| parcel.grams)
    }
}

// promise: value.evolves: A value that was stored with its names, or converted by `rewrite`, can still be read
// after these changes to its type: adding optional fields, removing or reordering fields, inserting variants, and
// widening numbers.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_named_values_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tables");
    std::fs::write(&path, FILE).unwrap();
    let config = TablesConfig::alone().stored_in(path);
    let node = Node::builder("a@h").tables(config).start().await.unwrap();
    let sent = || Stage::Sent { carrier: "post".to_owned() };

    let parcels = node.open_table::<u64, Parcel>("parcels").await.unwrap().fresh().await.unwrap();
    assert_eq!(parcels.stats().rows_without_names, 0);
    let rows: Vec<_> = parcels.range(..).map(|row| row.unwrap().1).collect();
    let parcel = |stage, grams| Parcel { stage, insured: None, grams };
    assert_eq!(rows, [parcel(Stage::Packed, 250), parcel(sent(), 70_000)]);

    let documents = node.open_table::<u64, Value>("documents").await.unwrap();
    assert_eq!(documents.get(&1).unwrap(), Some(json!({"sizes": [1, -2.5, null]})));
    let stages = node.open_table::<u64, Vec<Stage>>("stages").await.unwrap();
    assert_eq!(stages.snapshot().unwrap().stats().rows_without_names, 1);
    assert_eq!(stages.get(&1).unwrap(), Some(vec![sent(), Stage::Packed]));

    let clerk = node.spawn::<Clerk>(()).cluster_name("clerk").await.unwrap();
    assert_eq!(clerk.grams().await.unwrap(), Some(250));
}
