//! `STARLINGS_LABELS` as people type it.

use starlings_runner::{Settings, SettingsError};

fn parse(labels: &str) -> Result<Settings, SettingsError> {
    Settings::parse_without_store("shop", [("STARLINGS_LABELS", labels)])
}

#[test]
fn spaces_quotes_and_trailing_commas_are_read_as_the_clean_labels() {
    for typed in [
        "role=gpu,zone=eu-1a",
        "zone=eu-1a,role=gpu,",
        " role = gpu , zone = eu-1a , ",
        "role=gpu,,zone=eu-1a,role=gpu",
        "\u{feff}role=gpu,\u{a0}zone=eu-1a\r\n",
        "role=gpu\r\nzone=eu-1a\n",
        r#""role=gpu,zone=eu-1a""#,
        r#""role=gpu", "zone=eu-1a""#,
        r#"role="gpu",zone='eu-1a'"#,
    ] {
        let settings = parse(typed).unwrap();
        assert!(settings.to_string().starts_with("LABELS=role=gpu,zone=eu-1a "), "{settings}");
        assert!(settings.warnings().is_empty(), "{typed:?}");
    }
}

#[test]
fn invalid_labels_are_refused_with_the_variable_and_the_cause() {
    let too_many = Vec::from_iter((0..17).map(|number| format!("key{number}=a"))).join(",");
    for (typed, cause) in [
        ("zone=$(ZONE)", "not expanded"),
        ("zone=${ZONE}", "not expanded"),
        ("$LABELS", "not expanded"),
        ("zone=a,zone=b", "two values"),
        (&too_many, "at most 16"),
        ("gpu", "KEY=VALUE"),
        ("zone: a", "KEY=VALUE"),
        ("role=gpu zone=a", "commas between"),
        ("role=gpu;zone=a", "commas between"),
        ("=a", "is invalid"),
        ("=", "is invalid"),
        ("zone=%ZONE%", "is invalid"),
        ("topology.kubernetes.io/zone=a", "is invalid"),
        ("zone=a\u{1b}b", r"a\u{1b}b"),
    ] {
        let error = parse(typed).unwrap_err().to_string();
        assert!(error.starts_with("STARLINGS_LABELS ") && error.contains(cause), "{error}");
    }
}

#[test]
fn an_empty_value_and_a_zone_in_capitals_are_warned_about() {
    let settings = parse("role=gpu,zone=").unwrap();
    assert!(settings.to_string().starts_with("LABELS=role=gpu "), "{settings}");
    assert!(settings.warnings().concat().contains(r#"no value for "zone""#));

    assert!(parse("ZONE=a").unwrap().warnings().concat().contains("lower case"));
}

#[test]
fn a_name_close_to_a_variable_that_was_added_later_is_only_warned_about() {
    for (name, nearest) in [
        ("STARLINGS_LABEL", "STARLINGS_LABELS"),
        ("STARLINGS_LEVELS", "STARLINGS_LABELS"),
        ("STARLINGS_LABELS_FILE", "STARLINGS_LABELS"),
        ("STARLING_LABELS", "STARLINGS_LABELS"),
        ("STARLINGS_RECOVER", "STARLINGS_RECOVERY"),
    ] {
        let settings = Settings::parse_without_store("shop", [(name, "x")]).unwrap();
        assert!(settings.warnings().concat().contains(&format!("is {nearest}")), "{name}");
    }
    assert!(Settings::parse_without_store("shop", [("STARLINGS_TABLE", "x")]).is_err());
}
