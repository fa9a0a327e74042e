//! TLS for `https://` addresses. The client trusts the system's certificate authorities (CAs) and those in
//! `ORC_CA`. The CA certificates are not loaded until the first handshake, so plain HTTP works without them.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, OtherError, SignatureScheme};
use rustls_platform_verifier::Verifier;
use sha2::{Digest, Sha256};

use crate::client::{base_url, pem_certificates};
use crate::{Error, wire::paths};

const FETCH_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
const FETCH_BYTES_MAX: usize = 64 << 10;

/// Returns an HTTP client builder that trusts the system's certificate authorities and those in `ORC_CA`.
pub fn http_builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder().http1_only().tls_backend_preconfigured(config(None))
}

/// Whether the error was caused by a rejected server certificate or by a failure to load the CA certificates.
#[must_use]
pub fn is_untrusted(error: &(dyn std::error::Error + 'static)) -> bool {
    if let Some(crate::TransportError::Untrusted { .. }) = error.downcast_ref() {
        return true;
    }
    match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::Other(other)) => other.0.is::<AuthorityError>(),
        Some(error) => matches!(error, rustls::Error::InvalidCertificate(_)),
        // Use `get_ref` for I/O errors, because their `source` method skips the wrapped error.
        None => match error.downcast_ref::<std::io::Error>() {
            Some(error) => error.get_ref().is_some_and(|inner| is_untrusted(inner)),
            None => error.source().is_some_and(is_untrusted),
        },
    }
}

/// Returns `sha256:` and the hash of the first certificate in `pem`, in hexadecimal digits.
#[must_use]
pub fn fingerprint(pem: &str) -> Option<String> {
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    Some(format!("sha256:{}", hex::encode(Sha256::digest(certificate))))
}

/// Asks a node for the authorities of its cluster, and returns one PEM text for each. The request carries no
/// token. **The node is not verified:** compare the [`fingerprint`] before you trust an authority.
///
/// # Errors
/// Returns an [`Error`] if the address is malformed or does not answer.
pub async fn fetch_unverified_authorities(address: &str) -> Result<Vec<String>, Error> {
    let url = format!("{}{}", base_url(address)?, paths::ACCESS_CA);
    let http = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    let fetch = async {
        let http = http.tls_danger_accept_invalid_certs(true).timeout(FETCH_TIMEOUT).build()?;
        let (mut response, mut body) = (http.get(url).send().await?, Vec::new());
        while body.len() < FETCH_BYTES_MAX
            && let Some(piece) = response.chunk().await?
        {
            body.extend_from_slice(&piece);
        }
        Ok(pem_certificates(&String::from_utf8_lossy(&body)).collect())
    };
    fetch.await.map_err(|last| Error::Unreachable { attempts: 1, executed: Some(false), last })
}

/// Creates the TLS settings of a client. If `ca` is given, it replaces `ORC_CA`.
pub(crate) fn config(ca: Option<OsString>) -> ClientConfig {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let ca = ca.or_else(|| std::env::var_os("ORC_CA")).filter(|ca| !ca.is_empty());
    let can_change = ca.as_deref().is_some_and(is_file);
    let verifier = LazyVerifier { ca, provider: provider.clone(), loaded: Mutex::default() };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the default provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    if can_change {
        // A resumed session skips the check of the certificate, so it would outlast its authority.
        config.resumption = rustls::client::Resumption::disabled();
    }
    config
}

/// Whether `ca` can be read again, unlike a pipe.
fn is_file(ca: &OsStr) -> bool {
    Path::new(ca).is_file()
}

#[derive(Debug, thiserror::Error)]
enum AuthorityError {
    #[error("the certificate authority (ORC_CA) cannot be read from {origin}: {error}")]
    Unreadable { origin: String, error: rustls::pki_types::pem::Error },
    #[error("no certificate authority can be used: install ca-certificates, or check ORC_CA ({0})")]
    Unusable(rustls::Error),
}

/// Delegates certificate checks to the platform's verifier. That verifier is created on first use, and again
/// when the CA file has changed.
#[derive(Debug)]
struct LazyVerifier {
    ca: Option<OsString>,
    provider: Arc<CryptoProvider>,
    loaded: Mutex<Option<Loaded>>,
}

#[derive(Debug)]
struct Loaded {
    own: Vec<CertificateDer<'static>>,
    verifier: Arc<Verifier>,
}

impl LazyVerifier {
    /// Returns the verifier and loads it if needed. Errors are not cached, so a worker recovers if a missing
    /// CA file is added later.
    fn get(&self) -> Result<Arc<Verifier>, rustls::Error> {
        let mut loaded = self.loaded.lock();
        if let Some(loaded) = &*loaded {
            return Ok(loaded.verifier.clone());
        }
        let own = self.ca.as_deref().map_or(Ok(Vec::new()), read_authorities);
        let first = own.and_then(|own| self.load(own)).map_err(|error| OtherError(Arc::new(error)))?;
        Ok(loaded.insert(first).verifier.clone())
    }

    /// Takes up a replaced CA file. While the file is missing or incomplete, the previous authorities apply.
    fn reload(&self) {
        if let Some(file) = self.ca.as_deref().filter(|ca| is_file(ca))
            && let Some(loaded) = &mut *self.loaded.lock()
        {
            let next = match read_authorities(file) {
                Ok(own) if own == loaded.own => return,
                read => read.and_then(|own| self.load(own)),
            };
            match next {
                Ok(next) => {
                    tracing::info!(file = %file.display(), "the certificate authorities have changed");
                    *loaded = next;
                }
                Err(error) => tracing::warn!(%error, "the previous certificate authorities stay in use"),
            }
        }
    }

    fn load(&self, own: Vec<CertificateDer<'static>>) -> Result<Loaded, AuthorityError> {
        let verifier = Verifier::new_with_extra_roots(own.clone(), self.provider.clone());
        Ok(Loaded { own, verifier: Arc::new(verifier.map_err(AuthorityError::Unusable)?) })
    }
}

/// Reads the certificates from `ca`, which is either PEM text or the path of a PEM file.
fn read_authorities(ca: &OsStr) -> Result<Vec<CertificateDer<'static>>, AuthorityError> {
    let text = ca.to_string_lossy();
    let parse = |pem: &[u8]| {
        let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem);
        CertificateDer::pem_slice_iter(pem.trim_ascii()).collect()
    };
    let (origin, read): (&str, Result<Vec<_>, _>) = match text.contains("-----BEGIN") {
        true => ("its text", parse(text.as_bytes())),
        false => {
            (&text, std::fs::read(ca).map_err(rustls::pki_types::pem::Error::Io).and_then(|pem| parse(&pem)))
        }
    };
    let error = match read {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) => rustls::pki_types::pem::Error::NoItemsFound,
        Err(error) => error,
    };
    Err(AuthorityError::Unreadable { origin: origin.to_owned(), error })
}

impl ServerCertVerifier for LazyVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.reload();
        self.get()?.verify_server_cert(certificate, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.get()?.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.get()?.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
