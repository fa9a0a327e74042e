//! TLS for the peer port and the HTTP port. The cluster key is a certificate authority that every node
//! holds, and each node signs its own certificates in memory. Simulated nodes have no key and use no TLS.

mod authority;
mod http;
mod key;
mod peer;
mod stream;
mod trust;

use std::sync::{Arc, LazyLock};

pub use authority::{DerivedKey, KeyId};
pub use http::{Acceptor, CertificateError, HttpCertificate};
pub use key::{ClusterKey, KEY_FILE, KeyError, KeyState};
pub use peer::{PeerKeys, connect_pinned, is_key_mismatch};
use rustls::crypto::CryptoProvider;
pub use stream::{Stream, starts_with_tls};
pub use trust::{KeySource, Trust};

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));

#[cfg(test)]
mod tests;
