//! The certificate of the HTTP port, and the acceptor that presents it.

use std::{
    fmt, io,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::RwLock;
use rcgen::{ExtendedKeyUsagePurpose, SanType};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, DnsName, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;

use super::{ClusterKey, PROVIDER, Stream, authority::base_params, peer::PEER_NAME};

const VALID_FOR: Duration = Duration::from_hours(90 * 24);
/// Clients whose clocks are behind by this much still accept a new certificate.
const BACKDATED_BY: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("`{0}` cannot be a name in a certificate: use a host name or an IP address, without a port")]
    Name(String),
    #[error("the certificate is missing or damaged: use a PEM file that starts with the node's certificate")]
    Chain,
    #[error("the private key cannot be used: use an RSA, ECDSA or Ed25519 key as PEM, without a password")]
    Key,
    #[error("the private key belongs to another certificate: replace both files together")]
    Mismatch,
}

/// A certificate chain with its private key.
#[derive(Clone)]
pub struct HttpCertificate {
    config: Arc<ServerConfig>,
    starts: SystemTime,
    ends: SystemTime,
}

impl fmt::Debug for HttpCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpCertificate").field("ends", &self.ends).finish_non_exhaustive()
    }
}

impl HttpCertificate {
    /// Signs a certificate for these host names and IP addresses. It is valid for 90 days, also for clients
    /// that trust a recent authority of the cluster.
    pub fn issue(key: &ClusterKey, names: &[String], now: SystemTime) -> Result<Self, CertificateError> {
        let mut params = base_params("orc node");
        for name in names {
            params
                .subject_alt_names
                .push(alt_name(name).ok_or_else(|| CertificateError::Name(name.clone()))?);
        }
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.not_before = (now - BACKDATED_BY).into();
        params.not_after = (now + VALID_FOR).into();
        let chain = key.cross_signed.iter().map(|certificate| certificate.der.clone());
        HttpCertificate::new(key.current.issue(params, chain)?)
    }

    /// Parses an operator's own certificate chain and private key.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, CertificateError> {
        // After a byte order mark, the parser would skip the first block of a file.
        let [chain, key] = [chain, key].map(|pem| pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem));
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.map_err(|_| CertificateError::Chain)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| CertificateError::Key)?;
        HttpCertificate::new(CertifiedKey::from_der(chain, key, &PROVIDER).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => CertificateError::Mismatch,
            rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_) => {
                CertificateError::Chain
            }
            _ => CertificateError::Key,
        })?)
    }

    fn new(certified: CertifiedKey) -> Result<Self, CertificateError> {
        let first = certified.cert.first().ok_or(CertificateError::Chain)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(first).map_err(|_| CertificateError::Chain)?;
        let [starts, ends] = [parsed.validity().not_before, parsed.validity().not_after]
            .map(|time| UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or_default()));
        let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider supports TLS 1.2 and 1.3")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(HttpCertificate { config: Arc::new(config), starts, ends })
    }

    /// When the certificate becomes valid.
    pub fn starts(&self) -> SystemTime {
        self.starts
    }

    /// When the certificate expires.
    pub fn ends(&self) -> SystemTime {
        self.ends
    }
}

fn alt_name(name: &str) -> Option<SanType> {
    if let Ok(address) = name.trim_matches(['[', ']']).parse() {
        return Some(SanType::IpAddress(address));
    }
    let name = name.trim_end_matches('.');
    DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).ok()?;
    name.try_into().ok().filter(|_| !name.eq_ignore_ascii_case(PEER_NAME)).map(SanType::DnsName)
}

/// Performs the handshakes of the HTTP port. Clones share the certificate.
#[derive(Debug, Clone)]
pub struct Acceptor {
    certificate: Arc<RwLock<HttpCertificate>>,
}

impl Acceptor {
    pub fn new(certificate: HttpCertificate) -> Acceptor {
        Acceptor { certificate: Arc::new(RwLock::new(certificate)) }
    }

    /// Changes the certificate for new connections. Open connections are not affected.
    pub fn replace(&self, certificate: HttpCertificate) {
        *self.certificate.write() = certificate;
    }

    /// When the certificate expires.
    pub fn ends(&self) -> SystemTime {
        self.certificate.read().ends
    }

    /// The caller must limit the time of the handshake.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, io: S) -> io::Result<Stream<S>> {
        let acceptor = TlsAcceptor::from(self.certificate.read().config.clone());
        Ok(Stream::Tls(Box::new(acceptor.accept(io).await?.into())))
    }
}
