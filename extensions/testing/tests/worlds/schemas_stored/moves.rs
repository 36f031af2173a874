//! Types and fields that change places, although every sample can still be decoded.

use std::fs;

use super::*;

stored! {
    #[derive(Eq, PartialOrd, Ord)]
    struct User(u64);
    #[derive(Eq, PartialOrd, Ord)]
    struct Product(u64);
    struct Buyer { id: u64 }
    struct Seller { id: u64 }
    struct Customer { id: u64 }
    struct Sale { user: User, product: Product }
    struct Reversed { product: Product, user: User }
}

#[track_caller]
fn assert_no_misread(changes: &[SchemaChange]) {
    assert!(changes.iter().all(|it| it.verdict() != Misread), "{changes:#?}");
}

#[test]
fn types_that_change_places_at_any_depth_are_misread() {
    type Nested<A, B> = BTreeMap<A, BTreeMap<B, u32>>;
    type Listed<A, B> = BTreeMap<A, Vec<(B, u32)>>;
    for setting in [Named, Positional] {
        let found = setting.verdicts::<Nested<User, Product>, Nested<Product, User>>();
        assert_worst(&found, Misread, "table orders, (key): the User has moved to `(value).(key)`");
        let found = setting.verdicts::<Listed<User, Product>, Listed<Product, User>>();
        assert_worst(
            &found,
            Misread,
            "table orders, (key): the User has moved to `(value).item.0`",
        );
        let found = setting.verdicts::<(Buyer, Seller), (Seller, Buyer)>();
        assert_worst(&found, Misread, "table orders, 0: the Buyer has moved to `1`");
    }
}

#[test]
fn a_tuple_may_become_a_struct_only_in_the_same_order() {
    let found = Positional.verdicts::<(User, Product), Reversed>();
    assert_worst(&found, Misread, "table orders, 0: the User has moved to `1`");
    assert_worst(&Positional.verdicts::<(User, Product), Sale>(), Compatible, "table orders");
}

#[test]
fn renamed_types_and_fields_have_not_moved() {
    stored! {
        struct Relabelled { buyer: User, item: Product }
        struct Plain { a: User, b: Product, c: User, d: Product }
        struct WithAlias { #[serde(alias = "aa")] a: User, b: Product, c: User, d: Product }
    }
    for setting in [Named, Positional] {
        let found = setting.verdicts::<(Buyer, Seller), (Customer, Seller)>();
        assert_worst(&found, Compatible, "table orders: its parts were renamed or rearranged");
        assert_no_misread(&setting.verdicts::<(User, u64), (User, User)>());
        assert_no_misread(&setting.verdicts::<Plain, WithAlias>());
    }
    assert_worst(&Positional.verdicts::<Sale, Relabelled>(), Compatible, "table orders");
    assert_worst(&Named.verdicts::<Sale, Reversed>(), Compatible, "table orders");
}

#[tokio::test(start_paused = true)]
async fn an_empty_value_is_lost_if_its_field_moves_and_has_another_default() {
    const fn yes() -> bool {
        true
    }
    stored! {
        struct Mail { address: u32, #[serde(default = "yes")] subscribed: bool }
        struct BareMail { address: u32 }
        struct Inside { mail: Mail }
        struct Outside {
            mail: BareMail,
            #[serde(default = "yes")] subscribed: bool,
            #[serde(default)] is_new: bool,
        }
    }
    let text = "table orders, mail.subscribed: has moved to `subscribed`";
    assert_worst(&Named.verdicts::<Inside, Outside>(), Misread, text);
    let inside = Inside { mail: Mail { address: 1, subscribed: false } };
    assert!(Named.read::<Outside, _>(inside).await.unwrap().subscribed);
}

#[test]
fn an_entry_without_an_outline_is_still_checked_and_gets_one_when_it_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let lock = Named.lock::<(User, Product)>();
    lock.accept(&path).unwrap();
    let text = fs::read_to_string(&path).unwrap();
    let outline = "  type: tuple\n    0: u64 in User\n    1: u64 in Product\n";
    assert!(text.contains(outline), "{text}");
    fs::write(&path, text.replace(outline, "  newtypes: 2\n    0: User\n    1: Product\n"))
        .unwrap();

    assert_eq!(lock.compare(&path).unwrap(), []);
    let found = Named.lock::<(Product, User)>().compare(&path).unwrap();
    assert_worst(&found, Misread, "table orders, 0: the User has moved to `1`");
    assert_eq!(lock.accept(&path).unwrap(), []);
    assert_eq!(fs::read_to_string(&path).unwrap(), text);
}
