//! Tests of unusable credential files, and of what a certificate proves about a node.

use std::fs;

use rustls::pki_types::CertificateDer;

use super::*;
use crate::pipe::tests::authority::{Authority, uri};
use crate::text::tests::saved;

#[test]
fn files_that_cannot_be_used_are_named() {
    let authority = Authority::new();
    let a = authority.node("a", &["h"]);
    let b = authority.node("b", &["h"]);
    let missing = authority.folder().join("missing.pem");
    let garbage = authority.folder().join("garbage.pem");
    fs::write(&garbage, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n").unwrap();
    let named = |loaded: Result<Credentials, CredentialsError>| match loaded {
        Err(CredentialsError::File { path, .. }) => path,
        other => panic!("{other:?}"),
    };
    assert_eq!(named(Credentials::load(&missing, &a.key, &a.authorities)), missing);
    assert_eq!(named(Credentials::load(&a.certificate, &missing, &a.authorities)), missing);
    assert_eq!(named(Credentials::load(&a.certificate, &a.key, &missing)), missing);
    // Pass each file where another one is expected.
    assert_eq!(named(Credentials::load(&a.key, &a.key, &a.authorities)), a.key);
    assert_eq!(named(Credentials::load(&a.certificate, &a.authorities, &a.key)), a.authorities);
    assert_eq!(named(Credentials::load(&a.certificate, &a.key, &a.key)), a.key);
    assert_eq!(named(Credentials::load(&a.certificate, &a.key, &garbage)), garbage);
    for (certificate, key) in [(&a.certificate, &b.key), (&garbage, &a.key)] {
        let loaded = Credentials::load(certificate, key, &a.authorities);
        assert!(matches!(loaded, Err(CredentialsError::Unusable(_))), "{loaded:?}");
    }
}

/// Method: put a certificate and its key in one file, in the formats that programs on various systems write.
#[test]
fn files_are_read_however_they_were_saved() {
    let authority = Authority::new();
    let a = authority.node("a", &["h"]);
    let [certificate, key] = [&a.certificate, &a.key].map(|path| fs::read_to_string(path).unwrap());
    let both = authority.folder().join("both.pem");
    let windows = |text: &str| text.replace('\n', "\r\n");
    for text in [
        format!("{certificate}{key}"),
        format!("{key}\n\n{certificate}"),
        windows(&format!("Bag Attributes\n  friendlyName: a\n{key}subject=a\n{certificate}")),
        format!("{key}{certificate}").replace('\n', "\n    "),
    ] {
        for bytes in saved(&text) {
            fs::write(&both, &bytes).unwrap();
            Credentials::load(&both, &both, &a.authorities).unwrap();
        }
    }
    let why = |text: &str| {
        fs::write(&both, text).unwrap();
        Credentials::load(&a.certificate, &both, &a.authorities).unwrap_err().to_string()
    };
    assert!(why(&certificate).contains("no private key"));
    assert!(why(&key.replace("PRIVATE", "ENCRYPTED PRIVATE")).contains("encrypted"));
}

/// Goal: nodes whose certificates have DNS names can be dialled at the addresses that other nodes pass on.
#[test]
fn others_are_told_the_name_of_a_listener_where_certificates_are_checked_by_it() {
    let credentials = Authority::new().node("a", &["h1.example.org", "10.0.0.1"]).load();
    let told =
        |credentials: &Credentials, wanted| credentials.advertised_address(wanted, "10.0.0.1:4040");
    for (wanted, is_told) in [
        ("h1.example.org:0", "h1.example.org:4040"),
        // The certificate does not have the name, or has the IP address.
        ("h2.example.org:0", "10.0.0.1:4040"),
        ("10.0.0.1:0", "10.0.0.1:4040"),
        ("", "10.0.0.1:4040"),
    ] {
        assert_eq!(told(&credentials, wanted), is_told, "{wanted}");
    }
    for binding in [Binding::Authority, Binding::Host, Binding::Node] {
        assert_eq!(told(&credentials.clone().bind(binding), "h1.example.org:0"), "10.0.0.1:4040");
    }
}

#[test]
fn binding_says_which_nodes_a_certificate_stands_for() {
    let authority = Authority::new();
    let files =
        authority.node_with("a", &["h1.example.org", "*.b.example.org", "10.0.0.1"], |it| {
            it.subject_alt_names.push(uri("starlings://shop@h1.example.org"));
            it.subject_alt_names.push(uri("https://bank@h1.example.org"));
        });
    let certificate = CertificateDer::from_pem_file(files.certificate).unwrap();
    let allowed = |binding, node: &str| {
        let identity = identity(binding, &certificate).unwrap();
        identity.is_none_or(|identity| identity.allows(&node.parse().unwrap()))
    };
    let table = [
        ("shop@h1.example.org", true, true),
        ("bank@h1.example.org", true, false),
        ("shop@H1.example.org", true, false),
        ("shop@x.b.example.org", true, false),
        ("shop@x.y.b.example.org", false, false),
        ("shop@10.0.0.1", true, false),
        ("shop@10.0.0.2", false, false),
        ("shop@example.org", false, false),
        ("shop@[::1]", false, false),
        ("shop@_", false, false),
    ];
    for (node, by_host, by_node) in table {
        assert!(allowed(Binding::Authority, node) && allowed(Binding::Address, node));
        assert_eq!(allowed(Binding::Host, node), by_host, "{node}");
        assert_eq!(allowed(Binding::Node, node), by_node, "{node}");
    }
}

#[test]
fn hosts_are_told_from_what_is_none() {
    for good in ["h:1", "h1.example.org:1", "10.0.0.1:1", "[::1]:1"] {
        assert!(server_name(good).is_ok(), "{good}");
    }
    for bad in [":1", "a b:1", "h..x:1"] {
        assert!(server_name(bad).is_err(), "{bad}");
    }
}

#[cfg(unix)]
#[test]
fn a_key_that_everybody_can_read_is_noticed() {
    use std::os::unix::fs::PermissionsExt as _;
    let authority = Authority::new();
    let a = authority.node("a", &["h"]);
    for (mode, everybody) in [(0o600, false), (0o640, false), (0o644, true)] {
        fs::set_permissions(&a.key, fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(is_public(&a.key), everybody, "{mode:o}");
    }
}

/// Goal: the target of an SRV record matches the certificate of its host.
#[test]
fn an_absolute_name_fits_a_certificate() {
    let made = rcgen::generate_simple_self_signed(["h1.shop.test".to_owned()]).unwrap();
    assert!(has_host(made.cert.der(), "h1.shop.test.:4040"));
}
