//! One certificate authority: a private key with its certificate. It signs certificates and derives keys.

use std::{fmt, sync::Arc};

use aws_lc_rs::{
    digest::{SHA256, digest},
    encoding::AsBigEndian,
    hkdf::{HKDF_SHA256, Prk, Salt},
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair},
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, date_time_ymd,
};
use rustls::{
    pki_types::{CertificateDer, PrivatePkcs8KeyDer, pem::PemObject},
    sign::CertifiedKey,
};

use super::{CertificateError, KeyError, PROVIDER, peer};

/// Identifies a key by the start of the hash of its public part. It is not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub u64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A symmetric key for one purpose. All nodes derive the same bytes.
#[derive(Clone)]
pub struct DerivedKey {
    /// The cluster key that it was derived from.
    pub id: KeyId,
    pub bytes: [u8; 32],
    /// When a rotation ended the trust in that cluster key, in milliseconds since 1970.
    pub retired_at_ms: Option<u64>,
}

impl fmt::Debug for DerivedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DerivedKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A certificate in both of its encodings.
#[derive(Clone)]
pub(super) struct Certificate {
    pub der: CertificateDer<'static>,
    pub pem: String,
}

impl Certificate {
    /// Takes the first certificate in `text`. Clients receive `pem`, so it must never include a key.
    pub fn parse(text: &str) -> Result<Certificate, KeyError> {
        const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
        let parse = || {
            let (body, rest) = text.split_once(BEGIN)?.1.split_once('-')?;
            rest.strip_prefix("----END CERTIFICATE-----")?;
            let pem = format!("{BEGIN}{body}-----END CERTIFICATE-----\n");
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
            x509_parser::parse_x509_certificate(&der).ok()?;
            Some(Certificate { der, pem })
        };
        parse().ok_or(KeyError::Malformed("a certificate is missing or damaged"))
    }
}

pub(super) struct Authority {
    pub id: KeyId,
    pub certificate: Certificate,
    /// The certificate that this node presents to its peers while this authority signs.
    pub peer_identity: Arc<CertifiedKey>,
    issuer: Issuer<'static, KeyPair>,
    secret: Prk,
}

impl Authority {
    pub fn generate() -> Arc<Authority> {
        let key = generate_key();
        let certificate = authority_params(&key).self_signed(&key).expect("the parameters are constant");
        Authority::parse(&(key.serialize_pem() + &certificate.pem())).expect("a new key is valid")
    }

    /// Parses a private key and its certificate, and checks that peers would accept what they sign.
    pub fn parse(text: &str) -> Result<Arc<Authority>, KeyError> {
        let certificate = Certificate::parse(text)?;
        let (key, secret) =
            parse_key(text).ok_or(KeyError::Malformed("a private key is missing, damaged or not P-256"))?;
        let id = key_id(&key);
        let issuer = Issuer::new(authority_params(&key), key);
        let peer_identity = issue(&issuer, peer::params(), [certificate.der.clone()])
            .ok()
            .filter(|identity| peer::is_issued_by(&identity.cert[0], &certificate.der))
            .ok_or(KeyError::Malformed("a certificate was not made for its private key by `orc`"))?;
        Ok(Arc::new(Authority { id, certificate, peer_identity: Arc::new(peer_identity), issuer, secret }))
    }

    pub fn to_pem(&self) -> String {
        self.issuer.key().serialize_pem() + &self.certificate.pem
    }

    pub fn pin(&self) -> String {
        pin(&self.issuer.key().subject_public_key_info())
    }

    pub fn derive(&self, purpose: &str, retired_at_ms: Option<u64>) -> DerivedKey {
        let mut bytes = [0; 32];
        self.secret
            .expand(&[purpose.as_bytes()], HKDF_SHA256)
            .and_then(|output| output.fill(&mut bytes))
            .expect("the key has the length of the hash");
        DerivedKey { id: self.id, bytes, retired_at_ms }
    }

    /// Signs a certificate for a new private key. `chain` follows it in handshakes.
    pub fn issue(
        &self,
        params: CertificateParams,
        chain: impl IntoIterator<Item = CertificateDer<'static>>,
    ) -> Result<CertifiedKey, CertificateError> {
        issue(&self.issuer, params, chain)
    }

    /// Signs the key of `next`, so that clients of this authority accept the certificates of that one.
    pub fn cross_sign(&self, next: &Authority) -> Result<Certificate, KeyError> {
        let key = next.issuer.key();
        let signed = authority_params(key).signed_by(key, &self.issuer).expect("the parameters are constant");
        Certificate::parse(&signed.pem())
    }
}

fn generate_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the system provides random numbers")
}

fn parse_key(text: &str) -> Option<(KeyPair, Prk)> {
    let der = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).ok()?;
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256).ok()?;
    // One key has several encodings, so derived keys depend on its number alone.
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, der.secret_pkcs8_der()).ok()?;
    let number = pair.private_key().as_be_bytes().ok()?;
    Some((key, Salt::new(HKDF_SHA256, b"orc cluster key").extract(number.as_ref())))
}

fn key_id(key: &KeyPair) -> KeyId {
    let hash = digest(&SHA256, &key.subject_public_key_info());
    KeyId(u64::from_be_bytes(*hash.as_ref().first_chunk().expect("the hash has 32 bytes")))
}

/// Encodes about 130 bits of the hash of a public key as 22 letters and digits.
pub(super) fn pin(public_key: &[u8]) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let digit = |byte: &u8| char::from(DIGITS[usize::from(*byte) % DIGITS.len()]);
    digest(&SHA256, public_key).as_ref()[..22].iter().map(digit).collect()
}

/// The parameters of a certificate that never expires. Strict verifiers require the key identifiers.
pub(super) fn base_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(2000, 1, 1);
    params.not_after = date_time_ymd(9999, 1, 1);
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params
}

/// Existing key files contain this name, so it must not change.
fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = base_params(&format!("orc cluster {}", key_id(key)));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn issue(
    issuer: &Issuer<'_, KeyPair>,
    params: CertificateParams,
    chain: impl IntoIterator<Item = CertificateDer<'static>>,
) -> Result<CertifiedKey, CertificateError> {
    let key = generate_key();
    let certificate = params.signed_by(&key, issuer).map_err(|_| CertificateError::Chain)?;
    let chain = [certificate.into()].into_iter().chain(chain).collect();
    CertifiedKey::from_der(chain, key.into(), &PROVIDER).map_err(|_| CertificateError::Key)
}
