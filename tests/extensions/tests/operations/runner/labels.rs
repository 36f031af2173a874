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
        ("ZONE=a", "lower case"),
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
fn an_empty_value_is_warned_about() {
    let settings = parse("role=gpu,zone=").unwrap();
    assert!(settings.to_string().starts_with("LABELS=role=gpu "), "{settings}");
    assert!(settings.warnings().concat().contains(r#"no value for "zone""#));
}
