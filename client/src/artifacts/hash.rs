//! Hashes the bytes of a transfer. On processors without SHA instructions, the library of TLS is the faster one.

#[cfg(feature = "tls")]
use aws_lc_rs::digest::{Context, SHA256};
#[cfg(not(feature = "tls"))]
use sha2::{Digest, Sha256 as Context};

pub(super) struct Sha256(Context);

impl Sha256 {
    pub(super) fn new() -> Self {
        #[cfg(feature = "tls")]
        let context = Context::new(&SHA256);
        #[cfg(not(feature = "tls"))]
        let context = Context::new();
        Self(context)
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The hash of the bytes so far, in hexadecimal digits.
    pub(super) fn digits(&self) -> String {
        #[cfg(feature = "tls")]
        let hash = self.0.clone().finish();
        #[cfg(not(feature = "tls"))]
        let hash = self.0.clone().finalize();
        hex::encode(hash)
    }
}
