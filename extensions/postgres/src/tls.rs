//! TLS, with the meanings that libpq gives to `sslmode` and its related parameters. Only the default is stricter.

use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use starlings_transport::text;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::conninfo::Conninfo;

#[derive(Debug)]
struct Roots {
    store: RootCertStore,
    /// A server may also present one of these itself, as it does if its certificate is self-signed.
    certificates: Vec<CertificateDer<'static>>,
}

#[derive(Debug)]
struct Verifier {
    /// Without roots, the connection is encrypted, but the server is not authenticated.
    roots: Option<Roots>,
    checks_name: bool,
    /// Whether the password's exchange must be bound to the certificate.
    is_bound: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// What to change if a server does not pass the checks that the default mode makes.
pub(crate) const REMEDY: &str = "without `sslmode`, a server that is not on loopback must have a trusted certificate with its name: \
    give its root certificate in `sslrootcert`, or choose a weaker check, such as `sslmode=disable` on a trusted network";

/// Whether the server is checked in full only because the settings have no `sslmode`.
pub(crate) fn is_verified_by_default(info: &Conninfo) -> bool {
    let is_local = |host: &str| {
        let is_loopback = host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback());
        is_loopback || host.eq_ignore_ascii_case("localhost") || host.starts_with('/')
    };
    let hosts = info.get("hostaddr").or_else(|| info.get("host")).into_iter();
    let mut hosts = hosts.flat_map(|list| list.split(',')).map(str::trim);
    info.get("sslmode").is_none() && !hosts.all(is_local)
}

/// Reads the certificates each time, so that they can be replaced while the program runs.
pub(crate) fn connector(info: &Conninfo) -> Result<(SslMode, MakeRustlsConnect), String> {
    let parameter = |name| info.get(name);
    let root_file = parameter("sslrootcert");
    let is_verified = root_file == Some("system") || is_verified_by_default(info);
    let default_mode = if is_verified { "verify-full" } else { "prefer" };
    let mode = parameter("sslmode").unwrap_or(default_mode).to_lowercase();
    let (ssl_mode, checks_chain) = match &*mode {
        "disable" => (SslMode::Disable, false),
        "allow" | "prefer" => (SslMode::Prefer, root_file.is_some()),
        // Hosted databases give `no-verify` to users of Node.js.
        "require" | "no-verify" => (SslMode::Require, root_file.is_some()),
        "verify-ca" | "verify-full" => (SslMode::Require, true),
        _ => {
            return Err(
                "`sslmode` must be disable, allow, prefer, require, verify-ca or verify-full"
                    .to_owned(),
            );
        }
    };
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum algorithms, but the transport uses it too, and it builds without CMake"
    )]
    let provider = Arc::new(ring::default_provider());
    let verifier = Verifier {
        roots: checks_chain.then(|| roots(root_file)).transpose()?,
        // Anyone can get a certificate from a public authority, so those prove nothing without the name.
        checks_name: mode == "verify-full" || root_file.is_none_or(|file| file == "system"),
        is_bound: parameter("channel_binding") == Some("require"),
        algorithms: provider.signature_verification_algorithms,
    };
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match (parameter("sslcert"), parameter("sslkey")) {
        (Some(chain), Some(key)) => {
            let key = PrivateKeyDer::from_pem_slice(&read(key)?)
                .map_err(|error| format!("cannot read {key}: {error}"))?;
            builder
                .with_client_auth_cert(certificates(chain)?, key)
                .map_err(|error| format!("cannot use {chain}: {error}"))?
        }
        (None, None) => builder.with_no_client_auth(),
        (Some(_), None) | (None, Some(_)) => {
            return Err("`sslcert` and `sslkey` must be given together".to_owned());
        }
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok((ssl_mode, MakeRustlsConnect::new(config)))
}

pub(crate) fn read(path: &str) -> Result<Vec<u8>, String> {
    text::read(path).map_err(|error| format!("cannot read {path}: {error}"))
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<_, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    all.map_err(|error| format!("cannot read {path}: {error}"))
}

fn roots(file: Option<&str>) -> Result<Roots, String> {
    let certificates = match file {
        None | Some("system") => rustls_native_certs::load_native_certs().certs,
        Some(path) => certificates(path)?,
    };
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(certificates.iter().cloned());
    if store.is_empty() {
        let source = file.unwrap_or("the system");
        return Err(format!(
            "{source} has no root certificate: give one in `sslrootcert`, or change `sslmode`"
        ));
    }
    Ok(Roots { store, certificates })
}

impl Verifier {
    /// rustls cannot read a certificate of version 1, which `openssl x509 -req` makes. Without roots, it would prove nothing.
    fn ignores(&self, certificate: &CertificateDer<'_>) -> bool {
        self.roots.is_none() && !self.is_bound && ParsedCertificate::try_from(certificate).is_err()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(roots) = &self.roots {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let is_root = roots.certificates.iter().any(|root| **root == **certificate);
            match verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots.store,
                intermediates,
                now,
                self.algorithms.all,
            ) {
                // The dates are checked before this. rustls does not give the error a variant.
                Err(error) if is_root && error.to_string().contains("CaUsedAsEndEntity") => {}
                outcome => outcome?,
            }
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.ignores(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.ignores(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
