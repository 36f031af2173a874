//! Changes that only empty or unusual values reveal, and changes that only old builds suffer from.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use super::*;

stored! {
    struct Tags<List = Vec<String>> { tags: List }
    struct Skipped { #[serde(default, skip_serializing_if = "Vec::is_empty")] tags: Vec<String> }
    struct NoDefault { #[serde(skip_serializing_if = "Vec::is_empty")] tags: Vec<String> }
    struct Defaulted { #[serde(default)] tags: Vec<String> }
    struct Preset { #[serde(default = "preset")] tags: Vec<String> }
    struct Patch { coupon: Option<Option<u32>> }
    struct NotedPatch { coupon: Option<Option<u32>>, note: Option<String> }
    struct Nothing {}
}

fn preset() -> Vec<String> {
    vec!["new".to_owned()]
}

/// Accepts the first made-up text.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Mail(String);

impl TryFrom<String> for Mail {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        (text.is_empty() || text.contains('@')).then_some(Self(text)).ok_or("no @")
    }
}

#[tokio::test(start_paused = true)]
async fn a_field_that_is_skipped_when_empty_needs_a_default_in_both_builds() {
    for setting in [Positional, Named] {
        let text = "table orders, tags: is not written when it is empty";
        assert_worst(&setting.verdicts::<Tags, Skipped>(), OldBuildsCannotRead, text);
        assert_eq!(setting.read::<Tags, _>(Skipped { tags: vec![] }).await, None);

        assert_worst(&setting.verdicts::<Skipped, NoDefault>(), Breaks, "table orders");
        assert_eq!(setting.read::<NoDefault, _>(Skipped { tags: vec![] }).await, None);

        assert_worst(&setting.verdicts::<Defaulted, Skipped>(), Compatible, "table orders");
        assert!(setting.read::<Defaulted, _>(Skipped { tags: vec![] }).await.is_some());

        let text = "table orders, tags: is not stored when it is empty";
        assert_worst(&setting.verdicts::<Skipped, Preset>(), Misread, text);
        assert_eq!(setting.read(Skipped { tags: vec![] }).await, Some(Preset { tags: preset() }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_default_lets_a_field_be_removed_but_cannot_be_removed_itself() {
    assert_worst(&Named.verdicts::<Defaulted, Nothing>(), Compatible, "table orders");
    assert!(Named.read::<Defaulted, _>(Nothing {}).await.is_some());

    let text = "table orders, tags: has lost its default";
    assert_worst(&Named.verdicts::<Defaulted, Tags>(), Breaks, text);
    assert_eq!(Named.read::<Tags, _>(Nothing {}).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_type_that_refuses_some_values_is_narrower() {
    for setting in [Positional, Named] {
        let text = "table orders, cents: old builds store zero or empty values here";
        assert_worst(&setting.verdicts::<Order, Order<NonZeroU32>>(), Breaks, text);
        let text = "table orders, cents: accepts zero or empty values";
        assert_worst(&setting.verdicts::<Order<NonZeroU32>, Order>(), OldBuildsCannotRead, text);
        assert_eq!(setting.read::<Order<NonZeroU32>, _>(Order { cents: 0, ..ORDER }).await, None);

        assert_worst(&setting.verdicts::<Vec<String>, Vec<Mail>>(), Breaks, "table orders");
        let text = "table orders, item: accepts arbitrary numbers or texts";
        assert_worst(&setting.verdicts::<Vec<Mail>, Vec<String>>(), OldBuildsCannotRead, text);
        assert_eq!(setting.read::<Vec<Mail>, _>(preset()).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_that_becomes_a_set_loses_repeated_items() {
    type Set = Tags<BTreeSet<String>>;
    for setting in [Positional, Named] {
        assert_worst(&setting.verdicts::<Tags, Set>(), Misread, "table orders, tags");
        let text = "table orders, tags: accepts repeated items";
        assert_worst(&setting.verdicts::<Set, Tags>(), OldBuildsCannotRead, text);
        let read = setting.read::<Set, _>(Tags { tags: ["a".to_owned(), "a".to_owned()].to_vec() });
        assert_eq!(read.await.unwrap().tags.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_with_some_none_has_no_names() {
    assert_worst(&Named.verdicts::<Patch, NotedPatch>(), Breaks, "table orders, note: was added");
    assert_eq!(Named.read::<NotedPatch, _>(Patch { coupon: Some(None) }).await, None);

    let text = "table orders, coupon: was added; some values also get another encoding";
    stored! { struct Note { note: Option<String> } }
    assert_worst(&Named.verdicts::<Note, NotedPatch>(), OldBuildsCannotRead, text);
    assert_eq!(Named.read::<Note, _>(NotedPatch { coupon: Some(None), note: None }).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_field_that_is_renamed_and_retyped_is_lost() {
    stored! {
        struct Amount { count: u32, #[serde(default)] amount: u64 }
        struct Tag { tag: Option<String> }
    }
    let text = "table orders, cents: is dropped, and `amount` gets its default";
    assert_worst(&Named.verdicts::<Order, Amount>(), Misread, text);
    assert_eq!(Named.read(ORDER).await, Some(Amount { count: 2, amount: 0 }));

    let text = "table orders, tag: is dropped, and `tags` gets its default";
    assert_worst(&Named.verdicts::<Tag, Defaulted>(), Misread, text);
    assert_worst(&Named.verdicts::<Tag, Skipped>(), Misread, text);
    assert_eq!(Named.read(Tag { tag: Some("a".into()) }).await, Some(Defaulted { tags: vec![] }));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_is_lost_in_the_rows_that_fall_back_to_names() {
    stored! {
        struct Old { note: Option<u8>, #[serde(skip_serializing_if = "Option::is_none")] tip: Option<u8> }
        struct New { text: Option<u8>, #[serde(skip_serializing_if = "Option::is_none")] tip: Option<u8> }
    }
    assert_worst(&Positional.verdicts::<Old, New>(), Misread, "table orders, note: is dropped");
    let read = Positional.read(Old { note: Some(1), tip: None }).await;
    assert_eq!(read, Some(New { text: None, tip: None }));
}

#[tokio::test(start_paused = true)]
async fn an_appended_variant_is_found_although_another_enum_of_that_name_has_it() {
    stored! {
        #[serde(rename = "Status")]
        enum Shipment { Open, Refunded }
        #[serde(rename = "Status")]
        enum Grown { Open, Paid(u32), Refunded }
    }
    for setting in [Positional, Named] {
        let changes = setting.verdicts::<(Status, Shipment), (Grown, Shipment)>();
        assert_worst(&changes, OldBuildsCannotRead, "table orders, 0.Status::Refunded: was added");
        let read = setting.read::<(Status, Shipment), _>((Grown::Refunded, Shipment::Open));
        assert_eq!(read.await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_variant_of_a_tagged_enum_is_found_even_without_a_sample() {
    stored! {
        #[serde(tag = "kind")]
        enum Grown { Sale { cents: u32 }, Gift { cents: u32 } }
    }
    let old = Named.lock::<Tagged<u32>>().sample(Tagged::Sale { cents: 5_u32 });
    let new = || Named.lock::<Grown>().sample(Grown::Sale { cents: 5 });
    let text = "table orders, kind.Gift: was added";
    assert_worst(&changes(&old, &new()), OldBuildsCannotRead, text);
    assert_worst(
        &changes(&old, &new().sample(Grown::Gift { cents: 5 })),
        OldBuildsCannotRead,
        text,
    );
    assert_eq!(Named.read::<Tagged<u32>, _>(Grown::Gift { cents: 5 }).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_variant_of_an_adjacently_tagged_enum_is_found_even_without_a_sample() {
    stored! {
        #[serde(tag = "kind", content = "cents")]
        enum Old { Sale(u32) }
        #[serde(tag = "kind", content = "cents")]
        enum New { Sale(u32), Gift(u32) }
    }
    let old = Named.lock::<Old>().sample(Old::Sale(5));
    let changes = changes(&old, &Named.lock::<New>().sample(New::Sale(5)));
    assert_worst(&changes, OldBuildsCannotRead, "table orders, kind.New::Gift: was added");
    assert_eq!(Named.read::<Old, _>(New::Gift(5)).await, None);
}

#[tokio::test(start_paused = true)]
async fn new_content_in_an_untagged_enum_is_not_called_compatible() {
    stored! {
        #[serde(untagged)]
        enum Id { Number(u32) }
        #[serde(untagged)]
        enum Grown { Number(u32), Text(String) }
    }
    let old = Named.lock::<Id>().sample(Id::Number(1));
    let new = Named.lock::<Grown>().sample(Grown::Text("a".into()));
    assert_worst(&changes(&old, &new), OldBuildsCannotRead, "table orders: has new content");
    assert_eq!(Named.read::<Id, _>(Grown::Text("a".into())).await, None);
}

#[tokio::test(start_paused = true)]
async fn old_builds_that_deny_unknown_fields_cannot_read_an_added_one() {
    stored! {
        #[serde(deny_unknown_fields)]
        struct Strict { count: u32, cents: u32 }
    }
    let text = "table orders, note: was added; old builds deny unknown fields";
    assert_worst(&Named.verdicts::<Strict, Noted>(), OldBuildsCannotRead, text);
    assert_eq!(Named.read::<Strict, _>(Noted { count: 2, cents: 5, note: None }).await, None);
    assert_worst(&Named.verdicts::<Strict, Order>(), Compatible, "table orders");
}

#[tokio::test(start_paused = true)]
async fn a_renamed_table_leaves_its_rows_behind() {
    let new = Schemas::of(&builder()).table::<u64, Order>("sales");
    let text = "table orders: was removed or renamed";
    assert_worst(&changes(&Positional.lock::<Order>(), &new), Breaks, text);
    let node = builder().tables(TablesConfig::alone().in_memory()).start().await.unwrap();
    node.open_table::<u64, Order>("orders").await.unwrap().put(&1, &ORDER).await.unwrap();
    assert_eq!(node.open_table::<u64, Order>("sales").await.unwrap().get(&1).unwrap(), None);

    let lock = |name| Schemas::of(&builder()).stored::<Order>(name);
    assert_worst(&changes(&lock("cart"), &lock("basket")), Breaks, "stored cart: was removed");
}

#[tokio::test(start_paused = true)]
async fn with_positional_values_an_untagged_enum_can_be_saved_but_not_cached() {
    stored! { #[serde(untagged)] enum Id { Number(u32) } }
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let sale = || Tagged::Sale { cents: 5_u32 };
    let lock = || Schemas::of(&Positional.builder());
    let error = lock().stored::<Id>("c").sample(Id::Number(1)).accept(&path).unwrap_err();
    assert!(error.to_string().contains("it can be saved, but not cached or handed on"), "{error}");
    lock().saved::<Id>("c").sample(Id::Number(1)).accept(&path).unwrap();
    lock().stored::<Skipped>("a").stored::<Tagged<u32>>("b").sample(sale()).accept(&path).unwrap();

    let node = Positional.builder().start().await.unwrap();
    let cache: Cache = node.open_cache("sales").await.unwrap();
    cache.put("a", &Skipped { tags: vec![] }).unwrap();
    cache.put("b", &sale()).unwrap();
    cache.put("c", &Id::Number(1)).unwrap();
    assert!(cache.get::<Skipped>("a").is_ok() && cache.get::<Tagged<u32>>("b").is_ok());
    assert!(cache.get::<Id>("c").is_err());
}

#[tokio::test(start_paused = true)]
async fn a_flattened_struct_has_rules_like_any_other() {
    stored! { struct Outer<T> { id: u8, #[serde(flatten)] inner: T } }
    fn lock<T: Value>(inner: T) -> Schemas {
        Named.lock::<Outer<T>>().sample(Outer { id: 1, inner })
    }
    let changes = changes(&lock(Tags { tags: preset() }), &lock(Skipped { tags: preset() }));
    assert_worst(&changes, OldBuildsCannotRead, "table orders, tags");
    let skipped = Outer { id: 1, inner: Skipped { tags: vec![] } };
    assert_eq!(Named.read::<Outer<Tags>, _>(skipped).await, None);
}

#[test]
fn a_state_with_a_field_that_is_never_read_is_refused_as_save_refuses_it() {
    stored! { struct Totalled { cents: u32, #[serde(skip_deserializing)] total: u32 } }
    let folder = tempfile::tempdir().unwrap();
    let lock = Schemas::of(&Named.builder()).saved::<Totalled>("a");
    let lock = lock.sample(Totalled { cents: 1, total: 0 });
    let error = lock.accept(folder.path().join("schemas.lock")).unwrap_err().to_string();
    assert!(error.contains("a field that this type would drop"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn old_builds_read_no_named_number_that_has_grown_to_128_bits() {
    let widened = Named.verdicts::<Order<u64>, Order<u128>>();
    assert_worst(
        &widened,
        OldBuildsCannotRead,
        "table orders, cents: u64 became u128; old builds cannot read any",
    );
    assert_eq!(Named.read::<Order<u64>, _>(Order { count: 2, cents: 7_u128 }).await, None);
}
