use serde::de::DeserializeOwned;

use super::comparison::Comparison;
use super::*;
use crate::codec::by_name::append_evolving;
use crate::codec::envelope::Envelope;

fn definition<T: DeserializeOwned>(is_lenient: bool) -> Definition {
    let shape = Shape::of::<T>();
    let traced =
        Definition::trace("m", is_lenient, &mut [("it", &shape)].into_iter(), &Shape::of::<()>());
    Definition::decode(&traced.encode()).unwrap()
}

/// Returns the sender's verdict on a value for a receiver that reads an `R`, and checks that an accepted value decodes.
fn send<R: DeserializeOwned, W: Serialize + DeserializeOwned>(value: &W) -> Result<(), String> {
    let mut out = Envelope::default();
    append_evolving("it", value, &mut out).unwrap();
    let bytes = Vec::from(out);
    Comparison::of_call(&definition::<W>(false), &definition::<R>(false))
        .check_arguments(&bytes)?;
    crate::codec::by_name::find_evolving::<R>("it", &bytes).unwrap();
    Ok(())
}

#[track_caller]
fn assert_refused(verdict: Result<(), String>, text: &str) {
    let why = verdict.unwrap_err();
    assert!(why.contains(text), "{why}");
}

#[derive(Default, Serialize, Deserialize)]
struct Plain {
    id: u32,
    limit: Option<u32>,
}

#[test]
fn optional_fields_can_come_and_go_and_fields_can_move() {
    #[derive(Default, Serialize, Deserialize)]
    struct Later {
        note: Option<String>,
        limit: Option<u64>,
        id: u32,
    }
    assert_eq!(send::<Later, _>(&Plain::default()), Ok(()));
    assert_eq!(send::<Plain, _>(&Later { note: Some("a".into()), ..Later::default() }), Ok(()));
    assert_refused(send::<Plain, _>(&Later { limit: Some(1 << 40), ..Later::default() }), "fit");
}

#[test]
fn a_field_that_is_no_option_must_be_known_and_must_be_sent_unless_it_has_a_default() {
    #[derive(Default, Serialize, Deserialize)]
    struct Required {
        id: u32,
        is_dry_run: bool,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Defaulted {
        #[serde(default)]
        first: u8,
        id: u32,
        limit: Option<u32>,
        #[serde(default)]
        last: Vec<u8>,
    }
    assert_refused(send::<Plain, _>(&Required::default()), "`it.is_dry_run` is no `Option`");
    assert_refused(send::<Required, _>(&Plain::default()), "`it.is_dry_run` is required");
    assert_eq!(send::<Defaulted, _>(&Plain::default()), Ok(()));
    assert_refused(send::<Plain, _>(&Defaulted::default()), "`it.first` is no `Option`");
}

#[test]
fn a_newtype_must_keep_its_name() {
    #[derive(Serialize, Deserialize)]
    struct Cents(u32);
    #[derive(Serialize, Deserialize)]
    struct Euros(u32);
    assert_refused(send::<Vec<Euros>, _>(&vec![Cents(5)]), "is sent as Cents, but read as Euros");
    assert_refused(send::<u32, _>(&Cents(5)), "read as u32");
    assert_eq!(send::<Option<Cents>, _>(&Cents(5)), Ok(()));
}

#[test]
fn a_field_can_be_renamed_in_two_steps() {
    #[derive(Default, Serialize, Deserialize)]
    struct Prepared {
        #[serde(alias = "number")]
        id: u32,
        #[serde(alias = "max")]
        limit: Option<u32>,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "id")]
        number: u32,
        #[serde(alias = "limit")]
        max: Option<u32>,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct WithoutAlias {
        id: u32,
        max: Option<u32>,
    }
    assert_eq!(send::<Plain, _>(&Prepared::default()), Ok(()));
    assert_eq!(send::<Prepared, _>(&Plain::default()), Ok(()));
    assert_eq!(send::<Prepared, _>(&Renamed::default()), Ok(()));
    assert_eq!(send::<Renamed, _>(&Plain::default()), Ok(()));
    assert_refused(send::<Plain, _>(&Renamed::default()), "`it.number` needs `#[serde(alias)]`");
    assert_eq!(send::<Plain, _>(&WithoutAlias::default()), Ok(()));
    assert_refused(send::<Plain, _>(&WithoutAlias { id: 1, max: Some(0) }), "is `limit` at");
}

#[test]
fn only_the_values_with_an_unknown_variant_are_refused_at_any_depth() {
    #[derive(Serialize, Deserialize)]
    enum Old {
        Leaf,
        Pair(Box<Self>, Box<Self>),
    }
    #[derive(Serialize, Deserialize)]
    enum New {
        #[serde(alias = "Blank")]
        Empty,
        Pair(Box<Self>, Box<Self>),
        Leaf,
    }
    let pair = |left, right| New::Pair(Box::new(left), Box::new(right));
    assert_eq!(send::<Old, _>(&pair(New::Leaf, pair(New::Leaf, New::Leaf))), Ok(()));
    assert_refused(send::<Old, _>(&pair(New::Leaf, pair(New::Leaf, New::Empty))), "Empty");
}

#[test]
fn a_receiver_that_denies_unknown_fields_gets_none() {
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Closed {
        id: u32,
    }
    assert_refused(send::<Closed, _>(&Plain::default()), "denies unknown fields");
    assert_eq!(send::<Plain, _>(&Closed { id: 1 }), Ok(()));
}

#[test]
fn a_type_that_differs_must_be_traceable_unless_both_builds_are_lenient() {
    type Old = (serde_json::Value, u32);
    type New = (u64, serde_json::Value);
    let verdict = |writer, reader| {
        Comparison::of_call(&definition::<Old>(writer), &definition::<New>(reader)).check_types()
    };
    assert_refused(verdict(false, false), "cannot be compared");
    assert_refused(verdict(false, true), "cannot be compared");
    assert_eq!(verdict(true, true), Ok(()));
    assert_eq!(send::<serde_json::Value, _>(&serde_json::json!([1])), Ok(()));
}

/// Goal: a value that needs positions is not read by a build with another order of fields.
#[test]
fn a_nested_option_is_not_sent_by_position_to_another_type() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        phone: Option<Option<u8>>,
        mail: Option<Option<u8>>,
    }
    #[derive(Serialize, Deserialize)]
    struct Sorted {
        mail: Option<Option<u8>>,
        phone: Option<Option<u8>>,
    }
    assert_refused(send::<Sorted, _>(&Old { phone: Some(None), mail: None }), "`Some(None)`");
    assert_eq!(send::<Sorted, _>(&Old { phone: Some(Some(1)), mail: None }), Ok(()));
}

#[test]
fn a_malformed_graph_is_refused() {
    let mut malformed = definition::<Vec<u8>>(false);
    for types in [vec![], vec![Type::List(7)], vec![Type::Option(0)], vec![Type::Tuple(vec![0; 9])]]
    {
        malformed.arguments[0].types = TypeGraph(types);
        let own = definition::<Vec<u8>>(false);
        assert!(Comparison::of_call(&malformed, &own).check_types().is_err());
        assert!(Comparison::of_call(&own, &malformed).check_types().is_err());
    }
}

#[test]
fn a_definition_has_golden_bytes() {
    let bytes = [
        &b"\x01m\x00\x01\x02it\x03"[..],
        b"\x0d\x02\x01\x02id\x01\x00\x01\x05limit\x02\x00\x01",
        b"\x03\x00\x20\x08\x01",
        b"\x01\x01",
    ];
    assert_eq!(definition::<Plain>(false).encode(), bytes.concat());
}
