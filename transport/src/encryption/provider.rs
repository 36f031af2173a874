//! Connects rustls to the algorithms of `ring`: X25519, Ed25519, and TLS 1.3 with AES-128-GCM and SHA-256.
//!
//! rustls 0.23 has such a provider, but only behind its feature `ring`. Cargo unites features, and with both `ring` and rustls's
//! default provider, a program's own `ClientConfig::builder()` panics. So the default features of Starlings must enable neither.
//! This module only passes bytes between the two libraries, and has no cryptography of its own.
//!
//! rustls 0.24 moves its providers into crates of their own, which will make this module needless.

use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use ring::{aead, agreement, digest, hmac};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter,
    Nonce, OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload, Tls13AeadAlgorithm,
    UnsupportedOperationError, make_tls13_aad,
};
use rustls::crypto::hmac::{Hmac, Key, Tag};
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{
    ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyProvider,
    SecureRandom, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms, hash,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{
    CipherSuite, ConnectionTrafficSecrets, ContentType, Error, NamedGroup, PeerMisbehaved,
    ProtocolVersion, SignatureAlgorithm, SignatureScheme, SupportedCipherSuite, Tls13CipherSuite,
};

/// AES-128 is as strong as the key exchange, and faster than AES-256.
const SUITE: &Tls13CipherSuite = &Tls13CipherSuite {
    common: CipherSuiteCommon {
        suite: CipherSuite::TLS13_AES_128_GCM_SHA256,
        hash_provider: &Ring,
        // rustls renews the keys after this many records. RFC 8446 allows 2^24.5 in section 5.5.
        confidentiality_limit: 1 << 24,
    },
    hkdf_provider: &HkdfUsingHmac(&Ring),
    aead_alg: &Ring,
    quic: None,
};

pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![SupportedCipherSuite::Tls13(SUITE)],
        kx_groups: vec![&Ring],
        signature_verification_algorithms: WebPkiSupportedAlgorithms {
            all: &[&Ring],
            mapping: &[(SignatureScheme::ED25519, &[&Ring])],
        },
        secure_random: &Ring,
        key_provider: &Ring,
    }
}

/// There is one algorithm of each kind, so one type stands for them all.
#[derive(Debug)]
struct Ring;

impl SecureRandom for Ring {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}

impl hash::Hash for Ring {
    fn start(&self) -> Box<dyn hash::Context> {
        Box::new(Hashing(digest::Context::new(&digest::SHA256)))
    }

    fn hash(&self, data: &[u8]) -> hash::Output {
        hash::Output::new(digest::digest(&digest::SHA256, data).as_ref())
    }

    fn output_len(&self) -> usize {
        digest::SHA256_OUTPUT_LEN
    }

    fn algorithm(&self) -> hash::HashAlgorithm {
        hash::HashAlgorithm::SHA256
    }
}

#[derive(Clone)]
struct Hashing(digest::Context);

impl hash::Context for Hashing {
    fn fork_finish(&self) -> hash::Output {
        self.fork().finish()
    }

    fn fork(&self) -> Box<dyn hash::Context> {
        Box::new(self.clone())
    }

    fn finish(self: Box<Self>) -> hash::Output {
        hash::Output::new(self.0.finish().as_ref())
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }
}

impl Hmac for Ring {
    fn with_key(&self, key: &[u8]) -> Box<dyn Key> {
        Box::new(MacKey(hmac::Key::new(hmac::HMAC_SHA256, key)))
    }

    fn hash_output_len(&self) -> usize {
        digest::SHA256_OUTPUT_LEN
    }
}

struct MacKey(hmac::Key);

impl Key for MacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> Tag {
        let mut mac = hmac::Context::with_key(&self.0);
        for part in [&[first], middle, &[last]].into_iter().flatten() {
            mac.update(part);
        }
        Tag::new(mac.sign().as_ref())
    }

    fn tag_len(&self) -> usize {
        digest::SHA256_OUTPUT_LEN
    }
}

