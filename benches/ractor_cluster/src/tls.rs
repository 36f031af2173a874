//! The TLS settings of both nodes: TLS 1.3 with AES-128-GCM, from aws-lc-rs, which is `ractor_cluster`'s provider.

use std::sync::Arc;

use rcgen::CertifiedKey;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::child::Result;

/// The name in the server's certificate.
pub const HOST: &str = "localhost";

/// The server's side, with a new self-signed certificate.
pub struct Listener {
    pub acceptor: TlsAcceptor,
    /// The certificate that the client must trust, in hexadecimal.
    pub certificate: String,
}

pub fn listener() -> Result<Listener> {
    let CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed([HOST.to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key.into())?;

    Ok(Listener {
        acceptor: Arc::new(config).into(),
        certificate: hex::encode(cert.der()),
    })
}

/// The client's side, which trusts only the certificate of a [`Listener`].
pub fn connector(certificate: &str) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(hex::decode(certificate)?.into())?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config).into())
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256],
        ..aws_lc_rs::default_provider()
    })
}
