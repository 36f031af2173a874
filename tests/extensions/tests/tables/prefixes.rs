//! Finding rows by the beginning of their keys.

use starlings::prelude::*;
use starlings::tables::{TableKey, ToKey};
use starlings_fixtures::{alone_with_tables, assert_fails};

async fn table_with<K: TableKey>(node: &Node, name: &str, keys: &[K]) -> Table<K, usize> {
    let table = node.open_table(name).await.unwrap();
    for (value, key) in keys.iter().enumerate() {
        table.put(key, &value).await.unwrap();
    }
    table
}

fn values<K>(rows: impl Iterator<Item = Result<(K, usize), TableError>>) -> Vec<usize> {
    rows.map(|row| row.unwrap().1).collect()
}

#[tokio::test(start_paused = true)]
async fn a_prefix_of_another_type_is_an_error() {
    let node = alone_with_tables().await;
    let small = table_with(&node, "small", &[(7_u32, 1_u8), (8, 1)]).await.snapshot().unwrap();
    assert_eq!(values(small.prefix(&7_u32)), [0]);
    assert_eq!(small.prefix(&9_u32).count(), 0);
    let mut rows = small.prefix(&7);
    assert_fails!(rows.next().unwrap(), TableError::WrongKey { wanted, .. } if wanted.contains("i32"));
    assert!(rows.next().is_none());
    assert_fails!(small.prefix("7").next_back().unwrap(), TableError::WrongKey { .. });
    assert_fails!(small.prefix(&(7_u32, 1_u64)).next().unwrap(), TableError::WrongKey { .. });

    // The encoding of this `i32` literal is a prefix of the encoding of every small `i64`.
    let signed = table_with(&node, "signed", &[(0_i64, true), (1, true)]).await.snapshot().unwrap();
    assert_fails!(signed.prefix(&0).next().unwrap(), TableError::WrongKey { .. });
}

#[tokio::test(start_paused = true)]
async fn a_prefix_finds_keys_by_their_first_bytes() {
    let node = alone_with_tables().await;
    let ids = table_with(&node, "ids", &[[1, 2, 3], [1, 3, 3]]).await.snapshot().unwrap();
    assert_eq!(values(ids.prefix(&[1_u8, 3])), [1]);
    assert_eq!(ids.prefix(&[9_u8]).count(), 0);
    let wide = table_with(&node, "wide", &[1_u64, 5 << 32]).await.snapshot().unwrap();
    assert_eq!(values(wide.prefix(&5_u32)), [1]);
}

#[tokio::test(start_paused = true)]
async fn texts_are_found_by_their_start() {
    let node = alone_with_tables().await;
    let paths = ["user", "user/", "user/1", "user/2", "user0"].map(str::to_owned);
    let table = table_with(&node, "paths", &paths).await;
    assert_eq!(values(table.starts_with("user/").unwrap()), [1, 2, 3]);
    assert_eq!(values(table.snapshot().unwrap().starts_with("").rev()), [4, 3, 2, 1, 0]);
    assert_eq!(
        values(table.snapshot().unwrap().prefix("user/")),
        [1],
        "`prefix` must match whole key components"
    );

    let pairs = table_with(&node, "pairs", &paths.map(|path| (path, 0_u8))).await;
    assert_eq!(values(pairs.starts_with("user/").unwrap()), [1, 2, 3]);

    let by_parity = table.index("parity", |value| ["even", "odd"][value % 2].to_owned()).unwrap();
    by_parity.build().await.unwrap();
    assert_eq!(values(by_parity.starts_with("o").unwrap()), [1, 3]);
}

#[derive(Debug, PartialEq)]
struct Shelf(u16);

impl ToKey for Shelf {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
    }
}

impl TableKey for Shelf {
    fn kind() -> String {
        u16::kind()
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        u16::take(bytes).map(Self)
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_type_of_the_program_can_be_a_prefix() {
    let node = alone_with_tables().await;
    let keys = [(Shelf(1), 7_u8), (Shelf(2), 8), (Shelf(1), 9)];
    let stock = table_with(&node, "stock", &keys).await.snapshot().unwrap();
    let rows: Vec<_> = stock.prefix(&Shelf(1)).map(Result::unwrap).collect();
    assert_eq!(rows, [((Shelf(1), 7), 0), ((Shelf(1), 9), 2)]);
}
