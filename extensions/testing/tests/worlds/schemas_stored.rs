//! Each verdict on a stored type is compared with what a table returns to a reader with another type than the writer's.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::Verdict::{Breaks, Compatible, Misread, OldBuildsCannotRead};
use starlings_testing::{SchemaChange, SchemaError, Schemas};

use crate::schemas::{Iban, assert_worst, builder, changes, iban};

macro_rules! stored {
    ($($item:item)*) => { $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

mod edges;
mod moves;

stored! {
    struct Order<Cents = u32> { count: u32, cents: Cents }
    struct Swapped { cents: u32, count: u32 }
    struct Renamed { count: u32, price: u32 }
    struct Shorter { count: u32 }
    struct Noted { count: u32, cents: u32, note: Option<String> }
    struct Commented {
        count: u32,
        cents: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        comment: Option<String>,
    }
    struct Aliased { count: u32, cents: u32, #[serde(alias = "note")] comment: Option<String> }
    struct Paid { #[serde(default)] is_paid: bool }
    struct Settled { #[serde(default)] is_settled: bool }
    enum Status { Open, Paid(u32) }
    enum Appended { Open, Paid(u32), Refunded }
    enum Inserted { Draft, Open, Paid(u32) }
    enum Merged { Paid(u32), #[serde(other)] Open }
    enum Payment { Cash, Transfer(Iban) }
    #[serde(tag = "kind")]
    enum Tagged<Cents> { Sale { cents: Cents } }
}

const ORDER: Order = Order { count: 2, cents: 500 };

trait Value: Serialize + DeserializeOwned + Debug + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Debug + Send + Sync + 'static> Value for T {}

#[derive(Clone, Copy)]
enum Setting {
    Positional,
    Named,
}

use Setting::{Named, Positional};

impl Setting {
    fn builder(self) -> NodeBuilder {
        match self {
            Positional => builder().positional_values(),
            Named => builder(),
        }
    }

    fn lock<V: Value>(self) -> Schemas {
        Schemas::of(&self.builder()).table::<u64, V>("orders")
    }

    #[track_caller]
    fn verdicts<Old: Value, New: Value>(self) -> Vec<SchemaChange> {
        changes(&self.lock::<Old>(), &self.lock::<New>())
    }

    /// Writes a row, and reads it as an `R`. Returns `None` for `BadValue`.
    async fn read<R: Value, W: Value>(self, written: W) -> Option<R> {
        let node = self.builder().tables(TablesConfig::alone().in_memory()).start().await.unwrap();
        node.open_table::<u64, W>("orders").await.unwrap().put(&1, &written).await.unwrap();
        match node.open_table::<u64, R>("orders").await.unwrap().get(&1) {
            Err(TableError::BadValue(_)) => None,
            read => Some(read.unwrap().unwrap()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_changed_kind_of_key_breaks_the_upgrade() {
    let new = Schemas::of(&builder().positional_values()).table::<String, Order>("orders");
    let text = "table orders, key: u64 became text; opening the table fails with WrongKey";
    assert_worst(&changes(&Positional.lock::<Order>(), &new), Breaks, text);
    let node = builder().tables(TablesConfig::alone().in_memory()).start().await.unwrap();
    node.open_table::<u64, Order>("orders").await.unwrap().put(&1, &ORDER).await.unwrap();
    let opened = node.open_table::<String, Order>("orders").await;
    assert!(matches!(opened, Err(TableError::WrongKey { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_field_that_moves_to_another_struct_leaves_its_value_behind() {
    stored! {
        struct Price { cents: u32 }
        struct Discounted { cents: u32, #[serde(default)] discount: u32 }
        struct Inside { price: Discounted }
        struct Before { #[serde(default)] discount: u32, price: Price }
        struct After { price: Price, #[serde(default)] discount: u32 }
    }
    let inside = || Inside { price: Discounted { cents: 500, discount: 9 } };
    let text = "table orders, price.discount: has moved to `discount`";
    for (setting, discount) in [(Named, 0), (Positional, 500)] {
        assert_worst(&setting.verdicts::<Inside, Before>(), Misread, text);
        assert_eq!(setting.read::<Before, _>(inside()).await.unwrap().discount, discount);
    }
    let text = "table orders, discount: has moved to `price.discount`";
    assert_worst(&Named.verdicts::<Before, Inside>(), Misread, text);

    assert!(Positional.verdicts::<Inside, After>().iter().all(|it| it.verdict() != Misread));
    assert_eq!(Positional.read::<After, _>(inside()).await.unwrap().discount, 9);
}

#[tokio::test(start_paused = true)]
async fn newtypes_that_change_places_in_a_tuple_or_map_are_misread() {
    stored! {
        #[derive(Eq, PartialOrd, Ord)]
        struct User(u64);
        #[derive(Eq, PartialOrd, Ord)]
        struct Product(u64);
        struct Customer(u64);
    }
    for setting in [Named, Positional] {
        let found = setting.verdicts::<(User, Product), (Product, User)>();
        assert_worst(&found, Misread, "table orders, 0: the User has moved to `1`");
        assert_eq!(setting.read((User(1), Product(2))).await, Some((Product(1), User(2))));
        let found = setting.verdicts::<BTreeMap<User, Product>, BTreeMap<Product, User>>();
        assert_worst(&found, Misread, "table orders, (key): the User has moved to `(value)`");
        let found =
            setting.verdicts::<(Option<User>, Vec<Product>), (Option<Product>, Vec<User>)>();
        assert_worst(&found, Misread, "table orders, 0: the User has moved to `1.item`");
        let found = setting.verdicts::<BTreeMap<User, u32>, Vec<(User, u32)>>();
        assert!(found.iter().all(|it| !it.to_string().contains("has moved")));
        let found = setting.verdicts::<(User, Product), (Customer, Product)>();
        assert_worst(&found, Compatible, "table orders: its parts were renamed or rearranged");
    }
}

#[tokio::test(start_paused = true)]
async fn an_added_field_needs_names_and_a_default() {
    let text = "table orders, note: was added";
    assert_worst(&Positional.verdicts::<Order, Noted>(), Breaks, text);
    assert_eq!(Positional.read::<Noted, _>(ORDER).await, None);

    assert_worst(&Named.verdicts::<Order, Noted>(), Compatible, text);
    let noted = Named.read::<Noted, _>(ORDER).await.unwrap();
    assert_eq!(Named.read(Noted { note: Some("late".into()), ..noted }).await, Some(ORDER));

    assert_worst(&Named.verdicts::<Shorter, Order>(), Breaks, "table orders, cents: was added");
    assert_eq!(Named.read::<Order, _>(Shorter { count: 2 }).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_removed_field_is_missed_by_old_builds_unless_it_was_optional() {
    let text = "table orders, cents: was removed";
    assert_worst(&Named.verdicts::<Order, Shorter>(), OldBuildsCannotRead, text);
    let shorter = Named.read::<Shorter, _>(ORDER).await.unwrap();
    assert_eq!(Named.read::<Order, _>(shorter).await, None);
    assert_worst(&Named.verdicts::<Noted, Order>(), Compatible, "table orders, note: was removed");

    assert_worst(&Positional.verdicts::<Order, Shorter>(), Breaks, text);
    assert_eq!(Positional.read::<Shorter, _>(ORDER).await, None);
}

#[tokio::test(start_paused = true)]
async fn swapped_fields_are_misread_without_names() {
    let text = "table orders, cents: is read as `count`";
    assert_worst(&Positional.verdicts::<Order, Swapped>(), Misread, text);
    assert_eq!(Positional.read(ORDER).await, Some(Swapped { cents: 2, count: 500 }));

    assert_worst(&Named.verdicts::<Order, Swapped>(), Compatible, "table orders: the order");
    assert_eq!(Named.read(ORDER).await, Some(Swapped { cents: 500, count: 2 }));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_is_compatible_only_without_names() {
    assert_worst(&Positional.verdicts::<Order, Renamed>(), Compatible, "table orders, cents");
    assert_eq!(Positional.read(ORDER).await, Some(Renamed { count: 2, price: 500 }));
    assert_worst(&Positional.verdicts::<Noted, Aliased>(), Compatible, "table orders, comment");

    assert_worst(&Named.verdicts::<Order, Renamed>(), Breaks, "table orders, cents");
    assert_eq!(Named.read::<Renamed, _>(ORDER).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_with_a_default_is_lost_without_an_alias() {
    let noted = || Noted { count: 2, cents: 500, note: Some("late".into()) };
    let text = "table orders, note: is dropped, and `comment` gets its default";
    assert_worst(&Named.verdicts::<Noted, Commented>(), Misread, text);
    assert_eq!(Named.read::<Commented, _>(noted()).await.unwrap().comment, None);

    assert_worst(&Named.verdicts::<Paid, Settled>(), Misread, "table orders, is_paid: is dropped");
    assert_eq!(Named.read(Paid { is_paid: true }).await, Some(Settled { is_settled: false }));

    let text = "table orders, note: was renamed to `comment`";
    assert_worst(&Named.verdicts::<Noted, Aliased>(), OldBuildsCannotRead, text);
    let aliased = Named.read::<Aliased, _>(noted()).await.unwrap();
    assert_eq!(aliased.comment, noted().note);
    assert_eq!(Named.read::<Noted, _>(aliased).await.unwrap().note, None);
}

#[tokio::test(start_paused = true)]
async fn old_builds_cannot_read_an_appended_variant() {
    for setting in [Positional, Named] {
        let text = "table orders, Appended::Refunded: was added";
        assert_worst(&setting.verdicts::<Status, Appended>(), OldBuildsCannotRead, text);
        assert_eq!(setting.read(Status::Paid(5)).await, Some(Appended::Paid(5)));
        assert_eq!(setting.read::<Status, _>(Appended::Refunded).await, None);
        assert_worst(&setting.verdicts::<Appended, Status>(), Breaks, "table orders");
    }
}

#[tokio::test(start_paused = true)]
async fn an_inserted_variant_breaks_the_upgrade_without_names() {
    assert_worst(&Positional.verdicts::<Status, Inserted>(), Breaks, "table orders");
    assert_eq!(Positional.read::<Inserted, _>(Status::Open).await, None);

    let text = "table orders, Inserted::Draft: was added";
    assert_worst(&Named.verdicts::<Status, Inserted>(), OldBuildsCannotRead, text);
    assert_eq!(Named.read(Status::Open).await, Some(Inserted::Open));
}

#[tokio::test(start_paused = true)]
async fn a_removed_variant_that_another_one_absorbs_is_misread() {
    let text = "table orders, Refunded: is read as the variant `Open`";
    assert_worst(&Named.verdicts::<Appended, Merged>(), Misread, text);
    assert_eq!(Named.read(Appended::Refunded).await, Some(Merged::Open));
}

#[tokio::test(start_paused = true)]
async fn numbers_are_judged_by_their_range_although_the_samples_are_small() {
    for setting in [Positional, Named] {
        let widened = setting.verdicts::<Order, Order<u64>>();
        assert_worst(&widened, OldBuildsCannotRead, "table orders, cents: u32 became u64");
        assert_eq!(setting.read(ORDER).await, Some(Order { count: 2, cents: 500_u64 }));
        let narrowed = setting.verdicts::<Order<u64>, Order>();
        assert_worst(&narrowed, Breaks, "table orders, cents: u64 became u32");
        assert_eq!(setting.read::<Order, _>(Order { count: 2, cents: u64::MAX }).await, None);

        let signed = setting.verdicts::<Order, Order<i32>>();
        assert_worst(&signed, Breaks, "table orders, cents: u32 became i32");
        assert_eq!(setting.read::<Order<i32>, _>(Order { count: 2, cents: u32::MAX }).await, None);
    }
    assert_worst(&Named.verdicts::<f64, f32>(), Misread, "table orders: f64 became f32");
    assert_ne!(f64::from(Named.read::<f32, _>(0.1_f64).await.unwrap()), 0.1);
}

#[tokio::test(start_paused = true)]
async fn an_option_that_becomes_required_breaks_the_upgrade() {
    let required = Named.verdicts::<Order<Option<u32>>, Order>();
    assert_worst(&required, Breaks, "table orders, cents: is not optional");
    let optional = Named.verdicts::<Order, Order<Option<u32>>>();
    assert_worst(&optional, OldBuildsCannotRead, "table orders, cents: became optional");
    assert_eq!(Named.read::<Order, _>(Order { count: 2, cents: None::<u32> }).await, None);
    assert_eq!(Named.read(ORDER).await, Some(Order { count: 2, cents: Some(500_u32) }));
}

#[test]
fn changes_within_collections_are_found() {
    type Nested<T> = BTreeMap<u8, Vec<Option<T>>>;
    let swapped = Positional.verdicts::<Nested<Order>, Nested<Swapped>>();
    assert_worst(&swapped, Misread, "table orders, (value).item.cents: is read as `count`");
    let narrowed = Named.verdicts::<BTreeMap<u64, u8>, BTreeMap<u32, u8>>();
    assert_worst(&narrowed, Breaks, "table orders, (key): u64 became u32");
}

#[test]
fn rows_from_before_named_values_stay_in_the_lock_until_they_are_given_up() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    Positional.lock::<Order>().accept(&path).unwrap();
    let switched = Named.lock::<Order>().accept(&path).unwrap();
    assert_worst(&switched, Compatible, "table orders: positional values became named");
    let grown = Named.lock::<Noted>().accept(&path).unwrap();
    assert_worst(&grown, Breaks, "table orders, note: was added");
    assert_eq!(Named.lock::<Noted>().compare(&path).unwrap(), []);
}

#[test]
fn an_alias_that_is_removed_two_releases_later_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    Named.lock::<Noted>().accept(&path).unwrap();
    Named.lock::<Aliased>().accept(&path).unwrap();
    let changes = Named.lock::<Commented>().compare(&path).unwrap();
    assert_worst(&changes, Misread, "table orders, comment");
}

#[test]
fn a_variant_that_refuses_made_up_values_needs_a_sample() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let lock = || Schemas::of(&builder().positional_values()).stored::<Payment>("payments");
    for schemas in [lock(), lock().sample(Payment::Cash)] {
        let error = schemas.accept(&path).unwrap_err().to_string();
        assert!(error.starts_with("stored payments needs a sample"), "{error}");
        assert!(error.contains("`Payment::Transfer`"), "{error}");
    }
    let error = lock().sample(iban()).accept(&path);
    assert!(matches!(error, Err(SchemaError::UnusedSample { .. })), "{error:?}");
    assert!(!path.exists());
    lock().sample(Payment::Transfer(iban())).accept(&path).unwrap();
}

#[test]
fn content_that_is_too_deep_for_made_up_values_needs_a_sample() {
    type Deep<T> = Vec<Vec<Vec<Vec<Vec<Vec<Vec<Option<T>>>>>>>>;
    fn lock<T: Value>(content: Option<T>) -> Schemas {
        Named.lock::<Deep<T>>().sample(vec![vec![vec![vec![vec![vec![vec![content]]]]]]])
    }
    let folder = tempfile::tempdir().unwrap();
    for schemas in [Named.lock::<Deep<u8>>(), lock::<u8>(None)] {
        let error = schemas.accept(folder.path().join("schemas.lock"));
        assert!(matches!(error, Err(SchemaError::NeedsSample { .. })), "{error:?}");
    }
    assert_worst(&changes(&lock(Some(1_u8)), &lock(Some('a'))), Breaks, "table orders, item.item");
}

#[tokio::test(start_paused = true)]
async fn a_tagged_enum_is_checked_through_its_samples() {
    let folder = tempfile::tempdir().unwrap();
    let error = Named.lock::<Tagged<u32>>().accept(folder.path().join("schemas.lock"));
    assert!(matches!(error, Err(SchemaError::NeedsSample { .. })), "{error:?}");

    let old = Named.lock::<Tagged<u32>>().sample(Tagged::Sale { cents: 5_u32 });
    let new = Named.lock::<Tagged<String>>().sample(Tagged::Sale { cents: "5".to_owned() });
    assert_worst(&changes(&old, &new), Breaks, "table orders, cents: u32 became string");
    assert_eq!(Named.read::<Tagged<String>, _>(Tagged::Sale { cents: 5 }).await, None);
}

#[test]
fn a_sample_that_cannot_be_stored_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let schemas = Named.lock::<String>().sample("a".repeat(2 << 20));
    let error = schemas.accept(folder.path().join("schemas.lock")).unwrap_err().to_string();
    assert!(error.contains("but the limit is 1048576"), "{error}");
}

#[test]
fn unchanged_types_match_their_lock_whatever_the_order_and_the_data_of_samples() {
    stored! {
        enum Tree { Fork(Box<Self>, Box<Self>), #[serde(alias = "End")] Leaf, Named { name: char } }
        struct Everything {
            #[serde(rename = " odd: = name")]
            tree: Tree,
            address: IpAddr,
            hash: [u8; 32],
            at: SystemTime,
            owner: AnyPid,
            nothing: (),
            twice: Option<Option<u128>>,
        }
    }
    type Sets = (HashSet<u32>, HashMap<String, Duration>);
    let sets = |first: u32| -> Sets {
        let names = (first..first + 9).map(|it| (format!("a = {it}: \n"), Duration::ZERO));
        ((first..first + 9).collect(), names.collect())
    };
    for setting in [Positional, Named] {
        let lock = |first| setting.lock::<Everything>().stored::<Sets>("sets").sample(sets(first));
        assert_eq!(changes(&lock(0), &lock(5)), []);
    }
}
