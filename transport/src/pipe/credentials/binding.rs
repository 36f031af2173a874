//! What a certificate must prove about the node that presents it.
//!
//! Both ends always verify the certificate chain up to a trusted certificate authority. The peer's node name is known
//! only during the session handshake, so [`PeerIdentity`] checks the name at that point.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use starlings_runtime::NodeId;

use crate::pipe::{PeerIdentity, tcp};

/// The prefix of the URI that binds a certificate to a node name.
const URI_PREFIX: &str = "starlings://";

/// What a peer's certificate must prove, in addition to being currently valid and issued by a trusted certificate
/// authority.
///
/// Only its subject alternative names are checked; its common name is ignored.
///
/// Needs the feature `tls`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Binding {
    /// Checks only that the certificate is valid and was issued by a trusted certificate authority (CA). Any node with
    /// such a certificate can pose as any other node.
    Authority,
    /// The certificate of a dialled node must match the host in its address, as a DNS name or an IP address. A node
    /// that dials needs to prove nothing further. This is the usual TLS check, and the default.
    ///
    /// A node whose certificate has a DNS name must `listen` on that name or `advertise` it, so that its peers dial it.
    #[default]
    Address,
    /// The certificate must match the host in the node's name: `shop@h1.example.org` needs the DNS name
    /// `h1.example.org` or `*.example.org`. Nodes on one host can pose as each other. The address is not checked, so
    /// nodes may move.
    Host,
    /// The certificate must match the node's full name: `shop@h1` needs the URI `starlings://shop@h1`. No node can pose
    /// as another. The address is not checked, so nodes may move.
    Node,
}

/// The nodes that the holder of a certificate may be.
///
/// # Errors
/// The certificate does not parse.
pub(in crate::pipe) fn identity(
    binding: Binding,
    certificate: &CertificateDer<'_>,
) -> Result<Option<PeerIdentity>, String> {
    let parsed = webpki::EndEntityCert::try_from(certificate).map_err(|error| error.to_string())?;
    Ok(match binding {
        Binding::Authority | Binding::Address => None,
        Binding::Host => {
            let names = parsed.valid_dns_names().map(ToOwned::to_owned).collect();
            let certificate = certificate.clone().into_owned();
            Some(PeerIdentity::new(names, move |node| is_for_host(&certificate, node)))
        }
        Binding::Node => {
            let names: Vec<String> = parsed.valid_uri_names().map(ToOwned::to_owned).collect();
            let uris = names.clone();
            Some(PeerIdentity::new(names, move |node| {
                uris.iter().any(|uri| uri.strip_prefix(URI_PREFIX) == Some(node.as_str()))
            }))
        }
    })
}

fn is_for_host(certificate: &CertificateDer<'_>, node: &NodeId) -> bool {
    host(node.host()).is_ok_and(|name| is_valid_for(certificate, &name))
}

/// Whether a certificate is valid for the host of an address `host:port`.
pub(super) fn has_host(certificate: &CertificateDer<'_>, address: &str) -> bool {
    server_name(address).is_ok_and(|name| is_valid_for(certificate, &name))
}

fn is_valid_for(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let parsed = ParsedCertificate::try_from(certificate);
    parsed.is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
}

/// The host of an address `host:port`, as certificates name it.
///
/// # Errors
/// The text is not such an address, or its host cannot be in a certificate.
pub(in crate::pipe) fn server_name(address: &str) -> Result<ServerName<'static>, String> {
    tcp::check(address)?;
    host(address.rsplit_once(':').map_or(address, |(host, _)| host))
}

fn host(host: &str) -> Result<ServerName<'static>, String> {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    let name = ServerName::try_from(bare.to_owned());
    name.map_err(|_| "the host is neither a DNS name nor an IP address".to_owned())
}

/// Checks everything in a certificate except its names.
#[derive(Debug)]
pub(super) struct AnyName {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyName {
    pub(super) fn new(roots: Arc<RootCertStore>, provider: &CryptoProvider) -> Arc<Self> {
        Arc::new(Self { roots, algorithms: provider.signature_verification_algorithms })
    }
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(certificate)?,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Only TLS 1.3 is spoken.
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