impl Tls13AeadAlgorithm for Ring {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(TrafficKey::new(&key, iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(TrafficKey::new(&key, iv))
    }

    fn key_len(&self) -> usize {
        aead::AES_128_GCM.key_len()
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

/// Protects the records of one direction.
struct TrafficKey {
    key: aead::LessSafeKey,
    iv: Iv,
}

impl TrafficKey {
    fn new(key: &AeadKey, iv: Iv) -> Self {
        let key = aead::UnboundKey::new(&aead::AES_128_GCM, key.as_ref());
        Self { key: aead::LessSafeKey::new(key.expect("rustls derives `key_len` bytes")), iv }
    }

    /// rustls uses each sequence number once with a key.
    fn nonce(&self, sequence: u64) -> aead::Nonce {
        aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, sequence).0)
    }
}

impl MessageEncrypter for TrafficKey {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let len = self.encrypted_payload_len(plain.payload.len());
        let mut record = PrefixedPayload::with_capacity(len);
        record.extend_from_chunks(&plain.payload);
        record.extend_from_slice(&[plain.typ.into()]);

        let header = aead::Aad::from(make_tls13_aad(len));
        let sealed = self.key.seal_in_place_append_tag(self.nonce(sequence), header, &mut record);
        sealed.map_err(|_| Error::EncryptError)?;

        // Every encrypted record of TLS 1.3 shows this type and version.
        Ok(OutboundOpaqueMessage::new(
            ContentType::ApplicationData,
            ProtocolVersion::TLSv1_2,
            record,
        ))
    }

    /// The payload is followed by its content type, and by the tag.
    fn encrypted_payload_len(&self, len: usize) -> usize {
        len + 1 + aead::AES_128_GCM.tag_len()
    }
}

impl MessageDecrypter for TrafficKey {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let header = aead::Aad::from(make_tls13_aad(record.payload.len()));
        let plain = self.key.open_in_place(self.nonce(sequence), header, &mut record.payload);
        let len = plain.map_err(|_| Error::DecryptError)?.len();

        record.payload.truncate(len);
        record.into_tls13_unpadded_message()
    }
}

impl SupportedKxGroup for Ring {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let secret =
            agreement::EphemeralPrivateKey::generate(&agreement::X25519, &SystemRandom::new());
        let secret = secret.map_err(|_| GetRandomFailed)?;
        let public = secret.compute_public_key().map_err(|_| GetRandomFailed)?;
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

struct Exchange {
    secret: agreement::EphemeralPrivateKey,
    public: agreement::PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, theirs: &[u8]) -> Result<SharedSecret, Error> {
        // ring refuses a share of the wrong length, and one that gives a secret of zeros.
        let theirs = agreement::UnparsedPublicKey::new(&agreement::X25519, theirs);
        let shared = agreement::agree_ephemeral(self.secret, &theirs, |secret| secret.into());
        shared.map_err(|_| PeerMisbehaved::InvalidKeyShare.into())
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

impl KeyProvider for Ring {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let pair = Ed25519KeyPair::from_pkcs8(key.secret_der());
        let pair = pair.map_err(|error| Error::General(error.to_string()))?;
        Ok(Arc::new(NodeKey(Arc::new(pair))))
    }
}

#[derive(Debug, Clone)]
struct NodeKey(Arc<Ed25519KeyPair>);

impl SigningKey for NodeKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if offered.contains(&SignatureScheme::ED25519) {
            Some(Box::new(self.clone()))
        } else {
            None
        }
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ED25519, self.0.public_key()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ED25519
    }
}

impl Signer for NodeKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(self.0.sign(message).as_ref().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ED25519
    }
}

impl SignatureVerificationAlgorithm for Ring {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = UnparsedPublicKey::new(&ED25519, key);
        key.verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }
}

#[cfg(test)]
mod tests;
