//! TLS 1.3 between nodes. A peer's certificate must be valid for `peer.orc`, and signed directly by a trusted
//! key. The check uses a constant time, so a wrong clock cannot separate nodes.

use std::{io, sync::Arc, time::Duration};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, SanType};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct,
    DistinguishedName, Error, RootCertStore, ServerConfig, SignatureScheme,
    client::{
        Resumption, WantsClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::SingleCertAndKey,
    version::TLS13,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::{
    ClusterKey, KeyId, PROVIDER, Stream, Trust,
    authority::{base_params, pin},
};

pub(super) const PEER_NAME: &str = "peer.orc";
/// Any time since 1970 at which peer certificates are valid.
const CHECKED_AT: Duration = Duration::from_secs(1_700_000_000);

/// The keys that signed the two certificates of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerKeys {
    pub local: KeyId,
    pub remote: KeyId,
}

impl Trust {
    /// Performs the handshake of an outgoing connection.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        io: S,
    ) -> io::Result<(Stream<S>, PeerKeys)> {
        let key = self.key();
        let config = client_config(Verifier::Key(key.clone())).with_client_cert_resolver(identity(&key));
        let stream = connect(config, io).await?;
        let keys = peer_keys(&key, &stream).ok_or(io::ErrorKind::PermissionDenied)?;
        Ok((Stream::Tls(Box::new(stream)), keys))
    }

    /// Performs the handshake of an incoming connection. Returns no keys if the caller has no certificate.
    /// Such a caller is not a peer, and may only redeem an invitation.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        io: S,
    ) -> io::Result<(Stream<S>, Option<PeerKeys>)> {
        let key = self.key();
        let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3")
            .with_client_cert_verifier(Arc::new(Verifier::Key(key.clone())))
            .with_cert_resolver(identity(&key));
        config.send_tls13_tickets = 0;
        let stream = TlsAcceptor::from(Arc::new(config)).accept(io).await?.into();
        let keys = peer_keys(&key, &stream);
        Ok((Stream::Tls(Box::new(stream)), keys))
    }
}

/// Connects without a certificate to a node whose key has this [pin](ClusterKey::pin).
pub async fn connect_pinned<S: AsyncRead + AsyncWrite + Unpin>(io: S, pin: &str) -> io::Result<Stream<S>> {
    let config = client_config(Verifier::Pin(pin.to_owned())).with_no_client_auth();
    Ok(Stream::Tls(Box::new(connect(config, io).await?)))
}

/// Whether a connection failed because one side does not trust the key of the other.
pub fn is_key_mismatch(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref()),
        Some(Error::InvalidCertificate(_) | Error::AlertReceived(AlertDescription::UnknownCA))
    )
}

fn client_config(verifier: Verifier) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
}

fn identity(key: &ClusterKey) -> Arc<SingleCertAndKey> {
    Arc::new(key.current.peer_identity.clone().into())
}

async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    mut config: ClientConfig,
    io: S,
) -> io::Result<TlsStream<S>> {
    config.resumption = Resumption::disabled();
    Ok(TlsConnector::from(Arc::new(config)).connect(peer_name(), io).await?.into())
}

fn peer_keys<S>(key: &ClusterKey, stream: &TlsStream<S>) -> Option<PeerKeys> {
    let remote = key.verify_peer(stream.get_ref().1.peer_certificates()?.first()?)?;
    Some(PeerKeys { local: key.id(), remote })
}

fn peer_name() -> ServerName<'static> {
    PEER_NAME.try_into().expect("the name is valid")
}

pub(super) fn params() -> CertificateParams {
    let mut params = base_params(PEER_NAME);
    params.subject_alt_names = vec![SanType::DnsName(PEER_NAME.try_into().expect("the name is ASCII"))];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params
}

/// Whether `certificate` is a peer certificate of this authority.
pub(super) fn is_issued_by(certificate: &CertificateDer<'_>, authority: &CertificateDer<'_>) -> bool {
    let verify = || {
        let (certificate, mut roots) = (ParsedCertificate::try_from(certificate)?, RootCertStore::empty());
        roots.add(authority.clone())?;
        let time = UnixTime::since_unix_epoch(CHECKED_AT);
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], time, algorithms)?;
        verify_server_name(&certificate, &peer_name())
    };
    verify().is_ok()
}

#[derive(Debug)]
enum Verifier {
    Key(Arc<ClusterKey>),
    /// Trusts the authority that follows the certificate, if its public key has this pin.
    Pin(String),
}

impl Verifier {
    fn verify(&self, certificate: &CertificateDer<'_>, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let is_peer = match (self, chain) {
            (Verifier::Key(key), _) => key.verify_peer(certificate).is_some(),
            (Verifier::Pin(expected), [authority]) => {
                pin(&ParsedCertificate::try_from(authority)?.subject_public_key_info()) == *expected
                    && is_issued_by(certificate, authority)
            }
            (Verifier::Pin(_), _) => false,
        };
        if is_peer { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

/// The methods that both verifier traits have. They check that the peer holds the key of its certificate.
macro_rules! signature_methods {
    ($($method:ident),*) => {
        $(fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $method(message, certificate, signature, &PROVIDER.signature_verification_algorithms)
        })*

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, chain).map(|()| ServerCertVerified::assertion())
    }

    signature_methods!(verify_tls12_signature, verify_tls13_signature);
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, chain).map(|()| ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    signature_methods!(verify_tls12_signature, verify_tls13_signature);
}
