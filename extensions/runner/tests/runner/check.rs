//! What the log of a start tells an operator.

use std::fs;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use starlings_fixtures::free_address;

use crate::common::{COOKIE, Service};

const TLS: [(&str, &str); 3] =
    [("TLS_CERT_FILE", "node.pem"), ("TLS_KEY_FILE", "node.pem"), ("TLS_CA_FILE", "node.pem")];

/// A service whose certificate is for `*.shop`, and expires at the start of this year.
fn with_certificate(year: i32) -> Service {
    let key = KeyPair::generate().unwrap();
    let mut certificate = CertificateParams::new(["*.shop".to_owned()]).unwrap();
    certificate.not_after = date_time_ymd(year, 1, 1);
    let text = certificate.self_signed(&key).unwrap().pem() + &key.serialize_pem();

    let service = Service::new("done");
    fs::write(service.path().join("node.pem"), text).unwrap();
    service
}

#[tokio::test]
async fn one_start_lists_every_finding() {
    let variables = [
        ("NODE", "shop@shop-0.shop"),
        ("COOKIE_FILE", "missing"),
        ("DISCOVER", "consul:shop"),
        ("STORE", "postgres://shop:s3cret@localhost/shop?schema=staging"),
        ("TABLES", "./dtaa"),
        ("OBSERVER", "9911"),
        ("OBSERVER_TOKEN", "s3cret"),
        ("COLOUR_OF_LOGO", "blue"),
    ];
    let mut service = with_certificate(2020);
    service.start(&[&variables[..], &TLS].concat());
    for finding in [
        "LISTEN must",
        "VOTERS must",
        "cannot read the cookie missing",
        "unknown discovery strategy",
        "has expired: replace it",
        "subject alternative name shop-0.shop",
        "remove the parameter `schema`",
        "./dtaa, which must exist",
        "OBSERVER must",
        "OBSERVER_TOKEN must",
        "COLOUR_OF_LOGO is not a setting",
    ] {
        service.exits(1, finding).await;
    }
}

#[tokio::test]
async fn a_node_without_peers_starts_with_a_certificate_for_another_host_unless_it_has_expired() {
    let listen = free_address().to_string();
    let own =
        [("NODE", "a@localhost"), ("LISTEN", &listen), ("COOKIE", COOKIE), ("STORE", "memory")];
    let variables = [&own[..], &TLS].concat();
    with_certificate(2999).start(&variables).exits(0, "alternative name localhost").await;
    with_certificate(2020).start(&variables).exits(1, "has expired").await;
}

#[tokio::test]
async fn the_log_has_the_link_to_the_observer_but_no_configured_token_and_no_colours() {
    let mut service = Service::new("done");
    let link = format!("http://{}/#token=", service.probes);
    service.start(&[]).exits(0, &link).await;
    assert!(!service.log().contains('\x1b'));

    service.start(&[("OBSERVER_TOKEN", "the-s3cret-of-the-page")]);
    service.exits(0, &format!("{link}TOKEN")).await;
}
