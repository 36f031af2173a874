//! A program that uses rustls with that crate's default features, beside the default features of Starlings.

use rustls::{ClientConfig, RootCertStore};
use starlings::prelude::*;

/// rustls panics here if a second crate enables another crypto provider.
#[expect(deprecated, reason = "widely used clients, such as tokio-tungstenite, make this call")]
fn configure_own_client() -> ClientConfig {
    ClientConfig::builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth()
}

#[tokio::test]
#[ignore = "real time"]
async fn a_program_keeps_its_own_crypto_provider_beside_encrypted_sessions() {
    let builder = |name| Node::builder(name).listen("127.0.0.1:0").port_mapper(None).cookie("tls");
    let a = builder("a@localhost").start().await.unwrap();
    let b = builder("b@localhost").start().await.unwrap();
    a.connect_to(b.name()).at(b.address().unwrap()).await.unwrap();

    // The provider of Starlings has one cipher suite.
    assert!(configure_own_client().crypto_provider().cipher_suites.len() > 1);
    assert_eq!(a.nodes(), [b.name().clone()]);
}
