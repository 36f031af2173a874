//! The public structs of the `proto` modules can be built and destructured with the fields that 0.1.2 gave them.

use starlings_cache::proto::entry::Share;
use starlings_cache::proto::wire::MoreItem;
use starlings_tables::proto::rows::{Rows, Table};

fn size(Table { name, rows, bytes, written }: Table) -> usize {
    assert!(!name.is_empty() && !rows.is_empty() && written > 0);
    bytes
}

fn main() {
    let share = Some(Share { begun: 1, added: 2, removed_at: 0, removed: 0 });
    let more = MoreItem { share, sum: None, is_of_all: false, seen: vec![], is_missing: false };
    assert_eq!(more.share.map(|share| share.left()), Some(2));
    assert_eq!(Rows::default().tables().map(size).sum::<usize>(), 0);
}
