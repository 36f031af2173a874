use std::fmt::{self, Debug};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::de::{DeserializeOwned, EnumAccess, VariantAccess as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::codec::form::{decode_kept, encode};

/// Declares a version of the enum `Status` under another name.
macro_rules! status {
    ($($version:ident { $($variants:tt)* })*) => {$(
        #[derive(Debug, Clone, Copy, Serialize, Deserialize)]
        #[serde(rename = "Status")]
        enum $version { $($variants)* }
    )*};
}

status! {
    Stored { Open, Paid, Sent }
    Prepended { Draft, Open, Paid, Sent }
    Inserted { Open, Cancelled, Paid, Sent }
    Appended { Open, Paid, Sent, Returned }
    WithoutFirst { Paid, Sent }
    WithoutMiddle { Open, Sent }
    Reordered { Sent, Paid, Open }
    Aliased { #[serde(alias = "A", alias = "Z")] Open, #[serde(alias = "B")] Paid, Sent }
    AliasedAndInserted { #[serde(alias = "A")] Open, Cancelled, Paid, Sent }
    Renamed { Open, #[serde(alias = "Paid")] Settled, Sent }
    Merged { #[serde(alias = "Paid")] Open, Sent, Returned }
    Tolerant { Open, #[serde(other)] Unknown }
}

const ALL: [Stored; 3] = [Stored::Open, Stored::Paid, Stored::Sent];

/// Stores a value, reads it back as a `T`, and returns the result as debug text.
fn read<T: DeserializeOwned + Debug>(value: &impl Serialize) -> Result<String, String> {
    let value = encode(value).unwrap();
    decode_kept::<T>(&value.bytes, value.strict_form).map(|read| format!("{read:?}"))
}

/// Like `read`, for a value that an earlier build stored.
fn read_lenient<T: DeserializeOwned + Debug>(value: &impl Serialize) -> Result<String, String> {
    let value = encode(value).unwrap();
    decode_kept::<T>(&value.bytes, value.lenient_form).map(|read| format!("{read:?}"))
}

/// Like `read`, for a value that its writer could not read back.
fn read_tolerant<T: DeserializeOwned + Debug>(value: &impl Serialize) -> Result<String, String> {
    let value = encode(value).unwrap();
    decode_kept::<T>(&value.bytes, value.tolerant_form).map(|read| format!("{read:?}"))
}

/// Reads every value of up to three variants with `T` in one place or in all. Returns how many were refused.
fn refusals<T: DeserializeOwned + Debug>() -> usize {
    let mut refused = 0;
    let mut note = |written: &dyn Debug, read: Result<String, String>| match read {
        Ok(read) => assert_eq!(read, format!("{written:?}"), "{}", std::any::type_name::<T>()),
        Err(_) => refused += 1,
    };
    for first in ALL {
        note(&first, read::<T>(&first));
        for second in ALL {
            let pair = (first, second);
            note(&pair, read::<(T, Stored)>(&pair));
            note(&pair, read::<(Stored, T)>(&pair));
            for third in ALL {
                let list = vec![first, second, third];
                note(&list, read::<Vec<T>>(&list));
            }
        }
    }
    refused
}

// promise: value.variants: After the variants of an enum were inserted, removed or reordered, reading a row, a saved
// state or any value that was stored with its names either returns the variant that was written or fails with
// `BadValue`, apart from the undetected changes of stored values. Cache entries and handoff values without
// names are checked only in part.
#[test]
fn no_variant_is_read_as_another_after_the_enum_has_changed() {
    assert!(refusals::<Prepended>() > 0);
    assert!(refusals::<Inserted>() > 0);
    assert!(refusals::<WithoutFirst>() > 0);
    assert!(refusals::<WithoutMiddle>() > 0);
    assert!(refusals::<Reordered>() > 0);
    assert!(refusals::<AliasedAndInserted>() > 0);
}

#[test]
fn variants_that_keep_their_index_are_read() {
    assert_eq!(refusals::<Stored>(), 0);
    assert_eq!(refusals::<Appended>(), 0);
    assert_eq!(refusals::<Aliased>(), 0);
    assert_eq!(read::<Inserted>(&Stored::Open).unwrap(), "Open");
}

#[test]
fn an_alias_reads_the_variant_that_was_stored_under_it() {
    assert_eq!(read::<Vec<Renamed>>(&ALL.to_vec()).unwrap(), "[Open, Settled, Sent]");
    assert_eq!(read::<Vec<Merged>>(&ALL.to_vec()).unwrap(), "[Open, Open, Sent]");
}

#[test]
fn a_variant_for_all_other_names_reads_the_later_ones() {
    assert_eq!(read::<Vec<Tolerant>>(&ALL.to_vec()).unwrap(), "[Open, Unknown, Unknown]");
    assert_eq!(read_lenient::<Tolerant>(&Stored::Sent).unwrap(), "Unknown");
}

#[test]
fn the_last_of_many_variants_is_checked_too() {
    let mut many = vec![Stored::Open; 1000];
    many.push(Stored::Paid);
    let refused = read::<Vec<Inserted>>(&many).unwrap_err();
    assert!(
        refused.contains("`Status::Paid`") && refused.contains("positional_values()"),
        "{refused}"
    );
}

#[test]
fn a_value_of_an_earlier_build_is_refused_if_its_variant_has_moved() {
    assert!(read_lenient::<Inserted>(&Stored::Paid).is_err());
    assert!(read_lenient::<AliasedAndInserted>(&Stored::Paid).is_err());
    assert!(read_lenient::<WithoutFirst>(&Stored::Paid).is_err());
    assert!(read_lenient::<Reordered>(&Stored::Open).is_err());
    for status in ALL {
        assert_eq!(read_lenient::<Aliased>(&status), Ok(format!("{status:?}")));
    }
}

#[test]
fn a_tolerant_form_refuses_moved_variants_and_reads_renamed_ones() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(rename_all(serialize = "snake_case"))]
    enum TwoNames {
        Open,
        Paid,
    }
    let both = (TwoNames::Open, TwoNames::Paid);
    assert_eq!(read_tolerant::<(TwoNames, TwoNames)>(&both).unwrap(), "(Open, Paid)");
    assert_eq!(read_tolerant::<Vec<Appended>>(&ALL.to_vec()).unwrap(), "[Open, Paid, Sent]");
    assert!(read_tolerant::<(Inserted, Stored)>(&(Stored::Paid, Stored::Sent)).is_err());
    assert!(read_tolerant::<Vec<Prepended>>(&ALL.to_vec()).is_err());
    assert!(read_tolerant::<Vec<Reordered>>(&ALL.to_vec()).is_err());
}

#[test]
fn the_only_variant_of_a_value_is_not_read_as_one_of_another_enum() {
    #[derive(Debug, Deserialize)]
    enum Carrier {
        Post,
        Courier,
    }
    assert!(read_tolerant::<Carrier>(&Stored::Paid).is_err());
    assert!(read_tolerant::<Inserted>(&Stored::Paid).is_err());
    assert!(read_tolerant::<Reordered>(&Stored::Open).is_err());
    assert_eq!(read_tolerant::<Appended>(&Stored::Paid).unwrap(), "Paid");
    assert_eq!(read_tolerant::<Renamed>(&Stored::Paid).unwrap(), "Settled");
}

/// Caches may hold such values, although no writer gives a digest to a single variant.
#[test]
fn a_tolerant_digest_of_one_variant_is_read_and_checked() {
    let value = encode(&Stored::Paid).unwrap();
    let form = value.strict_form | super::TOLERANT;
    assert!(matches!(decode_kept(&value.bytes, form), Ok(Stored::Paid)));
    assert!(decode_kept::<Inserted>(&value.bytes, form).is_err());
}

#[test]
fn a_tolerant_form_refuses_an_insertion_among_many_variants() {
    status! {
        Many { A, B, C, D, E, F, G, H, I, J, K, Read, Write }
        More { A, B, C, D, E, F, G, H, I, J, K, Delete, Grant, Read, Write }
    }
    use Many::{A, B, C, D, E, F, G, H, I, J, K, Read, Write};
    let all = vec![A, B, C, D, E, F, G, H, I, J, K, Read, Write];
    assert!(read_tolerant::<Vec<Many>>(&all).is_ok());
    assert!(read_tolerant::<Vec<More>>(&all).is_err());
}

#[test]
fn a_tolerant_form_refuses_every_list_after_its_enum_was_sorted_or_gained_two_variants() {
    status! {
        Rights { Read, Write, List, Share, Export, Invite, Bill, Delete, Admin }
        Sorted { Admin, Bill, Delete, Export, Invite, List, Read, Share, Write }
        TwoMore { Comment, Read, Write, List, Share, Export, Audit, Invite, Bill, Delete, Admin }
    }
    use Rights::{Admin, Bill, Delete, Export, Invite, List, Read, Share, Write};
    let all = [Read, Write, List, Share, Export, Invite, Bill, Delete, Admin];
    for subset in 1..1 << all.len() {
        let chosen = all.iter().enumerate().filter(|(index, _)| subset >> index & 1 == 1);
        let list: Vec<_> = chosen.map(|(_, right)| right).collect();
        assert!(read_tolerant::<Vec<Rights>>(&list).is_ok());
        assert!(read_tolerant::<Vec<Sorted>>(&list).is_err(), "{list:?}");
        assert!(read_tolerant::<Vec<TwoMore>>(&list).is_err(), "{list:?}");
    }
}

#[test]
fn the_aliases_of_a_type_are_searched_once() {
    static READS: AtomicUsize = AtomicUsize::new(0);
    #[derive(Debug)]
    struct Counted;
    impl<'de> Deserialize<'de> for Counted {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            READS.fetch_add(1, Ordering::Relaxed);
            Vec::<Aliased>::deserialize(from).map(|_| Self)
        }
    }
    read::<Counted>(&ALL.to_vec()).unwrap();
    READS.store(0, Ordering::Relaxed);
    read::<Counted>(&ALL.to_vec()).unwrap();
    assert_eq!(READS.load(Ordering::Relaxed), 2);
}

/// Reads the variant as a number, as a `Deserialize` that is written for postcard may.
#[derive(Debug)]
struct Index(#[expect(dead_code, reason = "the test reads it as text")] u32);

impl<'de> Deserialize<'de> for Index {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("Status", &["Open", "Paid", "Sent"], Self(0))
    }
}

impl<'de> Visitor<'de> for Index {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a status")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<Self, A::Error> {
        let (index, variant) = access.variant()?;
        variant.unit_variant().map(|()| Self(index))
    }
}

#[test]
fn a_type_that_takes_only_indices_is_read() {
    assert_eq!(read::<Index>(&Stored::Sent).unwrap(), "Index(2)");
}

/// Forms are stored in files. Earlier builds compare the upper 24 bits, and skip the check of variants if the next 8 bits
/// are 0.
#[test]
fn strict_forms_have_golden_values() {
    let value = encode(&ALL).unwrap();
    assert_eq!(value.strict_form >> 32, value.lenient_form >> 40 << 8);
    assert_eq!(value.strict_form, 0xcc62_3b00_9bf6_ecc9);
    assert_eq!(value.tolerant_form, 0xcc62_3b00_9bf6_eccb);
    let number = encode(&7).unwrap();
    assert_eq!(number.strict_form, number.lenient_form);
}
