//! Encrypts the connection as the parameters `sslmode` and `sslrootcert` ask, with the meaning they have in `psql`.

use std::{fmt, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{self, CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::Error;

/// The value of `sslrootcert` that stands for the authorities of the operating system.
const SYSTEM: &str = "system";

#[derive(Clone)]
pub(super) struct Tls {
    mode: SslMode,
    verifier: Arc<Verifier>,
}

impl Tls {
    pub(super) fn new(mode: Option<&str>, root_file: Option<&str>) -> Result<Self, Error> {
        let default = if root_file == Some(SYSTEM) { "verify-full" } else { "prefer" };
        let (mode, root_file, checks_name) = match (mode.unwrap_or(default), root_file) {
            ("verify-full", _) => (SslMode::Require, root_file.or(Some(SYSTEM)), true),
            ("disable", _) => (SslMode::Disable, None, false),
            // Without the check of the name, a public certificate for any other host would pass.
            (_, Some(SYSTEM)) => {
                return Err(Error::Usage("`sslrootcert=system` needs `sslmode=verify-full`".into()));
            }
            ("verify-ca", None) => {
                return Err(Error::Usage("`sslmode=verify-ca` needs `sslrootcert`".into()));
            }
            ("verify-ca" | "require", _) => (SslMode::Require, root_file, false),
            ("prefer", _) => (SslMode::Prefer, root_file, false),
            _ => {
                let modes = "disable, prefer, require, verify-ca or verify-full";
                return Err(Error::Usage(format!("`sslmode` must be {modes}")));
            }
        };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let load = |file| {
            authorities(file, provider.clone()).map_err(|error| {
                Error::Usage(format!("the certificates of `{file}` cannot be used: {error}"))
            })
        };
        let authorities = root_file.map(load).transpose()?;
        Ok(Tls { mode, verifier: Arc::new(Verifier { authorities, checks_name, provider }) })
    }

    pub(super) fn mode(&self) -> SslMode {
        self.mode
    }

    pub(super) fn connector(&self) -> MakeRustlsConnect {
        let mut config = ClientConfig::builder_with_provider(self.verifier.provider.clone())
            .with_safe_default_protocol_versions()
            .expect("the default provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier.clone())
            .with_no_client_auth();
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        MakeRustlsConnect::new(config)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.mode.fmt(formatter)
    }
}

/// Loaded certificates cannot be compared, so only clones are equal.
impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.verifier, &other.verifier)
    }
}

fn authorities(
    file: &str,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Box<dyn std::error::Error>> {
    if file == SYSTEM {
        return Ok(Arc::new(rustls_platform_verifier::Verifier::new(provider)?));
    }
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(file)? {
        roots.add(certificate?)?;
    }
    Ok(WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build()?)
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts every certificate.
    authorities: Option<Arc<dyn ServerCertVerifier>>,
    checks_name: bool,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(authorities) = &self.authorities else { return Ok(ServerCertVerified::assertion()) };
        match authorities.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            // The name is checked last, so the chain is valid.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
