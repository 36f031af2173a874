//! A tool reads how to connect to a service from that service's variables.

use starlings::nodes::Recovery;
use starlings_runner::Access;

#[test]
fn the_cookie_is_read_but_not_shown_and_the_settings_of_the_service_are_ignored() {
    let variables = [("STARLINGS_COOKIE", "'secret'"), ("STARLINGS_STORE", "no such store")];
    let access = Access::parse(variables).unwrap();
    assert_eq!(access.cookies().unwrap()[0], b"secret");
    assert!(!format!("{access:?}").contains("secret"));
}

#[test]
fn the_kind_of_recovery_is_optional() {
    for (value, recovery) in [
        ("off", Some(Recovery::Off)),
        ("resume", Some(Recovery::Resume)),
        ("'Detour'", Some(Recovery::Detour)),
        ("", None),
    ] {
        assert_eq!(Access::parse([("STARLINGS_RECOVERY", value)]).unwrap().recovery(), recovery);
    }
}

#[test]
fn invalid_variables_are_refused_by_name() {
    for (name, value) in [("STARLINGS_RECOVERY", "yes"), ("STARLINGS_TLS_CA_FILE", "ca.pem")] {
        let error = Access::parse([(name, value)]).unwrap_err().to_string();
        assert!(error.contains(name), "{error}");
    }
}
